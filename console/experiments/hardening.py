"""Recommends changes that would reduce the impact of a fault, most urgent first."""

from collections.abc import Sequence

from console.model.advice import Suggestion
from console.model.application import Verification
from console.model.clients.impact_summary import ImpactSummary
from console.model.experiment import ERROR_CLASSES, TIMED_OUT, CriterionVerdict
from console.model.impact_periods import ImpactPeriod, ImpactType
from console.model.servers.election_advice import (
    ElectionSettings,
    advise_on_leases,
)
from console.monitor.impact.stall_advice import advise_on_stall
from console.monitor.impact.thresholds import MAX_TRICKLE_S

from .outage import find_outage
from .run_state import RunState

_ADVICE_BY_METRIC = {
    "throughput": "balance leaders before the fault: fewer leaders per store shorten the stall",
    "throughput_after": "look for leaders that did not move back: `chaos-console status` counts them by store",
    "errors": "retry idempotent operations, with a backoff longer than the election timeout",
    "latency": "set client timeouts: an unresponsive peer costs a full timeout, while a dead one fails fast",
    "latency_late": "evict leaders from slow stores: evict-slow-store-scheduler does this automatically",
    "steps_latency": "keep the load below the step where latency rose, or add a store before it is reached",
    "steps_errors": "throttle clients that fail under load: use fewer threads or a target rate",
    "steps_reached": "the peak is not sustainable: plan capacity from step throughput, not burst throughput",
    "coverage": "leaderless regions are unavailable: add replicas or spread stores over more failure domains",
    "coverage_late": "an election this long indicates lost quorum: check that replicas are on distinct stores",
    "recovery": "find what delays recovery after the revert: stores send a heartbeat every 10s",
    "detection": "probe the stores directly: PD reports a dead store only after 20s",
    "stores": "run one more store than replicas so that PD can re-replicate",
    "spare_stores": "run one more store than replicas so that PD can re-replicate",
    "short_regions": "look for unrecovered replicas: `chaos-console regions` lists each region's peers",
    "lost_replicas": "PD moves 15 replicas per minute to a store: raise PD's store limit or the fault duration",
    "logged_secrets": "keep credentials out of the client log, and rotate the exposed ones",
    "cpu": "add a store or CPU cores: the remaining stores must absorb the load of a failed one",
    "moving": "speed up rebalancing: raise PD's store limit if the client impact is acceptable",
    "members": "five PD members tolerate two failures; three tolerate one",
    "affected": "separate the failure domains: non-target components also failed",
    "violations": "disable stale reads where freshness matters; if the check used none, report its history to TiKV",
    "level": "add a dedicated rule to alert at the right level",
}

_ELECTION_METRICS = ("throughput_min", "write_gap", "outage")
_DATA_SUGGESTION = Suggestion(
    cause="start with the verify output",
    fix="if writes are duplicated, make retries idempotent; if they are lost, acknowledge only after the commit; "
    "if reads fail, look for an unresolved lock or a client library bug",
)


def list_advice(
    state: RunState,
    verdicts: Sequence[CriterionVerdict],
    unintended_components: Sequence[str],
    elections: ElectionSettings,
) -> tuple[str, ...]:
    """Return the hardening recommendations for a run, most urgent first and without duplicates."""
    impact = state.impact or ImpactSummary()
    recommendations = _advise_on_crashes(state) or _advise_on_stop(state)
    if state.failed_verification is not None:
        recommendations.append(str(advise_on_data(state.failed_verification)).removesuffix("."))
    stall_advice = advise_on_stall(_find_stall(impact), elections)
    by_metric = _ADVICE_BY_METRIC | dict.fromkeys(_ELECTION_METRICS, stall_advice)
    failed_metrics = [verdict.criterion.split()[0] for verdict in verdicts if verdict.passed is False]
    recommendations += [by_metric[metric] for metric in failed_metrics if metric in by_metric]
    if state.deviation_reason:
        recommendations.append(f"investigate why the hypothesis failed after the method: {state.deviation_reason}")
    recommendations += advise_on_leases(elections)
    recommendations += _advise_on_run_outage(state, recommendations, elections)
    if _find_stall(impact) and any(ERROR_CLASSES[c.error] == TIMED_OUT for c in state.effects.connections):
        recommendations.append(_ADVICE_BY_METRIC["latency"])
    if unintended_components and _ADVICE_BY_METRIC["affected"] not in recommendations:
        recommendations.append(_ADVICE_BY_METRIC["affected"])
    if state.began is not None and not state.incidents:
        recommendations.append("the fault went undetected: add monitoring for it before the next run")
    if state.began is not None and state.steady_after is False:
        recommendations.append(f"investigate the incomplete recovery: {'; '.join(state.unsteady_after_reasons)}")
    return tuple(dict.fromkeys(recommendations))


def advise_on_outage(impact: ImpactSummary, elections: ElectionSettings) -> list[str]:
    """Return advice on shortening the outage or slowdown, or an empty list if there was none."""
    if (outage := _find_stall(impact)) is not None:
        return [advise_on_stall(outage, elections)]
    return [_ADVICE_BY_METRIC["throughput"]] if impact.select(ImpactType.DEGRADED) else []


def _find_stall(impact: ImpactSummary) -> ImpactPeriod | None:
    """Return the outage that an election may explain. A lasting drop in throughput has another cause."""
    outage = impact.find_longest(ImpactType.STALLED) or find_outage(impact)
    return None if outage and outage.type is ImpactType.DEGRADED and outage.seconds > MAX_TRICKLE_S else outage


def _advise_on_run_outage(state: RunState, given_advice: Sequence[str], elections: ElectionSettings) -> list[str]:
    """Return advice on the run's outage, omitting any that is already in `given_advice`.

    If the experiment has no throughput criterion, this also suggests adding one.
    """
    recommendations = advise_on_outage(state.impact or ImpactSummary(), elections)
    if not recommendations:
        return []
    has_criterion = any(c.split()[0].startswith("throughput") for c in state.experiment.criteria)
    criterion_advice = (
        []
        if has_criterion
        else [("define the acceptable loss: add a success criterion for throughput or throughput_min")]
    )
    return [*(r for r in recommendations if r not in given_advice), *criterion_advice]


def _advise_on_crashes(state: RunState) -> list[str]:
    names = dict.fromkeys(crash.component for crash in state.crashes)
    return [f"save {name}'s log and a copy of its data, and attach them to a crash report" for name in names]


def _advise_on_stop(state: RunState) -> list[str]:
    """Return advice for a run that stopped early."""
    if state.steady_before is False:
        return [f"restore steady state, then rerun: {'; '.join(state.unsteady_before_reasons)}"]
    if state.refusal is not None:
        return [f"nothing was tested: fix the cause of the refusal ({state.refusal.code}) and rerun"]
    if state.has_hit_limit:
        return [f"a limit was reached ({state.abort_reason}): fix the weakness before injecting this fault again"]
    if state.fail_fast_reason:
        return [f"investigate why the hypothesis failed during the method: {state.fail_fast_reason}"]
    if state.abort_reason:
        return [f"the run was aborted ({state.abort_reason}): investigate, then rerun with a shorter duration"]
    if state.failure_reason:
        return [f"fix the failed activity and rerun: {state.failure_reason}"]
    return []


def advise_on_data(failure: Verification) -> Suggestion:
    """Return the suggested next step after a failed data verification."""
    if failure.was_app_down:
        return Suggestion("the app was down during verification", "check the data directly, to rule out corruption")
    if failure.has_timed_out:
        fix = "find out whether it is blocked or slow; if slow, raise --verify-timeout"
        return Suggestion("the verify command timed out", fix)
    return _DATA_SUGGESTION
