"""Edits the recording of a demo. Captions and events play in real time, and the waits between them faster.

Every frame is the dashboard at one recorded moment, so its clock and all durations stay true.
"""

import math
import re
from collections.abc import Iterator
from itertools import pairwise

from console.model.view import ChapterFocus, Mode, View
from console.session.replay.playback import ReplaySession
from console.session.replay.recorded_demo import RecordedDemo
from console.util.structs import replace

from .virtual_session import FRAME_PERIOD_S

EVENT_S = 2.0  # of real time after the cluster, a fault or the model's answer has changed
MIN_CAPTION_S = 3.0
MAX_CAPTION_S = 10.0
WORDS_PER_S = 3.0
CHARACTERS_PER_EVENT = 120  # of a model's answer, so that a slow model plays faster
MIN_SPEED = 4
MAX_WAIT_S = 3.0  # A longer wait plays even faster.
RESULT_S = 10.0
QUIET_FRAME_PERIOD_S = 0.5
_NUMBER = re.compile(r"[\d.,]+")

Clip = tuple[View, float]  # a view, and the seconds for which it is shown


def iterate_demo(session: ReplaySession, demo: RecordedDemo, span: tuple[float, float], speed: float) -> Iterator[Clip]:
    """Yield the clips of an evaluated recording. `span` is from `RecordedDemo.find_span`."""
    began, ended = span

    def read_view(t: float, pace: float = 1.0) -> View:
        return _show_as_live(session.read_view(t), pace * speed)

    holds = _list_holds(session, demo, began, ended)
    held_until = began
    for (t, hold_s), (next_t, _) in pairwise((*holds, (ended, 0.0))):
        held_until = max(held_until, t + hold_s)
        wait_began = held_until if next_t - held_until >= EVENT_S else next_t
        pace = max(MIN_SPEED, math.ceil((next_t - wait_began) / MAX_WAIT_S))
        for moment, seconds in _divide(t, wait_began, QUIET_FRAME_PERIOD_S * speed):
            yield read_view(moment), seconds / speed
        for moment, seconds in _divide(wait_began, next_t, FRAME_PERIOD_S * pace * speed):
            yield read_view(moment, pace), seconds / pace / speed
    last = read_view(ended)
    yield last, RESULT_S if last.focus is ChapterFocus.CARD else MIN_CAPTION_S


def _list_holds(session: ReplaySession, demo: RecordedDemo, began: float, ended: float) -> list[tuple[float, float]]:
    """Return the moments that the viewer must see, each with the seconds of real time that follow it.

    A state that recurs within a chapter gets no more time, so that a flapping cluster does not lengthen the screencast.
    """
    changes = (t for t, _ in demo.states if began <= t <= ended)
    holds = []
    number = 0
    seen = set[object]()
    for t in sorted({*changes, *(moment for moment, _ in _divide(began, ended, QUIET_FRAME_PERIOD_S))}):
        view = session.read_view(t)
        if (chapter := view.chapter) is None:
            continue
        if chapter.number != number:
            number = chapter.number
            seen.clear()
        words = _NUMBER.sub("0", f"{chapter.title} {chapter.caption}")
        answer = demo.find_state(t).answer
        events = {
            view.level,
            *((each.id, each.state) for each in view.injections),
            *((each.key, each.detected is None, each.impact.is_ongoing, each.running) for each in view.fault_records),
            answer
            and (answer.started, answer.status, answer.steps, math.ceil(len(answer.text) / CHARACTERS_PER_EVENT)),
        }
        if words not in seen:
            holds.append((t, min(MAX_CAPTION_S, max(MIN_CAPTION_S, len(words.split()) / WORDS_PER_S))))
        elif not events <= seen:
            holds.append((t, EVENT_S))
        seen |= {words, *events}
    return holds


def _divide(began: float, ended: float, step_s: float) -> Iterator[tuple[float, float]]:
    """Yield the start and the length of equal steps that are no longer than `step_s`."""
    count = math.ceil((ended - began) / step_s)
    for number in range(count):
        yield began + number * (ended - began) / count, (ended - began) / count


def _show_as_live(view: View, speed: float) -> View:
    """Return the view as the audience saw it, without the replay's controls."""
    return replace(
        view,
        mode=Mode.SIMULATED if view.was_simulated else Mode.LIVE,
        was_simulated=False,
        playback=None,
        read_only=False,
        read_only_reason="",
        chapter=view.chapter and replace(view.chapter, speed=speed),
    )
