"""Predicts the client impact of a fault for the preview, from the fault's traits and the roles of its targets.

The prediction is an expectation, not a measurement. It is empty if the impact depends on something that the console
does not know, such as when a process will run out of memory.
"""

from console.faults.pd.leader_handover import EVICT
from console.faults.safety.guard import GuardInput, list_at_risk
from console.faults.versions import GRACEFUL_SHUTDOWN
from console.model.component import Role, format_names
from console.model.fault import Effect, Fault
from console.model.health.quorum import Quorums, build_quorums
from console.model.results.measures import map_leader_counts
from console.model.servers.election_advice import format_range
from console.model.servers.election_settings import find_deciding, read_pd_settings, read_raft_settings

from .expected_effect import is_slowdown_expected

_NO_IMPACT = "no impact expected"
_SQL_ROLES = (Role.TIDB, Role.TIPROXY)
_PREDICTABLE_ROLES = (Role.STORE, Role.PD, *_SQL_ROLES)


def predict_client_impact(situation: GuardInput, effect: Effect) -> str:
    """Return what clients are expected to experience, or an empty string if that cannot be predicted."""
    if _causes_outage(situation.fault):
        return _predict_outage(situation)
    if situation.fault.is_severe(situation.params):
        roles = _find_roles_without_quorum(situation, _build_quorums(situation))
        if roles:
            subject = "regions that lose quorum" if Role.STORE in roles else "transactions"
            return _format_expectation([f"{subject} may stall until the revert"])
    if is_slowdown_expected(situation.fault, effect):
        return _predict_slowdown(situation)
    return ""


def _causes_outage(fault: Fault) -> bool:
    """Return whether the target stops serving as soon as the fault is injected."""
    if not fault.removes_target or fault.destroys_data:
        return False
    return fault.status.is_lost or fault.failure_type == "crash"


def _build_quorums(situation: GuardInput) -> Quorums:
    return build_quorums(situation.cluster, situation.placement, situation.peers, situation.instances)


def _find_roles_without_quorum(situation: GuardInput, quorums: Quorums) -> set[Role]:
    names = [target.service for target in situation.targets]
    simultaneous_groups = [[name] for name in names] if situation.fault.one_by_one else [names]
    at_risk = list_at_risk(situation)
    return {loss.role for group in simultaneous_groups for loss in quorums.find_losses([*at_risk, *group])}


def _predict_outage(situation: GuardInput) -> str:
    quorums = _build_quorums(situation)
    roles_without_quorum = _find_roles_without_quorum(situation, quorums)
    end = "the restart completes" if situation.fault.momentary else "the revert"

    clauses = []
    if Role.STORE in roles_without_quorum:
        clauses.append(f"regions that lose quorum stall until {end}")
    elif quorums.doubt and _list_targets(situation, Role.STORE):
        return ""
    elif _may_lead_regions(situation):
        clauses.append(_describe_region_elections(situation))

    if Role.PD in roles_without_quorum:
        clauses.append(f"transactions stall until {end}")
    elif _includes_pd_leader(situation):
        clauses.append(_describe_pd_election(situation))

    if sql_servers := _list_targets(situation, *_SQL_ROLES):
        outcome = "fail" if situation.fault.ends_process else "hang"
        clauses.append(f"connections to {format_names(sql_servers)} {outcome}")

    if clauses:
        return _format_expectation(clauses)
    return _NO_IMPACT if _are_roles_known(situation) else ""


def _describe_region_elections(situation: GuardInput) -> str:
    if _moves_leaders_first(situation):
        return "requests stall only if a store exits before its leaders have moved"
    stores = _list_targets(situation, Role.STORE)
    text = f"requests to {_name_regions(situation)} stall until new leaders are elected"
    # The remaining stores run the elections, so their settings apply.
    remaining = {name: each for name, each in read_raft_settings(situation.cluster).items() if name not in stores}
    settings = find_deciding(remaining)
    if settings is None:
        return text
    return f"{text} ({format_range(settings.min_election_s, settings.max_election_s)})"


def _describe_pd_election(situation: GuardInput) -> str:
    text = "transactions wait for TSO until PD elects a new leader"
    settings = read_pd_settings(situation.cluster)
    if settings is None or _is_graceful(situation):  # A leader that resigns does not wait for its lease to expire.
        return text
    return f"{text} ({format_range(settings.min_failover_s, settings.max_failover_s)})"


def _predict_slowdown(situation: GuardInput) -> str:
    clauses = []
    if _may_lead_regions(situation):
        clauses.append(f"slower requests to {_name_regions(situation)}")
    if _includes_pd_leader(situation):
        clauses.append("slower transactions, which need TSO from the PD leader")
    if sql_servers := _list_targets(situation, *_SQL_ROLES):
        clauses.append(f"slower queries through {format_names(sql_servers)}")
    if clauses and situation.fault.is_severe(situation.params):
        clauses.append("stalls are possible")
    return _format_expectation(clauses) if clauses else ""


def _format_expectation(clauses: list[str]) -> str:
    return f"expected: {'; '.join(clauses)}"


def _list_targets(situation: GuardInput, *roles: Role) -> list[str]:
    return [target.service for target in situation.targets if target.role in roles]


def _name_regions(situation: GuardInput) -> str:
    return "its regions" if len(situation.targets) == 1 else "their regions"


def _is_graceful(situation: GuardInput) -> bool:
    return situation.params.get("grace", 0) > 0


def _moves_leaders_first(situation: GuardInput) -> bool:
    if situation.params.get(EVICT):
        return True
    stores = (situation.cluster.stores.get(name) for name in _list_targets(situation, Role.STORE))
    versions = (store.pd.version for store in stores if store and store.pd)
    return _is_graceful(situation) and not any(map(GRACEFUL_SHUTDOWN.is_missing_in, versions))


def _includes_pd_leader(situation: GuardInput) -> bool:
    return situation.cluster.leader in _list_targets(situation, Role.PD)


def _may_lead_regions(situation: GuardInput) -> bool:
    """Return whether any target is a store that is not known to have zero leaders."""
    counts = map_leader_counts(situation.cluster)
    are_counts_known = any(counts.values())  # A new PD leader reports zero for every store.
    return any(not are_counts_known or counts.get(name) != 0 for name in _list_targets(situation, Role.STORE))


def _are_roles_known(situation: GuardInput) -> bool:
    """Return whether the part that each target plays in serving clients is known."""
    if _list_targets(situation, Role.PD) and situation.cluster.leader is None:
        return False
    return bool(situation.targets) and all(target.role in _PREDICTABLE_ROLES for target in situation.targets)
