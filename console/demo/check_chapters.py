"""Manages the consistency check that runs throughout a demo, and the chapters that present it."""

from collections.abc import Callable

from console.faults.safety.write_consent import suggest_config_remedy
from console.model.consistency import CELL_BY_FUNCTION, CheckRequest, CheckState, Verdict, format_counts
from console.model.exit_codes import ExitCode
from console.model.session.session_api import RefusedError
from console.monitor.impact.reference_rates import is_check_in_baseline
from console.monitor.impact.thresholds import RELEARN_S
lazy from console.session.live import Session

from .script import ScriptChapter
from .stage import DemoStage

FIRST_COUNTS_TIMEOUT_S = 10.0
WRITES_TIMEOUT_S = 45.0  # An election takes up to 20s. See docs/facts/tikv.md, section 7.4.
VIOLATION_TIMEOUT_S = 30.0
WRITING_TICKS = 3  # Every client must have written within this many ticks.
_WRITE_CELLS = {cell for function, cell in CELL_BY_FUNCTION.items() if function != "read"}


class ConsistencyChapters:
    """Runs the consistency check chapters. Calls `note_deviation` for anything that differs from the script."""

    def __init__(self, session: Session, stage: DemoStage, note_deviation: Callable[[str], None]) -> None:
        self._session = session
        self._stage = stage
        self._note_deviation = note_deviation
        self._is_ours = False  # Whether the demo started the check and so must stop it.
        self.is_refused = False  # Whether the last attempt to start the check was refused.
        self.summary = ""  # The verdicts so far, for the report.

    @property
    def _state(self) -> CheckState:
        return self._session.consistency.state or CheckState("")

    async def start_in_background(self) -> None:
        """Start the check unless one is running. If it is refused, print the reason and continue without it."""
        try:
            await self._start_unless_running()
        except RefusedError as refusal:
            self._stage.print_line(f"consistency check skipped: {refusal}")
            self._session.report_action(f"consistency check skipped: {refusal}")

    async def wait_for_baseline(self) -> None:
        """Wait until the baseline includes the check's load, which would otherwise count as the fault's impact."""
        if not is_check_in_baseline(self._session.view().cluster):
            self._stage.show_caption("Measuring the baseline with the consistency check running.")
            await self._stage.wait_until(lambda: is_check_in_baseline(self._session.view().cluster), RELEARN_S)

    async def start_check(self, part: ScriptChapter) -> int | None:
        """Run the chapter that starts the check. Return an exit code if the check is refused."""
        if refusal := await self._ensure_running():
            return refusal
        await self._stage.wait_until(lambda: self._state.analysis.checked > 0, FIRST_COUNTS_TIMEOUT_S)
        self._stage.print_line(format_counts(self._state.analysis))
        await self._stage.wait_for_presenter(part)
        return None

    async def show_verdict(self, part: ScriptChapter) -> int | None:
        """Wait until every client is writing again, then report whether any data was lost."""
        if refusal := await self._ensure_running():
            return refusal
        began = self._session.now()
        await self._stage.wait_until(lambda: self.is_violated() or self._are_all_writing(began), WRITES_TIMEOUT_S)
        analysis = self._state.evaluate_window(began, self._session.now())
        if analysis.verdict is Verdict.VIOLATED:
            self.summary = analysis.reason
        elif analysis.verdict is Verdict.VALID:
            stall = f"The check's writes stalled for up to {self._state.longest_gap_s:.0f}s"
            if not self._are_all_writing(began):
                stall += " so far"
            self.summary = f"{stall}, but no data was lost."
            self._stage.print_line(f"{self.summary} {format_counts(analysis)}")
        else:
            self.summary = f"The check is inconclusive: {analysis.reason}."
            self._stage.print_line(self.summary)
        self._stage.show_caption(self.summary)
        await self._stage.wait_for_presenter(part)
        return None

    async def show_stale_reads(self, part: ScriptChapter) -> int | None:
        """Enable stale follower reads until the check detects one."""
        if refusal := await self._ensure_running():
            return refusal
        began = self._session.now()
        self._session.consistency.set_stale_reads(on=True)
        try:
            is_caught = await self._stage.wait_until(self.is_violated, VIOLATION_TIMEOUT_S, is_skippable=False)
        finally:
            self._session.consistency.set_stale_reads(on=False)
        if is_caught:
            caught = f"The check caught a stale read after {self._session.now() - began:.1f}s."
            self.summary = f"{self.summary} {caught}".strip()
            self._stage.show_caption(caught)
            self._stage.print_line(f"caught: {self._state.analysis.reason}")
        else:
            self._note_deviation(f"no stale read was caught within {VIOLATION_TIMEOUT_S:.0f}s")
        await self._stage.wait_for_presenter(part)
        return None

    async def end_check(self) -> None:
        """Stop the check if the demo started it. Stopping deletes its keys."""
        if self._is_ours:
            self._is_ours = False
            state = await self._session.consistency.stop() or self._state
            if state.error:
                self._note_deviation(f"consistency check: {state.error}")
            if self.is_violated() and not state.was_stale:
                self._note_deviation(f"the check found a violation: {state.analysis.reason}")

    async def _ensure_running(self) -> ExitCode | None:
        try:
            await self._start_unless_running()
        except RefusedError as refusal:
            self._note_deviation(f"the check was refused: {refusal}")
            return ExitCode.REFUSED
        return None

    async def _start_unless_running(self) -> None:
        """Start a check unless one is running. Raises RefusedError.

        A check that has found a violation is replaced, because its verdict would never change.
        """
        if self.is_violated():
            await self.end_check()
        if self._session.consistency.is_running:
            return
        try:
            await self._session.consistency.start(CheckRequest())
        except RefusedError as refusal:
            self.is_refused = True
            raise RefusedError(suggest_config_remedy(str(refusal))) from refusal
        self.is_refused = False
        self._is_ours = True

    def is_violated(self) -> bool:
        return self._state.analysis.verdict is Verdict.VIOLATED

    def _are_all_writing(self, since: float) -> bool:
        ticks = [tick for tick in self._state.ticks[-WRITING_TICKS:] if tick.began > since]
        lanes = zip(*(tick.lanes for tick in ticks), strict=True)
        return len(ticks) == WRITING_TICKS and all(_WRITE_CELLS.intersection("".join(lane)) for lane in lanes)
