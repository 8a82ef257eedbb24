"""Writes and reads the lines that a demo adds to a recording. Their source is `lab`, so detection never sees them."""

import bisect
from collections.abc import Iterable, Iterator
from contextlib import suppress
from operator import itemgetter
from pathlib import Path

import msgspec
from msgspec import Struct

from console.model.incidents.diagnosis import RULES_AUTHOR, DiagnosisRun
from console.model.observation import LAB, Observation
from console.model.view import Chapter, View
from console.monitor.observe.record import FlightRecord, add_later_parts, read_record
from console.util.safe_output import clean_line, clean_structure
from console.util.structs import replace

START_KIND = "demo"
CHAPTER_KIND = "chapter"
ANSWER_KIND = "answer"
GUESS_KIND = "guessing"
MAX_CHANGES = 50_000
MAX_TEXT_LENGTH = 20_000
MAX_TITLE_LENGTH = 200


class DemoStart(Struct, frozen=True):
    title: str
    apps: tuple[str, ...] = ()  # the names that are not masked

    def to_observation(self, t: float) -> Observation:
        return Observation(t, LAB, START_KIND, msgspec.to_builtins(self))


class DemoState(Struct, frozen=True):
    """What a demo shows that a replay cannot derive from the cluster's observations."""

    chapter: Chapter | None = None
    answer: DiagnosisRun | None = None  # of a model; None while the rules' diagnosis is shown
    is_guessing: bool = False


def read_state(view: View) -> DemoState:
    """Return a view's state, without the speaker notes and the presenter's key hints."""
    chapter = view.chapter and replace(view.chapter, notes="", following="", waiting=False, until=None)
    is_by_model = view.diagnosis is not None and view.diagnosis.author != RULES_AUTHOR
    return DemoState(chapter, view.diagnosis if is_by_model else None, view.is_opinion_hidden)


def list_changes(t: float, old: DemoState, new: DemoState) -> Iterator[Observation]:
    for kind, before, after in (
        (GUESS_KIND, old.is_guessing, new.is_guessing),
        (CHAPTER_KIND, old.chapter, new.chapter),
        (ANSWER_KIND, old.answer, new.answer),
    ):
        if after != before:
            yield Observation(t, LAB, kind, msgspec.to_builtins(after))


class RecordedDemo(Struct, frozen=True):
    start: DemoStart
    states: tuple[tuple[float, DemoState], ...]  # each with the time at which it began

    def find_span(self, duration_s: float) -> tuple[float, float] | None:
        """Return the first and the last moment with a chapter, or None if there is none."""
        ends = (*(t for t, _ in self.states[1:]), duration_s)
        spans = [(began, ended) for (began, state), ended in zip(self.states, ends, strict=False) if state.chapter]
        return (spans[0][0], max(spans[-1][0], spans[-1][1] - 0.001)) if spans else None

    def find_state(self, t: float) -> DemoState:
        count = bisect.bisect_right(self.states, t, key=itemgetter(0))
        return self.states[count - 1][1] if count else DemoState()

    def find_result(self, t: float) -> Chapter | None:
        """Return the last chapter before `t`, if it has the verdict."""
        chapters = (state.chapter for began, state in reversed(self.states) if began <= t and state.chapter)
        chapter = next(chapters, None)
        return chapter if chapter is not None and chapter.result is not None else None


def read_whole_demo(path: Path) -> FlightRecord:
    """Read a recording, with its later parts if it is that of a demo. Raises RecordError."""
    record = read_record(path)
    if any(obs.kind == START_KIND for obs in record.iterate_source(LAB)):
        add_later_parts(record)
    return record


def read_demo(observations: Iterable[Observation]) -> RecordedDemo | None:
    """Return the demo among a recording's `lab` observations, or None. Invalid lines are ignored."""
    start = None
    state = DemoState()
    states = list[tuple[float, DemoState]]()
    for obs in observations:
        with suppress(msgspec.ValidationError):
            if obs.kind == START_KIND:
                start = msgspec.convert(clean_structure(obs.data, MAX_TITLE_LENGTH), DemoStart)
            elif obs.kind in (CHAPTER_KIND, ANSWER_KIND, GUESS_KIND) and len(states) < MAX_CHANGES:
                state = _apply_change(state, obs.kind, clean_structure(obs.data, MAX_TEXT_LENGTH))
                states.append((obs.t, state))
    return None if start is None else RecordedDemo(start, tuple(states))


def _apply_change(state: DemoState, kind: str, data: object) -> DemoState:
    if kind == GUESS_KIND:
        return replace(state, is_guessing=data is True)
    if kind == ANSWER_KIND:
        return replace(state, answer=None if data is None else _remove_commands(msgspec.convert(data, DiagnosisRun)))
    return replace(state, chapter=None if data is None else _clean_chapter(msgspec.convert(data, Chapter)))


def _clean_chapter(chapter: Chapter) -> Chapter:
    """Limit a chapter to lines of text. A recording must not suggest commands."""
    result = chapter.result
    if result is not None:
        advice = tuple(type(each)(why=clean_line(each.why), scenarios=each.scenarios) for each in result.advice)
        result = replace(result, reason=clean_line(result.reason), advice=advice, next_steps=())
    title = clean_line(chapter.title, MAX_TITLE_LENGTH)
    return replace(chapter, title=title, caption=clean_line(chapter.caption), result=result, waiting=False, until=None)


def _remove_commands(run: DiagnosisRun) -> DiagnosisRun:
    return replace(run, diagnosis=run.diagnosis and replace(run.diagnosis, commands=(), suggested=(), sql=None))
