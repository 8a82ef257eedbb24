"""Folds probe responses into the `Probe` state of each endpoint."""

from __future__ import annotations

from console.model.cluster import (
    NEVER_PROBED,
    Cluster,
    Probe,
)
from console.model.observation import HttpResponse, Observation, Reach
from console.util.structs import replace

# Assumed duration of a timed-out request if the recording has none (docs/reference/recording-format.md).
SILENCE_S = 2.0
NEW_RTT_WEIGHT = 0.05  # weight of a new sample in the round-trip time moving average
MAX_DETAIL_LENGTH = 200
_TIMED_OUT = (Reach.SILENT, Reach.UNREACHABLE)


def find_request_start(t: float, response: HttpResponse) -> float:
    """Return the time that a response applies to: the start of the request for a timeout, otherwise `t`."""
    if response.reach not in _TIMED_OUT:
        return t
    waited_s = SILENCE_S if response.rtt_ms is None else response.rtt_ms / 1000
    return t - waited_s


def add_probe_response(cluster: Cluster, obs: Observation, endpoint: str, response: HttpResponse) -> Cluster:
    """Record a probe response. Responses from unknown components are ignored, which bounds the number of probes."""
    known_components = (cluster.stores, cluster.members, cluster.instances, cluster.sql_servers)
    if not any(obs.src in components for components in known_components):
        return cluster
    probes = cluster.get_probes(obs.src)
    probe = update_probe(probes.get(endpoint, NEVER_PROBED), obs.t, response)
    return replace(cluster, probes={**cluster.probes, obs.src: {**probes, endpoint: probe}})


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
    )


def _update_rtt_baseline(baseline_ms: float | None, rtt_ms: float | None) -> float | None:
    if rtt_ms is None:
        return baseline_ms
    if baseline_ms is None:
        return rtt_ms
    return baseline_ms + (rtt_ms - baseline_ms) * NEW_RTT_WEIGHT
