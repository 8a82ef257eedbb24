"""Builds a run's journal in the format of chaostoolkit-lib 1.44, so that Chaos Toolkit's report tools can read it."""

import datetime
import platform
from collections.abc import Mapping, Sequence
from typing import Any

from msgspec import to_builtins

from console.model.experiment import ExecutedActivity, HypothesisState, Run, RunMark, Status
from console.model.fault import Outcome
from console.model.results.run_behaviour import summarize_behaviour
from console.model.results.run_facts import RunFacts
from console.model.results.run_values import RunEvent
from console.reports.run_report import summarize_check

from .chaoslib_secrets import remove_inline_secrets

LIB_VERSION = "1.44.0"  # The version whose journal format is written.


def build_journal(run: Run) -> dict[str, Any]:
    """Return the journal as a JSON-serializable dict."""
    origin = run.samples[0].t if run.samples else 0.0
    method = [activity for activity in run.executed if activity.part == "method"]
    reverts = [_build_revert_activity(mark) for mark in run.marks if mark.what == RunEvent.REVERT_FINISHED]
    rollbacks = [activity for activity in run.executed if activity.part == "rollbacks"]
    return {
        "chaoslib-version": LIB_VERSION,
        "platform": platform.platform(),
        "node": platform.node(),
        "experiment": remove_inline_secrets(run.experiment.raw),
        "start": _format_iso_time(run.began_wall),
        "end": _format_iso_time(run.ended_wall),
        "duration": round(run.ended_wall - run.began_wall, 3),
        "status": _find_status(run),
        "deviated": run.status is Status.REJECTED and not run.failed_fast,
        "steady_states": _build_steady_states(run),
        "run": [_build_entry(run, activity, origin) for activity in method],
        "rollbacks": [_build_entry(run, activity, origin) for activity in (*reverts, *rollbacks)],
        "chaos-console": _build_facts(run),
    }


def _build_steady_states(run: Run) -> dict[str, Any]:
    runtime = run.experiment.runtime
    is_met_before = run.steady_before if runtime.asks_before else None
    is_met_after = _is_hypothesis_met(run) if runtime.asks_after else None
    state_before, state_after = run.hypothesis
    return {
        "before": _build_hypothesis_state(run, is_met_before, state_before),
        "after": _build_hypothesis_state(run, is_met_after, state_after),
        "during": [_build_hypothesis_state(run, state.met, state) for state in run.during],
    }


def _build_facts(run: Run) -> RunFacts:
    start = run.start
    return {
        "id": run.id,
        "status": run.status.value,
        "rollback": run.rollback.value,
        "dry": run.experiment.runtime.dry,
        "why": run.why,
        "outage": run.outage,
        "outage_s": run.outage_s,
        "slow_tail_s": run.slow_tail_s,
        "tso_stall_s": run.tso_stall_s,
        "periods": [period.to_data(start) for period in run.periods],
        "apps": {name: app.to_data(start) for name, app in run.apps.items()},
        "criteria": [
            {"criterion": v.criterion, "actual": v.actual, "passed": v.passed, "meaning": v.meaning}
            for v in run.verdicts
        ],
        "on_call": run.experiment.on_call,
        "gates": [{"gate": g.name, "mandatory": g.mandatory, "passed": g.passed, "said": g.message} for g in run.gates],
        "behaviour": [
            {
                "measure": b.measure.key,
                "unit": b.measure.unit,
                "baseline": b.baseline,
                "fault": b.fault,
                "after": b.after,
            }
            for b in summarize_behaviour(run.samples)
        ],
        "series": {
            "t": [round(s.t - start, 1) for s in run.samples],
            "ops": [_round_value(s.ops) for s in run.samples],
            "phase": [s.phase for s in run.samples],
            "level": [s.level for s in run.samples],
        },
        "timeline": [{"t": round(m.t - start, 1), "what": m.what, "said": m.message} for m in run.marks],
        "hypothesis": run.experiment.hypothesis,
        "unexpected": list(run.unexpected),
        "how": run.how,
        "versions": dict(run.versions),
        "roles": dict(run.roles),
        "repeats": run.repeats,
        "loads": [to_builtins(load) for load in run.loads],
        "stores": [
            {**s._asdict(), "before": s.before._asdict(), "under_fault": s.under_fault._asdict()}
            for s in run.effects.stores
        ],
        "connections": [errors._asdict() for errors in run.effects.connections],
        "consistency": summarize_check(run),
        "crashes": [crash.to_data(start) for crash in run.crashes],
        "manual_steps": list(run.manual_steps),
        "intended": list(run.intended),
        "deviated": list(run.deviated),
        "seen_s": dict(run.seen),
        "explained": run.explained,
        "advice": list(run.advice),
        "detection_s": run.detection_s,
        "recovery_s": run.recovery_s,
        "exit_code": run.exit_code,
    }


def _find_status(run: Run) -> str:
    """Return the Chaos Toolkit status. A failed gate or an unmeasured criterion maps to `failed`."""
    state_before = run.hypothesis[0]
    failed_hypothesis_before = run.steady_before is False and state_before is not None and not state_before.met
    if run.refused and not failed_hypothesis_before:
        return "aborted"
    if run.toolkit_status != "completed" or failed_hypothesis_before:
        return run.toolkit_status
    return "failed" if run.status is Status.FAILED else "completed"


def _is_hypothesis_met(run: Run) -> bool | None:
    """Return whether the hypothesis held after the method, or None if it could not be tested.

    If the method injects no built-in fault, the file's own probes decide, provided that they ran. Otherwise, it held
    unless the run was rejected or the steady state did not return.
    """
    if run.steady_before is not True or run.toolkit_status == "interrupted":
        return None
    state_after = run.hypothesis[1]
    if state_after is not None and not any(step.injects for step in run.experiment.method):
        return state_after.met
    return run.steady_after is not False and run.status is not Status.REJECTED


def _round_value(value: float | None) -> float | None:
    return None if value is None else round(value, 1)


def _build_hypothesis_state(
    run: Run, is_met: bool | None, probed_state: HypothesisState | None
) -> dict[str, Any] | None:
    """Return the journal entry for a steady-state check, including the result of each probe in the file."""
    if is_met is None:
        return None
    hypothesis = run.experiment.raw.get("steady-state-hypothesis")
    declared_probes: Sequence[Any] = hypothesis.get("probes", ()) if isinstance(hypothesis, Mapping) else ()
    results = probed_state.probes if probed_state is not None else ()
    probes = []
    for probe, result in zip(declared_probes, results, strict=False):
        if result.met is None:  # Skipped, because an earlier probe failed.
            continue
        status = "failed" if result.failed else "succeeded"
        probes.append(
            {"activity": probe, "status": status, "output": result.message, "tolerance_met": result.met is True}
        )
    return {"steady_state_met": is_met, "probes": probes}


def _build_revert_activity(mark: RunMark) -> ExecutedActivity:
    """Represent the console's own revert as the `revert_all` rollback activity that library experiments declare."""
    provider = {"type": "python", "module": "console.experiments.chaostoolkit.actions", "func": "revert_all"}
    activity = {"type": "action", "name": mark.what, "provider": provider}
    return ExecutedActivity(
        "rollbacks",
        activity=activity,
        succeeded=mark.message == Outcome.COMPLETE,
        message=mark.message,
        began=mark.t,
        ended=mark.t,
    )


def _build_entry(run: Run, executed_activity: ExecutedActivity, origin: float) -> dict[str, Any]:
    """Return the journal entry for an activity. `origin` is the session time that corresponds to `run.began_wall`."""
    entry: dict[str, Any] = {
        "activity": dict(executed_activity.activity),
        "output": executed_activity.message,
        "status": "succeeded" if executed_activity.succeeded else "failed",
        "start": _format_iso_time(run.began_wall + executed_activity.began - origin),
        "end": _format_iso_time(run.began_wall + executed_activity.ended - origin),
        "duration": round(executed_activity.ended - executed_activity.began, 3),
    }
    if not executed_activity.succeeded:
        entry["exception"] = [executed_activity.message]
    return entry


def _format_iso_time(wall: float) -> str:
    return datetime.datetime.fromtimestamp(wall, datetime.UTC).isoformat(timespec="milliseconds")
