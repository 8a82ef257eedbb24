"""Scores the diagnoses in recordings of real clusters against the expected faults.

Expectations are read from `expected.toml` in the recording's directory, with one table per file:

    ["session.jsonl.gz"]
    must = [{ fault = "pause", component = "tikv0", from = 139.1, until = 163.2 }]
    may = [{ component = "tikv1", from = 272.0, until = 530.0, why = "no client impact" }]

`fault` can be a list of accepted fault types. If it is omitted, any type is accepted. A recording without a table is
scored against the injections logged in it. Injected faults that are not scored are reported as excluded, with a reason.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from msgspec import Struct

from console.boundary import caps, text_file, toml_text
from console.model.correct_diagnosis import is_correct_diagnosis, is_usually_invisible
from console.model.vocabulary import FaultWord
from console.observe.record_truth import RecordedInjection
from console.util.structs import replace

from .eval_report import format_left_out
from .figures import (
    RecordFigures,
    RecordShares,
    RecordsResult,
)

EXPECTATION_FILE = "expected.toml"
# An incident matches a fault from EARLY_S before the fault starts until LATE_S after it ends.
EARLY_S = 0.5
LATE_S = 10.0
# Points for the correct component, the correct fault type, or the correct type in second place. The maximum is 1.
COMPONENT_POINTS = 0.4
FAULT_POINTS = 0.6
SECOND_FAULT_POINTS = 0.4
PASS_SCORE = 0.8  # minimum passing score
CONFIDENT_FROM = 0.7  # a false incident costs 1 point above this confidence, and 0.5 otherwise
# Faults that stop or fully disconnect a process. All others count as gray failures.
PLAIN_FAULTS = frozenset(
    (
        *(FaultWord.KILL, FaultWord.STOP, FaultWord.PAUSE, FaultWord.RESTART, FaultWord.CRASH_LOOP, FaultWord.MEMORY),
        *(FaultWord.PARTITION, FaultWord.QUORUM_LOSS, FaultWord.CLIENT_PAUSED),
    )
)


class ExpectationError(Exception):
    """`expected.toml` is unreadable or invalid."""


class ExpectedFault(Struct, frozen=True):
    """A fault that occurred during a recording.

    Times are in seconds on the recording's clock. If `faults` is empty, any fault type is accepted.
    """

    faults: tuple[str, ...]
    component: str
    began: float
    until: float
    why: str = "optional in expected.toml"  # why the fault is not scored

    @property
    def plain(self) -> bool:
        """Whether the fault stops, freezes or disconnects a component."""
        return any(f in PLAIN_FAULTS for f in self.faults)

    def can_have_caused(self, incident: Mapping[str, Any]) -> bool:
        """Return whether the fault could have caused the incident.

        The incident must be detected after the fault starts, and must begin during the fault or shortly after it. An
        incident's start time is only an estimate, accurate to half a heartbeat period.
        """
        first = min(incident["detected_s"].values(), default=incident["began_s"])
        return self.began - EARLY_S <= float(first) and float(incident["began_s"]) <= self.until + LATE_S


class RecordExpectation(Struct, frozen=True):
    """The faults that a recording must show, those it may show, and injected faults in neither list."""

    must: tuple[ExpectedFault, ...] = ()
    may: tuple[ExpectedFault, ...] = ()
    unlisted: tuple[ExpectedFault, ...] = ()


class FaultMark(Struct, frozen=True):
    """The scored diagnosis for one expected fault."""

    expected: ExpectedFault
    answer: str  # fault, component and confidence of the best diagnosis; empty if none
    component_right: bool
    fault_right: bool
    second_fault_right: bool  # the fault type is in the top two hypotheses
    detect_s: float | None

    @property
    def points(self) -> float:
        """The points earned, from 0 to 1."""
        points = COMPONENT_POINTS if self.component_right else 0.0
        if self.fault_right:
            points += FAULT_POINTS
        elif self.second_fault_right:
            points += SECOND_FAULT_POINTS
        return points


class RecordScore(Struct, frozen=True):
    """The score of one recording."""

    name: str
    seconds: float
    marks: tuple[FaultMark, ...]
    false_incidents: tuple[Mapping[str, Any], ...]  # incidents above `info` that match no expected fault
    left_out: tuple[ExpectedFault, ...] = ()

    @property
    def penalty(self) -> float:
        """The points deducted for false incidents."""
        return sum(1.0 if i["confidence"] > CONFIDENT_FROM else 0.5 for i in self.false_incidents)


def read_expectations(folder: Path) -> dict[str, RecordExpectation]:
    """Read a directory's `expected.toml` and return the expectations by file name.

    Returns an empty dict if the file does not exist. Raises `ExpectationError` if it is unreadable or invalid.
    """
    path = folder / EXPECTATION_FILE
    if not path.is_file():
        return {}
    try:
        tables = toml_text.decode_toml(text_file.read_file(path, caps.SETTINGS_FILE), caps.SETTINGS_FILE)
    except (OSError, ValueError) as error:
        raise ExpectationError(f"{path}: {error}") from error
    return {name: _parse_expectation(path, name, table) for name, table in tables.items()}


def _parse_expectation(path: Path, name: str, table: Any) -> RecordExpectation:
    if not isinstance(table, Mapping) or set(table) - {"must", "may"}:
        raise ExpectationError(f"{path}: [{name!r}] accepts only the lists `must` and `may`")
    listed = {key: table.get(key, []) for key in ("must", "may")}
    found = {key: tuple(_parse_fault(path, name, e) for e in rows) for key, rows in listed.items()}
    return RecordExpectation(found["must"], found["may"])


def _parse_fault(path: Path, name: str, entry: Any) -> ExpectedFault:
    try:
        fault = entry.get("fault", ())
        faults = (fault,) if isinstance(fault, str) else tuple(str(f) for f in fault)
        expected = ExpectedFault(faults, str(entry["component"]), float(entry["from"]), float(entry["until"]))
        return replace(expected, why=str(entry.get("why", expected.why)))
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        raise ExpectationError(
            f"{path}: [{name!r}] {entry!r}: component, from and until are required ({error})"
        ) from error


def build_expectation(
    table: RecordExpectation | None, injections: Iterable[RecordedInjection], end: float
) -> RecordExpectation:
    """Return the expected faults for a recording.

    Without a `table`, the logged injections are used, and faults that are usually invisible are optional.

    Args:
        end: The end time of the recording.
    """
    acts = [
        ExpectedFault((d.fault,) if d.fault else (), d.target or "", d.began, end if d.ended is None else d.ended)
        for d in injections
    ]
    if table is None:
        named = [a for a in acts if a.faults and a.component]
        unseen = (replace(a, why="usually invisible") for a in named if is_usually_invisible(a.faults[0]))
        table = RecordExpectation(tuple(a for a in named if not is_usually_invisible(a.faults[0])), tuple(unseen))
    listed = (*table.must, *table.may)
    unlisted = (a for a in acts if not any(_is_same_act(e, a) for e in listed))
    return replace(table, unlisted=tuple(replace(a, why="injected, and not in expected.toml") for a in unlisted))


def _is_same_act(expected_fault: ExpectedFault, act: ExpectedFault) -> bool:
    is_there = (
        not act.component or expected_fault.component == "pd" or act.component in expected_fault.component.split(",")
    )
    return is_there and expected_fault.began - LATE_S <= act.began <= expected_fault.until


def score_record(
    name: str, seconds: float, reading: RecordExpectation, incidents: Sequence[Mapping[str, Any]]
) -> RecordScore:
    """Score a recording's `replay --json` incidents against its expected faults.

    An incident that diagnoses one fault correctly cannot also be matched to a later fault.
    """
    marks = []
    left = list(incidents)
    for expected_fault in reading.must:
        best = _find_answer(expected_fault, left)
        marks.append(_mark_fault(expected_fault, best))
        left = [i for i in left if i is not best or not (marks[-1].component_right and marks[-1].fault_right)]
    explained = (*reading.must, *reading.may)
    false = tuple(i for i in incidents if i["severity"] != "info" and not any(_is_explanation(e, i) for e in explained))
    return RecordScore(name, seconds, tuple(marks), false, (*(e for e in reading.may if e.faults), *reading.unlisted))


def _is_explanation(expected_fault: ExpectedFault, incident: Mapping[str, Any]) -> bool:
    """Return whether the fault explains the incident by time and component. `cluster` matches any component.

    A side effect on another component that is reported as a separate fault counts as a false incident.
    """
    places = set(str(incident["component"]).split(","))
    wanted = set(expected_fault.component.split(","))
    return expected_fault.can_have_caused(incident) and (bool(places & wanted) or {"cluster"} in (places, wanted))


def _find_answer(expected_fault: ExpectedFault, incidents: Sequence[Mapping[str, Any]]) -> Mapping[str, Any] | None:
    return max(
        (i for i in incidents if expected_fault.can_have_caused(i)),
        key=lambda i: (
            _is_component_right(expected_fault, i),
            _is_fault_right(expected_fault, i["fault"]),
            -i["began_s"],
        ),
        default=None,
    )


def _mark_fault(expected_fault: ExpectedFault, best_answer: Mapping[str, Any] | None) -> FaultMark:
    if best_answer is None:
        return FaultMark(
            expected=expected_fault,
            answer="",
            component_right=False,
            fault_right=False,
            second_fault_right=False,
            detect_s=None,
        )
    first = min(best_answer["detected_s"].values(), default=best_answer["began_s"])
    second = [h["fault"] for h in best_answer["hypotheses"][:2]]
    return FaultMark(
        expected=expected_fault,
        answer=f"{best_answer['fault']} {best_answer['component']} ({best_answer['confidence']:.2f})",
        component_right=_is_component_right(expected_fault, best_answer),
        fault_right=_is_fault_right(expected_fault, best_answer["fault"]),
        second_fault_right=any(_is_fault_right(expected_fault, f) for f in second),
        detect_s=round(max(0.0, first - expected_fault.began), 2),
    )


def _is_component_right(expected_fault: ExpectedFault, incident: Mapping[str, Any]) -> bool:
    """Return whether the incident names the expected component.

    A rolling restart has several targets, and the incident for the last one lists the earlier ones.
    """
    rolled = {incident["component"], *incident.get("restarted_before", ())}
    return incident["component"] == expected_fault.component or (
        len(rolled) > 1 and set(expected_fault.component.split(",")) <= rolled
    )


def _is_fault_right(expected_fault: ExpectedFault, fault: str) -> bool:
    is_rolling = FaultWord.PLANNED in expected_fault.faults and "," in expected_fault.component  # a rolling restart
    words = (*expected_fault.faults, FaultWord.ROLLING_RESTART) if is_rolling else expected_fault.faults
    return not words or any(is_correct_diagnosis(fault, word) for word in words)


def summarize_records(records: Sequence[RecordScore]) -> RecordFigures:
    """Aggregate the scores of all recordings.

    `score` is the points earned minus the false-incident penalties, as a fraction of the maximum. It is never negative.
    """
    marks = [m for r in records for m in r.marks]
    grey = [m for m in marks if not m.expected.plain]
    plain = [m for m in marks if m.expected.plain]
    false = [i for r in records for i in r.false_incidents]
    hours = sum(r.seconds for r in records) / 3600
    won = sum(m.points for m in marks) - sum(r.penalty for r in records)
    return {
        "score": round(max(0.0, won / len(marks)) if marks else max(0.0, 1.0 + won), 3),
        "hours": round(hours, 2),
        "plain": _calculate_shares(plain),
        "grey": _calculate_shares(grey),
        "left_out": dict(Counter(e.why for r in records for e in r.left_out)),
        "false": len(false),
        "false_sure": sum(i["confidence"] > CONFIDENT_FROM for i in false),
        "false_per_hour": round(len(false) / hours, 2) if hours else None,
    }


def _calculate_shares(marks: Sequence[FaultMark]) -> RecordShares:
    if not marks:
        return {"n": 0}
    n = len(marks)
    times = sorted(m.detect_s for m in marks if m.detect_s is not None)
    return {
        "n": n,
        "component": round(sum(m.component_right for m in marks) / n, 3),
        "kind": round(sum(m.fault_right for m in marks) / n, 3),
        "kind_of_two": round(sum(m.second_fault_right for m in marks) / n, 3),
        "both": round(sum(m.fault_right and m.component_right for m in marks) / n, 3),
        "detect_median_s": times[len(times) // 2] if times else None,
    }


def to_json(record: RecordScore) -> dict[str, Any]:
    """Return a recording's scored faults and false incidents as a JSON-serializable dict."""
    return {
        "file": record.name,
        "marks": [
            {
                "expected": " or ".join(m.expected.faults) + f" {m.expected.component}",
                "at_s": m.expected.began,
                "said": m.answer or "nothing",
                "points": round(m.points, 2),
                "detect_s": m.detect_s,
            }
            for m in record.marks
        ],
        "left_out": [
            {"injected": " ".join((*e.faults, e.component)), "at_s": e.began, "why": e.why} for e in record.left_out
        ],
        "false": [
            {k: i[k] for k in ("fault", "component", "began_s", "over_s", "confidence", "severity")}
            for i in record.false_incidents
        ],
    }


def format_result(result: Mapping[str, RecordsResult]) -> str:
    """Format the result as text: the score, its breakdown, and each fault that missed full points."""
    lines: list[str] = []
    for mode, totals in result.items():
        lines.append(
            f"{mode}: score {totals['score']:.2f} over {len(totals['records'])} recordings, {totals['hours']}h"
        )
        for family in ("plain", "grey"):
            shares = totals[family]
            if shares["n"]:
                reported = ", ".join(
                    f"{k.replace('_', ' ')} {shares[k]:.0%}" for k in ("component", "kind", "kind_of_two")
                )
                lines.append(
                    f"  {family}: {shares['n']}, {reported}, detected after {shares['detect_median_s']}s (median)"
                )
        lines.append(
            f"  false incidents: {totals['false']}, {totals['false_sure']} of them "
            f"with a confidence above {CONFIDENT_FROM}"
        )
        lines.append(f"  injected faults excluded: {format_left_out(totals['left_out'])}")
        for record in totals["records"]:
            lines += [
                f"    {record['file']} {m['at_s']:.0f}s: {m['expected']}, diagnosed {m['said']}"
                for m in record["marks"]
                if m["points"] < 1
            ]
            for i in record["false"]:
                message = f"{i['fault']} {i['component']} ({i['confidence']:.2f})"
                lines.append(f"    {record['file']} {i['began_s']:.0f}s: false {message}")
    return "\n".join(lines)
