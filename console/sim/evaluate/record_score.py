"""Scores the diagnoses in recordings of real clusters against the expected faults.

Expectations are read from `expected.toml` in the recording's directory, with one table per file:

    ["session.jsonl.gz"]
    must = [{ fault = "pause", component = "tikv0", from = 139.1, until = 163.2 }]
    may = [{ component = "tikv1", from = 272.0, until = 530.0, why = "no client impact" }]

`fault` can be a list of accepted fault types. If it is omitted, any type is accepted. A recording without a table is
scored against the injections logged in it. Injected faults that are not scored are reported as excluded, with a reason.

The component `cluster` accepts any component. `from` and `until` are seconds on the recording's clock. Incidents that
match a `may` entry are ignored, and unlisted ones count as false positives.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, NotRequired, TypedDict

from msgspec import Struct, to_builtins

from console.model.fault_types import FAULTS
from console.model.incidents.correct_diagnosis import is_usually_invisible
from console.model.vocabulary import FaultType
from console.monitor.observe.record_truth import RecordedInjection
from console.util.input import caps, text_file, toml_text
from console.util.structs import replace

from .eval_report import format_excluded
from .figures import (
    RecordFigures,
    RecordShares,
    RecordsResult,
)
from .matching import LATE_S, ExpectedFault, ScoredIncident, find_match, rank_by_diagnosis
from .shown_causes import (
    CORRECT_LABEL,
    WRONG_LABEL,
    ShownCause,
    ShownScore,
    format_correct_total,
    format_wrong_causes,
    format_wrong_total,
    score_shown,
    summarize_shown,
)

EXPECTATION_FILE = "expected.toml"
# Points for the correct component, the correct fault type, or the correct type in second place. The maximum is 1.
COMPONENT_POINTS = 0.4
FAULT_POINTS = 0.6
SECOND_FAULT_POINTS = 0.4
PASS_SCORE = 0.8  # minimum passing score
CONFIDENT_FROM = 0.7  # a false incident costs 1 point above this confidence, and 0.5 otherwise


class ExpectationError(Exception):
    """`expected.toml` is unreadable or invalid."""


class ReportedIncident(TypedDict):
    """The fields of a `replay --json` incident that are scored."""

    began_s: float
    over_s: float | None
    detected_s: dict[str, float]  # by source
    confidence: float
    severity: str
    hypotheses: list[dict[str, Any]]  # best first
    restarted_before: NotRequired[list[str]]  # the earlier components of a rolling restart


class RecordExpectation(Struct, frozen=True):
    """The faults that a recording must show, those it may show, and injected faults in neither list."""

    must: tuple[ExpectedFault, ...] = ()
    may: tuple[ExpectedFault, ...] = ()
    unlisted: tuple[ExpectedFault, ...] = ()


class FaultScore(Struct, frozen=True):
    expected: ExpectedFault
    diagnosis: str = ""  # fault, component and confidence of the best diagnosis; empty if none
    component_top1: bool = False  # the top hypothesis has the correct component
    fault_top1: bool = False  # the top hypothesis has the correct fault type
    fault_top2: bool = False  # the fault type is in the top two hypotheses
    detect_s: float | None = None
    shown: ShownScore = ShownScore()

    @property
    def is_hard_failure(self) -> bool:
        """Whether the fault stops, freezes or disconnects a component."""
        return any(fault in FAULTS and FAULTS[fault].is_hard_failure for fault in self.expected.faults)

    @property
    def points(self) -> float:
        """The points earned, from 0 to 1."""
        points = COMPONENT_POINTS if self.component_top1 else 0.0
        if self.fault_top1:
            points += FAULT_POINTS
        elif self.fault_top2:
            points += SECOND_FAULT_POINTS
        return points


class RecordScore(Struct, frozen=True):
    name: str
    seconds: float
    fault_scores: tuple[FaultScore, ...]
    false_incidents: tuple[ScoredIncident, ...]  # incidents above `info` that match no expected fault
    excluded: tuple[ExpectedFault, ...] = ()

    @property
    def penalty(self) -> float:
        """The points deducted for false incidents."""
        return sum(1.0 if incident.confidence > CONFIDENT_FROM else 0.5 for incident in self.false_incidents)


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
    from_file: RecordExpectation | None, injections: Iterable[RecordedInjection], end: float
) -> RecordExpectation:
    """Return the expected faults for a recording.

    Args:
        from_file: The recording's entry in `expected.toml`. If there is none, the logged injections are expected, and
            those that are usually invisible are optional.
        end: The end time of the recording.
    """
    injected_faults = []
    for injection in injections:
        faults = (injection.fault,) if injection.fault else ()
        until = end if injection.ended is None else injection.ended
        injected_faults.append(ExpectedFault(faults, injection.target or "", injection.began, until))

    expectation = _derive_expectation(injected_faults) if from_file is None else from_file
    listed = (*expectation.must, *expectation.may)
    unlisted = []
    for injected in injected_faults:
        if not any(_matches_injection(expected, injected) for expected in listed):
            unlisted.append(replace(injected, why="injected, and not in expected.toml"))
    return replace(expectation, unlisted=tuple(unlisted))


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
    # An expectation about all of PD covers any injection in its period, whichever member that was aimed at.
    matches_any_component = not injected.component or expected.component == "pd"
    matches_component = matches_any_component or injected.component in expected.component.split(",")
    return matches_component and expected.began - LATE_S <= injected.began <= expected.until


def score_record(
    name: str,
    seconds: float,
    expectation: RecordExpectation,
    reported: Sequence[ReportedIncident],
    shown: Sequence[ShownCause] = (),
) -> RecordScore:
    """Score a recording's `replay --json` incidents, and the causes shown on the way, against its expected faults.

    An incident that diagnoses one fault correctly cannot also be matched to a later fault.
    """
    incidents = [_build_incident(incident) for incident in reported]
    fault_scores = []
    unmatched = list(incidents)
    known_faults = (*expectation.must, *expectation.may)
    for expected_fault in expectation.must:
        best = find_match(_accept_rolling_restart(expected_fault), unmatched, rank_by_diagnosis)
        fault_score = _score_fault(expected_fault, best)
        fault_scores.append(replace(fault_score, shown=score_shown(expected_fault, known_faults, shown)))
        if fault_score.component_top1 and fault_score.fault_top1:
            unmatched = [incident for incident in unmatched if incident is not best]

    false_incidents = []
    for incident in incidents:
        if incident.alarm and not any(_explains_incident(fault, incident) for fault in known_faults):
            false_incidents.append(incident)

    optional_faults = [fault for fault in expectation.may if fault.faults]
    return RecordScore(
        name, seconds, tuple(fault_scores), tuple(false_incidents), (*optional_faults, *expectation.unlisted)
    )


def _build_incident(reported: ReportedIncident) -> ScoredIncident:
    """Score the ranking, as for simulations, even if low confidence made the reported diagnosis `unknown`."""
    ranked = tuple((each["fault"], each["component"], reported["confidence"]) for each in reported["hypotheses"])
    earlier = reported.get("restarted_before", ())
    return ScoredIncident(
        opened=min(reported["detected_s"].values(), default=reported["began_s"]),
        began=reported["began_s"],
        ended=reported["over_s"],
        detected=reported["detected_s"],
        severity=reported["severity"],
        ranked=ranked,
        restarted=frozenset((*earlier, ranked[0][1]) if earlier else ()),
    )


def _explains_incident(expected_fault: ExpectedFault, incident: ScoredIncident) -> bool:
    """Return whether the fault explains the incident by time and component. `cluster` matches any component.

    A side effect on another component that is reported as a separate fault counts as a false incident.
    """
    diagnosed = set(incident.component.split(","))
    expected = set(expected_fault.component.split(","))
    is_cluster_wide = diagnosed == {"cluster"} or expected == {"cluster"}
    matches_component = is_cluster_wide or bool(diagnosed & expected)
    return expected_fault.can_have_caused(incident) and matches_component


def _accept_rolling_restart(expected: ExpectedFault) -> ExpectedFault:
    """Treat a planned operation on several components as a rolling restart."""
    is_rolling_restart = FaultType.PLANNED in expected.faults and "," in expected.component
    return replace(expected, faults=(*expected.faults, FaultType.ROLLING_RESTART)) if is_rolling_restart else expected


def _score_fault(expected_fault: ExpectedFault, incident: ScoredIncident | None) -> FaultScore:
    if incident is None:
        return FaultScore(expected_fault)
    accepted = _accept_rolling_restart(expected_fault)
    return FaultScore(
        expected=expected_fault,
        diagnosis=str(incident),
        component_top1=accepted.accepts_component(incident),
        fault_top1=accepted.accepts_fault(incident.fault),
        fault_top2=any(accepted.accepts_fault(fault) for fault, _, _ in incident.ranked[:2]),
        detect_s=round(max(0.0, incident.opened - expected_fault.began), 2),
    )


def summarize_records(records: Sequence[RecordScore]) -> RecordFigures:
    """Aggregate the scores of all recordings. The JSON keys are defined in `figures.py`.

    `score` is the points earned minus the false-incident penalties, as a fraction of the maximum. It is never negative.
    """
    fault_scores: list[FaultScore] = []
    false_incidents: list[ScoredIncident] = []
    excluded_by_reason = Counter[str]()
    for record in records:
        fault_scores += record.fault_scores
        false_incidents += record.false_incidents
        excluded_by_reason.update(fault.why for fault in record.excluded)

    hours = sum(record.seconds for record in records) / 3600
    points = sum(fault_score.points for fault_score in fault_scores) - sum(record.penalty for record in records)
    score = points / len(fault_scores) if fault_scores else 1.0 + points  # without faults, only the penalties count
    false_per_hour = round(len(false_incidents) / hours, 2) if hours else None
    hard_failures = [each for each in fault_scores if each.is_hard_failure]
    gray_failures = [each for each in fault_scores if not each.is_hard_failure]
    confident_false_count = sum(incident.confidence > CONFIDENT_FROM for incident in false_incidents)
    return {
        "score": round(max(0.0, score), 3),
        "hours": round(hours, 2),
        "plain": _calculate_shares(hard_failures),
        "grey": _calculate_shares(gray_failures),
        "left_out": dict(excluded_by_reason),
        "false": len(false_incidents),
        "false_sure": confident_false_count,
        "false_per_hour": false_per_hour,
        "shown": summarize_shown([each.shown for each in fault_scores]),
    }


def _calculate_shares(fault_scores: Sequence[FaultScore]) -> RecordShares:
    if not fault_scores:
        return {"n": 0}
    n = len(fault_scores)
    times = sorted(score.detect_s for score in fault_scores if score.detect_s is not None)
    median_s = times[len(times) // 2] if times else None
    return {
        "n": n,
        "component": round(sum(score.component_top1 for score in fault_scores) / n, 3),
        "kind": round(sum(score.fault_top1 for score in fault_scores) / n, 3),
        "kind_of_two": round(sum(score.fault_top2 for score in fault_scores) / n, 3),
        "both": round(sum(score.fault_top1 and score.component_top1 for score in fault_scores) / n, 3),
        "detect_median_s": median_s,
    }


def to_json(record: RecordScore) -> dict[str, Any]:
    """Return a recording's scored faults and false incidents as a JSON-serializable dict."""
    fault_rows = [
        {
            "expected": " or ".join(fault_score.expected.faults) + f" {fault_score.expected.component}",
            "at_s": fault_score.expected.began,
            "said": fault_score.diagnosis or "nothing",
            "points": round(fault_score.points, 2),
            "detect_s": fault_score.detect_s,
            "shown": to_builtins(fault_score.shown),
        }
        for fault_score in record.fault_scores
    ]
    excluded = [
        {"injected": " ".join((*fault.faults, fault.component)), "at_s": fault.began, "why": fault.why}
        for fault in record.excluded
    ]
    false_incidents = [
        {
            "fault": incident.fault,
            "component": incident.component,
            "began_s": incident.began,
            "over_s": incident.ended,
            "confidence": incident.confidence,
            "severity": incident.severity,
        }
        for incident in record.false_incidents
    ]
    return {"file": record.name, "marks": fault_rows, "left_out": excluded, "false": false_incidents}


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
        lines.append(f"  {WRONG_LABEL}: {format_wrong_total(totals['shown'])}")
        lines.append(f"  {CORRECT_LABEL}: {format_correct_total(totals['shown'])}")
        lines.append(f"  injected faults excluded: {format_excluded(totals['left_out'])}")
        for record in totals["records"]:
            lines += _format_mistakes(record)
    return "\n".join(lines)


def _format_shares(shares: RecordShares) -> str:
    return (
        f"{shares['n']}, component {shares['component']:.0%}, kind {shares['kind']:.0%}, "
        f"kind of two {shares['kind_of_two']:.0%}, detected after {shares['detect_median_s']}s (median)"
    )


def _format_mistakes(record: Mapping[str, Any]) -> list[str]:
    """List the mistakes in one recording, given as the output of `to_json`."""
    lines = []
    for fault in record["marks"]:
        title = f"    {record['file']} {fault['at_s']:.0f}s: {fault['expected']}"
        if fault["points"] < 1:
            lines.append(f"{title}, diagnosed {fault['said']}")
        if fault["shown"]["wrong"]:
            lines.append(f"{title}, {format_wrong_causes(fault['shown']['wrong'], fault['shown']['wrong_s'])}")
    for incident in record["false"]:
        diagnosis = f"{incident['fault']} {incident['component']} ({incident['confidence']:.2f})"
        lines.append(f"    {record['file']} {incident['began_s']:.0f}s: false {diagnosis}")
    return lines
