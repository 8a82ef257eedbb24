"""Test that a running drill can be answered from another terminal.

The terminals share a directory: the drill publishes its state in sheet.json, and replies to asked-*.json files.
"""

import asyncio
from pathlib import Path

import pytest

from console.extras.drills.other_terminal import (
    EXCHANGE_FOLDER,
    DrillRequest,
    NoDrillError,
    read_sheet,
    send_request,
    serve_drill,
)
from console.model.view import DrillSheet
from console.util.structs import replace


class FakeDrill:
    """A fake drill with one answer and one hint."""

    def __init__(self) -> None:
        self.shown = DrillSheet("x", "X", "beginner", "What is it?", left=1, price=10)

    def build_sheet(self) -> DrillSheet:
        return self.shown

    def answer(self, text: str) -> str:
        self.shown = replace(self.shown, points=90)
        return f"heard {text}"

    def next_chapter(self) -> None:
        """Reveal the next hint. `left` is the number of remaining hints."""
        if self.shown.left:
            self.shown = replace(self.shown, left=0, hints=("look again",))


async def test_questions_get_their_replies(tmp_path: Path) -> None:
    serving = asyncio.create_task(serve_drill(tmp_path, FakeDrill()))
    while not (tmp_path / EXCHANGE_FOLDER / "sheet.json").exists():  # noqa: ASYNC110 - a file has no event
        await asyncio.sleep(0.01)
    (tmp_path / EXCHANGE_FOLDER / "asked-damaged.json").write_text("{")

    # A damaged request file does not block later requests.
    hints = [await asyncio.to_thread(send_request, tmp_path, DrillRequest("hint")) for _ in range(2)]
    assert [hint.said for hint in hints] == ["look again", "there are no more hints"]
    reply = await asyncio.to_thread(send_request, tmp_path, DrillRequest("answer", "kill tikv1"))
    assert (reply.said, reply.sheet.points) == ("heard kill tikv1", 90)
    assert read_sheet(tmp_path).points == 90

    # Once the drill stops, its state is no longer readable.
    serving.cancel()
    await asyncio.wait([serving])
    with pytest.raises(NoDrillError, match="no drill is running"):
        read_sheet(tmp_path)
