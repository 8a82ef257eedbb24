"""Builds the output of `replay FILE --json`: a recording's incidents, optionally scored against the injected fault."""

from collections.abc import Callable, Iterable
from statistics import median
from typing import Any

from console.model.clients.workload import Workload
from console.model.incidents.correct_diagnosis import is_correct_diagnosis, is_usually_invisible
from console.model.incidents.incident import DetectionSource
from console.model.observation import LAB, Observation
from console.model.vocabulary import FaultType
from console.monitor.diagnose.pipeline import DiagnosedIncident, DiagnosisPipeline
from console.monitor.observe.record import FlightRecord
from console.monitor.observe.record_truth import list_injections
from console.reports.incident_report import evaluate_record

ALL_SOURCES = tuple(DetectionSource)


def build_report(
    record: FlightRecord,
    *,
    blind: bool = False,
    without: Iterable[str] = (),
    reveal: bool = False,
    passed: Callable[[float], None] = lambda _: None,
) -> dict[str, Any]:
    """Return the JSON object described in docs/internals/recording-format.md, with times on the recording's clock."""
    pipeline = evaluate_record(record, blind=blind, without=without, passed=passed)
    incidents = list_incidents(pipeline)
    report: dict[str, Any] = {
        "record": 1,
        "duration_s": round(record.duration, 3),
        "mode": "data-plane" if blind else "host-aware",
        "incidents": incidents,
        "flickers": [_build_incident(each) for each in pipeline.diagnosed if each.incident.is_transient],
        "throughput": _summarize_throughput(pipeline.cluster.workload),
        "periods": [period.to_data() for period in pipeline.measure_impact().periods],
    }
    if apps := pipeline.measure_impact().apps:
        report["apps"] = {name: {"periods": [each.to_data() for each in app.periods]} for name, app in apps.items()}
    if record.bad_lines:
        report["skipped_lines"] = record.bad_lines
    failed_sources = [
        each for each in pipeline.cluster.sources.values() if each.name in pipeline.detection.failed_parts
    ]
    if failed_sources:
        report["left_out"] = [f"{source.name}: {source.error}" for source in failed_sources]
    if reveal:
        truth = find_truth(record.iterate_source(LAB))
        report["truth"] = truth
        report["score"] = _score_incidents(truth, incidents)
    return report


def list_incidents(pipeline: DiagnosisPipeline) -> list[Any]:
    """Return the report's `incidents`."""
    return [_build_incident(each) for each in pipeline.diagnosed if not each.incident.is_transient]


def _build_incident(diagnosed: DiagnosedIncident) -> dict[str, Any]:
    incident = diagnosed.incident
    diagnosis = diagnosed.diagnosis
    apps = {name: app.to_data() for name, app in diagnosed.impact.apps.items()}
    return {
        "fault": diagnosis.fault,
        "component": diagnosis.component,
        **diagnosis.describe_layer(),
        "began_s": round(incident.began, 2),
        "detected_s": {source: round(t, 2) for source, t in incident.find_detection_times().items()},
        "cause_over_s": _round_time(incident.cause_ended),
        "over_s": _round_time(incident.ended),
        "stated": bool(incident.facts),
        "restarted_before": list(incident.restarted_before),
        "confidence": diagnosis.confidence,
        "severity": diagnosis.severity,
        "hypotheses": [each.to_data() for each in diagnosis.hypotheses],
        "stalled_s": diagnosis.stalled_s,
        "slow_tail_s": None if diagnosis.stalled_s is None else round(diagnosed.impact.slow_tail_s, 1),
        "periods": [period.to_data() for period in diagnosed.impact.periods],
        **({"apps": apps} if apps else {}),
        "narrative": diagnosis.narrative,
        "action": diagnosis.action,
    }


def _round_time(t: float | None) -> float | None:
    return None if t is None else round(t, 2)


def _summarize_throughput(load: Workload) -> dict[str, Any]:
    ops = [interval.ops for interval in load.intervals]
    return {
        "intervals": len(ops),
        "median_ops": round(median(ops), 1) if ops else None,
        "min_ops": round(min(ops), 1) if ops else None,
        "not_understood": load.not_understood + load.malformed,
    }


def find_truth(observations: Iterable[Observation]) -> dict[str, Any] | None:
    """Return the first injection in a recording's `lab` observations, or None if there is none."""
    injections = list_injections(observations)
    if not injections:
        return None
    injection = injections[0]
    truth: dict[str, Any] = {"fault": injection.fault, "target": injection.target}
    if injection.command:
        truth["command"] = injection.command
    return {**truth, "began_s": injection.began, "ended_s": injection.ended}


def _score_incidents(injected: dict[str, Any] | None, incidents: list[dict[str, Any]]) -> dict[str, Any]:
    """Score the incident closest in time to the injection. Without an injection, any incident is a false alarm."""
    if injected is None:
        return {"false_incidents": len(incidents), "right": not incidents}
    if not incidents:
        return {"detected": False, "right": is_usually_invisible(str(injected["fault"])), "false_incidents": 0}
    closest = min(incidents, key=lambda incident: abs(incident["began_s"] - injected["began_s"]))
    detected_at = min(closest["detected_s"].values(), default=None)
    is_fault_correct = is_correct_diagnosis(closest["fault"], str(injected["fault"]))
    is_component_correct = closest["component"] == injected["target"]
    if injected["fault"] == FaultType.CUT_BETWEEN:  # the target is one side, but the diagnosis names both
        is_component_correct = injected["target"] in closest["component"].split(",")
    return {
        "detected": True,
        "fault": is_fault_correct,
        "component": is_component_correct,
        "right": is_fault_correct and is_component_correct,
        "onset_error_s": round(closest["began_s"] - injected["began_s"], 2),
        "time_to_detect_s": None if detected_at is None else round(detected_at - injected["began_s"], 2),
        "false_incidents": len(incidents) - 1,
    }
