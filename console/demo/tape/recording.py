"""Renders a finished demo or a session recording as an asciicast file."""

import asyncio
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import accumulate
from pathlib import Path

from msgspec import Struct

from console.demo.script import Script
from console.model.results.checklist import Checklist
from console.monitor.observe.record import FlightRecord
from console.session.replay.playback import ReplaySession
from console.util.own_process import pause_garbage_collection

from . import output_file
from .camera import END_SEQUENCE, TimedView, draw_frames
from .output_file import TapeEvent, format_tape
from .scenario_clips import iterate_clips
from .screencast import Clip, iterate_demo
from .virtual_session import FRAME_PERIOD_S, FinishedDemo

MIN_SIZE = (40, 10)
MAX_SIZE = (400, 120)
LAST_FRAME_S = 3.0  # How long the last frame is shown.
EVALUATION_SHARE = 0.3  # The part of a replay's progress bar that precedes the first frame.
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
    zero = finished_demo.frames[0].now
    frames = [(view.now - zero, view) for view in finished_demo.frames]
    title = f"Chaos Console: {script.title}"
    asyncio.run(_write_frames(path, frames, form, title=title, marks=_mark_chapters(frames), progress=progress))


def _mark_chapters(frames: Sequence[TimedView]) -> list[TapeEvent]:
    marks = []
    last = 0
    for t, view in frames:
        if view.chapter is not None and view.chapter.number != last:
            last = view.chapter.number
            marks.append(TapeEvent(t, "m", view.chapter.title))
    return marks


def record_replay(
    path: Path,
    record: FlightRecord,
    form: TapeFormat,
    *,
    blind: bool,
    reveal: bool,
    speed: float,
    result: Checklist | None = None,
    progress: ProgressListener = lambda _: None,
) -> None:
    """Write a recording as an asciicast, with markers at detections, reverts and incident ends. Raises OSError.

    Args:
        result: The result of the test that was recorded. The asciicast then shows its scenarios and its verdict.
            The recording of a demo shows its chapters.
    """

    async def write() -> None:
        session = ReplaySession(record, blind=blind, reveal=reveal)
        session.set_speed(speed)
        demo = session.recorded_demo
        span = None if demo is None else demo.find_span(record.duration)
        end = record.duration if span is None else span[1]
        with pause_garbage_collection():  # The collector would repeatedly traverse the frames.
            await session.evaluate(lambda t: progress(EVALUATION_SHARE * t / max(0.001, end)), until=end)
        title = record.path.name
        if demo is not None and span is not None:
            frames = _join_clips(iterate_demo(session, demo, span, speed))
            marks = _mark_chapters(frames)
            title = demo.start.title
        elif result is None:
            frames = list(_iterate_frames(session, record.duration, speed))
            playback = frames[-1][1].playback
            marks = [TapeEvent(t / speed, "m", label) for t, label in (playback.marks if playback else ())]
        else:
            frames = _join_clips(iterate_clips(session, result, speed))
            marks = _mark_chapters(frames)
            title = result.heading
        await _write_frames(path, frames, form, title=f"Chaos Console: {title}", marks=marks, progress=report_drawing)

    def report_drawing(share: float) -> None:
        progress(EVALUATION_SHARE + (1 - EVALUATION_SHARE) * share)

    asyncio.run(write())


def _join_clips(clips: Iterable[Clip]) -> list[TimedView]:
    views, durations = zip(*clips, strict=True)
    return list(zip(accumulate(durations, initial=0.0), (*views, views[-1]), strict=True))


def _iterate_frames(session: ReplaySession, duration_s: float, speed: float) -> Iterator[TimedView]:
    """Yield a frame for each event and each second. Like the live dashboard, it draws metrics once a second."""
    last_step = int(duration_s / speed / FRAME_PERIOD_S)
    shown = None
    for step in range(last_step + 1):
        t = step * FRAME_PERIOD_S
        view = session.read_view(t * speed)
        events = (view.level, view.timeline, [each.state for each in view.injections], len(view.incidents))
        if t.is_integer() or step == last_step or events != shown:
            shown = events
            yield t, view


async def _write_frames(
    path: Path,
    frames: Sequence[TimedView],
    form: TapeFormat,
    title: str,
    marks: Iterable[TapeEvent],
    progress: ProgressListener,
) -> None:
    end = frames[-1][0]
    events = list(marks)
    async for t, output in draw_frames(frames, form.size, form.theme):
        events.append(TapeEvent(t, "o", output))
        progress(t / max(0.001, end))
    events.append(TapeEvent(end + LAST_FRAME_S, "o", END_SEQUENCE.format(rows=form.size[1])))
    events.sort(key=lambda e: e.t)
    output_file.write_tape(
        path, format_tape(events, form.size, version=form.version, title=title, began=int(frames[0][1].wall))
    )
