"""Decides whether failed probes show that a server is down, or only that the console cannot reach it.

A failed probe counts against a server only while other servers respond. A timeout also needs a second opinion from the
platform, PD's heartbeats or the other PD members. If none of them has one, it must last `MIN_DOWN_SILENCE_S`.
A firewall can refuse connections too, so PD's later reports also outweigh a refusal. So does working SQL, for the
status port of a TiDB server.

Together with `component_health.py`, this gives the following results. The first match applies.

- Down, if the platform reports the server as stopped or paused.
- Unknown, if no server responds.
- Down, if its container has no network.
- Responding, if probes time out, but it has just served an API request, scrape or read probe.
- Unreachable from this host, if PD still gets its heartbeats, or another PD member reports it as healthy.
- Down, if its port refuses connections, and either PD has no recent report on it, or it used to respond and no platform
  lists it as running.
- Down, if its heartbeat is overdue, or the other PD members report it as unhealthy.
- Down, if PD has no recent report on it, it has stayed silent, and the platform has not lost its host.
- Otherwise unreachable, until more evidence arrives.
"""

from enum import Enum, auto

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.observation import Reach
from console.model.servers.state import PdStore, Probe

from .membership import list_components

MAX_RESPONSE_TRAVEL_S = 0.3  # a response this soon after an exit was already in flight
MAX_RESPONSE_AGE_S = 3.0  # how long another response outweighs a probe timeout
MIN_DOWN_SILENCE_S = 6.0  # two probes at the slowest polling rate
MAX_REPORT_AGE_S = 12.0  # an older report from PD is no second opinion
MAX_REPORT_ERROR_S = 1.0  # the uncertainty of a time that PD reports
OVERDUE_HEARTBEAT_S = 12.5  # the default 10s interval, plus a margin for delivery and host load
MAX_BUSY_HEARTBEAT_AGE_S = 18.0  # heartbeats were up to 4.5s late on a busy host


class Reachability(Enum):
    """What a server's failed probes mean."""

    RESPONDING = auto()  # it has just responded to another request
    SEEN_BY_PD = auto()  # only the console cannot reach it
    SERVES_SQL = auto()  # SQL works, so its status port may be all that the console cannot reach
    UNDECIDED = auto()  # more evidence is due within seconds
    UNOBSERVABLE = auto()  # its host or the whole cluster is unreachable too
    DOWN = auto()


def evaluate_reachability(cluster: Cluster, name: str, probe: Probe) -> Reachability:
    """Interpret a server's failing port probe."""
    if (opinion := consult_sql(cluster, name, probe)) is not None:
        return opinion
    if probe.down_since is None or cluster.sparse:  # the order of responses is unknown
        return _conclude_failure(cluster, name, probe)
    if is_disconnected(cluster, name):
        return Reachability.DOWN

    # Count only the time in which the console was in contact with other servers.
    contact = cluster.contact
    began = max(probe.down_since, contact.resumed_at)
    ended = probe.at if contact.failing_since is None else min(probe.at, contact.failing_since)
    if not probe.reach.timed_out:
        is_unwitnessed = contact.failing_since is not None and contact.failing_since <= began
        return Reachability.UNDECIDED if is_unwitnessed or probe.at < began else _evaluate_refusal(cluster, name, probe)

    responded_at = find_last_response(cluster, name)
    is_recent = probe.at - responded_at < MAX_RESPONSE_AGE_S
    if is_recent and responded_at > probe.down_since + MAX_RESPONSE_TRAVEL_S:
        return Reachability.RESPONDING
    if contact.is_resuming(ended):
        return Reachability.UNDECIDED
    opinion = _consult_pd(cluster, name, probe.down_since, ended)
    if opinion is not None:
        return opinion
    if ended - max(began, responded_at) < MIN_DOWN_SILENCE_S:
        return Reachability.UNDECIDED
    return _conclude_failure(cluster, name, probe)


def consult_sql(cluster: Cluster, name: str, probe: Probe) -> Reachability | None:
    """Return SERVES_SQL if SQL contradicts a TiDB server's failing status port, or UNDECIDED while it still may.

    Returns None for other roles, and if SQL says nothing in the server's favor.
    """
    if probe.down_since is None or not _may_serve_sql(cluster, name):
        return None
    if probe.at - find_last_response(cluster, name) < MAX_RESPONSE_AGE_S and probe.last_ok is not None:
        return None  # The port is slow or has only just failed.
    greetings = cluster.sql.greetings
    has_greeted = name in greetings.servers and greetings.t > probe.down_since
    if has_greeted or _is_endpoint_unexplained(cluster, probe):
        return Reachability.SERVES_SQL
    is_new = probe.last_ok is None and probe.at - probe.down_since < MIN_DOWN_SILENCE_S
    return Reachability.UNDECIDED if is_new and name in cluster.instances else None


def list_failing_status_ports(cluster: Cluster) -> list[str]:
    """List the TiDB servers that may be serving although their status port fails."""
    failing = (name for name in list_components(cluster, Role.TIDB) if cluster.get_port_probe(name).lost)
    return [name for name in failing if _may_serve_sql(cluster, name)]


def _may_serve_sql(cluster: Cluster, name: str) -> bool:
    """Return whether this is a TiDB server that neither the platform nor PD reports as gone."""
    instance = cluster.instances.get(name)
    if instance is None:
        return name in cluster.sql_servers and bool(cluster.sql_servers[name].has_lease)
    is_running = instance.state in ("running", "unobservable") and not is_disconnected(cluster, name)
    return instance.role is Role.TIDB and is_running


def _is_endpoint_unexplained(cluster: Cluster, probe: Probe) -> bool:
    """Return whether the SQL endpoint works although every status port fails, so that some server must be serving."""
    latest = cluster.sql.rounds[-1] if cluster.sql.rounds else None
    if latest is None or latest.has_failed:
        return False
    # TiProxy sends its own greeting. Without a platform, it cannot be ruled out.
    may_be_tiproxy = not cluster.instances or bool(list_components(cluster, Role.TIPROXY))
    if latest.is_greeting_only and may_be_tiproxy:
        return False
    began = latest.t - latest.seconds - MAX_RESPONSE_TRAVEL_S
    ports = (probe, *map(cluster.get_port_probe, list_components(cluster, Role.TIDB)))
    return all(each.last_ok is None or (each.down_since is not None and each.down_since < began) for each in ports)


def _evaluate_refusal(cluster: Cluster, name: str, probe: Probe) -> Reachability:
    """A port has most likely closed with its process, unless it never responded or the platform lists that process."""
    is_running = name in cluster.instances and cluster.instances[name].state == "running"
    may_be_firewalled = is_running or probe.last_ok is None
    opinion = _consult_pd(cluster, name, probe.down_since or probe.at, probe.at)
    if opinion is Reachability.SEEN_BY_PD or (opinion is Reachability.UNDECIDED and may_be_firewalled):
        return opinion
    return _conclude_failure(cluster, name, probe)


def _conclude_failure(cluster: Cluster, name: str, probe: Probe) -> Reachability:
    """Return DOWN, unless the server's whole host is out of reach and PD does not miss the server."""
    instance = cluster.instances.get(name)
    if instance is None or instance.state != "unobservable":
        return Reachability.DOWN
    silent_since = probe.down_since or probe.at
    neighbors = {each.service for each in cluster.instances.values() if each.host == instance.host}
    for member in cluster.members.keys() & neighbors:  # The other PD members may have lost that host too.
        if _is_pd_leaderless(cluster) or _consult_pd(cluster, member, silent_since, probe.at) is Reachability.DOWN:
            return Reachability.DOWN
    opinion = _consult_pd(cluster, name, silent_since, probe.at)
    return Reachability.DOWN if opinion is Reachability.DOWN else Reachability.UNOBSERVABLE


def is_disconnected(cluster: Cluster, name: str) -> bool:
    """Return whether the platform reports that a running instance has no network."""
    instance = cluster.instances.get(name)
    return instance is not None and instance.state == "running" and instance.networks == ()


def find_last_response(cluster: Cluster, name: str) -> float:
    """Return when a server last served an API request, metrics scrape or read probe, or 0 if it never has."""
    # The kernel accepts the idle `tcp` connection even for a paused process.
    times = [probe.last_ok or 0.0 for endpoint, probe in cluster.get_probes(name).items() if endpoint != "tcp"]
    store = cluster.stores.get(name)
    server = store or cluster.sql_servers.get(name)
    if server is not None and server.metrics is not None:
        times.append(server.metrics.at)
    reads = cluster.reads.find_present_round(cluster.t)
    if reads is not None and store is not None and store.pd is not None:
        times += [reads.t - reads.seconds for read in reads.served if read.store == store.pd.id]
    return max(times, default=0.0)


def _consult_pd(cluster: Cluster, name: str, silent_since: float, now: float) -> Reachability | None:
    """Return what PD's reports imply about a silent server, or None if there is no usable report."""
    if name in cluster.members:
        return _consult_peers(cluster, name, max(silent_since + MAX_REPORT_ERROR_S, now - MAX_REPORT_AGE_S))
    store = cluster.stores.get(name)
    if store is not None and store.pd is not None:
        return _consult_heartbeats(cluster, store.pd, silent_since, now)
    server = cluster.sql_servers.get(name)
    # A lease outlives its server, so it only speaks for a port that may always have been firewalled.
    if server is not None and server.has_lease and cluster.get_port_probe(name).last_ok is None:
        return Reachability.SEEN_BY_PD
    return None


def _consult_heartbeats(cluster: Cluster, pd: PdStore, silent_since: float, now: float) -> Reachability | None:
    if pd.state in ("Disconnected", "Down"):
        return Reachability.DOWN
    if pd.beat_at is None:
        return None
    max_age_s = MAX_BUSY_HEARTBEAT_AGE_S if cluster.observer.is_host_busy else OVERDUE_HEARTBEAT_S
    if pd.at - pd.beat_at > max_age_s:
        return Reachability.DOWN
    if now - pd.at > MAX_REPORT_AGE_S:
        return None
    if pd.beat_after is None or pd.beat_after < silent_since:  # the heartbeat may predate the silence
        return Reachability.UNDECIDED
    return Reachability.SEEN_BY_PD if pd.beat_at > silent_since + MAX_REPORT_ERROR_S else Reachability.UNDECIDED


def _consult_peers(cluster: Cluster, name: str, reported_after: float) -> Reachability | None:
    reports = []
    for member in cluster.members.values():
        probe = cluster.get_probe(member.name, "health")
        is_current = probe.reach is Reach.OK and probe.at > reported_after
        if is_current and member.name != name and name in member.health:
            reports.append(member.health[name])
    if not reports:
        return None
    return Reachability.SEEN_BY_PD if any(reports) else Reachability.DOWN


def _is_pd_leaderless(cluster: Cluster) -> bool:
    """Return whether some PD members report their etcd status, and none of them has a leader."""
    members = [each for name, each in cluster.members.items() if cluster.get_probe(name, "etcd").reach is Reach.OK]
    return bool(members) and not any(member.has_etcd_leader for member in members)
