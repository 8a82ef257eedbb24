"""Shows a test's progress on stderr: a live checklist in a terminal, or one line per change in a pipe."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TextIO, cast

import click
from rich.console import Console, Group, RenderableType
from rich.file_proxy import FileProxy
from rich.live import Live
from rich.table import Table
from rich.text import Text

from console.model.checklist import Checklist, ChecklistRow
from console.model.checks import CheckStatus
from console.model.run_values import RunEvent
from console.storage.checklists import save_checklist
from console.trials.checklist import apply_event
from console.trials.progress import WARNING_STEP, ProgressEvent
from console.util.safe_output import clean_line
from console.util.structs import replace

from .standard_streams import ErrorStream

REFRESHES_PER_S = 2
RESERVED_ROWS = 7  # For the title, column headings and latest step.
MAX_STEP_LENGTH = 1000
_COLOR_BY_STATUS = {CheckStatus.PASS: "green", CheckStatus.UNKNOWN: "yellow", CheckStatus.FAIL: "red", None: "dim"}


class LiveChecklist:
    """Listens to a test's progress events. In virtual time, it shows no time left.

    Rich redraws from its own thread, so a slow terminal does not delay a revert.
    """

    def __init__(self, checklist: Checklist, now: Callable[[], float], *, is_virtual: bool) -> None:
        self.checklist = checklist
        self._now = now
        self._began = now()
        self._is_virtual = is_virtual
        self._console = Console(file=sys.__stderr__)  # `sys.stderr` removes escape sequences.
        self._is_live = sys.stderr.isatty() and self._console.is_interactive

    @contextlib.contextmanager
    def show(self) -> Iterator[None]:
        """Display the checklist during the block. It is then erased, because the result repeats it."""
        if not self._is_live:
            yield
            return
        live = Live(
            console=self._console,
            get_renderable=self._render,
            refresh_per_second=REFRESHES_PER_S,
            transient=True,
            redirect_stdout=False,
            redirect_stderr=False,
        )
        live.start(refresh=True)
        try:
            with contextlib.redirect_stderr(ErrorStream(cast(TextIO, FileProxy(self._console, sys.stderr)))):
                yield  # Other output is sanitized, and appears above the checklist.
        finally:
            with contextlib.suppress(OSError):  # The terminal may have closed.
                live.stop()

    def handle_event(self, event: ProgressEvent) -> None:
        event = replace(event, step=RunEvent.find_label(event.step))
        self.checklist = apply_event(self.checklist, event, self._now())
        if not event.step:
            return
        stays_on_screen = not event.trial or event.step == WARNING_STEP
        if stays_on_screen or not self._is_live:
            detail = clean_line(event.detail, MAX_STEP_LENGTH)
            click.echo(f"{self._format_elapsed():>6}  {event.step:<12} {detail}", err=True)
            self.checklist = replace(self.checklist, latest_step="")

    def _format_elapsed(self) -> str:
        minutes, seconds = divmod(int(self._now() - self._began), 60)
        return f"{minutes}:{seconds:02}"

    def _render(self) -> RenderableType:
        checklist = self.checklist
        table = Table("SCENARIO", "OUTAGE", "STATUS", box=None, pad_edge=False, header_style="dim")
        for row in _choose_visible_rows(checklist, max(1, self._console.height - RESERVED_ROWS)):
            color = "bold cyan" if row.phase else _COLOR_BY_STATUS[row.status]
            table.add_row(Text(row.name), Text(row.outage), Text(row.state, color))
        progress = checklist.describe_progress(None if self._is_virtual else self._now())
        title = Text(f"\n{checklist.task.heading} · {self._format_elapsed()} · {progress}", "bold")
        return Group(title, table, Text(clean_line(checklist.latest_step, MAX_STEP_LENGTH), "dim"))


def _choose_visible_rows(checklist: Checklist, count: int) -> tuple[ChecklistRow, ...]:
    """Return the rows that fit, including the latest one to start."""
    latest = max((index for index, row in enumerate(checklist.rows) if row.began is not None), default=0)
    first = max(0, latest + 1 - count)
    return checklist.rows[first : first + count]


def store_checklist(checklist: Checklist, home: Path) -> None:
    """Save a finished test for the dashboard's reports screen. A failure is reported, but is not fatal."""
    try:
        save_checklist(home, checklist)
    except OSError as error:
        click.echo(f"chaos-console: failed to save the test result: {error}", err=True)
