"""Records model answers and replays them at reading speed for offline demos, labeled as recorded."""

import asyncio
import re
from collections.abc import AsyncGenerator
from pathlib import Path

import msgspec

from console.model.incidents.diagnosis import RULES_AUTHOR, Advice, DiagnosisStatus
from console.util.formatting import find_nearest, format_utc_date
from console.util.input import caps, text_file
from console.util.structs import replace

WORD_PERIOD_S = 0.02  # playback delay per word


class RecordedAnswer(msgspec.Struct, frozen=True):
    """One line of a recorded answers file."""

    question: str
    mode: str
    author: str  # the model that wrote the answer
    text: str
    at_wall: float  # Unix seconds


class NoRecordingError(Exception):
    """The recorded answers file is unreadable or invalid."""


def add_recording(path: Path, advice: Advice, now: float) -> None:
    """Append a completed model answer to the file. Other answers are ignored. Raises `OSError`."""
    if advice.author == RULES_AUTHOR or not advice.done or advice.error:
        return
    line = msgspec.json.encode(RecordedAnswer(advice.question, advice.mode, advice.author, advice.text, now))
    with path.open("ab") as file:
        file.write(line + b"\n")


def find_recording(path: Path, question: str, mode: str) -> RecordedAnswer | None:
    """Return the latest answer to this or a very similar question, or None. Raises `NoRecordingError`."""
    try:
        lines = text_file.read_file(path, caps.OWN_FILE).splitlines()
        recordings = [msgspec.json.decode(line, type=RecordedAnswer) for line in lines]
    except (OSError, ValueError) as error:
        raise NoRecordingError(f"{path}: {getattr(error, 'strerror', None) or error}") from error

    by_question = {_normalize_question(r.question): r for r in recordings if r.mode == mode}
    normalized_question = _normalize_question(question)
    if normalized_question in by_question:
        return by_question[normalized_question]
    return by_question.get(find_nearest(normalized_question, by_question))


def _normalize_question(question: str) -> str:
    return " ".join(re.findall(r"\w+", question.lower()))


async def play_recording(path: Path, by_rules: Advice) -> AsyncGenerator[Advice]:
    """Stream the recorded answer at reading speed, or yield the rule-based answer if there is none."""
    try:
        recording = find_recording(path, by_rules.question, by_rules.mode)
    except NoRecordingError as error:
        yield replace(by_rules, note=f"rule-based answer: {error}")
        return
    if recording is None:
        yield replace(by_rules, note="rule-based answer: no recording for this question")
        return
    day = format_utc_date(recording.at_wall)
    shown_answer = replace(
        by_rules,
        author=f"{recording.author}, recorded",
        status=DiagnosisStatus.STREAMING,
        text="",
        sources=(),
        proposals=(),
        note=f"recorded on {day}; values are from that day",
    )
    for piece in re.findall(r"\S+\s*", recording.text):
        shown_answer = replace(shown_answer, text=shown_answer.text + piece)
        yield shown_answer
        await asyncio.sleep(WORD_PERIOD_S)
    yield replace(shown_answer, status=DiagnosisStatus.DONE)
