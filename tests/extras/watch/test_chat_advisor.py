"""Test that chat questions reach the session's advisor, and that its modes are available as commands."""

from collections.abc import AsyncGenerator
from types import SimpleNamespace
from typing import Any, cast

from console.extras.watch.chat.slash_commands import build_commands
from console.extras.watch.chats import ChatAdvisor
from console.model.incidents.diagnosis import Advice, DiagnosisStatus, SuggestedAction
from console.session.live import Session
from tests.ui import fakes


class TwoStepAdvisor:
    """A fake advisor that answers in two steps."""

    def __init__(self) -> None:
        self.calls: list[tuple[str, str]] = []

    async def ask(self, question: str, mode: str = "") -> AsyncGenerator[Advice]:
        self.calls.append((question, mode))
        yield Advice(question, mode, text="It ")
        yield Advice(question, mode, status=DiagnosisStatus.DONE, text="It stands.", sources=("pd0",),
                     proposals=(SuggestedAction("details tikv1"),))  # fmt: skip


def build_chat_advisor(fake_advisor: TwoStepAdvisor) -> ChatAdvisor:
    return ChatAdvisor(cast("Session", SimpleNamespace(advisor=lambda remote: cast(Any, fake_advisor))))


async def test_reply_has_the_final_answer_sources_and_commands() -> None:
    fake_advisor = TwoStepAdvisor()
    advisor = build_chat_advisor(fake_advisor)
    reply = await advisor.answer_question("ask", "how is it?", fakes.build_view())

    assert reply == "It stands.\n\nIn the console: :details tikv1\n\nSources: pd0"

    await advisor.answer_question("security", "", fakes.build_view())
    assert fake_advisor.calls == [("how is it?", ""), ("", "security")]  # question and mode; /ask uses the default mode


def test_advisor_modes_are_chat_commands() -> None:
    advisor = build_chat_advisor(TwoStepAdvisor())
    commands = build_commands(advisor.topics)
    assert {"security", "architecture", "optimise", "coach"} <= set(commands)
    assert "review" not in advisor.topics, "review needs a local file, which a chat user cannot supply"
    assert commands["capacity"].argument == "", "the built-in /capacity takes precedence over the advisor mode"
