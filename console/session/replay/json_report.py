"""Builds the output of `replay FILE --json`: a recording's incidents, optionally scored against the injected fault."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from statistics import median
from typing import Any

from console.diagnose.pipeline import DiagnosedIncident
from console.model.cluster import Workload
from console.model.correct_diagnosis import is_correct_diagnosis, is_usually_invisible
from console.model.incident import Vantage
from console.model.observation import LAB, Observation
from console.model.vocabulary import FaultWord
from console.observe.record import FlightRecord
from console.observe.record_truth import list_injections
from console.reports.incident_report import evaluate_record

ALL_VANTAGES = tuple(Vantage)


def build_report(
    record: FlightRecord,
    *,
    blind: bool = False,
    without: Iterable[str] = (),
    reveal: bool = False,
    passed: Callable[[float], None] = lambda _: None,
) -> dict[str, Any]:
    """Return the JSON object described in docs/flight-record.md, with times on the recording's clock."""
    pipeline = evaluate_record(record, blind=blind, without=without, passed=passed)
    incidents = [_build_incident(j) for j in pipeline.diagnosed if not j.incident.flicker]
    answer: dict[str, Any] = {
        "record": 1,
        "duration_s": round(record.duration, 3),
        "mode": "data-plane" if blind else "host-aware",
        "incidents": incidents,
        "flickers": [_build_incident(j) for j in pipeline.diagnosed if j.incident.flicker],
        "throughput": _summarize_throughput(pipeline.cluster.workload),
        "periods": [period.to_data() for period in pipeline.list_impact_periods()],
    }
    if record.bad_lines:
        answer["skipped_lines"] = record.bad_lines
    if lost_sources := [
        f"{s.name}: {s.error}" for s in pipeline.cluster.sources.values() if s.name in pipeline.detection.failed_parts
    ]:
        answer["left_out"] = lost_sources
    if reveal:
        truth = find_truth(record.iterate_source(LAB))
        answer["truth"] = truth
        answer["score"] = _score_incidents(truth, incidents)
    return answer


def _build_incident(diagnosed: DiagnosedIncident) -> dict[str, Any]:
    incident = diagnosed.incident
    d = diagnosed.diagnosis
    return {
        "fault": d.fault,
        "component": d.component,
        "began_s": round(incident.began, 2),
        "detected_s": {k: round(v, 2) for k, v in incident.find_detection_times().items()},
        "cause_over_s": None if incident.cause_ended is None else round(incident.cause_ended, 2),
        "over_s": None if incident.ended is None else round(incident.ended, 2),
        "stated": bool(incident.facts),
        "restarted_before": list(incident.restarted_before),
        "confidence": d.confidence,
        "severity": d.severity,
        "hypotheses": [
            {
                "fault": h.fault,
                "component": h.component,
                "confidence": h.confidence,
                "for": list(h.supporting),
                "against": list(h.against),
            }
            for h in d.hypotheses
        ],
        "stalled_s": d.stalled_s,
        "periods": [period.to_data() for period in diagnosed.impact.periods],
        "narrative": d.narrative,
        "action": d.action,
    }


def _summarize_throughput(load: Workload) -> dict[str, Any]:
    ops = [i.ops for i in load.intervals]
    return {
        "intervals": len(ops),
        "median_ops": round(median(ops), 1) if ops else None,
        "min_ops": round(min(ops), 1) if ops else None,
        "not_understood": load.not_understood + load.malformed,
    }


def find_truth(observations: Iterable[Observation]) -> dict[str, Any] | None:
    """Return the first injection in a recording's `lab` observations, or None if there is none."""
    injection = next(iter(list_injections(observations)), None)
    if injection is None:
        return None
    data = {
        "fault": injection.fault,
        "target": injection.target,
        **({"command": injection.command} if injection.command else {}),
    }
    return {**data, "began_s": injection.began, "ended_s": injection.ended}


def _score_incidents(injected: dict[str, Any] | None, incidents: list[dict[str, Any]]) -> dict[str, Any]:
    """Score the incident closest in time to the injection. Without an injection, any incident is a false alarm."""
    if injected is None:
        return {"false_incidents": len(incidents), "right": not incidents}
    if not incidents:
        return {"detected": False, "right": is_usually_invisible(str(injected["fault"])), "false_incidents": 0}
    best = min(incidents, key=lambda i: abs(i["began_s"] - injected["began_s"]))
    first = min(best["detected_s"].values(), default=None)
    kind = is_correct_diagnosis(best["fault"], str(injected["fault"]))
    place = best["component"] == injected["target"]
    if injected["fault"] == FaultWord.CUT_BETWEEN:  # the target is one side, but the diagnosis names both
        place = injected["target"] in best["component"].split(",")
    return {
        "detected": True,
        "fault": kind,
        "component": place,
        "right": kind and place,
        "onset_error_s": round(best["began_s"] - injected["began_s"], 2),
        "time_to_detect_s": None if first is None else round(first - injected["began_s"], 2),
        "false_incidents": len(incidents) - 1,
    }
