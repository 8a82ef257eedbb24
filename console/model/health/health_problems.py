"""Finds problems that persist until an operator acts: full disks, missing replicas or leaders, and dead servers.

A store that is being removed on purpose, or a failing health check on a serving instance, is a note rather than a
problem. The header, `status`, `incidents`, chats and the advisor all get the same list through `cluster_level.py`.
"""

from collections.abc import Mapping
from functools import lru_cache
from typing import NamedTuple

from console.model.cluster import Cluster
from console.model.component import PLAIN_ROLES, VOTING_ROLES, Role, natural_sort_key
from console.model.servers.state import Instance, PdStore
from console.model.servers.store_return import SERVING_STATES
from console.model.sql.sql_evidence import describe_login_problem
from console.util.quantity import format_size, parse_size

# TiKV reserves 5% of the disk or 5 GiB, whichever is larger, and rejects writes below that (docs/facts/tikv.md 3.4). A
# small volume requires a custom reserve, which PD does not report.
RESERVED_SHARE = 0.05
RESERVED_BYTES = 5 << 30
SMALL_VOLUME_BYTES = 10 << 30
SLOW_SCORE = 100  # the maximum; the score drops as soon as the cause clears
FIRST_HEARTBEAT_S = 30.0  # three heartbeat intervals; after that, a new store counts as down
MAX_NEW_STORE_AGE_S = 300.0  # since startup; generous to allow for clock skew between the store and PD
RESTARTS_WINDOW_S = 600.0  # the kubelet's restart backoff is up to five minutes
LEAVING_STATES = ("Offline", "Removing")
TOMBSTONE_STATE = "Tombstone"
_GRACEFUL_EXIT_CODES = (None, 0, 143)  # 143 is SIGTERM
# The PD region checks that indicate a lost replica. The other checks report replicas that are being moved.
_REPLICA_CHECKS = (
    ("miss-peer", "is missing a replica", "are missing a replica"),
    ("down-peer", "has a down peer", "have down peers"),
)


class HealthProblem(NamedTuple):
    """One reason why the health level is not GREEN. `kind` and `component` are stable, but `text` can change."""

    kind: str
    component: str
    text: str


def find_health_problems(cluster: Cluster) -> list[HealthProblem]:
    """Return the current problems with stores, regions and instances."""
    stores = _map_tikv_stores(cluster)
    problems = _list_store_problems(stores)
    if has_no_store_up(cluster):
        problems.insert(0, HealthProblem("no-store-up", "", "PD reports no TiKV store as Up"))
    problems += _find_region_problems(cluster, stores)
    problems += _find_restarting(cluster, stores)
    problems += _find_instance_problems(cluster)
    return problems


def _map_tikv_stores(cluster: Cluster) -> dict[str, PdStore]:
    """Return PD's report of each store by name, excluding other engines and tombstones."""
    stores = {}
    for name, store in cluster.stores.items():
        if store.pd and not store.pd.engine and not is_tombstone(store.pd):
            stores[name] = store.pd
    return stores


def _list_store_problems(stores: Mapping[str, PdStore]) -> list[HealthProblem]:
    """Return the disk space and slow score problems, in natural order of store name."""
    problems_by_store = {}
    for name, pd in stores.items():
        store_problems = _find_store_problems(name, pd.available, pd.capacity, pd.slow_score)
        if store_problems:
            problems_by_store[name] = store_problems
    problems: list[HealthProblem] = []
    for name in sorted(problems_by_store, key=natural_sort_key):
        problems.extend(problems_by_store[name])
    return problems


def _find_region_problems(cluster: Cluster, stores: Mapping[str, PdStore]) -> list[HealthProblem]:
    """Find regions with a lost replica or without a leader."""
    problems = []
    total = cluster.regions.total
    for check, singular, plural in _REPLICA_CHECKS:
        is_explained = check == "down-peer" and any(pd.state not in SERVING_STATES for pd in stores.values())
        count = cluster.regions.counts.get(check)
        if not count or is_explained:
            continue
        total_text = "the" if total is None else total
        predicate = singular if count == 1 else plural
        problems.append(HealthProblem(check, "", f"{count} of {total_text} regions {predicate}"))
    leaderless = cluster.regions.leaderless
    if leaderless:
        problems.append(HealthProblem("leaderless", "", f"PD reports no leader for {leaderless} of {total} regions"))
    return problems


def has_no_store_up(cluster: Cluster) -> bool:
    """Return whether PD has listed stores, and none of them is a TiKV store in the Up state."""
    stores = [store.pd for store in cluster.stores.values() if store.pd is not None]
    return bool(stores) and not any(pd.state in SERVING_STATES and pd.engine != "tiflash" for pd in stores)


def _find_restarting(cluster: Cluster, stores: Mapping[str, PdStore]) -> list[HealthProblem]:
    """Find the stores that keep restarting according to PD, among those that the platform does not list.

    Stores that the platform lists are skipped, because their exits are already reported as incidents.
    """
    problems = []
    for name, pd in stores.items():
        if pd.restarted_at and name not in cluster.instances:
            starts = sum(pd.at - t < RESTARTS_WINDOW_S for t in pd.restarted_at)
            if starts > 1:
                text = f"{name} keeps restarting: PD saw {starts} starts within {RESTARTS_WINDOW_S / 60:g} minutes"
                problems.append(HealthProblem("restarting", name, text))
    return problems


def _find_instance_problems(cluster: Cluster) -> list[HealthProblem]:
    """Find components that never started, and auxiliary servers that died."""
    problems = []
    for name, instance in cluster.instances.items():
        if instance.role is not Role.OTHER:
            if instance.reason and instance.state == "created":
                problems.append(HealthProblem("pending", name, f"{name} {instance.reason}"))
        elif _has_died(instance):
            server = _name_server(instance)
            if server:
                text = f"{name}, the cluster's {server}, {_describe_death(instance)}"
                problems.append(HealthProblem("dead-server", name, text))
    return problems


def _has_died(instance: Instance) -> bool:
    if instance.state == "exited":
        return instance.oom or instance.exit_code not in _GRACEFUL_EXIT_CODES
    return instance.state in ("restarting", "dead")


def _name_server(instance: Instance) -> str:
    """Infer a server's role from its image or service name, and return the role's title or an empty string.

    This is needed for old recordings, which list some servers without a role.
    """
    tagged_name = instance.image.rpartition("/")[2].partition("@")[0]  # without the registry and the digest
    program = tagged_name.partition(":")[0]
    names = (program, instance.service.rstrip("-_0123456789"))
    for name in names:
        for role in PLAIN_ROLES:
            if role.traits.family == name:
                return role.traits.title
    return ""


def _describe_death(instance: Instance) -> str:
    if instance.state != "exited":
        return f"is {instance.state}"
    text = f"exited with code {instance.exit_code}"
    return f"{text}, out of memory" if instance.oom else text


@lru_cache(maxsize=4096)
def _find_store_problems(
    name: str, free_space: str | None, size: str | None, slow_score: int | None
) -> tuple[HealthProblem, ...]:
    problems = []
    available = parse_size(free_space)
    capacity = parse_size(size)
    if available is not None and capacity:
        reserve = find_reserve(capacity)
        if available < reserve:
            space_text = f"{format_size(available)} of disk space left" if available else "no disk space left"
            text = f"{name} has {space_text}; TiKV rejects writes below its reserve (default {format_size(reserve)})"
            problems.append(HealthProblem("low-space", name, text))
    if (slow_score or 0) >= SLOW_SCORE:
        problems.append(HealthProblem("slow-store", name, f"PD reports the maximum slow score for {name}"))
    return tuple(problems)


def find_reserve(capacity: float) -> float:
    """Return the default disk reserve in bytes. A store rejects writes when it has less free space."""
    share = RESERVED_SHARE * capacity
    return max(share, RESERVED_BYTES) if capacity > SMALL_VOLUME_BYTES else share


def may_be_held(slow_score: int | None, leaders: int | None) -> bool:
    """Return whether PD is probably evicting leaders from a slow store. PD before 8.5.5 does not report this."""
    score = slow_score or 0
    if score >= SLOW_SCORE:
        return True
    return score > 1 and leaders == 0  # a healthy store has a score of 1


def is_leaving(store: PdStore | None) -> bool:
    """Return whether a store is being deliberately removed from the cluster."""
    return store is not None and store.state in LEAVING_STATES


def is_joining(store: PdStore | None) -> bool:
    """Return whether a store was just added. PD reports it as Down until its first heartbeat."""
    if store is None or store.state != "Down":
        return False
    if store.last_heartbeat_ns or store.regions != 0:
        return False
    if store.started_at is not None and store.at - store.started_at > MAX_NEW_STORE_AGE_S:
        return False
    return store.at - store.state_since < FIRST_HEARTBEAT_S


def is_tombstone(store: PdStore | None) -> bool:
    """Return whether PD lists the store as a tombstone, meaning that it was permanently removed."""
    return store is not None and store.state == TOMBSTONE_STATE


def list_notes(cluster: Cluster) -> list[str]:
    """Return informational notes that do not affect the health level.

    Examples are a store that is being removed, a failing container health check, and a dead container in the same
    project.
    """
    notes = []
    for name in sorted(cluster.stores, key=natural_sort_key):
        pd = cluster.stores[name].pd
        if pd is not None and is_leaving(pd):
            notes.append(f"{name} is leaving: {pd.regions or 0} regions to move")
    for name in sorted(cluster.learners, key=natural_sort_key):
        notes.append(f"{name} is an etcd learner and does not vote")
    notes.extend(cluster.platform_notes)
    for role in VOTING_ROLES:
        unlisted_note = describe_unlisted(cluster, role)
        if unlisted_note:
            notes.append(unlisted_note)
    unhealthy = [name for name, instance in cluster.instances.items() if instance.unhealthy]
    for name in sorted(unhealthy, key=natural_sort_key):
        notes.append(f"{name}: container health check failing")
    for instance in cluster.instances.values():
        if instance.role is Role.OTHER and _has_died(instance) and not _name_server(instance):
            notes.append(f"{instance.service}, in the same project, {_describe_death(instance)}")
    for name, server in cluster.sql_servers.items():
        if server.is_scaled_in:
            notes.append(f"PD still lists SQL server {name}, which is not running")
    return notes + _list_sql_notes(cluster)


def _list_sql_notes(cluster: Cluster) -> list[str]:
    if cluster.sql.login_problem:
        return [describe_login_problem(cluster.sql.login_problem)]
    problem = cluster.apps.latest.problem
    return [f"apps are not measured: {problem}"] if problem else []


def list_unlisted(cluster: Cluster, role: Role) -> set[str]:
    """Return the voting stores or members that PD lists but the platform cannot see."""
    if not cluster.traits.unlisted_reason or not cluster.instances:
        return set()
    return _list_pd_voters(cluster, role) - cluster.instances.keys()


def describe_unlisted(cluster: Cluster, role: Role) -> str:
    """Describe the stores or members that PD lists but the platform does not, or return an empty string."""
    unlisted_components = list_unlisted(cluster, role)
    if not unlisted_components:
        return ""
    total = len(_list_pd_voters(cluster, role))
    count_text = f"{total - len(unlisted_components)} of the {total} {role.plural}"
    return f"found processes for only {count_text} that PD lists: {cluster.traits.unlisted_reason}"


def _list_pd_voters(cluster: Cluster, role: Role) -> set[str]:
    if role is Role.PD:
        return set(cluster.member_names.values()) - cluster.unstarted_members
    stores = {name: store.pd for name, store in cluster.stores.items() if store.pd is not None}
    return {name for name, pd in stores.items() if not (pd.engine or is_tombstone(pd) or is_leaving(pd))}
