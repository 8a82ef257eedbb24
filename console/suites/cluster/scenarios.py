"""Defines the `cluster test` scenarios and selects their targets from the current topology."""

import hashlib
import shlex
from collections.abc import Iterable, Mapping
from enum import Enum, auto

from msgspec import Struct

from console.model.clients.traffic_source import has_tidb
from console.model.cluster import Cluster
from console.model.component import Role, natural_sort_key
from console.model.fault import InjectionRequest
from console.model.health.membership import list_components
from console.model.results.scenario_text import OTHER_LOCATION_SUFFIX
from console.model.servers.domains import Domain, DomainType
from console.model.servers.locations import list_domains
from console.model.vocabulary import FaultType
from console.monitor.impact.thresholds import MIN_CLIENT_OPS
from console.workloads.tools.load_command import LoadCommand

RESTART_ORDER = (Role.PD, Role.STORE, Role.TIDB)  # The same order as TiUP.
RESTART_TIMEOUT_S = 600.0  # Per server.
_FAULT_ESTIMATE_S = 75.0
_RESTART_ESTIMATE_S = 20.0  # Per server.


class Scope(Enum):
    """The part of the cluster that a scenario takes down."""

    STORE = auto()
    PD_LEADER = auto()
    TIDB = auto()
    HOST = auto()
    ZONE = auto()
    EVERY_SERVER = auto()  # One server at a time.


class Scenario(Struct, frozen=True):
    """A failure scenario: a fault type applied to a scope."""

    name: str
    kind: FaultType
    scope: Scope
    domains: tuple[Domain, ...] = ()  # The hosts or sites of one level. By default, all hosts or zones.
    excluded: frozenset[str] = frozenset()  # The titles of those that must not be the target.
    command: LoadCommand | None = None  # Runs instead of a fault.
    is_named: bool = False  # The user named it, so the test cannot pass without it.

    @property
    def command_id(self) -> str:
        """A digest of the command. It is slow and short, so that it does not help to guess a password in it."""
        if self.command is None:
            return ""
        return hashlib.scrypt(shlex.join(self.command.words).encode(), salt=b"during", n=2**14, r=8, p=1, dklen=4).hex()


SCENARIOS = (
    Scenario("store-kill", FaultType.KILL, Scope.STORE),
    Scenario("store-pause", FaultType.PAUSE, Scope.STORE),
    Scenario("store-partition", FaultType.PARTITION, Scope.STORE),
    Scenario("store-disk-hang", FaultType.DISK_HANG, Scope.STORE),
    Scenario("pd-leader-kill", FaultType.KILL, Scope.PD_LEADER),
    Scenario("pd-leader-pause", FaultType.PAUSE, Scope.PD_LEADER),
    Scenario("pd-leader-partition", FaultType.PARTITION, Scope.PD_LEADER),
    Scenario("pd-leader-disk-hang", FaultType.DISK_HANG, Scope.PD_LEADER),
    Scenario("tidb-kill", FaultType.KILL, Scope.TIDB),
    Scenario("tidb-pause", FaultType.PAUSE, Scope.TIDB),
    Scenario("tidb-partition", FaultType.PARTITION, Scope.TIDB),
    Scenario("host-kill", FaultType.KILL, Scope.HOST),
    Scenario("zone-kill", FaultType.KILL, Scope.ZONE),
    Scenario("zone-partition", FaultType.PARTITION, Scope.ZONE),
    Scenario("rolling-restart", FaultType.ROLLING_RESTART, Scope.EVERY_SERVER),
)
MAINTENANCE = Scenario("maintenance", FaultType.ROLLING_RESTART, Scope.EVERY_SERVER)
_MIN_TIED_SHARE = 0.8  # A TiDB server with this fraction of the highest request rate counts as equally busy.
_ROLE_BY_SCOPE = {Scope.STORE: Role.STORE, Scope.PD_LEADER: Role.PD, Scope.TIDB: Role.TIDB}
DOMAIN_TYPE_BY_SCOPE = {Scope.HOST: DomainType.HOST, Scope.ZONE: DomainType.ZONE}
# Load and leadership move between scenarios, so the plan names the target by its role.
TARGET_ROLE_BY_SCOPE = {
    Scope.STORE: "the busiest store",
    Scope.PD_LEADER: "the PD leader",
    Scope.TIDB: "the busiest TiDB server",
    Scope.HOST: "the host that clients depend on most",
    Scope.ZONE: "the zone that clients depend on most",
    Scope.EVERY_SERVER: "every server",
}
ABSENCE_BY_SCOPE = {
    Scope.STORE: "the cluster has no stores",
    Scope.PD_LEADER: "PD has no leader",
    Scope.TIDB: "the cluster has no TiDB servers",
    Scope.HOST: "all servers are on one host",
    Scope.ZONE: "the servers are not labeled with different zones",
    Scope.EVERY_SERVER: "the cluster has no servers",
}


class ScenarioTarget(Struct, frozen=True):
    """The servers that a scenario would take down."""

    title: str  # For example, `tikv1` or `zone b`.
    selector: str
    servers: tuple[str, ...]
    unlocated: tuple[str, ...] = ()  # Servers that may also be in this host or zone, but have no known location.
    location: str = ""  # The `--location` value of a host or zone.


def get_selectable_name(name: str) -> str:
    """Return the `--only` name that runs a planned scenario, or an empty string for a maintenance command."""
    return "" if name == MAINTENANCE.name else name.removesuffix(OTHER_LOCATION_SUFFIX)


def list_targets(
    scenario: Scenario, cluster: Cluster, rates: Mapping[str, float] = frozendict()
) -> list[ScenarioTarget]:
    """Return the targets that a fault can reach, starting with the one that the workload depends on most.

    Args:
        rates: The client requests per second of each server.
    """
    return [target for target in list_all_targets(scenario, cluster, rates) if is_in_reach(target.servers, cluster)]


def is_in_reach(servers: Iterable[str], cluster: Cluster) -> bool:
    """Return whether the platform can control any of these servers. PD may list others, such as remote stores."""
    return any(name in cluster.instances for name in servers)


def list_all_targets(
    scenario: Scenario, cluster: Cluster, rates: Mapping[str, float] = frozendict()
) -> list[ScenarioTarget]:
    """Do the same as `list_targets`, but include the targets that are out of reach."""
    if scenario.scope is Scope.EVERY_SERVER:
        servers = tuple(_list_all_servers(cluster))
        return [ScenarioTarget(f"{len(servers)} servers", "all", servers)] if servers else []

    if scenario.scope in DOMAIN_TYPE_BY_SCOPE:
        domains = sorted(
            list_level(scenario, cluster), key=lambda each: _rank_domain(each, cluster, rates), reverse=True
        )
        unlocated = {*_list_all_servers(cluster), *_list_servers(cluster, Role.TIPROXY)}
        for domain in domains:
            unlocated -= domain.servers
        return [
            ScenarioTarget(
                domain.title, domain.selector, _sort(domain.servers), _sort(unlocated), name_location(domain)
            )
            for domain in domains
            if domain.title not in scenario.excluded
        ]

    names = list_components(cluster, _ROLE_BY_SCOPE[scenario.scope])
    if scenario.scope is Scope.PD_LEADER:
        names = [name for name in names if name == cluster.leader]
    if scenario.scope is Scope.TIDB:  # Sampling noise must not break a tie, or a rerun would test another server.
        tied_rate = _MIN_TIED_SHARE * max((rates.get(name, 0.0) for name in names), default=0.0)
        rates = {name: min(rate, tied_rate) for name, rate in rates.items()}
    names.sort(key=lambda name: (rates.get(name, 0.0), _count_leaders(name, cluster)), reverse=True)
    return [ScenarioTarget(name, name, (name,)) for name in names]


def name_location(domain: Domain) -> str:
    """Return the `--location` value that selects a host or zone, such as `zone=b`."""
    return f"{domain.label or domain.type}={domain.name}"


def list_level(scenario: Scenario, cluster: Cluster) -> tuple[Domain, ...]:
    """Return the hosts or sites among which a scenario chooses."""
    domain_type = DOMAIN_TYPE_BY_SCOPE.get(scenario.scope)
    return scenario.domains or tuple(domain for domain in list_domains(cluster) if domain.type is domain_type)


def _list_servers(cluster: Cluster, role: Role) -> list[str]:
    """Return the servers with this role that the platform can control."""
    return [name for name in list_components(cluster, role) if name in cluster.instances]


def _list_all_servers(cluster: Cluster) -> list[str]:
    """Return all servers that the platform can control, in restart order. The PD leader follows its peers."""
    names = []
    for role in RESTART_ORDER:
        names += sorted(_list_servers(cluster, role), key=lambda name: name == cluster.leader)
    return names


def _sort(names: Iterable[str]) -> tuple[str, ...]:
    return tuple(sorted(names, key=natural_sort_key))


def _count_leaders(name: str, cluster: Cluster) -> int:
    store = cluster.stores.get(name)
    if store is None or store.pd is None:
        return 0
    return store.pd.leaders or 0


def _rank_domain(domain: Domain, cluster: Cluster, rates: Mapping[str, float]) -> tuple[float, ...]:
    """Return a sort key that ranks highest the zone or host whose failure would be the most disruptive.

    Domains are compared by whether they contain region leaders, a TiDB server (preferably with clients) and, in a
    cluster with TiDB, the PD leader, and then by request rate.
    """
    stores = domain.servers & cluster.stores.keys()
    has_pd_leader = has_tidb(cluster) and cluster.leader in domain.servers
    sql_servers = domain.servers.intersection(list_components(cluster, Role.TIDB))
    has_sql_clients = any(rates.get(name, 0.0) >= MIN_CLIENT_OPS for name in sql_servers)
    # A store that PD has evicted as slow, for example after an earlier scenario, serves no requests.
    has_leaders = any(_count_leaders(name, cluster) for name in stores)
    requests_per_s = sum(rates.get(name, 0.0) for name in stores)
    return has_leaders, has_sql_clients, bool(sql_servers), has_pd_leader, requests_per_s


def build_requests(scenario: Scenario, target: ScenarioTarget, duration_s: float) -> list[InjectionRequest]:
    """Return the injection requests for one run.

    A rolling restart has one request per server, so that the time limit applies to each restart instead of the whole
    series.
    """
    if scenario.scope is Scope.EVERY_SERVER:
        return [InjectionRequest(scenario.kind, name, {"evict": 1}, RESTART_TIMEOUT_S) for name in target.servers]
    is_domain = scenario.scope in DOMAIN_TYPE_BY_SCOPE
    servers = target.servers if any(domain.label for domain in scenario.domains) else ()
    return [
        InjectionRequest(scenario.kind, target.selector, duration_s=duration_s, exceed_limit=is_domain, servers=servers)
    ]


def measure_capacity(scenario: Scenario, target: ScenarioTarget, cluster: Cluster) -> float:
    """Return the fraction of stores or TiDB servers that remains during the fault, whichever is smaller."""
    fractions = [1.0]
    for role in (Role.STORE, Role.TIDB):
        servers = set(list_components(cluster, role))
        removed = len(servers.intersection(target.servers))
        if scenario.scope is Scope.EVERY_SERVER:
            removed = min(removed, 1)
        if removed < len(servers):
            fractions.append(1 - removed / len(servers))
    return min(fractions)


def estimate_duration_s(scenario: Scenario, target: ScenarioTarget) -> float:
    """Estimate the duration of a passing run, in seconds."""
    if scenario.scope is Scope.EVERY_SERVER:
        return _FAULT_ESTIMATE_S / 2 + _RESTART_ESTIMATE_S * len(target.servers)
    return _FAULT_ESTIMATE_S
