"""The state of one endpoint, updated with each of its answers."""

from __future__ import annotations

from msgspec.structs import replace

from console.model.cluster import NEVER_PROBED, Cluster, Probe
from console.model.observation import HttpAnswer, Observation, Reach

# Assumed duration of a request that timed out, if the record does not hold it (flight-record: silence for 2 s).
SILENCE_S = 2.0
_TIMED_OUT = (Reach.SILENT, Reach.UNREACHABLE)


def find_request_start(t: float, answer: HttpAnswer) -> float:
    """Return when the request for this answer was made; for a time-out the silence began then."""
    if answer.reach not in _TIMED_OUT:
        return t
    waited = SILENCE_S if answer.rtt_ms is None else answer.rtt_ms / 1000
    return t - waited


def add_answer(cluster: Cluster, obs: Observation, endpoint: str, answer: HttpAnswer) -> Cluster:
    """Return the cluster after one more answer of a component. Only known ones have probes, as a limit."""
    if obs.src not in cluster.stores and obs.src not in cluster.members and obs.src not in cluster.containers:
        return cluster
    probes = cluster.get_probes(obs.src)
    probe = update_probe(probes.get(endpoint, NEVER_PROBED), obs.t, answer)
    return replace(cluster, probes={**cluster.probes, obs.src: {**probes, endpoint: probe}})


def update_probe(probe: Probe, t: float, answer: HttpAnswer) -> Probe:
    """Return the probe after one more answer."""
    if answer.reach is Reach.UNKNOWN:  # no information: the previous state neither ends nor is confirmed
        return replace(probe, at=t if probe.reach is Reach.UNKNOWN else probe.at, detail=answer.detail)
    ok = answer.reach is Reach.OK
    start = find_request_start(t, answer)
    same = answer.reach is probe.reach
    usual, rtt = probe.rtt_usual_ms, answer.rtt_ms
    if ok and rtt is not None:
        usual = rtt if usual is None else usual + (rtt - usual) * 0.05
    return Probe(
        reach=answer.reach,
        since=probe.since if same else max(start, probe.since if probe.reach is not Reach.UNKNOWN else start),
        at=t,
        last_ok=t if ok else probe.last_ok,
        rtt_ms=rtt if ok else probe.rtt_ms,
        rtt_usual_ms=usual,
        detail="" if ok else answer.detail[:200],
        misses=0 if ok else probe.misses + 1,
        down_since=None if ok else (start if probe.down_since is None else probe.down_since),
        missed_at=probe.missed_at if ok else t,
        resent=probe.resent + answer.resent,
        path_ms=answer.path_ms if answer.path_ms is not None else probe.path_ms,
    )
