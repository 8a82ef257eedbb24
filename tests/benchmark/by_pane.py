"""Attributes terminal output to dashboard panes, using the cursor position that precedes each write."""

import asyncio
import re
from collections import Counter

from textual.geometry import Region

from console.ui.app import ConsoleApp
from tests.ui import fakes
from tests.ui.fake_session import FakeSession

_CURSOR_POSITION = re.compile(rb"\x1b\[(\d+);(\d+)H")


def find_pane_regions(size: tuple[int, int]) -> dict[str, Region]:
    """Return the screen region of each dashboard pane at the given terminal size, keyed by widget ID."""

    async def lay_out() -> dict[str, Region]:
        app = ConsoleApp(FakeSession(fakes.build_view()))
        async with app.run_test(size=size) as pilot:
            await pilot.pause()
            return {str(w.id): w.region for w in app.screen.query("Header, Pane, Strip, Footer") if w.id}

    return asyncio.run(lay_out())


def count_bytes_by_pane(output: bytes, places: dict[str, Region]) -> Counter[str]:
    """Count the output bytes per pane. Bytes outside any pane, such as frame delimiters, are counted as `other`."""
    counted: Counter[str] = Counter()
    pieces = _CURSOR_POSITION.split(output)
    counted["other"] += len(pieces[0])
    for y, x, text in zip(pieces[1::3], pieces[2::3], pieces[3::3], strict=True):
        here = (int(x) - 1, int(y) - 1)
        name = next((n for n, region in places.items() if region.contains(*here)), "other")
        counted[name if text and not text.startswith(b"\x1b[?2026") else "other"] += len(text) + len(y) + len(x) + 4
    return counted
