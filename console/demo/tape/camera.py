"""Renders views with a headless console app, and returns the terminal output or an SVG image."""

from collections.abc import AsyncIterator, Iterable
from typing import cast

from rich.color import ColorSystem
from textual.pilot import Pilot

from console.model.fault import Revert
from console.model.view import ComponentDetails, View
from console.session.replay.playback import ShownSession
from console.ui.app import ConsoleApp
from console.ui.terminal.image import TerminalImage

START_SEQUENCE = "\x1b[?25l\x1b[2J"  # Hide the cursor and clear the screen.
# Clear the last line for the shell prompt and show the cursor, leaving the frame above it.
END_SEQUENCE = "\x1b[m\x1b[{rows};1H\x1b[K\x1b[?25h"
MAX_PAUSES = 200  # The limit on waits for the UI to settle. A few are normally enough.
TimedView = tuple[float, View]  # The time is in seconds since the asciicast began.
READ_ONLY_NOTICE = "an asciicast is read-only"


class FrameSession(ShownSession):
    """A read-only `SessionApi` that serves one fixed view at a time."""

    live = transport = demo = None

    def __init__(self, frame: View) -> None:
        self.frame = frame

    @property
    def version(self) -> int:
        """The view's sequence number."""
        return self.frame.seq

    @property
    def news(self) -> int:
        """The event counter of `SessionApi`. The UI redraws immediately when it changes, so every view changes it."""
        return self.frame.seq

    def view(self) -> View:
        return self.frame

    def now(self) -> float:
        return self.frame.now

    def diagnose(self, incident: str = "") -> str:
        """Return a read-only notice. The view already contains the diagnosis."""
        del incident
        return READ_ONLY_NOTICE

    async def run_deciding_test(self) -> str:
        """Return a read-only notice, because there is no cluster to test."""
        return READ_ONLY_NOTICE

    async def inspect_component(self, component: str) -> ComponentDetails:
        """Return empty details with a read-only notice."""
        return ComponentDetails(component, "", (), error=READ_ONLY_NOTICE)

    async def close(self, reason: str) -> tuple[Revert, ...]:
        """Return no reverts, because nothing was injected."""
        del reason
        return ()


async def draw_frames(
    frames: Iterable[TimedView], size: tuple[int, int], theme: str | None = None
) -> AsyncIterator[tuple[float, str]]:
    """Yield each time with the output that draws its view over the previous one. Unchanged frames are skipped."""
    remaining_frames = iter(frames)
    first_t, first_view = next(remaining_frames)
    session = FrameSession(first_view)
    app = ConsoleApp(session, theme=theme)
    image = TerminalImage()
    async with app.run_test(size=size) as pilot:
        await _wait_until_settled(pilot)
        yield first_t, START_SEQUENCE + _draw_changes(app, image)
        for t, frame in remaining_frames:
            session.frame = app.view = frame
            app.current.show_view(frame)
            await _wait_until_settled(pilot)
            if output := _draw_changes(app, image):
                yield t, output


async def draw_svg(frame: View, size: tuple[int, int], theme: str = "chaos") -> str:
    app = ConsoleApp(FrameSession(frame), theme=theme)
    async with app.run_test(size=size) as pilot:
        await _wait_until_settled(pilot)
        app.current.show_view(frame)
        await _wait_until_settled(pilot)
        return app.export_screenshot(title="Chaos Console")


async def _wait_until_settled(pilot: Pilot[int]) -> None:
    """Wait until the UI has settled. A view may open a screen or move panes, which triggers further redraws."""
    for _ in range(MAX_PAUSES):
        await pilot.pause(0)
        if cast(ConsoleApp, pilot.app).is_settled:
            return


def _draw_changes(app: ConsoleApp, image: TerminalImage) -> str:
    """Return the terminal output for the cells that have changed."""
    return image.build_update(app.render_pieces(), ColorSystem.TRUECOLOR)
