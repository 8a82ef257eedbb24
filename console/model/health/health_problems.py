"""Finds problems that persist until an operator acts: full disks, missing replicas or leaders, and dead servers.

A store that is being removed on purpose, or a failing health check on a serving instance, is a note rather than a
problem. The header, `status`, `incidents`, chats and the advisor all get the same list through `cluster_level.py`.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from typing import NamedTuple

from console.model.cluster import Cluster, Instance, PdStore
from console.model.component import PLAIN_ROLES, VOTING_ROLES, Role, natural_sort_key
from console.model.store_return import SERVING_STATES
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
    stores = {name: s.pd for name, s in cluster.stores.items() if s.pd and not s.pd.engine and not is_tombstone(s.pd)}
    found = {name: _find_store_problems(name, pd.available, pd.capacity, pd.slow_score) for name, pd in stores.items()}
    problems = [t for name in sorted(filter(found.get, found), key=natural_sort_key) for t in found[name]]
    if has_no_store_up(cluster):
        problems.insert(0, HealthProblem("no-store-up", "", "PD reports no TiKV store as Up"))
    total = cluster.regions.total
    for check, singular, several in _REPLICA_CHECKS:
        is_explained = check == "down-peer" and any(pd.state not in SERVING_STATES for pd in stores.values())
        if (count := cluster.regions.counts.get(check)) and not is_explained:
            text = f"{count} of {'the' if total is None else total} regions {singular if count == 1 else several}"
            problems.append(HealthProblem(check, "", text))
    if count := cluster.regions.leaderless:
        problems.append(HealthProblem("leaderless", "", f"PD reports no leader for {count} of {total} regions"))
    return problems + _find_restarting(cluster, stores) + _find_instance_problems(cluster)


def has_no_store_up(cluster: Cluster) -> bool:
    """Return whether PD has listed stores, and none of them is a TiKV store in the Up state."""
    stores = [store.pd for store in cluster.stores.values() if store.pd is not None]
    return bool(stores) and not any(pd.state in SERVING_STATES and pd.engine != "tiflash" for pd in stores)


def _find_restarting(cluster: Cluster, stores: Mapping[str, PdStore]) -> list[HealthProblem]:
    """Find crash-looping stores that only PD can observe. Exits of known instances are reported as incidents."""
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
    for name, c in cluster.instances.items():
        if c.role is Role.OTHER and _has_died(c) and (server := _name_server(c)):
            problems.append(HealthProblem("dead-server", name, f"{name}, the cluster's {server}, {_describe_death(c)}"))
        elif c.role is not Role.OTHER and c.reason and c.state == "created":
            problems.append(HealthProblem("pending", name, f"{name} {c.reason}"))
    return problems


def _has_died(instance: Instance) -> bool:
    is_orderly = instance.exit_code in (None, 0, 143) and not instance.oom
    return instance.state in ("restarting", "dead") or (instance.state == "exited" and not is_orderly)


def _name_server(instance: Instance) -> str:
    """Return the role title of a server that an old recording lists without a role, or an empty string."""
    program = instance.image.rpartition("/")[2].partition("@")[0].partition(":")[0]
    names = (program, instance.service.rstrip("-_0123456789"))
    return next((role.traits.title for name in names for role in PLAIN_ROLES if role.traits.family == name), "")


def _describe_death(instance: Instance) -> str:
    if instance.state != "exited":
        return f"is {instance.state}"
    return f"exited with code {instance.exit_code}{', out of memory' if instance.oom else ''}"


@lru_cache(maxsize=4096)
def _find_store_problems(
    name: str, free_space: str | None, size: str | None, slow_score: int | None
) -> tuple[HealthProblem, ...]:
    problems = []
    available = parse_size(free_space)
    capacity = parse_size(size)
    if available is not None and capacity and available < (reserve := find_reserve(capacity)):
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
    return (slow_score or 0) >= SLOW_SCORE or ((slow_score or 0) > 1 and leaders == 0)


def is_leaving(store: PdStore | None) -> bool:
    """Return whether a store is being deliberately removed from the cluster."""
    return store is not None and store.state in LEAVING_STATES


def is_joining(store: PdStore | None) -> bool:
    """Return whether a store was just added. PD reports it as Down until its first heartbeat."""
    if store is None or store.state != "Down" or store.last_heartbeat_ns or store.regions != 0:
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
    leaving_stores = [
        f"{name} is leaving: {s.pd.regions or 0} regions to move"
        for name, s in sorted(cluster.stores.items(), key=lambda x: natural_sort_key(x[0]))
        if s.pd is not None and is_leaving(s.pd)
    ]
    unhealthy = sorted((n for n, c in cluster.instances.items() if c.unhealthy), key=natural_sort_key)
    dead = [c for c in cluster.instances.values() if c.role is Role.OTHER and _has_died(c) and not _name_server(c)]
    return [
        *leaving_stores,
        *(f"{name} is an etcd learner and does not vote" for name in sorted(cluster.learners, key=natural_sort_key)),
        *cluster.platform_notes,
        *filter(None, (describe_unlisted(cluster, role) for role in VOTING_ROLES)),
        *(f"{name}: container health check failing" for name in unhealthy),
        *(f"{c.service}, in the same project, {_describe_death(c)}" for c in dead),
        *(
            f"PD still lists SQL server {n}, which is not running"
            for n, s in cluster.sql_servers.items()
            if s.is_former
        ),
    ]


def list_unlisted(cluster: Cluster, role: Role) -> set[str]:
    """Return the voting stores or members that PD lists but the platform cannot see."""
    if not cluster.traits.unlisted_reason or not cluster.instances:
        return set()
    return _list_pd_voters(cluster, role) - cluster.instances.keys()


def describe_unlisted(cluster: Cluster, role: Role) -> str:
    """Describe the stores or members that PD lists but the platform does not, or return an empty string."""
    if not (unlisted_components := list_unlisted(cluster, role)):
        return ""
    total = len(_list_pd_voters(cluster, role))
    count_text = f"{total - len(unlisted_components)} of the {total} {role.plural}"
    return f"found processes for only {count_text} that PD lists: {cluster.traits.unlisted_reason}"


def _list_pd_voters(cluster: Cluster, role: Role) -> set[str]:
    if role is Role.PD:
        return set(cluster.member_names.values()) - cluster.unstarted_members
    stores = {name: store.pd for name, store in cluster.stores.items() if store.pd is not None}
    return {name for name, pd in stores.items() if not (pd.engine or is_tombstone(pd) or is_leaving(pd))}
