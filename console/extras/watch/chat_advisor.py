"""The session's advisor for questions from a chat: one question, one text with its sources. The commands that it
proposes are not run, no file is read for a chat, and no model is paid."""

from __future__ import annotations

from collections.abc import Mapping

from console.extras.advisor.prompts import DEFAULT_MODE, RESOLVE_PREFIX, TENSION_MODE, load_modes, translate_question
from console.extras.advisor.tension_facts import load_tensions
from console.model.diagnosis import Advice
from console.model.view import View
from console.session.live import Session

ASK_COMMAND = "ask"


def list_topics() -> Mapping[str, str]:
    """Return the modes that need no file, with their titles, and a command for each tension of the product."""
    modes = {m.name: m.title for m in load_modes().values() if m.takes != "file" and m.name != DEFAULT_MODE}
    tensions = {f"{RESOLVE_PREFIX}{n}": f"{t.title}, in measured figures" for n, t in load_tensions().items()}
    return modes | tensions


class ChatAdvisor:
    """Implements `ChatAdvisorApi` of `console/extras/watch/chat`."""

    def __init__(self, session: Session) -> None:
        self._session = session

    @property
    def topics(self) -> Mapping[str, str]:
        """The modes that need no file."""
        return list_topics()

    async def answer_question(self, topic: str, question: str, view: View) -> str:  # noqa: ARG002 - it has the session's own
        """Return the finished answer, with the proposed commands for a reader who has the console open."""
        mode, question = translate_question("" if topic == ASK_COMMAND else topic, question)
        if topic.startswith(RESOLVE_PREFIX):
            mode, question = TENSION_MODE, topic.removeprefix(RESOLVE_PREFIX)
        last = Advice(question, mode)
        async for advice in self._session.advisor(remote=True).ask(question, mode):
            last = advice
        lines = [last.text or last.error]
        if last.proposals:
            lines.append("In the console: " + "; ".join(f":{p.line}" for p in last.proposals))
        if last.sources:
            lines.append("Sources: " + "; ".join(last.sources))
        return "\n\n".join(line for line in lines if line)
