"""Turns the final state of a run into its result: criteria, gates, blast radius, status and advice."""

from __future__ import annotations

import re
from collections.abc import Sequence

from msgspec import Struct

from console.impact.attribution import ImpactSummary
from console.model.application import NOT_VERIFIED
from console.model.consistency import Verdict
from console.model.correct_diagnosis import format_answer_word
from console.model.election_advice import ElectionSettings
from console.model.experiment import CriterionVerdict, Experiment, GateResult, Run, Status
from console.model.refusal_code import RefusalCode
from console.util.formatting import compact_units

from . import criteria
from .criterion_metrics import RunMeasures
from .gates import RunEnding, evaluate_all_gates, find_blast_radius
from .hardening import advise_on_tso_stall, list_advice
from .outage import describe_outage, list_tool_failures, summarize_outage
from .run_conditions import describe_blindness
from .run_state import RunState

MANUAL_MARK = "manual:"
# Matches the rollback steps that the console performs itself: reverting its injections, verifying the revert and
# waiting for the steady state.
_OWN_STEP = re.compile(
    r"(?i)(revert|undo|remove|end|lift|put)\b.*\b(injections?|faults?|steps?|it|everything|all)\b"
    r"|(revert|unpause|reconnect)$|(unpause|thaw|reconnect|(re)?start)\b.*\b(it|store|member|container|target|tikv|pd)\d*\b"
    r"|(wait|verify|check)\b.*\b(steady state|green|recover\w*)\b"
)


def is_marked_manual(step: str) -> bool:
    """Return whether a rollback step is marked as manual in the experiment file."""
    return step.lower().startswith(MANUAL_MARK)


def list_manual_steps(experiment: Experiment) -> list[str]:
    """Return the rollback plan steps that are not performed by the console or by a rollback with the same name."""
    names = {rollback.name.lower() for rollback in experiment.rollbacks}
    return [step for step in experiment.rollback_plan if step.lower() not in names and not _OWN_STEP.match(step)]


class RunSetting(Struct, frozen=True):
    """Where and when a run took place. Wall times are Unix timestamps."""

    id: str
    project: str
    mode: str
    began_wall: float
    ended_wall: float
    environments: Sequence[str]  # Environment labels of all affected instances.
    rerun_command: str = ""  # The command that repeats the run on an equivalent cluster.
    how: str = ""  # Seed, speed and version, for comparing runs.
    record: str = ""
    elections: ElectionSettings = ElectionSettings()
    tso_stall_s: float | None = None  # The longest transaction stall since the first injection.


def evaluate_run(state: RunState, setting: RunSetting) -> Run:
    """Build the result of a run from its final state."""
    experiment = state.experiment
    intended, deviated = find_blast_radius(state)
    unintended_components = tuple(c for c in deviated if c not in intended)
    detection, recovery, verdicts = measure_run(state)
    ending = RunEnding(setting.environments, _find_stop_reason(state), setting.rerun_command, setting.record)
    gates = evaluate_all_gates(state, verdicts, ending)
    status, why = _evaluate_status(state, verdicts, gates)
    outage_s, outage = summarize_outage(state.impact)
    pd_advice = advise_on_tso_stall(setting.tso_stall_s, setting.elections)
    reverts = tuple(f"{r.kind} on {r.component}: {r.outcome.value}, {r.detail}" for r in state.reverts)
    played = tuple(state.played[number] for number in sorted(state.played))
    manual_steps = list_manual_steps(experiment) if state.began is not None else []
    return Run(
        id=setting.id,
        experiment=experiment,
        status=status,
        rollback=state.rollback,
        why=why,
        project=setting.project,
        mode=setting.mode,
        began_wall=setting.began_wall,
        ended_wall=setting.ended_wall,
        samples=tuple(state.samples),
        verdicts=verdicts,
        gates=gates,
        marks=tuple(state.marks),
        loads=tuple(state.loads),
        intended=intended,
        deviated=deviated,
        detection_s=detection,
        seen=_find_detection_times(state),
        explained=_describe_diagnoses(state),
        recovery_s=recovery,
        outage_s=outage_s,
        outage=outage,
        tso_stall_s=setting.tso_stall_s,
        periods=() if state.impact is None else state.impact.periods,
        unexpected=_list_surprises(state, unintended_components),
        advice=(*list_advice(state, verdicts, unintended_components, setting.elections), *pd_advice),
        reverts=reverts,
        steady_before=state.steady_before,
        steady_after=state.steady_after,
        hypothesis=(state.hypothesis[0], state.hypothesis[1]),
        played=played,
        during=tuple(state.during),
        toolkit_status=state.toolkit_status,
        failed_fast=bool(state.failed_fast) and not state.deviated,
        limit=state.limit,
        refused=_find_refusal_code(state),
        record=setting.record,
        rerun_command=setting.rerun_command,
        how=setting.how,
        effects=state.effects,
        manual_steps=tuple(manual_steps),
        check=state.evaluate_check(),
        crashes=state.crashes,
    )


def measure_run(state: RunState) -> tuple[float | None, float | None, tuple[CriterionVerdict, ...]]:
    """Return the detection time and recovery time in seconds, and the criteria verdicts for the samples so far."""
    detection = _measure_detection(state)
    recovery = None
    if state.recovered is not None and state.revert_began is not None:
        recovery = state.recovered - state.revert_began
    if state.began is None:
        return detection, recovery, ()

    intended, deviated = find_blast_radius(state)
    unintended_components = [c for c in deviated if c not in intended]
    measures = RunMeasures(
        samples=state.samples,
        impact=state.impact or ImpactSummary(),
        detection_s=detection,
        recovery_s=recovery,
        incidents=len(state.incidents),
        affected=len(unintended_components),
        loads=state.loads,
        effects=state.effects,
        revert_began=state.revert_began,
        store_fault_s=_measure_store_fault(state),
        raft=state.raft,
        check=state.evaluate_check(),
        application_lag_s=state.application_lag_s,
        verification=state.verification or NOT_VERIFIED,
    )
    verdicts = tuple(criteria.parse_criterion(text).evaluate(measures) for text in state.experiment.criteria)
    return detection, recovery, verdicts


def _measure_detection(state: RunState) -> float | None:
    """Return the seconds from the first injection to the first detection by any source, or None without either."""
    detection_times: list[float] = []
    for incident in state.incidents.values():
        detection_times.extend(incident.find_detection_times().values())
    if not detection_times or state.began is None:
        return None
    return max(0.0, min(detection_times) - state.began)


def _measure_store_fault(state: RunState) -> float | None:
    """Return the seconds from the first fault to the revert or latest sample, or None if no store was targeted.

    Custom actions have unknown targets, so they are assumed to target a store.
    """
    services: set[str] = set()
    for injection in state.injections:
        services.update(target.service for target in injection.targets)
    if state.began is None:
        return None
    if services and services.isdisjoint(state.stores):
        return None

    if state.revert_began is not None:
        return state.revert_began - state.began
    latest = state.samples[-1].t if state.samples else state.began
    return latest - state.began


def _find_detection_times(state: RunState) -> tuple[tuple[str, float], ...]:
    """Return each source's first detection time, in seconds after the first injection, earliest first."""
    first_by_source: dict[str, float] = {}
    for incident in state.incidents.values():
        for source, detected_at in incident.find_detection_times().items():
            first_by_source[source] = min(detected_at, first_by_source.get(source, detected_at))
    began = state.began or 0.0
    delays = [(source, max(0.0, detected_at - began)) for source, detected_at in first_by_source.items()]
    return tuple(sorted(delays, key=lambda pair: pair[1]))


def _describe_diagnoses(state: RunState) -> str:
    """Describe the diagnoses together with the faults that were actually injected."""
    if not state.explanations:
        return ""
    injected_texts = sorted({f"{i.kind} of {i.component}{format_answer_word(i.kind)}" for i in state.injections})
    injected_texts = injected_texts or ["custom actions from the file"]
    explanations = [f"{fault} of {component} ({confidence:.2f})" for fault, component, confidence in state.explanations]
    return f"diagnosed {'; '.join(explanations)}; injected {', '.join(injected_texts)}"


def _find_refusal_code(state: RunState) -> str:
    if state.crashes or state.failed_verification:  # The guard refuses further faults once a server is down.
        return ""
    if state.began is not None and state.check is not None and any(result.violations for result in state.check.oracles):
        return ""
    if state.refusal is not None and state.refusal.code != RefusalCode.NOT_APPLIED:
        return state.refusal.code
    return RefusalCode.NOT_STEADY if state.steady_before is False else ""


def _evaluate_status(
    state: RunState, verdicts: Sequence[CriterionVerdict], gates: Sequence[GateResult]
) -> tuple[Status, str]:
    """Return the status of a run and the reason for it. The first rule that applies decides."""
    # Damaged data or a crash rejects the hypothesis, even if the run was cut short.
    if state.check is not None and state.check.analysis.verdict is Verdict.VIOLATED:  # Overrides any other outcome.
        return Status.REJECTED, f"consistency violation: {state.check.analysis.reason.removesuffix('.')}"
    verification = state.failed_verification
    if verification is not None:
        faults = ", ".join(dict.fromkeys(f"{i.kind} on {i.component}" for i in state.injections)) or "the method"
        return Status.REJECTED, f"the verify command failed after {faults}: {verification.describe()}"
    if state.crashes:
        return Status.REJECTED, f"the server {state.crashes[0].summary}"
    oracle_verdicts = [v for v in verdicts if criteria.list_oracles([v.criterion])]
    for verdict in oracle_verdicts:
        if verdict.passed is False:
            return Status.REJECTED, f"{verdict.criterion} failed: {verdict.meaning}"

    # Any other conclusion needs a complete run with reliable monitoring.
    possible_failures = (_find_stop_reason(state), describe_blindness(state.samples))
    failures = [failure for failure in possible_failures if failure]
    if failures:
        return Status.FAILED, "; ".join(failures)
    rejection = _find_rejection(state, verdicts)
    if rejection:
        return Status.REJECTED, rejection

    # A confirmation needs every criterion measured and every mandatory gate passed.
    unmeasured = [v for v in verdicts if v.passed is None]
    if unmeasured:
        first = unmeasured[0]
        has_reason = first in oracle_verdicts or first.meaning == criteria.TOOL_WAS_DOWN
        reason = f": {first.meaning}" if has_reason else ""
        return Status.FAILED, f"{compact_units(first.criterion)} could not be measured{reason}"
    failed_gates = [g for g in gates if g.mandatory and not g.passed]
    if failed_gates:
        return Status.FAILED, f"gate {failed_gates[0].name}: {failed_gates[0].message}"
    return Status.CONFIRMED, _describe_confirmation(state)


def _find_rejection(state: RunState, verdicts: Sequence[CriterionVerdict]) -> str:
    """Return the reason the hypothesis was rejected, or an empty string if it held."""
    if state.limit:
        return f"stopped by {state.aborted}"
    if state.failed_fast:
        return f"hypothesis failed during the method: {state.failed_fast}"
    failed = [v for v in verdicts if v.passed is False]
    if failed:
        return compact_units(f"{failed[0].criterion} failed: {failed[0].actual}")
    if state.deviated:
        return f"hypothesis failed after the method: {state.deviated}"
    if state.began is not None and not state.steady_after and not state.has_destroyed_lab:
        return f"no steady state after the revert: {'; '.join(state.unsteady_after)}"
    return ""


def _describe_confirmation(state: RunState) -> str:
    if state.has_destroyed_lab:
        return "all criteria passed; recovery was not measured because the revert recreated the lab"
    if state.began is not None:
        data_note = "; app data was not checked" if state.verification == NOT_VERIFIED else ""
        return f"all criteria passed and the system returned to steady state{data_note}"
    dry = state.experiment.runtime.dry
    reason = f"a dry run ({dry})" if dry else "its method changes nothing"
    unevaluated_text = "; no criteria were evaluated" if state.experiment.criteria else ""
    return f"the hypothesis held, and nothing was injected: {reason}{unevaluated_text}"


def _find_stop_reason(state: RunState) -> str:
    """Return why the method stopped early, or an empty string if it completed."""
    if state.steady_before is False:
        return "no steady state before injection: " + "; ".join(state.unsteady)
    if state.refusal is not None:
        return f"{state.refusal.code}: {state.refusal.reason}"
    if state.aborted and not state.limit:
        return f"stopped by {state.aborted}"
    if state.interrupted:
        return f"interrupted by a control: {state.interrupted}"
    if state.broken:
        return f"an activity failed: {state.broken}"
    return ""


def _list_surprises(state: RunState, unintended_components: Sequence[str]) -> tuple[str, ...]:
    surprises = [*describe_outage(state.impact), *list_tool_failures(state.impact), *state.minor_failures]
    if state.failed_verification is not None:
        surprises += [f"verify output: {line}" for line in state.failed_verification.output]
    if state.check is not None and state.check.error:
        surprises.append(f"consistency check: {state.check.error}")
    unmet_states = [s for s in state.during if not s.met]
    if unmet_states:
        surprises.append(
            f"hypothesis failed {len(unmet_states)} of {len(state.during)} checks during the method: "
            f"{unmet_states[0].why}"
        )
    if unintended_components:
        surprises.append(f"{', '.join(unintended_components)} deviated without being targeted")
    if state.began is not None and not state.incidents:
        surprises.append("no source detected the fault")
    for injection in state.injections:
        has_incident = any(injection.component in incident.components for incident in state.incidents.values())
        if state.incidents and not has_incident:
            surprises.append(f"{injection.kind} on {injection.component} was not distinguished from other incidents")
    return tuple(dict.fromkeys(surprises))
