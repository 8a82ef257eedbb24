"""Edits the recording of a cluster test or app test: one captioned clip for each scenario, and then the result."""

import math
from collections.abc import Iterator

import msgspec

from console.model.checks import CheckStatus
from console.model.results.checklist import Checklist, ChecklistRow
from console.model.results.scenario_text import describe_scenario
from console.model.view import Chapter, View
from console.session.replay.playback import ReplaySession
from console.util.private_text import hide_directories
from console.util.structs import replace

from .virtual_session import FRAME_PERIOD_S

LEAD_S = 3.0  # Recorded time before the injection.
TAIL_S = 8.0  # Recorded time after the revert.
MAX_CLIP_S = 16.0  # A longer scenario plays faster.
CAPTION_S = 3.0  # The recording pauses for this long at each new caption.
RESULT_S = 8.0


def iterate_clips(session: ReplaySession, result: Checklist, speed: float) -> Iterator[tuple[View, float]]:
    """Yield each view of an evaluated recording, with the seconds for which it is shown."""
    result = _hide_paths(result)
    assert result.task is not None
    played = [(row, row.chart) for row in result.rows if row.chart is not None]
    rows = {
        row.name: ChecklistRow(name=row.name, estimate_s=row.estimate_s) if row.chart else row for row in result.rows
    }

    def build_view(t: float, chapter: Chapter) -> View:
        progress = replace(result, rows=tuple(rows.values()), summary=None)
        return replace(session.read_view(t), chapter=chapter, checklist=progress)

    view = session.read_view(math.inf)
    for number, (row, chart) in enumerate(played, 1):
        began = chart.injected_at - LEAD_S
        ended = chart.injected_at + chart.fault_s + TAIL_S
        clip_speed = speed * math.ceil((ended - began) / MAX_CLIP_S)
        session.set_speed(clip_speed)
        chapter = Chapter(number, len(played), row.name, describe_scenario(result.task, row.name))
        rows[row.name] = replace(rows[row.name], phase="running")
        yield build_view(began, chapter), CAPTION_S
        step_s = FRAME_PERIOD_S * clip_speed
        for step in range(1, math.ceil((ended - began) / step_s)):
            yield build_view(began + step * step_s, chapter), FRAME_PERIOD_S
        rows[row.name] = row
        verdict = row.summarize().verdict
        view = build_view(ended, replace(chapter, caption=verdict, has_failed=row.status is CheckStatus.FAIL))
        yield view, CAPTION_S
    yield replace(view, chapter=None, checklist=result), RESULT_S


def _hide_paths(result: Checklist) -> Checklist:
    def hide(value: object) -> object:
        if isinstance(value, dict):
            return {key: hide(each) for key, each in value.items()}
        if isinstance(value, (list, tuple)):
            return [hide(each) for each in value]
        return hide_directories(value) if isinstance(value, str) else value

    return msgspec.convert(hide(msgspec.to_builtins(replace(result, notes=(), page=""))), Checklist)
