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
_FALSE_INCIDENT_FIELDS = ("fault", "component", "began_s", "over_s", "confidence", "severity")
# Faults that stop or fully disconnect a process. All others count as gray failures.
PLAIN_FAULTS = frozenset(
    (
        FaultWord.KILL,
        FaultWord.STOP,
        FaultWord.PAUSE,
        FaultWord.RESTART,
        FaultWord.CRASH_LOOP,
        FaultWord.MEMORY,
        FaultWord.PARTITION,
        FaultWord.QUORUM_LOSS,
        FaultWord.CLIENT_PAUSED,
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
        detected_s = _get_detection_time(incident)
        return self.began - EARLY_S <= float(detected_s) and float(incident["began_s"]) <= self.until + LATE_S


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
        return sum(_get_penalty(incident) for incident in self.false_incidents)


def _get_penalty(false_incident: Mapping[str, Any]) -> float:
    return 1.0 if false_incident["confidence"] > CONFIDENT_FROM else 0.5


def _get_detection_time(incident: Mapping[str, Any]) -> float:
    """Return when the first source detected the incident, or its start time if no source is listed."""
    detected_s: float = min(incident["detected_s"].values(), default=incident["began_s"])
    return detected_s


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
    must = tuple(_parse_fault(path, name, entry) for entry in table.get("must", []))
    may = tuple(_parse_fault(path, name, entry) for entry in table.get("may", []))
    return RecordExpectation(must, may)


def _parse_fault(path: Path, name: str, entry: Any) -> ExpectedFault:
    try:
        fault = entry.get("fault", ())
        faults = (fault,) if isinstance(fault, str) else tuple(map(str, fault))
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
    injected_faults = []
    for injection in injections:
        faults = (injection.fault,) if injection.fault else ()
        until = end if injection.ended is None else injection.ended
        injected_faults.append(ExpectedFault(faults, injection.target or "", injection.began, until))

    if table is None:
        table = _derive_expectation(injected_faults)

    listed = (*table.must, *table.may)
    unlisted = []
    for injected in injected_faults:
        if not any(_matches_injection(expected, injected) for expected in listed):
            unlisted.append(replace(injected, why="injected, and not in expected.toml"))
    return replace(table, unlisted=tuple(unlisted))


def _derive_expectation(injected_faults: Sequence[ExpectedFault]) -> RecordExpectation:
    must = []
    may = []
    for injected in injected_faults:
        if not injected.faults or not injected.component:
            continue
        if is_usually_invisible(injected.faults[0]):
            may.append(replace(injected, why="usually invisible"))
        else:
            must.append(injected)
    return RecordExpectation(tuple(must), tuple(may))


def _matches_injection(expected: ExpectedFault, injected: ExpectedFault) -> bool:
    matches_component = (
        not injected.component or expected.component == "pd" or injected.component in expected.component.split(",")
    )
    return matches_component and expected.began - LATE_S <= injected.began <= expected.until


def score_record(
    name: str, seconds: float, reading: RecordExpectation, incidents: Sequence[Mapping[str, Any]]
) -> RecordScore:
    """Score a recording's `replay --json` incidents against its expected faults.

    An incident that diagnoses one fault correctly cannot also be matched to a later fault.
    """
    marks = []
    unmatched = list(incidents)
    for expected_fault in reading.must:
        best = _find_best_incident(expected_fault, unmatched)
        mark = _mark_fault(expected_fault, best)
        marks.append(mark)
        if mark.component_right and mark.fault_right:
            unmatched = [incident for incident in unmatched if incident is not best]

    known_faults = (*reading.must, *reading.may)
    false_incidents = []
    for incident in incidents:
        if incident["severity"] != "info" and not any(_is_explanation(fault, incident) for fault in known_faults):
            false_incidents.append(incident)

    optional_faults = [fault for fault in reading.may if fault.faults]
    return RecordScore(name, seconds, tuple(marks), tuple(false_incidents), (*optional_faults, *reading.unlisted))


def _is_explanation(expected_fault: ExpectedFault, incident: Mapping[str, Any]) -> bool:
    """Return whether the fault explains the incident by time and component. `cluster` matches any component.

    A side effect on another component that is reported as a separate fault counts as a false incident.
    """
    diagnosed = set(str(incident["component"]).split(","))
    expected = set(expected_fault.component.split(","))
    is_cluster_wide = diagnosed == {"cluster"} or expected == {"cluster"}
    matches_component = is_cluster_wide or bool(diagnosed & expected)
    return expected_fault.can_have_caused(incident) and matches_component


def _find_best_incident(
    expected_fault: ExpectedFault, incidents: Sequence[Mapping[str, Any]]
) -> Mapping[str, Any] | None:
    """Return the best match: prefer the correct component, then the correct fault type, then the earliest start."""

    def rank(incident: Mapping[str, Any]) -> tuple[bool, bool, float]:
        return (
            _is_component_right(expected_fault, incident),
            _is_fault_right(expected_fault, incident["fault"]),
            -incident["began_s"],
        )

    candidates = (incident for incident in incidents if expected_fault.can_have_caused(incident))
    return max(candidates, key=rank, default=None)


def _mark_fault(expected_fault: ExpectedFault, incident: Mapping[str, Any] | None) -> FaultMark:
    if incident is None:
        return FaultMark(
            expected=expected_fault,
            answer="",
            component_right=False,
            fault_right=False,
            second_fault_right=False,
            detect_s=None,
        )
    detected_s = _get_detection_time(incident)
    top_two_faults = [hypothesis["fault"] for hypothesis in incident["hypotheses"][:2]]
    return FaultMark(
        expected=expected_fault,
        answer=f"{incident['fault']} {incident['component']} ({incident['confidence']:.2f})",
        component_right=_is_component_right(expected_fault, incident),
        fault_right=_is_fault_right(expected_fault, incident["fault"]),
        second_fault_right=any(_is_fault_right(expected_fault, fault) for fault in top_two_faults),
        detect_s=round(max(0.0, detected_s - expected_fault.began), 2),
    )


def _is_component_right(expected_fault: ExpectedFault, incident: Mapping[str, Any]) -> bool:
    """Return whether the incident names the expected component.

    A rolling restart has several targets, and the incident for the last one lists the earlier ones.
    """
    restarted = {incident["component"], *incident.get("restarted_before", ())}
    if incident["component"] == expected_fault.component:
        return True
    return len(restarted) > 1 and set(expected_fault.component.split(",")) <= restarted


def _is_fault_right(expected_fault: ExpectedFault, fault: str) -> bool:
    accepted = expected_fault.faults
    if not accepted:
        return True
    is_rolling_restart = FaultWord.PLANNED in accepted and "," in expected_fault.component
    if is_rolling_restart:
        accepted = (*accepted, FaultWord.ROLLING_RESTART)
    return any(is_correct_diagnosis(fault, accepted_fault) for accepted_fault in accepted)


def summarize_records(records: Sequence[RecordScore]) -> RecordFigures:
    """Aggregate the scores of all recordings.

    `score` is the points earned minus the false-incident penalties, as a fraction of the maximum. It is never negative.
    """
    marks: list[FaultMark] = []
    false_incidents: list[Mapping[str, Any]] = []
    excluded_by_reason = Counter[str]()
    for record in records:
        marks += record.marks
        false_incidents += record.false_incidents
        excluded_by_reason.update(fault.why for fault in record.left_out)

    hours = sum(record.seconds for record in records) / 3600
    points = sum(mark.points for mark in marks) - sum(record.penalty for record in records)
    score = points / len(marks) if marks else 1.0 + points  # without faults, only the penalties count
    false_per_hour = round(len(false_incidents) / hours, 2) if hours else None
    return {
        "score": round(max(0.0, score), 3),
        "hours": round(hours, 2),
        "plain": _calculate_shares([mark for mark in marks if mark.expected.plain]),
        "grey": _calculate_shares([mark for mark in marks if not mark.expected.plain]),
        "left_out": dict(excluded_by_reason),
        "false": len(false_incidents),
        "false_sure": sum(incident["confidence"] > CONFIDENT_FROM for incident in false_incidents),
        "false_per_hour": false_per_hour,
    }


def _calculate_shares(marks: Sequence[FaultMark]) -> RecordShares:
    if not marks:
        return {"n": 0}
    n = len(marks)
    times = sorted(m.detect_s for m in marks if m.detect_s is not None)
    median_s = times[len(times) // 2] if times else None
    return {
        "n": n,
        "component": round(sum(m.component_right for m in marks) / n, 3),
        "kind": round(sum(m.fault_right for m in marks) / n, 3),
        "kind_of_two": round(sum(m.second_fault_right for m in marks) / n, 3),
        "both": round(sum(m.fault_right and m.component_right for m in marks) / n, 3),
        "detect_median_s": median_s,
    }


def to_json(record: RecordScore) -> dict[str, Any]:
    """Return a recording's scored faults and false incidents as a JSON-serializable dict."""
    marks = [
        {
            "expected": " or ".join(mark.expected.faults) + f" {mark.expected.component}",
            "at_s": mark.expected.began,
            "said": mark.answer or "nothing",
            "points": round(mark.points, 2),
            "detect_s": mark.detect_s,
        }
        for mark in record.marks
    ]
    excluded = [
        {"injected": " ".join((*fault.faults, fault.component)), "at_s": fault.began, "why": fault.why}
        for fault in record.left_out
    ]
    false_incidents = []
    for incident in record.false_incidents:
        false_incidents.append({field: incident[field] for field in _FALSE_INCIDENT_FIELDS})
    return {"file": record.name, "marks": marks, "left_out": excluded, "false": false_incidents}


def format_result(result: Mapping[str, RecordsResult]) -> str:
    """Format the result as text: the score, its breakdown, and each fault that missed full points."""
    lines: list[str] = []
    for mode, totals in result.items():
        lines.append(
            f"{mode}: score {totals['score']:.2f} over {len(totals['records'])} recordings, {totals['hours']}h"
        )
        for family in ("plain", "grey"):
            if totals[family]["n"]:
                lines.append(f"  {family}: {_format_shares(totals[family])}")
        lines.append(
            f"  false incidents: {totals['false']}, {totals['false_sure']} of them "
            f"with a confidence above {CONFIDENT_FROM}"
        )
        lines.append(f"  injected faults excluded: {format_left_out(totals['left_out'])}")
        for record in totals["records"]:
            lines += _format_mistakes(record)
    return "\n".join(lines)


def _format_shares(shares: RecordShares) -> str:
    return (
        f"{shares['n']}, component {shares['component']:.0%}, kind {shares['kind']:.0%}, "
        f"kind of two {shares['kind_of_two']:.0%}, detected after {shares['detect_median_s']}s (median)"
    )


def _format_mistakes(record: Mapping[str, Any]) -> list[str]:
    lines = []
    for mark in record["marks"]:
        if mark["points"] < 1:
            lines.append(f"    {record['file']} {mark['at_s']:.0f}s: {mark['expected']}, diagnosed {mark['said']}")
    for incident in record["false"]:
        diagnosis = f"{incident['fault']} {incident['component']} ({incident['confidence']:.2f})"
        lines.append(f"    {record['file']} {incident['began_s']:.0f}s: false {diagnosis}")
    return lines
