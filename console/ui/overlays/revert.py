"""Dialogs that show revert progress and results after the kill switch or a quit, and the prompt to re-arm."""

from console.model.fault import Outcome, Revert
from console.model.labs.lab_check import NOTHING_OWN, LabCheck
from console.model.session.tasks import TASK_STOPPING
from console.model.view import RevertProgress
from console.ui.formatting import format_seconds
from console.ui.messages import ArmRequested, Notice
from console.ui.styled_text import EMPTY_LINE, Line, draw_bar, line, wrap
from console.ui.widgets.listing import Row
from console.util.formatting import pluralize
from console.util.private_text import hide_private

from .base import Overlay
from .command import Prompt

OUTCOME_GLYPHS = {Outcome.COMPLETE: ("●", "ok"), Outcome.PARTIAL: ("▲", "warn"), Outcome.FAILED: ("✖", "bad")}


class ArmPrompt(Prompt):
    def get_title(self) -> str:
        return "Arm the console"

    def build_rows(self, columns: int) -> list[Row]:
        if self.view.disarmed:
            text = f"Disarmed: {self.view.disarmed}. Enter a reason to re-arm; it is saved in the audit log."
        else:
            text = "The console is already armed."
        return [Row(line((r, "t"))) for r in wrap(text, columns)]

    def build_footer(self) -> Line:
        return line(("enter", "key"), (" arm", "dim"), (" · ", "faint"), ("esc", "key"), (" cancel", "dim"))

    async def accept(self) -> None:
        reason = self.input.value.strip()
        if not reason and self.view.disarmed:
            self.host.post_message(Notice("arming requires a reason", "warn"))
            return
        self.close()
        if reason:  # Right after the kill switch, the view may not show the disarmed state yet.
            self.host.post_message(ArmRequested(reason))


def build_result_rows(revert: Revert, columns: int, *, is_presented: bool = False) -> list[Row]:
    """Return the rows for one revert: its outcome and the checks that verified it."""
    glyph, style = OUTCOME_GLYPHS[revert.outcome]
    head = line(
        (f"{glyph} {revert.outcome.value:<8} ", style),
        (f"{revert.component} ", "strong"),
        (revert.kind, "t"),
        (f"  {format_seconds(revert.seconds)}", "dim"),
    )
    rows = [Row(head)]
    tone = "dim" if revert.outcome is Outcome.COMPLETE else "warn"
    lines = [(t, "dim") for t in revert.verified] + ([(revert.detail, tone)] if revert.detail else [])
    for text, text_style in lines:
        shown_text = hide_private(text) if is_presented else text
        rows += [Row(line(("  ", "t"), (r, text_style))) for r in wrap(shown_text, columns - 2)]
    return rows


class RevertOverlay(Overlay):
    """Shows revert progress and results. Stays open until the operator closes it."""

    columns = 84
    dialog_title = "Kill switch"

    def __init__(self) -> None:
        super().__init__()
        self.results: tuple[Revert, ...] | None = None  # None until the revert finishes.
        self.check: LabCheck | None = LabCheck()  # None while the lab is being checked.
        self.has_stopped_task = False  # A background task reverts its own fault, so `results` omits it.

    @property
    def progress(self) -> RevertProgress:
        """The results, with those of later retries, or else the progress that the session reports.

        If the session reports no revert in progress, all active injections count as pending.
        """
        reported_progress = self.view.revert
        if self.results is not None:
            retries = {each.injection: each for each in reported_progress.results} if reported_progress else {}
            results = tuple(
                each if each.outcome is Outcome.COMPLETE else retries.get(each.injection, each) for each in self.results
            )
            return RevertProgress(len(results), len(results), results, finished=True)
        return (
            reported_progress
            if reported_progress is not None and not reported_progress.finished
            else RevertProgress(len(self.view.active), 0)
        )

    @property
    def finished(self) -> bool:
        return self.results is not None

    @property
    def all_reverted(self) -> bool:
        """True if every injection was reverted."""
        return not self.finished or all(r.outcome is Outcome.COMPLETE for r in self.progress.results)

    @property
    def can_arm(self) -> bool:
        return self.finished and self.view.playback is None  # A replay cannot be armed.

    @property
    def only_navigates(self) -> bool:
        return True

    def show_results(self, results: tuple[Revert, ...]) -> None:
        self.results = results
        self.refresh_content()

    def show_check(self, check: LabCheck) -> None:
        self.check = check
        if self.is_open:
            self.refresh_content()

    def _build_check_rows(self, columns: int) -> list[Row]:
        if self.check is None:
            return [Row(line(("checking for other users' faults…", "warn"))), Row(EMPTY_LINE)]
        findings = [(f"✖ {fault}", "bad") for fault in self.check.faults]
        findings += [(f"▲ {message}", "warn") for message in (*self.check.errors, *self.check.notes)]
        rows = []
        for text, style in findings:
            shown_text = hide_private(text) if self.view.is_presented else text
            rows += [*(Row(line((part, style))) for part in wrap(shown_text, columns)), Row(EMPTY_LINE)]
        return rows

    def get_title(self) -> str:
        return self.dialog_title

    def build_rows(self, columns: int) -> list[Row]:
        progress = self.progress
        check_rows = self._build_check_rows(columns)
        if progress.finished and not progress.results:
            if self.has_stopped_task:
                return [*check_rows, Row(line((TASK_STOPPING, "t"))), *self.build_ending(columns)]
            if check_rows:
                return [*check_rows, Row(line((NOTHING_OWN, "t"))), *self.build_ending(columns)]
            return [
                Row(line(("● ", "ok"), ("no active faults to revert", "t"))),
                *self.build_ending(columns),
            ]
        part = progress.done / progress.total if progress.total else 0.0
        reverted_count = sum(r.outcome is Outcome.COMPLETE for r in progress.results)
        label = (
            f" {reverted_count} of {progress.total} reverted"
            if progress.finished
            else f" {progress.done} of {progress.total} done"
        )
        tone = "ok" if self.all_reverted else "warn"
        rows = [Row(line(*draw_bar(part, max(10, columns - len(label) - 2), tone), (label, "strong"))), Row(EMPTY_LINE)]
        for revert in progress.results:
            rows += build_result_rows(revert, columns, is_presented=self.view.is_presented)
        waiting_count = progress.total - len(progress.results)
        if waiting_count > 0 and not progress.finished:
            rows.append(Row(line((f"reverting {pluralize(waiting_count, 'injection')}…", "warn"))))
        return check_rows + rows + self.build_ending(columns)

    def build_ending(self, columns: int) -> list[Row]:
        """Return the rows with the next steps, once the revert has finished."""
        if not self.can_arm:
            return []
        text = "The console is disarmed. Press A to re-arm."
        if not self.all_reverted:
            text = "Revert incomplete (see above). To try again now, run `chaos-console revert`. " + text
        style = "dim" if self.all_reverted else "bad"
        return [Row(EMPTY_LINE), *(Row(line((part, style))) for part in wrap(text, columns))]

    def build_footer(self) -> Line:
        return line(("enter", "key"), (" close", "dim")) if self.finished else EMPTY_LINE

    async def accept(self) -> None:
        await self.cancel()

    async def cancel(self) -> None:
        if self.finished:
            self.close()
        else:
            self.post_message(Notice("a revert cannot be canceled", "warn"))


class QuitOverlay(RevertOverlay):
    """Shows revert progress during a quit. Stays open only if a revert was incomplete."""

    dialog_title = "Quitting: reverting first"

    @property
    def can_arm(self) -> bool:
        return False

    def build_rows(self, columns: int) -> list[Row]:
        if not self.finished and not self.progress.total:
            return [Row(line(("closing the session and recording…", "t")))]
        return super().build_rows(columns)

    def build_ending(self, columns: int) -> list[Row]:
        if not self.finished or self.all_reverted:
            return []
        text = "Revert incomplete. The watchdog keeps retrying after the console exits."
        return [Row(EMPTY_LINE), *(Row(line((r, "bad"))) for r in wrap(text, columns))]

    def build_footer(self) -> Line:
        return line(("enter", "key"), (" quit", "dim")) if self.finished else EMPTY_LINE

    async def cancel(self) -> None:
        if not self.finished:
            self.post_message(Notice("reverting before exit; this cannot be canceled", "warn"))
        elif await self.console.check_deliberate():
            self.console.exit_console()
