"""Shows a test's progress on stderr: a live checklist in a terminal, or one line per change in a pipe."""

import asyncio
import contextlib
import sys
import time
from collections.abc import Callable, Iterator
from itertools import chain
from pathlib import Path
from typing import TextIO, cast

import click
from rich.console import Console, Group, RenderableType
from rich.file_proxy import FileProxy
from rich.live import Live
from rich.text import Text

from console.model.results.checklist import Checklist, ChecklistRow
from console.model.results.run_values import RunEvent
from console.model.view import View
from console.storage.checklists import save_checklist
from console.suites.background import DASHBOARD_LINK, DashboardLink, show_on_dashboard
from console.suites.checklist import apply_event
from console.suites.progress import WARNING_STEP, ProgressEvent
from console.ui.results.result_table import draw_rows
from console.ui.results.result_text import MAX_COLUMNS, TERMINAL_STYLES, convert_lines
from console.ui.terminal.plain_characters import can_draw, make_plain
from console.util.output_queue import QueuedStream, count_queued_writes
from console.util.safe_output import clean_line
from console.util.structs import replace

from .standard_streams import ErrorStream

REFRESHES_PER_S = 2
RESERVED_ROWS = 7  # For the title, column headings and latest step.
MAX_STEP_LENGTH = 1000
FRAME_S = 4.0  # The virtual time between two views for the dashboard.
WATCHED_FRAME_S = 0.5  # The same interval in real time, while the user watches.


class _FrameSkippingLive(Live):
    """Skips redraws while the terminal is behind, so that stale frames do not fill the output queue."""

    def refresh(self) -> None:
        if not count_queued_writes():
            super().refresh()


class LiveChecklist:
    """Listens to a test's progress events. In virtual time, it shows no time left."""

    def __init__(self, checklist: Checklist, now: Callable[[], float], *, is_virtual: bool) -> None:
        self.checklist = checklist
        self._now = now
        self._read_view: Callable[[], View | None] = lambda: None
        self._began = now()
        self._is_virtual = is_virtual
        stream = QueuedStream(sys.__stderr__ or sys.stderr)  # `sys.stderr` removes escape sequences.
        self._terminal = Console(file=cast(TextIO, stream))
        self._is_live = sys.stderr.isatty() and self._terminal.is_interactive

    @contextlib.contextmanager
    def show(self) -> Iterator[None]:
        """Display the checklist during the block. It is then erased, because the result repeats it."""
        if not self._is_live:
            yield
            return
        live = _FrameSkippingLive(
            console=self._terminal,
            get_renderable=self._draw,
            refresh_per_second=REFRESHES_PER_S,
            transient=True,
            redirect_stdout=False,
            redirect_stderr=False,
        )
        live.start(refresh=True)
        try:
            with contextlib.redirect_stderr(ErrorStream(cast(TextIO, FileProxy(self._terminal, sys.stderr)))):
                yield  # Other output is sanitized, and appears above the checklist.
        finally:
            with contextlib.suppress(OSError):  # The terminal may have closed.
                live.stop()

    @contextlib.contextmanager
    def share_view(self, read_view: Callable[[], View]) -> Iterator[None]:
        """If a dashboard started this test, show it the cluster under test during the block."""
        link = DASHBOARD_LINK.get()
        if link is None:
            yield
            return
        self.checklist = replace(self.checklist, earlier_figures=link.earlier_figures)
        self._read_view = read_view
        frames = asyncio.create_task(self._publish_frames(link))
        try:
            yield
        finally:
            frames.cancel()

    async def _publish_frames(self, link: DashboardLink) -> None:
        while True:
            link.view = self._read_view()
            due = time.monotonic() + WATCHED_FRAME_S
            await asyncio.sleep(FRAME_S)
            if self._is_virtual and self._now() - self._began < link.watched_s:
                await asyncio.to_thread(time.sleep, max(0.0, due - time.monotonic()))  # Virtual time stops meanwhile.

    def handle_event(self, event: ProgressEvent) -> None:
        event = replace(event, step=RunEvent.find_label(event.step))
        self.checklist = apply_event(self.checklist, event, self._now())
        show_on_dashboard(self.checklist, self._read_view())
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

    def _draw(self) -> RenderableType:
        checklist = self.checklist
        rows = _choose_visible_rows(checklist, max(1, self._terminal.height - RESERVED_ROWS))
        lines = draw_rows(replace(checklist, rows=rows), min(MAX_COLUMNS, self._terminal.width))
        table = convert_lines(chain.from_iterable(lines), TERMINAL_STYLES)
        if not can_draw(self._terminal.encoding):
            table.plain = make_plain(table.plain)
        progress = checklist.describe_progress(None if self._is_virtual else self._now())
        title = Text(f"\n{checklist.heading} · {self._format_elapsed()} · {progress}", "bold")
        return Group(title, table, Text(clean_line(checklist.latest_step, MAX_STEP_LENGTH), "dim"))


def _choose_visible_rows(checklist: Checklist, count: int) -> tuple[ChecklistRow, ...]:
    """Return the rows that fit, including the latest one to start."""
    latest = max((index for index, row in enumerate(checklist.rows) if row.began is not None), default=0)
    first = max(0, latest + 1 - count)
    return checklist.rows[first : first + count]


def store_checklist(checklist: Checklist, home: Path) -> None:
    """Save a finished test for the dashboard's reports screen. A failure is reported, but is not fatal."""
    show_on_dashboard(checklist)
    try:
        save_checklist(home, checklist)
    except OSError as error:
        click.echo(f"chaos-console: failed to save the test result: {error}", err=True)
