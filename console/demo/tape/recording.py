"""Renders a finished demo or a session recording as an asciicast file."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

from msgspec import Struct

from console.demo.script import Script
from console.model.view import View
from console.monitor.observe.record import FlightRecord
from console.session.replay.playback import ReplaySession
from console.util.structs import replace

from . import output_file
from .camera import END_SEQUENCE, draw_frames
from .output_file import TapeEvent, format_tape
from .virtual_session import FRAME_PERIOD_S, FinishedDemo

MIN_SIZE = (40, 10)
MAX_SIZE = (400, 120)
LAST_FRAME_S = 3.0  # How long the last frame is shown.
ProgressListener = Callable[[float], None]  # Called with the completed fraction, from 0 to 1.


class SizeError(ValueError):
    """An asciicast size is invalid. The message gives the valid range."""


class TapeFormat(Struct, frozen=True):
    size: tuple[int, int] = (120, 40)  # (columns, rows)
    version: int = 2  # The asciicast version, 2 or 3.
    theme: str = "chaos"


def parse_size(text: str) -> tuple[int, int]:
    """Parse `120x40` as columns and rows. Raises SizeError."""
    columns, _, rows = text.lower().partition("x")
    if columns.isdecimal() and rows.isdecimal() and len(text) < 10:
        size = (int(columns), int(rows))
        if all(minimum <= n <= maximum for minimum, n, maximum in zip(MIN_SIZE, size, MAX_SIZE, strict=True)):
            return size
    raise SizeError(
        f"invalid size {text!r}: expected COLUMNSxROWS from {MIN_SIZE[0]}x{MIN_SIZE[1]} to {MAX_SIZE[0]}x{MAX_SIZE[1]}"
    )


def record_demo(
    path: Path,
    script: Script,
    finished_demo: FinishedDemo,
    form: TapeFormat,
    progress: ProgressListener = lambda _: None,
) -> None:
    """Write a finished demo as an asciicast, with a marker at each chapter. Raises OSError."""
    asyncio.run(
        _write_frames(
            path,
            finished_demo.frames,
            form,
            title=f"Chaos Console: {script.title}",
            marks=_mark_chapters(finished_demo.frames),
            progress=progress,
        )
    )


def _mark_chapters(frames: Sequence[View]) -> list[TapeEvent]:
    marks = []
    last = 0
    for view in frames:
        if view.chapter is not None and view.chapter.number != last:
            last = view.chapter.number
            marks.append(TapeEvent(view.now - frames[0].now, "m", view.chapter.title))
    return marks


def record_replay(
    path: Path,
    record: FlightRecord,
    form: TapeFormat,
    *,
    blind: bool,
    reveal: bool,
    speed: float,
    progress: ProgressListener = lambda _: None,
) -> None:
    """Write a recording as an asciicast, with markers at detections, reverts and incident ends. Raises OSError."""
    asyncio.run(_record_replay(path, record, form, blind, reveal=reveal, speed=speed, progress=progress))


async def _record_replay(
    path: Path,
    record: FlightRecord,
    form: TapeFormat,
    blind: bool,
    reveal: bool,
    speed: float,
    progress: ProgressListener,
) -> None:
    session = ReplaySession(record, blind=blind, reveal=reveal)
    session.set_speed(speed)
    views = await session.build_views(FRAME_PERIOD_S * speed)
    frames = [replace(view, now=view.now / speed) for view in views]
    marks = []
    if playback := frames[-1].playback:
        marks = [TapeEvent(t / speed, "m", label) for t, label in playback.marks]
    await _write_frames(path, frames, form, title=f"Chaos Console: {record.path.name}", marks=marks, progress=progress)


async def _write_frames(
    path: Path,
    frames: Sequence[View],
    form: TapeFormat,
    title: str,
    marks: Iterable[TapeEvent],
    progress: ProgressListener,
) -> None:
    zero = frames[0].now
    end = frames[-1].now
    events = list(marks)
    async for frame, output in draw_frames(frames, form.size, form.theme):
        events.append(TapeEvent(frame.now - zero, "o", output))
        progress((frame.now - zero) / max(0.001, end - zero))
    events.append(TapeEvent(end - zero + LAST_FRAME_S, "o", END_SEQUENCE.format(rows=form.size[1])))
    events.sort(key=lambda e: e.t)
    output_file.write_tape(
        path, format_tape(events, form.size, version=form.version, title=title, began=int(frames[0].wall))
    )
