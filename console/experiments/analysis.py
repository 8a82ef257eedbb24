"""Turns the final state of a run into its result: criteria, gates, blast radius, status and advice."""

import re
from collections.abc import Iterator, Sequence

from msgspec import Struct

from console.model.application import NOT_VERIFIED
from console.model.checks import DATA_CHECK, CheckResult, CheckStatus, check_crashes, merge_results
from console.model.clients.impact_summary import ImpactSummary
from console.model.consistency import Verdict
from console.model.experiment import STATUS_BY_CHECK, CriterionVerdict, Experiment, GateResult, Run, Status
from console.model.incidents.correct_diagnosis import format_answer_word
from console.model.injections.refusal_code import RefusalCode
from console.model.servers.election_advice import ElectionSettings
from console.monitor.impact.stall_advice import advise_on_tso_stall
from console.util.formatting import compact_units
from console.util.structs import replace

from . import criteria
from .criterion_metrics import OUTAGE_METRIC, RunMeasures
from .fault_evidence import list_fault_doubts
from .gates import RunEnding, evaluate_all_gates, find_blast_radius
from .hardening import list_advice
from .outage import describe_outage, list_tool_failures, state_outage, summarize_outage
from .run_conditions import describe_blindness
from .run_state import RunState

HYPOTHESIS_CHECK = "hypothesis-held"
MANUAL_MARK = "manual:"
# Matches the rollback steps that the console performs itself: reverting its injections, verifying the revert and
# waiting for the steady state.
_AUTOMATIC_ROLLBACK_STEP = re.compile(
    r"""
    # "Revert the injection", "Put everything back"
    (revert|undo|remove|end|lift|put)\b .* \b(injections?|faults?|steps?|it|everything|all)\b
    # "Unpause"
    | (revert|unpause|reconnect)$
    # "Restart tikv1", "Reconnect the store"
    | (unpause|thaw|reconnect|(re)?start)\b .* \b(it|store|member|container|target|tikv|pd)\d*\b
    # "Wait for the steady state", "Verify recovery"
    | (wait|verify|check)\b .* \b(steady\ state|green|recover\w*)\b
    """,
    re.IGNORECASE | re.VERBOSE,
)


def is_marked_manual(step: str) -> bool:
    return step.lower().startswith(MANUAL_MARK)


def list_manual_steps(experiment: Experiment) -> list[str]:
    """Return the rollback plan steps that are not performed by the console or by a rollback with the same name."""
    names = {rollback.name.lower() for rollback in experiment.rollbacks}
    steps_without_rollback = [step for step in experiment.rollback_plan if step.lower() not in names]
    return [step for step in steps_without_rollback if not _AUTOMATIC_ROLLBACK_STEP.match(step)]


class RunSetting(Struct, frozen=True):
    """Where and when a run took place. Wall times are Unix timestamps."""

    id: str
    project: str
    mode: str
    began_wall: float
    ended_wall: float
    environments: Sequence[str]  # Environment labels of all affected instances.
    rerun_command: str = ""  # The command that repeats the run on an equivalent cluster.
    conditions: str = ""  # Seed, speed and version, for comparing runs.
    record: str = ""
    elections: ElectionSettings = ElectionSettings()
    tso_stall_s: float | None = None  # The longest transaction stall since the first injection.


def evaluate_run(state: RunState, setting: RunSetting) -> Run:
    experiment = state.experiment
    targeted_components, affected_components = find_blast_radius(state)
    unintended_components = tuple(c for c in affected_components if c not in targeted_components)
    detection, recovery, verdicts = measure_run(state)
    doubts = _list_doubts(state)
    doubt = doubts[0].clause if doubts else ""
    ending = RunEnding(setting.environments, _find_stop_reason(state), setting.rerun_command, setting.record, doubt)
    gates = evaluate_all_gates(state, verdicts, ending)
    status, why = _evaluate_status(state, verdicts, gates, doubts)
    next_steps = [each.next_step.removesuffix(".") for each in doubts] if status is Status.FAILED else []
    outage_s, outage = summarize_outage(state.impact)
    advice = list_advice(state, verdicts, unintended_components, setting.elections)
    pd_advice = advise_on_tso_stall(setting.tso_stall_s, setting.elections)
    reverts = tuple(f"{r.kind} on {r.component}: {r.outcome.value}, {r.detail}" for r in state.reverts)
    activities_in_start_order = tuple(state.activities[number] for number in sorted(state.activities))
    manual_steps = list_manual_steps(experiment) if state.has_injected else []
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
        intended=targeted_components,
        deviated=affected_components,
        detection_s=detection,
        seen=_find_detection_times(state),
        explained=_describe_diagnoses(state),
        recovery_s=recovery,
        outage_s=outage_s,
        slow_tail_s=None if state.impact is None or outage_s is None else round(state.impact.slow_tail_s, 1),
        outage=outage,
        tso_stall_s=setting.tso_stall_s,
        periods=() if state.impact is None else state.impact.periods,
        apps={} if state.impact is None else state.impact.apps,
        unexpected=_list_unexpected_events(state, unintended_components),
        advice=(*dict.fromkeys(next_steps), *advice, *pd_advice),
        reverts=reverts,
        steady_before=state.steady_before,
        steady_after=state.steady_after,
        hypothesis=(state.hypothesis_before, state.hypothesis_after),
        executed=activities_in_start_order,
        during=tuple(state.hypothesis_during),
        toolkit_status=state.toolkit_status,
        failed_fast=bool(state.fail_fast_reason) and not state.deviation_reason,
        limit=state.has_hit_limit,
        refused=_find_refusal_code(state),
        record=setting.record,
        rerun_command=setting.rerun_command,
        how=setting.conditions,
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
    if not state.has_injected:
        return detection, recovery, ()

    targeted_components, affected_components = find_blast_radius(state)
    unintended_components = [c for c in affected_components if c not in targeted_components]
    measures = RunMeasures(
        samples=state.samples,
        impact=state.impact or ImpactSummary(),
        detection_s=detection,
        recovery_s=recovery,
        incidents=len(state.incidents),
        affected=len(unintended_components),
        loads=state.loads,
        effects=state.effects,
        revert_began=state.faults_ended,
        store_fault_s=_measure_store_fault(state),
        raft=state.raft,
        check=state.evaluate_check(),
        application_lag_s=state.application_lag_s,
        verification=state.verification or NOT_VERIFIED,
        is_client_unproven=state.is_client_unproven,
    )
    verdicts = [criteria.parse_criterion(text).evaluate(measures) for text in state.experiment.criteria]
    if not state.has_destroyed_lab and not state.is_client_unproven:  # Recreating a lab stops every server.
        verdicts += criteria.evaluate_default_outage(state.experiment.criteria, measures)
    return detection, recovery, tuple(verdicts)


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

    if state.faults_ended is not None:
        return state.faults_ended - state.began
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
    if not state.diagnoses:
        return ""
    injected_texts = sorted({f"{i.kind} of {i.component}{format_answer_word(i.kind)}" for i in state.injections})
    injected_texts = injected_texts or ["custom actions from the file"]
    diagnosed_texts = [f"{each.fault} of {each.component} ({each.confidence:.2f})" for each in state.diagnoses]
    return f"diagnosed {'; '.join(diagnosed_texts)}; injected {', '.join(injected_texts)}"


def _find_refusal_code(state: RunState) -> str:
    """Return the refusal code if the run counts as refused, or else an empty string.

    A run that found a crash, a failed data verification or an oracle violation never counts as refused. That problem
    may itself have caused the refusal, because the safety checks refuse further faults once a server is down.
    """
    oracle_results = state.check.oracles if state.check is not None else ()
    has_oracle_violation = state.has_injected and any(result.violations for result in oracle_results)
    if state.crashes or state.failed_verification or has_oracle_violation:
        return ""
    if state.refusal is not None and not state.is_partly_applied:  # A partly applied fault is a failure instead.
        return state.refusal.code
    return RefusalCode.NOT_STEADY if state.steady_before is False else ""


def _list_doubts(state: RunState) -> list[CheckResult]:
    """Return why a run that nothing stopped may still not have tested its hypothesis. A dry run claims no test."""
    if _find_stop_reason(state) or state.has_hit_limit or state.fail_fast_reason or state.experiment.runtime.dry:
        return []
    results = [*list_fault_doubts(state), *filter(None, [state.workload_check])]
    return [result for result in results if result.status is CheckStatus.UNKNOWN]


def _evaluate_status(
    state: RunState, verdicts: Sequence[CriterionVerdict], gates: Sequence[GateResult], doubts: Sequence[CheckResult]
) -> tuple[Status, str]:
    """Return the status of a run and the reason for it."""
    results = [*_check_damage(state, verdicts), *(replace(each, explanation=each.clause) for each in doubts)]
    results.append(_check_hypothesis(state, verdicts))
    for gate in gates:
        if gate.mandatory:  # A failed gate invalidates the run, but does not disprove its hypothesis.
            status = CheckStatus.PASS if gate.passed else CheckStatus.UNKNOWN
            results.append(CheckResult(gate.name, status, f"gate {gate.name}: {gate.message}"))
    merged = merge_results(results)
    reason = _describe_confirmation(state) if merged.status is CheckStatus.PASS else merged.explanation
    is_outage_stated = merged.status is CheckStatus.FAIL and merged.name == OUTAGE_METRIC
    outage = "" if is_outage_stated else state_outage(state.impact)
    return STATUS_BY_CHECK[merged.status], f"{reason}; {outage}" if outage else reason


def _check_damage(state: RunState, verdicts: Sequence[CriterionVerdict]) -> Iterator[CheckResult]:
    """Check for damaged data and crashes, which reject the hypothesis even if the run was cut short."""
    if state.check is not None and state.check.analysis.verdict is Verdict.VIOLATED:
        reason = f"consistency violation: {state.check.analysis.reason.removesuffix('.')}"
        yield CheckResult("data-consistent", CheckStatus.FAIL, reason)
    verification = state.failed_verification
    if verification is not None:
        faults = ", ".join(dict.fromkeys(f"{i.kind} on {i.component}" for i in state.injections)) or "the method"
        reason = f"the verify command failed after {faults}: {verification.describe()}"
        yield CheckResult(DATA_CHECK, CheckStatus.FAIL, reason)
    crashes = check_crashes(state.crashes)
    yield replace(crashes, explanation=f"the server {crashes.clause}") if state.crashes else crashes
    for verdict in verdicts:
        if verdict.passed is False and criteria.list_oracles([verdict.criterion]):
            yield CheckResult(verdict.criterion, CheckStatus.FAIL, f"{verdict.criterion} failed: {verdict.meaning}")


def _check_hypothesis(state: RunState, verdicts: Sequence[CriterionVerdict]) -> CheckResult:
    """Check the criteria and the steady state. Either conclusion needs a complete run with reliable monitoring."""
    name = HYPOTHESIS_CHECK
    gaps = [gap for gap in (_find_stop_reason(state), describe_blindness(state.samples)) if gap]
    if gaps:
        return CheckResult(name, CheckStatus.UNKNOWN, "; ".join(gaps))
    if rejection := _find_rejection(state, verdicts):
        return rejection
    for verdict in verdicts:
        if verdict.passed is None:
            reason = f"{compact_units(verdict.criterion)} could not be measured"
            if criteria.list_oracles([verdict.criterion]) or verdict.meaning == criteria.TOOL_WAS_DOWN:
                reason += f": {verdict.meaning}"
            return CheckResult(name, CheckStatus.UNKNOWN, reason)
    return CheckResult(name, CheckStatus.PASS)


def _find_rejection(state: RunState, verdicts: Sequence[CriterionVerdict]) -> CheckResult | None:
    """Return why the hypothesis was rejected, or None if it held. A failed criterion is named after its metric."""
    name = HYPOTHESIS_CHECK
    failed = [v for v in verdicts if v.passed is False]
    if state.has_hit_limit:
        reason = f"stopped by {state.abort_reason}"
    elif state.fail_fast_reason:
        reason = f"hypothesis failed during the method: {state.fail_fast_reason}"
    elif failed:
        name = criteria.parse_criterion(failed[0].criterion).metric
        reason = compact_units(f"{failed[0].criterion} failed: {failed[0].actual}")
    elif state.deviation_reason:
        reason = f"hypothesis failed after the method: {state.deviation_reason}"
    elif state.has_injected and not state.steady_after and not state.has_destroyed_lab:
        reason = f"no steady state after the revert: {'; '.join(state.unsteady_after_reasons)}"
    else:
        return None
    return CheckResult(name, CheckStatus.FAIL, reason)


def _describe_confirmation(state: RunState) -> str:
    if state.has_destroyed_lab:
        return "all criteria passed; recovery was not measured because the revert recreated the lab"
    if state.has_injected:
        data_note = "; app data was not checked" if state.verification == NOT_VERIFIED else ""
        return f"all criteria passed and the system returned to steady state{data_note}"
    dry = state.experiment.runtime.dry
    reason = f"a dry run ({dry})" if dry else "its method changes nothing"
    unevaluated_text = "; no criteria were evaluated" if state.experiment.criteria else ""
    return f"the hypothesis held, and nothing was injected: {reason}{unevaluated_text}"


def _find_stop_reason(state: RunState) -> str:
    """Return why the method stopped early, or an empty string if it completed."""
    if state.steady_before is False:
        return "no steady state before injection: " + "; ".join(state.unsteady_before_reasons)
    if state.refusal is not None:
        return f"{state.refusal.code}: {state.refusal.reason}"
    if state.abort_reason and not state.has_hit_limit:
        return f"stopped by {state.abort_reason}"
    if state.interrupt_reason:
        return f"interrupted by a control: {state.interrupt_reason}"
    if state.failure_reason:
        return f"an activity failed: {state.failure_reason}"
    return ""


def _list_unexpected_events(state: RunState, unintended_components: Sequence[str]) -> tuple[str, ...]:
    events = [*describe_outage(state.impact), *list_tool_failures(state.impact), *state.minor_failures]
    if state.failed_verification is not None:
        events += [f"verify output: {line}" for line in state.failed_verification.output]
    if state.check is not None and state.check.error:
        events.append(f"consistency check: {state.check.error}")
    failed_checks = [s for s in state.hypothesis_during if not s.met]
    if failed_checks:
        events.append(
            f"hypothesis failed {len(failed_checks)} of {len(state.hypothesis_during)} checks during the method: "
            f"{failed_checks[0].why}"
        )
    if unintended_components:
        events.append(f"{', '.join(unintended_components)} deviated without being targeted")
    if state.has_injected and not state.incidents:
        events.append("no source detected the fault")
    for injection in state.injections:
        has_incident = any(injection.component in incident.components for incident in state.incidents.values())
        if state.incidents and not has_incident:
            events.append(f"{injection.kind} on {injection.component} was not distinguished from other incidents")
    return tuple(dict.fromkeys(events))
