"""Evaluates whether each server is healthy, and why.

The header, guard, abort conditions, revert verification, load ramp, gauges and `status` all use these functions. Their
results depend only on the cluster snapshot, and `evaluate_components` memoizes them.

Each source of evidence yields an `_Assessment`, or None if it is inconclusive. A stopped instance takes precedence over
the port probe, and a failed probe over what PD reports. A component with no data is UNKNOWN and never counts as
healthy. WELL, ILL and LOST are displayed as healthy, unhealthy and down. A server whose probes fail is UNKNOWN, and
displayed as unreachable, until `reachability.py` concludes that it is down.
"""

from collections.abc import Callable, Mapping
from typing import NamedTuple

from msgspec import Struct

from console.model.cluster import Cluster
from console.model.component import SERVER_ROLES, VOTING_ROLES, Role
from console.model.crash import EndReason
from console.model.labeled_enum import LabeledEnum
from console.model.observation import Reach
from console.model.servers.state import MISSES_UNTIL_LOST, PdStore, Probe, Store
from console.model.servers.store_return import SERVING_STATES, StoreSigns, find_missing_sign

from .health_problems import is_joining, is_leaving, is_tombstone
from .membership import list_components
from .reachability import (
    MAX_BUSY_HEARTBEAT_AGE_S,
    MAX_RESPONSE_TRAVEL_S,
    Reachability,
    evaluate_reachability,
    find_last_response,
    is_disconnected,
)

_STOPPED_STATES = ("exited", "dead", "removed", "paused")
MAX_HEARTBEAT_AGE_S = 90.0  # the heartbeat interval is 10s by default, and 60s on some clusters
MAX_EVENT_DELAY_S = 1.0  # the engine may report a start this late
MAX_SCRAPE_SILENCE_S = 9.0  # measured at a load of 15-20 per core: usually 1-4s, at most 8s
MAX_WORKING_SILENCE_S = 60.0  # for a store that shows other activity; measured 29s at a load of 25 per core
MIN_WORKING_CPU_PCT = 1.0  # a paused process uses no CPU
FIRST_SCRAPE_S = 15.0  # at session start, a store may need this long to serve its first scrape
FIRST_PROBE_S = 3.0  # every known port has been probed by this session time
_RAFT_APPENDS_SERIES = "append_n"  # the count of Raft log appends, present if the scrapes include Raft metrics
_TLS_ERRORS = ("SpeaksTls", "BadTls")  # the process is running, but the TLS settings do not match


class Condition(LabeledEnum):
    WELL = "well", "healthy"
    ILL = "ill", "unhealthy"  # responds, but another component reports a problem with it
    LOST = "lost", "down"  # exited or paused, or its port refuses connections or times out
    UNKNOWN = "unknown"  # no data received, or unreachable from the console
    LEAVING = "leaving"  # still serving, but being deliberately removed from the cluster
    REMOVED = "removed"  # a tombstone in PD; will never hold replicas again


class ComponentHealth(Struct, frozen=True):
    name: str
    role: Role
    condition: Condition
    why: str
    doubt: Reachability | None = None  # set if the console cannot reach it, but it is not known to be down

    @property
    def well(self) -> bool:
        """Whether there is evidence that the component is healthy, and none to the contrary."""
        return self.condition is Condition.WELL

    @property
    def failing(self) -> bool:
        """Whether the component is down, unhealthy or unreachable."""
        return self.condition in (Condition.LOST, Condition.ILL) or self.doubt is not None

    @property
    def is_unresponsive(self) -> bool:
        """Whether the component is down or unreachable, so that its metrics are stale."""
        return self.condition is Condition.LOST or self.doubt is not None


class _Assessment(NamedTuple):
    """The condition that one source of evidence indicates, with the reason."""

    condition: Condition
    why: str
    doubt: Reachability | None = None


_NO_DATA = _Assessment(Condition.UNKNOWN, "no data received")


def evaluate_store(cluster: Cluster, name: str) -> ComponentHealth:
    """Evaluate a store from its instance state, port probe and PD status."""
    store = cluster.stores.get(name) or Store(name)
    if is_tombstone(store.pd):
        return ComponentHealth(name, Role.STORE, Condition.REMOVED, "removed from the cluster")
    if store.pd is not None and store.pd.is_destroyed:  # any response at its address comes from another store
        return ComponentHealth(name, Role.STORE, Condition.LOST, "it was destroyed or replaced")
    if is_joining(store.pd) and not is_down(cluster, name):
        return ComponentHealth(name, Role.STORE, Condition.UNKNOWN, "new store, no heartbeat yet")

    port_assessment = _evaluate_store_port(cluster, store)
    if port_assessment is None and name not in cluster.instances:
        port_assessment = _evaluate_by_heartbeats(store.pd)
    condition, why, doubt = _combine_with_instance(cluster, name, port_assessment) or _NO_DATA
    if condition is Condition.LOST or doubt is not None:
        return ComponentHealth(name, Role.STORE, condition, why, doubt)

    # The store is not known to be down, so PD's status decides.
    pd_store = store.pd
    if pd_store is None or pd_store.state is None:  # a responsive port does not prove that the store is serving
        return ComponentHealth(name, Role.STORE, Condition.UNKNOWN, f"{why}, no status from PD")
    if is_leaving(pd_store):
        return ComponentHealth(name, Role.STORE, Condition.LEAVING, f"{pd_store.regions or 0} regions to move")
    instance = cluster.instances.get(name)
    started_at = None
    if instance is not None and instance.started_at is not None:
        started_at = instance.started_at - MAX_EVENT_DELAY_S
    problem = find_missing_sign(StoreSigns(pd_store.state, started_at, pd_store.beat_at))
    if problem:
        return ComponentHealth(name, Role.STORE, Condition.ILL, problem)
    return ComponentHealth(name, Role.STORE, Condition.WELL, "PD reports it as Up")


def is_unable_to_lead(cluster: Cluster, name: str) -> bool:
    """Return whether a store cannot be leading any region, regardless of PD's leader count.

    This is true if its instance is down, or if it responds to neither the console nor PD. A port timeout alone is not
    enough, because slow stores also time out.
    """
    store = cluster.stores.get(name)
    is_missed_by_pd = store is not None and store.pd is not None and store.pd.state in ("Disconnected", "Down")
    is_lost = is_missed_by_pd and evaluate_store(cluster, name).condition is Condition.LOST
    return is_lost or is_down(cluster, name)


def is_down(cluster: Cluster, name: str) -> bool:
    """Return whether the platform reports that a component's instance is not running.

    This is narrower than `Condition.LOST`, which also covers a running instance that is unreachable.
    """
    return _evaluate_stopped_instance(cluster, name) is not None


def evaluate_member(cluster: Cluster, name: str) -> ComponentHealth:
    """Evaluate a PD member from its instance state, port probe and the other members' health reports."""
    if name in cluster.unstarted_members:
        return ComponentHealth(name, Role.PD, Condition.LOST, "it was added to PD but never started")
    port_assessment = _evaluate_port(cluster, name)
    assessment = _combine_with_instance(cluster, name, port_assessment)
    if assessment is None:
        assessment = _evaluate_by_peers(cluster, name)
    condition, why, doubt = assessment or _NO_DATA
    if doubt is not None:
        return ComponentHealth(name, Role.PD, condition, why, doubt)
    if condition is Condition.WELL and _never_responded_as_pd(cluster.get_probes(name)):
        return ComponentHealth(name, Role.PD, Condition.UNKNOWN, "its port responds, but not as PD")
    if condition is not Condition.LOST:
        reporters = _list_members_reporting_unhealthy(cluster, name)
        if reporters:
            return ComponentHealth(name, Role.PD, Condition.ILL, _format_reports(reporters, "unhealthy"))
    return ComponentHealth(name, Role.PD, condition, why)


def evaluate_component(cluster: Cluster, name: str, role: Role) -> ComponentHealth:
    """Evaluate a server of any role.

    Servers other than PD and TiKV are evaluated from their instance state and port probe, and then from PD's data.
    """
    if role is Role.STORE:
        return evaluate_store(cluster, name)
    if role is Role.PD:
        return evaluate_member(cluster, name)
    port_assessment = _evaluate_port(cluster, name)
    assessment = _combine_with_instance(cluster, name, port_assessment)
    pd = cluster.stores[name].pd if name in cluster.stores else None  # set for TiFlash
    has_own_problem = assessment is not None and assessment.condition is not Condition.WELL
    if not has_own_problem and pd is not None and pd.state in ("Disconnected", "Down"):
        return ComponentHealth(name, role, Condition.ILL, f"PD reports it as {pd.state}")
    condition, why, doubt = assessment or _evaluate_unprobed(cluster, name, role)
    return ComponentHealth(name, role, condition, why, doubt)


def _combine_with_instance(cluster: Cluster, name: str, port_assessment: _Assessment | None) -> _Assessment | None:
    """Return the assessment of the port, unless the instance state or a loss of contact overrides it."""
    stopped = _evaluate_stopped_instance(cluster, name)
    if stopped is not None:
        return stopped
    if cluster.contact.is_lost and not is_disconnected(cluster, name):
        return _Assessment(Condition.UNKNOWN, "no server responds to this host", Reachability.UNOBSERVABLE)
    return port_assessment


def _evaluate_unprobed(cluster: Cluster, name: str, role: Role) -> _Assessment:
    """Evaluate a server other than PD or TiKV whose port is not reachable from the console."""
    instance = cluster.instances.get(name)
    server = cluster.sql_servers.get(name)
    if server is not None and server.has_lease is not None:
        if server.has_lease:
            return _Assessment(Condition.WELL, "its PD lease is active")
        return _Assessment(Condition.LOST, "its PD lease expired")
    if instance is not None and instance.state == "restarting":
        return _Assessment(Condition.LOST, "its container is restarting")
    is_settled = role.traits.is_port_guessed or cluster.t >= FIRST_PROBE_S
    if instance is not None and instance.state == "running" and is_settled:
        return _Assessment(Condition.WELL, "running, but its port is unreachable from this host")
    return _NO_DATA


def _evaluate_stopped_instance(cluster: Cluster, name: str) -> _Assessment | None:
    """Return LOST if the platform reports that the instance is not running, otherwise None."""
    instance = cluster.instances.get(name)
    if instance is not None and instance.reason:
        return _Assessment(Condition.LOST, f"it {EndReason.find_label(instance.reason)}")
    if instance is None or instance.state not in _STOPPED_STATES:
        return None
    return _Assessment(Condition.LOST, f"its {cluster.traits.noun} is {instance.state}")


def _evaluate_by_heartbeats(store: PdStore | None) -> _Assessment | None:
    """Evaluate a store that only PD can observe. Return LOST if it has stopped sending heartbeats, else None."""
    if store is None or store.state in SERVING_STATES:
        return None
    if store.state == "Down":
        return _Assessment(Condition.LOST, "PD reports it as Down")
    if is_leaving(store) and store.beat_at is None:  # PD reports Offline whether the store runs or not
        return _Assessment(Condition.LOST, "PD has no heartbeat from it")
    if store.beat_at is None:
        return None
    age_s = store.at - store.beat_at
    if age_s > MAX_HEARTBEAT_AGE_S:
        return _Assessment(Condition.LOST, f"no heartbeat to PD for {age_s:.0f}s")
    return None


def _evaluate_failed_port(cluster: Cluster, name: str, probe: Probe) -> _Assessment:
    reachability = evaluate_reachability(cluster, name, probe)
    port = _describe_port(probe.reach)
    if reachability is Reachability.DOWN:
        return _Assessment(Condition.LOST, port)
    if reachability is Reachability.RESPONDING:
        return _Assessment(Condition.WELL, "its port responds slowly")
    if reachability is Reachability.UNOBSERVABLE:
        why = f"{port}, and its host {cluster.instances[name].host} cannot be observed"
    elif reachability is Reachability.UNDECIDED:
        why = f"{port}, but no other source confirms a failure"
    elif reachability is Reachability.SERVES_SQL:
        why = f"its status port is {probe.reach.label}, but SQL works; open that port to this host"
    else:
        failure = "time out" if probe.reach.timed_out else "are refused"
        report = "still gets its heartbeats" if name in cluster.stores else "reports it as running"
        why = f"probes from this host {failure}, but PD {report}"
    return _Assessment(Condition.UNKNOWN, why, reachability)


def _describe_port(reach: Reach) -> str:
    return f"its port is {reach.label}"


def _evaluate_port(cluster: Cluster, name: str) -> _Assessment | None:
    """Evaluate a port probe. It has failed after one refused connection, or two timeouts in a row."""
    probe = _choose_probe(cluster, name)
    if probe.reach is Reach.UNKNOWN:
        return None
    if probe.lost or probe.reach is Reach.REFUSED:
        return _evaluate_failed_port(cluster, name, probe)
    if any(word in probe.detail for word in _TLS_ERRORS):
        return _Assessment(Condition.UNKNOWN, probe.detail.partition(" ")[2] or probe.detail)
    return _Assessment(Condition.WELL, _describe_port(probe.reach))


def may_wait_for_scrape(name: str, cluster: Cluster) -> bool:
    """Return whether a store's slow response may be caused by a metrics scrape.

    TiKV's status port is single-threaded, and a scrape takes seconds on a busy host. A scrape cannot explain a failed
    connection attempt, because the kernel still accepts connections in the meantime.
    """
    store = cluster.stores.get(name)
    if store is None or not cluster.observer.is_host_busy:
        return False
    status = cluster.get_port_probe(name)
    if Reach.UNREACHABLE in (cluster.get_probe(name, "direct").reach, status.reach):
        return False
    if store.metrics is None:  # a store that never responded may have been paused before the session
        return cluster.t < FIRST_SCRAPE_S and status.last_ok is not None
    return _RAFT_APPENDS_SERIES in store.metrics.values


def is_waiting_for_scrape(name: str, probe: Probe, cluster: Cluster) -> bool:
    """Return whether a metrics scrape can explain how long a store has been unresponsive."""
    if probe.down_since is None or not may_wait_for_scrape(name, cluster):
        return False
    is_working = _has_worked_since(name, probe.down_since, cluster)
    return probe.at - probe.down_since < (MAX_WORKING_SILENCE_S if is_working else MAX_SCRAPE_SILENCE_S)


def _has_worked_since(name: str, t: float, cluster: Cluster) -> bool:
    """Return whether a store has used CPU or sent a heartbeat well after `t`."""
    pd = cluster.stores[name].pd
    instance = cluster.instances.get(name)
    stats = instance.stats if instance is not None else None
    if stats is not None and stats.cpu_pct is not None and stats.at > t + MAX_SCRAPE_SILENCE_S / 2:
        return stats.cpu_pct >= MIN_WORKING_CPU_PCT
    beat_at = pd.beat_at if pd is not None else None
    return beat_at is not None and beat_at > max(t + MAX_EVENT_DELAY_S, cluster.t - MAX_BUSY_HEARTBEAT_AGE_S)


def _evaluate_store_port(cluster: Cluster, store: Store) -> _Assessment | None:
    probe = _choose_probe(cluster, store.name)
    if probe.reach is Reach.SILENT and is_waiting_for_scrape(store.name, probe, cluster):
        return _Assessment(Condition.WELL, "its port responds slowly")
    return _evaluate_port(cluster, store.name)


def list_silent(cluster: Cluster) -> list[str]:
    """List components that are unreachable, or down because of timeouts. A CPU-starved console can cause both."""
    # Only `_evaluate_failed_port` gives these reasons, so they identify a condition that rests on the port probe.
    timeout_reasons = {_describe_port(Reach.SILENT), _describe_port(Reach.UNREACHABLE)}
    names = []
    for role in SERVER_ROLES:
        for health in evaluate_components(cluster, role):
            if health.doubt is not None or (health.condition is Condition.LOST and health.why in timeout_reasons):
                names.append(health.name)
    return names


def responds_directly(published_probe: Probe, direct: Probe) -> bool:
    """Return whether a process responds at its own address although its published port is down.

    This can happen when the container engine stops, because the engine forwards the published port.
    """
    if published_probe.down_since is None or direct.last_ok is None or not direct.reach.answered:
        return False
    return direct.last_ok > published_probe.down_since + MAX_RESPONSE_TRAVEL_S


def _choose_probe(cluster: Cluster, name: str) -> Probe:
    published_probe = cluster.get_port_probe(name)
    direct = cluster.get_probe(name, "direct")
    return direct if responds_directly(published_probe, direct) else published_probe


def _never_responded_as_pd(probes: Mapping[str, Probe]) -> bool:
    """Return whether PD API requests to a port have always failed.

    Either another program is listening on the port, or PD is rejecting the console's requests.
    """
    member_probes = [probes[kind] for kind in ("stores", "members") if kind in probes]
    return bool(member_probes) and all(p.last_ok is None and p.misses >= MISSES_UNTIL_LOST for p in member_probes)


def _evaluate_by_peers(cluster: Cluster, name: str) -> _Assessment | None:
    """Evaluate an unreachable PD member from the other members' health reports."""
    other_members = [member for member in cluster.members.values() if member.name != name]
    reporters = sorted(member.name for member in other_members if member.health.get(name))
    if not reporters:
        return None
    return _Assessment(Condition.WELL, _format_reports(reporters, "healthy"))


def _format_reports(reporters: list[str], status: str) -> str:
    verb = "reports" if len(reporters) == 1 else "report"
    return f"{', '.join(reporters)} {verb} it as {status}"


def _list_members_reporting_unhealthy(cluster: Cluster, name: str) -> list[str]:
    """List the members that report `name` as unhealthy, if they are a majority of the reachable reporters.

    A majority is required because a partitioned member reports all others as unhealthy.
    """
    health_by_reporter = {}
    for reporter in cluster.members.values():
        if reporter.name == name or name not in reporter.health:
            continue
        if not cluster.get_port_probe(reporter.name).lost:
            health_by_reporter[reporter.name] = reporter.health[name]
    reporters = sorted(reporter_name for reporter_name, is_healthy in health_by_reporter.items() if not is_healthy)
    return reporters if len(reporters) * 2 > len(health_by_reporter) else []


class _CachedStore(NamedTuple):
    """A store's health and the inputs it was evaluated from, which are compared by identity."""

    store: object
    instance: object
    probes: object
    health: ComponentHealth

    def has_inputs(self, store: object, instance: object, probes: object) -> bool:
        return self.store is store and self.instance is instance and self.probes is probes


class _HealthCache:
    """Caches the evaluations of the most recent cluster snapshot.

    Snapshots are immutable, and the health level, guard and panes evaluate the same one many times.
    """

    # The snapshot, and its evaluations by the `role` and `voters` arguments.
    latest: tuple[Cluster | None, dict[tuple[Role, bool], list[ComponentHealth]]] = (None, {})
    by_store: Mapping[str, _CachedStore] = {}  # outlives the snapshot, because most observations change one store


def evaluate_components(cluster: Cluster, role: Role, *, voters: bool = True) -> list[ComponentHealth]:
    """Evaluate every server of a role, in natural order.

    Args:
        voters: Whether to leave out non-voting stores, as in `list_components`.
    """
    evaluated_cluster, cache = _HealthCache.latest
    if evaluated_cluster is not cluster:
        cache = {}
        _HealthCache.latest = cluster, cache
    if (role, voters) not in cache:
        names = list_components(cluster, role, voters=voters)
        if role is Role.STORE:
            cache[role, voters] = _evaluate_stores(cluster, names)
        else:
            cache[role, voters] = [evaluate_component(cluster, name, role) for name in names]
    return list(cache[role, voters])


def _evaluate_stores(cluster: Cluster, names: list[str]) -> list[ComponentHealth]:
    """Evaluate stores, reusing cached results where the store, instance and probes are unchanged.

    Unresponsive stores are always reevaluated, because their health also depends on host load and on other servers.
    """
    previous_results = _HealthCache.by_store
    healths = {}
    for name in names:
        store = cluster.stores.get(name)
        instance = cluster.instances.get(name)
        probes = cluster.get_probes(name)
        is_unresponsive = cluster.contact.is_lost or cluster.get_port_probe(name).misses > 0
        cached = previous_results.get(name)
        if is_unresponsive or cached is None or cached.health.doubt or not cached.has_inputs(store, instance, probes):
            cached = _CachedStore(store, instance, probes, evaluate_store(cluster, name))
        healths[name] = cached
    _HealthCache.by_store = healths
    return [cached.health for cached in healths.values()]


def list_serving_stores(cluster: Cluster) -> list[str]:
    """List the stores that are not down, unreachable or tombstones."""
    return [h.name for h in evaluate_components(cluster, Role.STORE) if not h.is_unresponsive]


def list_failing(cluster: Cluster) -> list[ComponentHealth]:
    """List the servers that are down, unhealthy or unreachable, whether or not they are part of an incident."""
    failing = []
    for role in SERVER_ROLES:
        failing += [health for health in evaluate_components(cluster, role, voters=False) if health.failing]
    return failing


def list_unconfirmed(cluster: Cluster, is_probed: Callable[[str], bool]) -> list[str]:
    """List the voters that count as healthy only for now: they have missed their latest probe, or await their first."""
    names = []
    for role in VOTING_ROLES:
        for health in evaluate_components(cluster, role):
            probe = _choose_probe(cluster, health.name)
            if probe.down_since is None:
                is_silent = not probe.at and is_probed(health.name)
            else:
                is_silent = find_last_response(cluster, health.name) <= probe.down_since + MAX_RESPONSE_TRAVEL_S
            awaits_heartbeat = may_be_firewalled(cluster, health) and health.doubt is Reachability.UNDECIDED
            if (is_silent and not health.failing) or awaits_heartbeat:
                names.append(health.name)
    return names


def may_be_firewalled(cluster: Cluster, health: ComponentHealth) -> bool:
    """Return whether a store's port has never responded to this host, although PD does not miss the store."""
    is_undisputed = health.doubt in (Reachability.SEEN_BY_PD, Reachability.UNDECIDED)
    return is_undisputed and health.role is Role.STORE and cluster.get_port_probe(health.name).last_ok is None


def list_unreachable(cluster: Cluster, doubt: Reachability) -> set[str]:
    """List the unreachable servers that do not count as down for this reason."""
    return {health.name for health in list_failing(cluster) if health.doubt is doubt}


def is_load_running(cluster: Cluster) -> bool | None:
    """Return whether the load generator is running, or None if there is none or it cannot be observed."""
    if cluster.load_tool is not None:
        return cluster.load_tool.is_on
    for instance in cluster.instances.values():
        if instance.role is Role.LOAD:
            if instance.state == "unobservable":
                return None
            return instance.state == "running"
    return None
