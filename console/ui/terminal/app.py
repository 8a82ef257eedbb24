"""The app's terminal output layer, which writes only changed cells and skips frames when the terminal is slow."""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, cast

from rich.color import ColorSystem
from rich.console import RenderableType
from textual import constants
from textual._compositor import ChopsUpdate, LayoutUpdate
from textual._context import active_message_pump
from textual.app import App
from textual.binding import Binding
from textual.driver import Driver
from textual.geometry import Offset, Region
from textual.message import Message
from textual.message_pump import MessagePump
from textual.screen import Screen
from textual.timer import Timer
from textual.widget import Widget
from textual.worker import WorkerFailed

from .image import CellUpdate, Piece, TerminalImage, list_pieces
lazy from ..widgets.board import Board
lazy from .driver import TerminalDriver

MAX_WAITING_FRAMES = 2  # A longer queue would only show outdated frames.
RETRY_DELAY_S = 0.1  # Delay before a skipped frame is retried.
RESIZE_SETTLE_S = 0.15  # After a resize, Textual may write frames of the old size for this long.


class TerminalLink:
    """Tracks output backpressure. The app checks it before drawing a frame."""

    def __init__(self) -> None:
        self.redraw_due = False  # A frame was skipped, so the screen must be redrawn.

    def is_free(self, waiting: int) -> bool:
        """Return whether the terminal can accept another frame, given the number of frames already queued."""
        if waiting < MAX_WAITING_FRAMES:
            return True
        self.redraw_due = True
        return False


def is_gnu_screen(environ: Mapping[str, str]) -> bool:
    """Return whether the terminal is GNU screen, which passes COLORTERM through but garbles 24-bit colors."""
    if environ.get("STY"):
        return True
    return environ.get("TERM", "").startswith("screen") and not environ.get("TMUX")  # tmux may use the same TERM.


class TerminalApp(App[int], inherit_bindings=False):
    """A Textual app that writes only changed cells to the terminal and survives errors in its handlers."""

    def __init__(self, *, ansi_color: bool | None = None) -> None:
        super().__init__(ansi_color=ansi_color)
        self._image = TerminalImage()
        self._link = TerminalLink()
        self._settle_timer: Timer | None = None
        self._changed_rows: dict[Board, set[Region]] = {}
        self._has_started = False

    def get_driver_class(self) -> type[Driver]:
        """Return the console's terminal driver, which has custom input handling."""
        if constants.DRIVER is not None:  # Textual's tools set their own driver.
            return super().get_driver_class()

        return TerminalDriver

    def limit_colours(self, environ: Mapping[str, str]) -> None:
        """Fall back to 256 colors under GNU screen."""
        if self.console._color_system is ColorSystem.TRUECOLOR and is_gnu_screen(environ):
            self.console._color_system = ColorSystem.EIGHT_BIT

    def _display(self, screen: Screen[object], renderable: RenderableType | None) -> None:
        """Write a frame like Textual does, but only the cells that have changed."""
        if not self._is_link_free():
            super()._display(screen, None)
        elif isinstance(renderable, LayoutUpdate | ChopsUpdate) and not (self.is_headless or self._batch_count):
            self._write_pieces(screen, list_pieces(renderable))
        else:
            super()._display(screen, renderable)

    def _write_pieces(self, screen: Screen[object], pieces: Iterable[Piece]) -> None:
        update = CellUpdate(pieces, self._image, self.console._color_system or ColorSystem.TRUECOLOR)
        super()._display(screen, update if update.sequences else None)

    def refresh_rows(self, widget: Board, rows: Sequence[Region]) -> None:
        """Schedule a redraw of single-row regions of a widget, batched with those of other widgets.

        Textual's own refresh sends three messages, waits for a timer and renders every widget between the first and
        last change. To avoid that cost, the rows of a fully visible widget are written directly to the terminal.
        """
        if self.is_headless:
            widget.refresh(*rows)
            return
        if not self._changed_rows:
            asyncio.get_running_loop().call_soon(self._draw_changed_rows)
        self._changed_rows.setdefault(widget, set()).update(rows)

    def _draw_changed_rows(self) -> None:
        changed_rows = self._changed_rows
        self._changed_rows = {}
        if self._exit or not self._screen_stack:
            return
        screen = self.screen
        pieces = list[Piece]()
        is_screen_dirty = screen._layout_required or screen._repaint_required or screen._dirty_widgets
        is_frame_due = self._batch_count or is_screen_dirty  # Textual will write a frame anyway.
        can_write = not is_frame_due and self._is_link_free()
        for widget, rows in changed_rows.items():
            corner = _find_uncovered_corner(screen, widget) if can_write else None
            if corner is None or not all(map(widget.outer_size.region.contains_region, rows)):
                widget.refresh(*rows)
                continue
            for row in sorted(rows):
                y, x, segments = widget.render_piece(row)
                pieces.append((corner.y + y, corner.x + x, segments))
        if pieces:
            self._write_pieces(screen, pieces)

    def _is_link_free(self) -> bool:
        """Return whether the terminal can accept another frame. A backlog would only show stale frames later."""
        is_retry_scheduled = self._link.redraw_due
        is_free = self._link.is_free(getattr(self._driver, "queued_write_count", 0))
        if not is_free and not is_retry_scheduled:
            self.set_timer(RETRY_DELAY_S, self._draw_skipped)
        return is_free

    def _draw_skipped(self) -> None:
        """Redraw after a skipped frame, if the terminal has caught up."""
        self._link.redraw_due = False
        if self._is_link_free():
            self.screen.refresh()

    @property
    def is_exiting(self) -> bool:
        """True once the app has started exiting and removing its screens."""
        return self._exit or not self.is_running

    @property
    def is_settled(self) -> bool:
        """True if no message, callback or layout is pending."""
        is_pending = self.screen._layout_required or self.screen._callbacks
        return not is_pending and all(pump._message_queue.empty() for pump in (self, *self._registry))

    def render_pieces(self) -> Iterable[Piece]:
        """Render the whole current screen without writing it to the terminal."""
        return list_pieces(cast(LayoutUpdate, self.screen._compositor.render_update(full=True)))

    def write_sequence(self, sequence: str) -> None:
        """Write a control sequence to the terminal immediately."""
        if self._driver is not None:
            self._driver.write(sequence)
            self._driver.flush()

    async def _check_bindings(self, key: str, priority: bool = False) -> bool:
        """Run the key's action like Textual does, but consume the key instead if the action is not allowed."""
        chain = reversed(self.screen._binding_chain) if priority else self.screen._modal_binding_chain
        for namespace, bindings in chain:
            for binding in bindings.key_to_bindings.get(key, ()):
                if binding.priority != priority:
                    continue
                target, action, parameters = self._parse_action(binding.action, namespace)
                if not target.check_action(action, parameters):
                    continue
                is_allowed = await self.check_binding(binding)
                if not is_allowed or await self._dispatch_action(target, action, parameters):
                    return True
        return False

    async def check_binding(self, binding: Binding) -> bool:  # noqa: ARG002
        """Return whether the key that is being handled may run an enabled binding."""
        return True

    async def _dispatch_message(self, message: Message) -> None:
        try:
            await super()._dispatch_message(message)
        except Exception as error:
            if not self._has_started:
                raise
            self._handle_exception(error)

    async def _ready(self) -> None:
        await super()._ready()
        self._has_started = True

    def _handle_exception(self, error: Exception) -> None:
        self.handle_error(error)

    def handle_error(self, error: Exception) -> None:
        """Report an error and continue. An error is fatal only if the app is not up and running."""
        if not (self._has_started and self.is_running):
            super()._handle_exception(error)
            return
        self._exception = self._exception or error  # Textual's `run_test` re-raises this when it ends.
        cause = error.error if isinstance(error, WorkerFailed) else error
        self.report_error(cause, active_message_pump.get(self))

    def report_error(self, error: BaseException, source: MessagePump) -> None:
        """Handle a non-fatal error from a widget, timer or worker."""
        raise NotImplementedError

    def note_crash(self) -> None:
        """Handle a fatal exception. This replaces Textual's traceback output."""
        raise NotImplementedError

    def _fatal_error(self) -> None:
        self.note_crash()
        self._close_messages_no_wait()

    def action_suspend_process(self) -> None:
        """Suspend the whole process group.

        Under `make run`, for example, the shell waits for all its processes to stop.
        """
        if self._driver is not None and self._driver.can_suspend:
            self._suspend_signal()
            cast("TerminalDriver", self._driver).suspend_process_group()

    def action_redraw(self) -> None:
        """Redraw the whole screen, in case another program has written to the terminal."""
        self._image.forget_cells()
        self.refresh(layout=True)

    def on_resize(self) -> None:
        """Redraw the whole screen once the size has settled.

        Terminals reflow their content in different ways, and output for the old width wraps.
        """
        self._image.forget_cells()
        if self._settle_timer is not None:
            self._settle_timer.stop()
        self._settle_timer = self.set_timer(RESIZE_SETTLE_S, self.action_redraw)


def lay_out_now(screen: Screen[Any]) -> None:
    """Lay out a screen's widgets immediately instead of waiting for the next frame."""
    screen._refresh_layout()


def _find_uncovered_corner(screen: Screen[object], widget: Widget) -> Offset | None:
    """Return the top left corner of a widget if it is fully visible on this screen, otherwise None."""
    visible = screen._compositor.visible_widgets  # Ordered front to back.
    if widget not in visible:
        return None
    region, clip = visible[widget]
    for other, (other_region, _) in visible.items():
        if other is widget:
            break
        if other_region.overlaps(region):
            return None
    return region.offset if clip.contains_region(region) else None
