"""Parses a typed answer such as `pause tikv1; since 40 s; evidence its port is silent; action resume it`."""

from __future__ import annotations

import re
from dataclasses import dataclass

from console.model.text import clean_line, find_nearest
from console.model.vocabulary import FaultWord

from .drill import NO_FAULT

_AGO_PATTERN = re.compile(r"(\d+(?:\.\d+)?)\s*(s|sec|seconds|min|minutes)?(?: ago)?")
_CLOCK_PATTERN = re.compile(r"(\d+):([0-5]\d(?:\.\d+)?)")
MISSING_ANSWER = "expected KIND COMPONENT, or none"


class NoAnswer(ValueError):
    """An answer cannot be judged; the message is one line with the reason."""


@dataclass(frozen=True, slots=True)
class DrillAnswer:
    """A learner's answer. `since`: second of the session clock, None if it was not given; `after`: seconds from the
    event to the answer; `component`: empty if the answer names none."""

    fault: str = ""
    component: str = ""
    since: float | None = None
    evidence: str = ""
    action: str = ""
    after: float = 0.0
    hints: int = 0


def parse_answer(text: str, now: float) -> DrillAnswer:
    """Parse an answer. `now`: second of the session clock. Raises NoAnswer."""
    first, *rest = (part.strip() for part in clean_line(text, 2000).split(";"))
    fault, _, component = first.partition(" ")
    if not fault:
        raise NoAnswer(MISSING_ANSWER)
    if fault not in {*FaultWord, NO_FAULT}:
        near = find_nearest(fault, FaultWord)
        raise NoAnswer(f"no fault is called {fault}{f'; did you mean {near}?' if near else ''}")
    details = {name: value.strip() for name, _, value in (part.partition(" ") for part in rest if part)}
    if unknown := details.keys() - {"since", "evidence", "action"}:
        raise NoAnswer(f"{min(unknown)} is unknown: after the component you can add since, evidence and action")
    since = _parse_onset(details["since"], now) if details.get("since") else None
    return DrillAnswer(fault, component.strip(), since, details.get("evidence", ""), details.get("action", ""))


def _parse_onset(text: str, now: float) -> float:
    """Parse a time as on the timeline (`0:42`), or a duration before now."""
    if (clock := _CLOCK_PATTERN.fullmatch(text)) is not None:
        return int(clock[1]) * 60 + float(clock[2])
    if (ago := _AGO_PATTERN.fullmatch(text)) is None:
        raise NoAnswer(f"since {text}: a time as on the timeline (0:42), or how long ago (30 s)")
    return now - float(ago[1]) * (60 if (ago[2] or "").startswith("min") else 1)
