"""Folds probe responses into the `Probe` state of each endpoint."""

from console.model.cluster import Cluster, Contact
from console.model.observation import HttpResponse, Observation, Reach
from console.model.servers.state import NEVER_PROBED, Probe
from console.util.structs import replace

# Assumed duration of a timed-out request if the recording has none (docs/internals/recording-format.md).
SILENCE_S = 2.0
PATH_JUMP_MS = 100.0  # enough to make a probe miss the deadline that it had before
MAX_PATH_AGE_S = 15.0
NEW_RTT_WEIGHT = 0.05  # weight of a new sample in the round-trip time moving average
MAX_DETAIL_LENGTH = 200
# How long requests must fail, without a response from any server, before contact is lost.
MIN_NO_CONTACT_S = 0.5  # if every server's port has failed
MAX_NO_CONTACT_S = 5.0  # otherwise, because probing every server of a large cluster takes much longer


def find_request_start(t: float, response: HttpResponse) -> float:
    """Return the time that a response applies to: the start of the request for a timeout, otherwise `t`."""
    if not response.reach.timed_out:
        return t
    waited_s = SILENCE_S if response.rtt_ms is None else response.rtt_ms / 1000
    return t - waited_s


def add_probe_response(cluster: Cluster, obs: Observation, endpoint: str, response: HttpResponse) -> Cluster:
    """Record a probe response. Responses from unknown components are ignored, which bounds the number of probes."""
    known_components = (cluster.stores, cluster.members, cluster.sql_servers)
    if obs.src not in cluster.instances and not any(obs.src in components for components in known_components):
        return cluster
    probes = cluster.get_probes(obs.src)
    probe = update_probe(probes.get(endpoint, NEVER_PROBED), obs.t, response)
    cluster = replace(cluster, probes={**cluster.probes, obs.src: {**probes, endpoint: probe}})
    if endpoint == "tcp":  # the kernel accepts this connection, not the server
        return cluster
    return record_contact(cluster, obs.t, response.reach)


def fold_path(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply a `path` observation. It says nothing about the process, so it does not count as a response."""
    if obs.src not in cluster.probes or not isinstance(obs.data, dict):
        return cluster
    response = HttpResponse.parse({**obs.data, "status": 200, "rtt_ms": obs.data.get("path_ms")})
    path = update_probe(cluster.paths.get(obs.src, NEVER_PROBED), obs.t, response)
    return replace(cluster, paths={**cluster.paths, obs.src: path})


def drop_old_paths(cluster: Cluster, t: float) -> Cluster:
    """Forget the paths that are no longer measured, so that they count as unknown."""
    paths = {name: path for name, path in cluster.paths.items() if t - path.at <= MAX_PATH_AGE_S}
    return cluster if len(paths) == len(cluster.paths) else replace(cluster, paths=paths)


def record_contact(cluster: Cluster, t: float, reach: Reach) -> Cluster:
    """Update `Cluster.contact` with the outcome of a request to any server."""
    if cluster.sparse:  # most responses are omitted
        return cluster
    contact = _update_contact(cluster, t, reach)
    return cluster if contact is cluster.contact else replace(cluster, contact=contact)


def _update_contact(cluster: Cluster, t: float, reach: Reach) -> Contact:
    contact = cluster.contact
    if reach.answered and contact.failing_since is not None:
        return Contact(resumed_at=t if contact.is_lost else contact.resumed_at)
    if not reach.lost or contact.is_lost:
        return contact
    if contact.failing_since is None:
        return replace(contact, failing_since=t)
    has_open_port = any(cluster.get_port_probe(name).reach.answered for name in cluster.probes)
    needed_s = MAX_NO_CONTACT_S if has_open_port else MIN_NO_CONTACT_S
    return replace(contact, is_lost=t - contact.failing_since >= needed_s)


def update_probe(probe: Probe, t: float, response: HttpResponse) -> Probe:
    if response.reach is Reach.UNKNOWN:  # no information, so keep the previous state
        return replace(probe, at=t if probe.reach is Reach.UNKNOWN else probe.at, detail=response.detail)

    start = find_request_start(t, response)
    if response.reach is probe.reach:
        since = probe.since
    elif probe.reach is Reach.UNKNOWN:
        since = start
    else:
        since = max(start, probe.since)  # a slow request may have started before the previous state began

    resent = probe.resent + response.resent
    path_ms = probe.path_ms if response.path_ms is None else response.path_ms
    has_path_grown = path_ms is not None and probe.path_ms is not None and path_ms > probe.path_ms + PATH_JUMP_MS
    disturbed_at = t if response.resent or has_path_grown else probe.disturbed_at
    if response.reach is Reach.OK:
        return Probe(
            reach=response.reach,
            since=since,
            at=t,
            last_ok=t,
            rtt_ms=response.rtt_ms,
            baseline_rtt_ms=_update_rtt_baseline(probe.baseline_rtt_ms, response.rtt_ms),
            detail="",
            misses=0,
            down_since=None,
            missed_at=probe.missed_at,
            resent=resent,
            path_ms=path_ms,
            is_loopback=response.is_loopback,
            disturbed_at=disturbed_at,
        )
    return Probe(
        reach=response.reach,
        since=since,
        at=t,
        last_ok=probe.last_ok,
        rtt_ms=probe.rtt_ms,
        baseline_rtt_ms=probe.baseline_rtt_ms,
        detail=response.detail[:MAX_DETAIL_LENGTH],
        misses=probe.misses + 1,
        down_since=start if probe.down_since is None else probe.down_since,
        missed_at=t,
        resent=resent,
        path_ms=path_ms,
        is_loopback=probe.is_loopback,
        disturbed_at=disturbed_at,
    )


def _update_rtt_baseline(baseline_ms: float | None, rtt_ms: float | None) -> float | None:
    if rtt_ms is None:
        return baseline_ms
    if baseline_ms is None:
        return rtt_ms
    return baseline_ms + (rtt_ms - baseline_ms) * NEW_RTT_WEIGHT
