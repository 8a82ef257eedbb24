"""The screen that streams an advisor answer and lists its suggested commands, which `enter` runs."""

from contextlib import aclosing
from functools import partial

from textual import on
from textual.app import ComposeResult
from textual.worker import Worker

from console.model.incidents.diagnosis import Advice, DiagnosisStatus
from console.ui.keys import Where, build_bindings
from console.ui.markdown import render_markdown
from console.ui.messages import CommandEntered
from console.ui.screens.base import ConsoleScreen
from console.ui.styled_text import EMPTY_LINE, Line, line, wrap
from console.ui.themes import find_style_sheets
from console.ui.widgets.listing import Listing, Row
from console.ui.widgets.text_listing import TextListing
from console.util.formatting import pluralize
from console.util.structs import replace

from .prompts import translate_question

NO_PROPOSALS = "No suggested commands."
_STATUS_WORDS = {
    DiagnosisStatus.STREAMING: ("writing…", "accent"),
    DiagnosisStatus.DONE: ("", "dim"),
    DiagnosisStatus.CANCELLED: ("canceled", "warn"),
    DiagnosisStatus.FAILED: ("failed", "bad"),
}


class AnswerText(TextListing):
    """Displays the answer and its sources, with the question as the title."""

    def __init__(self) -> None:
        super().__init__(id="advice")
        self.advice = Advice("", "")

    def show_answer(self, advice: Advice) -> None:
        """Show an answer. The scroll position is reset only when the question changes."""
        if advice.question != self.advice.question:
            self.first_row = 0
        self.advice = advice
        self.rebuild()

    def build_heading(self) -> Line:
        mode = f"@{self.advice.mode} " if self.advice.mode not in ("", "answer") else ""
        return line(("Ask ", "title-focus"), (mode, "accent"), (self.advice.question, "accent"))

    def build_status(self) -> Line:
        a = self.advice
        tokens = f" · {a.tokens_in + a.tokens_out:,} tokens" if a.tokens_in else ""
        price = f" · {a.cost_usd:.4f} USD" if a.cost_usd is not None else ""
        return line((a.conversation and f"{a.conversation} · ", "dim"), (f"{a.author}{tokens}{price}", "dim"))

    def build_footer(self) -> Line:
        if self.advice.status is DiagnosisStatus.STREAMING:
            return line(("esc", "key"), (" cancels", "dim"))
        below = len(self._all_rows) - self.first_row - self.body_height
        return line((f"{below} more below", "dim")) if below > 0 else EMPTY_LINE

    def build_rows(self, columns: int) -> list[Row]:
        a = self.advice
        status_word = _STATUS_WORDS[self.advice.status]
        rows = render_markdown(a.text, columns)
        if status_word[0]:
            rows += [EMPTY_LINE, line(status_word)]
        closing_lines = [(a.error, "bad")]
        if a.done:
            closing_lines += [(f"Sources: {'; '.join(a.sources)}" if a.sources else "", "dim"), (a.note, "faint")]
        for text, style in closing_lines:
            if text:
                rows += [EMPTY_LINE, *(line((part, style)) for part in wrap(text, columns))]
        return [Row(r) for r in rows]


class ProposalList(Listing):
    """Lists the answer's suggested commands. They never run automatically."""

    BINDINGS = build_bindings(Where.ADVICE)

    def __init__(self) -> None:
        super().__init__(id="proposals")
        self.advice = Advice("", "")

    def show_proposals(self, advice: Advice) -> None:
        """Show the answer's suggested commands, and resize the list to fit."""
        self.advice = advice
        self.styles.height = max(3, len(advice.proposals) + 2)
        self.rebuild()

    def build_heading(self) -> Line:
        return line(("Commands", "title"))

    def build_status(self) -> Line:
        return line((pluralize(len(self.advice.proposals), "proposal"), "dim")) if self.advice.proposals else EMPTY_LINE

    def build_rows(self, columns: int) -> list[Row]:  # noqa: ARG002
        if not self.advice.proposals:
            return [Row(line((NO_PROPOSALS if self.advice.done else "", "dim")))]
        longest = max(len(p.line) for p in self.advice.proposals)
        return [
            Row(line((f":{p.line.ljust(longest)}", "strong"), (f"  {p.why}", "dim")), p.line)
            for p in self.advice.proposals
        ]


class AdviceScreen(ConsoleScreen):
    """The screen for `:ask QUESTION` and `:ask @MODE ...`.

    Args:
        ticket: The ticket whose conversation is continued.
    """

    CSS_PATH = find_style_sheets("advice")
    BINDINGS = build_bindings(Where.PAIR)
    HAS_FILTER = False
    MAIN_LIST = ProposalList
    PLACES = (Where.ADVICE, Where.PAIR, Where.OVER, Where.SCREEN)

    def __init__(self, question: str, ticket: str = "") -> None:
        super().__init__()
        self.question = question
        self.ticket = ticket
        self._answer_worker: Worker[None] | None = None

    def compose_body(self) -> ComposeResult:
        yield AnswerText()
        yield ProposalList()

    def set_up(self) -> None:
        super().set_up()
        self.call_after_refresh(self.ask_question, self.question)

    @property
    def ticket_id(self) -> str:
        return self.ticket

    def ask_question(self, question: str) -> None:
        """Ask a new question, canceling any answer that is still streaming."""
        self.question = question
        self.console.operator.ask_for_consent(self._start_answer)

    def _start_answer(self) -> None:
        if self.is_removed:
            return
        work = partial(self._stream_answer, self.question)  # avoids a never-awaited coroutine if canceled early
        self._answer_worker = self.run_worker(work, name="ask", group="ask", exclusive=True)

    async def _stream_answer(self, question: str) -> None:
        session = self.console.session
        mode, text = translate_question("", question)
        if question.startswith("@"):
            mode, _, text = question[1:].partition(" ")
        if session is None:
            self._show_answer(Advice(question, mode, status=DiagnosisStatus.FAILED, error="not connected yet"))
            return
        async with aclosing(session.advisor().ask(text, mode, self.ticket)) as growing:
            async for answer in growing:
                self.ticket = answer.conversation
                self._show_answer(answer)

    def _show_answer(self, answer: Advice) -> None:
        self.query_one(AnswerText).show_answer(answer)
        self.query_one(ProposalList).show_proposals(answer)

    @on(Listing.Chosen)
    def _run_proposal(self, message: Listing.Chosen) -> None:
        """Run the command as if it were typed, including the preview and guard checks for a fault."""
        self.post_message(CommandEntered(message.key))

    def go_back(self) -> None:
        """Cancel a streaming answer and keep its text, or else leave the screen."""
        shown_advice = self.query_one(AnswerText).advice
        if self._answer_worker is not None and self._answer_worker.is_running and not shown_advice.done:
            self._answer_worker.cancel()
            self._show_answer(replace(shown_advice, status=DiagnosisStatus.CANCELLED))
        else:
            super().go_back()
