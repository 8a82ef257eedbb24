"""Computes the cluster's overall health level, and whether the console can observe the cluster at all."""

from collections.abc import Sequence, Set
from enum import StrEnum
from typing import NamedTuple

from console.model.cluster import Cluster, is_instance_source
from console.model.component import VOTING_ROLES, Role
from console.model.consistency import CHECKED_COMPONENT
from console.model.incidents.incident import Incident
from console.model.servers.state import Store
from console.model.vocabulary import Trait

from .component_health import (
    Condition,
    evaluate_components,
    is_down,
    is_load_running,
    list_failing,
    list_silent,
    list_unreachable,
)
from .health_problems import HealthProblem, find_health_problems, has_no_store_up
from .quorum import keeps_pd_quorum
from .reachability import Reachability


class Level(StrEnum):
    GREEN = "GREEN"  # no known problems
    YELLOW = "YELLOW"  # degraded, but quorum holds and clients are served
    ORANGE = "ORANGE"  # client impact, no working TiDB server, or multiple incidents
    RED = "RED"  # quorum loss or a consistency violation
    BLIND = "BLIND"  # the console cannot observe the cluster


class UnknownReason(NamedTuple):
    text: str
    brief: str  # for the header and pane frames


STALLED_INTERVALS = 3  # consecutive intervals with no successful operation
MAX_INTERVAL_DELAY_S = 4.0  # how late the next interval may be
MIN_HEARD_S = 5.0  # grace period at session start for components to report
STARVED_DELAY_MS = 1000.0  # a single console lag this large counts as CPU starvation
STARVED_S = 5.0  # so does continuous lag for this long
FRESH_S = 5.0  # maximum age of a response that counts as recent
_HIGH_LOAD_PER_CORE = 2
# Values of `HealthProblem.kind`.
UNKNOWN_STATE = "unobservable"
LOST_MAJORITY = "lost-majority"
NO_SQL_SERVER = "no-sql-server"


def evaluate_level(cluster: Cluster, incidents: Sequence[Incident]) -> Level:
    if is_unobservable(cluster):
        return Level.BLIND
    confirmed_incidents = list_open(incidents)
    if find_lost_majority(cluster) is not None:
        return Level.RED
    if any(CHECKED_COMPONENT in incident.components for incident in confirmed_incidents):
        return Level.RED  # a consistency violation
    if has_lost_sql(cluster):
        return Level.ORANGE
    if not confirmed_incidents:
        if is_load_stalled(cluster):
            return Level.ORANGE
        if list_failing(cluster) or find_health_problems(cluster):
            return Level.YELLOW
        return Level.GREEN
    if any(map(_has_client_impact, confirmed_incidents)) or len(confirmed_incidents) > 1:
        return Level.ORANGE
    return Level.YELLOW


def _has_client_impact(incident: Incident) -> bool:
    return any(finding.active and finding.symptom.has(Trait.CLIENT_IMPACT) for finding in incident.findings)


def list_open(incidents: Sequence[Incident]) -> list[Incident]:
    """Return the open, confirmed incidents. Only these affect the health level."""
    return [incident for incident in incidents if incident.ended is None and incident.is_confirmed]


def find_reasons(cluster: Cluster, incidents: Sequence[Incident]) -> list[HealthProblem]:
    """Return the reasons, other than open incidents, why the level is not GREEN."""
    if is_unobservable(cluster):
        return [HealthProblem(UNKNOWN_STATE, "", f"cluster state unknown: {explain_unknown_state(cluster).text}")]
    named_components: set[str] = set()
    for incident in list_open(incidents):
        named_components.update(incident.components)
    lost_majority = find_lost_majority(cluster)
    reasons = list[HealthProblem]()
    if lost_majority is not None:
        reasons.append(HealthProblem(LOST_MAJORITY, "", _describe_lost_majority(lost_majority)))
    if has_lost_sql(cluster):
        reasons.append(HealthProblem(NO_SQL_SERVER, "", "every TiDB server is down, so SQL is unavailable"))
    if is_load_stalled(cluster):
        reasons.append(HealthProblem("stalled", "", "no client requests are succeeding"))
    for health in list_failing(cluster):
        if health.name not in named_components or health.doubt in (Reachability.SEEN_BY_PD, Reachability.SERVES_SQL):
            label = health.condition.label if health.doubt is None else "unreachable"
            text = f"{health.name} is {label}: {health.why}"
            reasons.append(HealthProblem(health.condition.value, health.name, text))
    return reasons + find_health_problems(cluster)


def explain_unknown_state(cluster: Cluster) -> UnknownReason:
    if is_console_delayed(cluster):
        return UnknownReason(describe_console_delay(cluster), "host overloaded")
    if is_cluster_unreachable(cluster):
        return UnknownReason("the cluster is unreachable from this host", "unreachable")
    if _is_reconnecting(cluster):
        return UnknownReason("reconnecting to the cluster", "reconnecting")
    if _is_majority_only_unheard(cluster):
        return UnknownReason("probes to most stores fail, but PD still gets their heartbeats", "probes fail")
    for source in cluster.sources.values():
        if not source.ok and source.error:
            return UnknownReason(source.error, "sources failing")
    if list_silent(cluster):
        return UnknownReason("probes to PD and the stores time out", "probes time out")
    return UnknownReason("no stores discovered", "no stores")


def list_reasons(cluster: Cluster, incidents: Sequence[Incident]) -> list[str]:
    return [reason.text for reason in find_reasons(cluster, incidents)]


def find_lost_majority(cluster: Cluster, ignored: Set[str] = frozenset()) -> Role | None:
    """Return the role that has lost quorum, or None.

    `Cluster` does not include replica placement, so stores count as having lost quorum if more than half are down.

    Args:
        ignored: Components to treat as available even if they are down.
    """
    for role in reversed(VOTING_ROLES):  # report stores before PD
        components = evaluate_components(cluster, role)
        lost = {h.name for h in components if h.condition is Condition.LOST} - ignored
        if role is Role.STORE and _is_every_store_gone(cluster, [h.name for h in components]):
            return role
        if role is Role.PD and lost and not keeps_pd_quorum(cluster, lost):
            return role
        if role is not Role.PD and len(lost) * 2 > len(components):
            return role
    return None


def has_lost_pd_quorum(cluster: Cluster) -> bool:
    return find_lost_majority(cluster, ignored=cluster.stores.keys()) is Role.PD


def _is_every_store_gone(cluster: Cluster, names: Sequence[str]) -> bool:
    """Return whether PD reports every store as Down or Offline, and none responds to probes."""
    if not names or cluster.contact.is_lost or not has_no_store_up(cluster):
        return False
    for name in names:
        pd = cluster.stores[name].pd if name in cluster.stores else None
        # Disconnected is not conclusive: some clusters send only one heartbeat a minute.
        is_disconnected = pd is not None and pd.state == "Disconnected"
        if is_disconnected or cluster.get_port_probe(name).reach.answered:
            return False
    return True


def _describe_lost_majority(role: Role) -> str:
    share = "at least half of the voting" if role is Role.PD else "more than half of the"
    return f"{share} {role.plural} are down"


def has_lost_sql(cluster: Cluster) -> bool:
    """Return whether the cluster has TiDB servers, and all of them are down."""
    servers = evaluate_components(cluster, Role.TIDB)
    return bool(servers) and all(health.condition is Condition.LOST for health in servers)


def is_load_stalled(cluster: Cluster) -> bool:
    """Return whether clients send requests and none succeeds. A cluster without any load is not stalled."""
    load = cluster.workload
    if load.by_stores:
        return load.outages.ongoing is not None
    if load.finished or cluster.is_tool_down:
        return False
    if not load.by_application and is_load_running(cluster) is False:
        return False
    latest = load.intervals[-STALLED_INTERVALS:]
    if len(latest) < STALLED_INTERVALS:
        return False
    is_fresh = cluster.t - latest[-1].t < latest[-1].seconds + MAX_INTERVAL_DELAY_S
    return is_fresh and not any(interval.count for interval in latest)


def count_well(cluster: Cluster, role: Role) -> int | None:
    """Return the number of healthy components of a role, or None if none are known or the console is lagging."""
    if is_console_delayed(cluster):
        return None
    components = evaluate_components(cluster, role)
    if not components:
        return None
    return sum(health.well for health in components)


def is_unobservable(cluster: Cluster) -> bool:
    """Return whether the console cannot determine the cluster's state.

    This is the case if no server responds, the console is CPU-starved and has no recent responses, all sources are
    failing, or most stores are unreachable only from the console. It also applies if no component has reported, or if
    no store is known, because PD alone cannot serve clients.
    """
    if is_cluster_unreachable(cluster) or _is_reconnecting(cluster):
        return True
    if is_console_starved(cluster) and not has_fresh_answers(cluster):
        return True
    sources = [source for source in cluster.sources.values() if source.name != "ycsb"]
    working_sources = [source.name for source in sources if source.ok]
    if len(sources) >= 2 and not working_sources:
        return True
    traits = cluster.traits
    if traits.is_proxied and not any(name == traits.source or name in cluster.members for name in working_sources):
        return True  # all requests go through one proxy, which is failing
    if _is_majority_only_unheard(cluster):
        return True
    stores = evaluate_components(cluster, Role.STORE)
    members = evaluate_components(cluster, Role.PD)
    if cluster.t <= MIN_HEARD_S or not (stores or members):
        return False
    return not stores or all(h.condition is Condition.UNKNOWN for h in (*stores, *members))


def is_cluster_unreachable(cluster: Cluster) -> bool:
    """Return whether no server responds, and the platform reports no outage that explains it."""
    if not cluster.contact.is_lost:
        return False
    has_platform = any(source.ok and is_instance_source(source.name) for source in cluster.sources.values())
    return not has_platform or find_lost_majority(cluster) is None


def _is_reconnecting(cluster: Cluster) -> bool:
    """Return whether contact has just resumed, and some servers have yet to respond."""
    if not cluster.contact.is_resuming(cluster.t):
        return False
    return bool(list_unreachable(cluster, Reachability.UNDECIDED)) and find_lost_majority(cluster) is None


def _is_majority_only_unheard(cluster: Cluster) -> bool:
    """Return whether quorum only appears lost because of timeouts that the console's own host or network may cause.

    A timeout is doubtful if the console is short of CPU time, or if the store still sends heartbeats to PD.
    """
    if find_lost_majority(cluster) is not None:
        return is_console_delayed(cluster) and find_lost_majority(cluster, set(list_silent(cluster))) is None
    stores = evaluate_components(cluster, Role.STORE)
    return sum(health.doubt is Reachability.SEEN_BY_PD for health in stores) * 2 > len(stores)


def has_fresh_answers(cluster: Cluster) -> bool:
    """Return whether all running stores and a majority of PD members responded recently.

    If so, the cluster's state is known even when the host is overloaded.
    """
    running_stores = [store for store in cluster.stores.values() if not is_down(cluster, store.name)]
    store_times = [_find_last_response(cluster, store) for store in running_stores]
    member_times = [_find_last_member_response(cluster, name) for name in cluster.members]
    fresh_since = cluster.t - FRESH_S
    if not store_times or min(store_times) < fresh_since:
        return False
    fresh_member_count = sum(t >= fresh_since for t in member_times)
    return not member_times or fresh_member_count * 2 > len(member_times)


def _find_last_member_response(cluster: Cluster, name: str) -> float:
    return max((probe.last_ok or 0.0 for probe in cluster.get_probes(name).values()), default=0.0)


def _find_last_response(cluster: Cluster, store: Store) -> float:
    """Return the time of a store's last response, or of PD's last report if the store is not probed."""
    status = cluster.get_port_probe(store.name)
    if not status.at and store.pd is not None:
        return store.pd.at
    return max(status.last_ok or 0.0, cluster.get_probe(store.name, "direct").last_ok or 0.0)


def is_console_delayed(cluster: Cluster) -> bool:
    """Return whether the console is short of CPU time, in which case timeouts do not indicate a cluster problem."""
    return cluster.t < cluster.observer.sick_until


def is_host_busy(cluster: Cluster) -> bool:
    """Return whether the host is under high CPU pressure.

    A cluster on the same host can then respond several seconds late without any fault.
    """
    return cluster.observer.is_host_busy


def is_console_starved(cluster: Cluster) -> bool:
    """Return whether console lag is large or long enough to make the cluster state unknown.

    Brief lag, such as from rendering a large screen, does not count.
    """
    observer = cluster.observer
    is_long = cluster.t - observer.sick_since >= STARVED_S
    is_severe = is_long or observer.late_ms >= STARVED_DELAY_MS
    return is_console_delayed(cluster) and is_severe


def describe_console_delay(cluster: Cluster) -> str:
    """Describe the host overload that delays the console. Returns an empty string if there is no delay."""
    if not is_console_delayed(cluster):
        return ""
    observer = cluster.observer
    text = f"host overloaded: console lag {observer.late_ms / 1000:.1f}s"
    if observer.load is not None and observer.load > _HIGH_LOAD_PER_CORE:
        text += f", load {observer.load:.0f} per core"
    return text
