"""Hardening advice: changes that reduce the effect of the same fault, the most urgent first."""

from __future__ import annotations

from collections.abc import Sequence

from console.model.experiment import ERROR_CLASSES, TIMED_OUT, CriterionVerdict, Sample

from .outage import MIN_OUTAGE_S, RunOutage, find_outage
from .run_state import RunState

_ADVICE_BY_METRIC = {
    "throughput": "spread leaders before the fault: fewer regions led by one store shorten the gap",
    "throughput_min": "a complete outage lasts for one election: lower raftstore.raft-base-tick-interval with care",
    "throughput_after": "look for leaders that did not move back: `pd-ctl scheduler show`, balance-leader-scheduler",
    "errors": "let the client retry: raise its backoff above the election time (10 s by default)",
    "latency": "set deadlines at the client: a silent peer costs a full timeout, a dead one only a refusal",
    "latency_late": "evict leaders from a slow store: evict-slow-store-scheduler does it by itself",
    "steps_latency": "keep the load below the step where latency rose, or add a store before it is reached",
    "steps_errors": "a client that fails under load needs a limit of its own: fewer threads, or a target",
    "steps_reached": "the peak cannot be sustained: plan with the throughput of the steps, not with that of a burst",
    "coverage": "regions without a leader cannot serve: more replicas, or stores in more failure domains",
    "coverage_late": "an election that takes so long lacks a majority: check that replicas are on distinct stores",
    "recovery": "measure what the revert waits for: a store's first heartbeat comes every 10 s",
    "detection": "probe the stores directly: PD reports a dead store only after 20 s",
    "stores": "one more store than replicas leaves room for a repair",
    "spare_stores": "one more store than replicas leaves room for a repair",
    "short_regions": "look for replicas that did not come back: `pd-ctl region check miss-peer`, and `down-peer`",
    "lost_replicas": "PD moves 15 replicas a minute to a store: raise `store limit`, or let the fault last longer",
    "logged_secrets": "keep credentials out of the client's log, and replace those that it has shown",
    "cpu": "add a store or cores: the remaining stores have to carry the load of a lost one",
    "moving": "let PD move data faster: raise `store limit`, if the clients can bear it",
    "members": "five PD members survive two losses, three survive one",
    "affected": "separate the failure domains: components without a fault failed too",
    "violations": "read from leaders where old values do harm; if the check did, report its history to TiKV",
    "write_gap": "a range takes no write until it has a new leader: lower raftstore.raft-base-tick-interval with care",
    "level": "an alert at the right level needs a rule of its own",
}

MAX_ELECTION_S = 20.0  # docs/facts/tikv.md 2.2: drawn from 10 to 20 s since the last heartbeat
_NO_ELECTION = (
    "a complete outage longer than any election (20 s): a region cannot be served while its majority is missing; "
    "replicas in more failure domains, or more of them, keep one"
)


def list_advice(
    state: RunState, verdicts: Sequence[CriterionVerdict], unintended_components: Sequence[str]
) -> tuple[str, ...]:
    """Return recommendations; empty if everything held."""
    recommendations = _advise_on_crashes(state) or _advise_on_stop(state)
    by_metric = _get_advice_table(find_outage(state.fault_samples))
    failed_metrics = [verdict.criterion.split()[0] for verdict in verdicts if verdict.passed is False]
    recommendations += [by_metric[metric] for metric in failed_metrics if metric in by_metric]
    if state.deviated:
        recommendations.append(f"find out why the hypothesis did not hold after the method: {state.deviated}")
    recommendations += _advise_on_run_outage(state, recommendations)
    if find_outage(state.fault_samples) and any(ERROR_CLASSES[c.error] == TIMED_OUT for c in state.effects.connections):
        recommendations.append(_ADVICE_BY_METRIC["latency"])
    if unintended_components and _ADVICE_BY_METRIC["affected"] not in recommendations:
        recommendations.append(_ADVICE_BY_METRIC["affected"])
    if state.began is not None and not state.incidents:
        recommendations.append("a fault that nobody detects cannot be handled: add a signal for it before the next run")
    if state.began is not None and state.steady_after is False:
        recommendations.append(f"find out what is still missing: {'; '.join(state.unsteady_after)}")
    return tuple(dict.fromkeys(recommendations))


def advise_on_outage(samples: Sequence[Sample]) -> list[str]:
    """Return what shortens the outage that these samples show, or an empty list."""
    outage = find_outage(samples)
    if outage is None:
        return []
    return [_get_advice_table(outage)["throughput_min" if outage.none_s >= MIN_OUTAGE_S else "throughput"]]


def _get_advice_table(outage: RunOutage | None) -> dict[str, str]:
    """Return the advice by metric. An outage longer than any election has a cause of its own, and so its own advice."""
    longer = outage is not None and outage.none_s > MAX_ELECTION_S
    return {**_ADVICE_BY_METRIC, "throughput_min": _NO_ELECTION} if longer else _ADVICE_BY_METRIC


def _advise_on_run_outage(state: RunState, given_advice: Sequence[str]) -> list[str]:
    """Return advice on an outage, unless a criterion has already led to it."""
    recommendations = advise_on_outage(state.fault_samples)
    if not recommendations:
        return []
    has_criterion = any(c.split()[0].startswith("throughput") for c in state.experiment.criteria)
    criterion_advice = (
        [] if has_criterion else ["say how much may be lost: no success criterion limits throughput or throughput_min"]
    )
    return [*(r for r in recommendations if r not in given_advice), *criterion_advice]


def _advise_on_crashes(state: RunState) -> list[str]:
    names = dict.fromkeys(crash.component for crash in state.crashes)
    return [f"keep the log and a copy of the data of {name}, and report its crash with them" for name in names]


def _advise_on_stop(state: RunState) -> list[str]:
    """Return advice on a run that did not come to its end."""
    if state.steady_before is False:
        return [f"bring the cluster to its steady state, then run it again: {'; '.join(state.unsteady)}"]
    if state.refusal is not None:
        return [f"nothing was tested: remove the cause of the refusal ({state.refusal.code}) and run it again"]
    if state.limit:
        return [f"the limit was reached ({state.aborted}): harden what it measures before this fault is tried again"]
    if state.failed_fast:
        return [f"find out why the hypothesis did not hold while the method ran: {state.failed_fast}"]
    if state.aborted:
        return [f"it was stopped before its end ({state.aborted}): find out why, and run it again for a shorter time"]
    if state.broken:
        return [f"correct the activity that failed, and run it again: {state.broken}"]
    return []
