"""Determines whether a signal is currently reliable for a component, and if not, why."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from enum import Enum
from functools import cached_property

from console.cluster.pd import OLD_HEARTBEATS_S, is_pd_leader_known
from console.model.cluster import Cluster, Probe
from console.model.health.cluster_level import is_console_delayed, is_host_busy
from console.model.health.component_health import is_waiting_for_scrape, may_wait_for_scrape
from console.model.incident import Finding
from console.model.observation import Reach
from console.model.vocabulary import Symptom, Trait

from .symptoms import MOMENT_S, SYMPTOMS, EvidenceStrength, Kind, Signal

RECENT_MISS_S = 4.0
MIN_PROBED = 3
MAX_MISSING_SHARE = 0.6  # if a larger fraction of processes time out, none of them is the cause
RETRYING_S = 10.0  # after a stall, clients retry until they find the new leaders
CATCH_UP_S = 30.0  # after an outage, a store receives the data that it missed


class NoiseReason(Enum):
    """Why a signal is unreliable. BUSY_HOST still allows extreme findings, and the other reasons allow none."""

    CONSOLE_DELAYED = "the console is CPU-starved"
    ALL_SILENT = "most processes are timing out, which suggests a host or network problem"
    SCRAPE = "the single-threaded status port may be busy with a metrics scrape"
    PD_UNREACHABLE = "the PD leader is not responding"
    PD_NEW = "a new PD leader starts with stale heartbeats"
    RETRIES = "clients are retrying and stores are catching up"
    BUSY_HOST = "the host is overloaded, which slows every process"


_TIMED_SIGNALS = (Signal.TIMEOUT, Signal.DELAY, Signal.PD, Signal.HEARTBEATS, Signal.PACE, Signal.READS)
_SLOWED_BY_HOST = (Signal.WAITS, Signal.SCORES, Signal.HEARTBEATS, Signal.PACE)
_OF_NETWORK = (Signal.DELAY, Signal.LINKS)


class Noise:
    """The reliability of each signal during one tick.

    Args:
        active: The active findings.
        old_noise: The assessment from the previous tick.
    """

    def __init__(self, cluster: Cluster, active: Collection[Finding], old_noise: Noise | None = None) -> None:
        self._cluster = cluster
        strong = [f for f in active if f.alone]
        rows = [SYMPTOMS[f.symptom] for f in strong if f.component in cluster.stores]
        is_out = any(
            row.strength <= EvidenceStrength.ECHO and row.shows & (Kind.OUTAGE | Kind.PEER_LINK) for row in rows
        )
        is_stalled = any(f.symptom.has(Trait.STALL) for f in strong)
        self._stalled_at: float = old_noise._stalled_at if old_noise else -RETRYING_S
        self._out_at: float = old_noise._out_at if old_noise else -CATCH_UP_S
        if is_stalled:
            self._stalled_at = cluster.t
        if is_out or is_stalled:
            self._out_at = cluster.t
        # A pause or packet loss explains a timeout better than a slow scrape does.
        self._suspects = {f.component for f in strong if f.symptom in (Symptom.PAUSED, Symptom.RESENDS)}
        self._unlinked_at = {f.component: f.seen for f in strong if f.symptom is Symptom.PEERS_LOST}
        self._is_busy = is_host_busy(cluster) or any(f.symptom is Symptom.ALL_LATE for f in active)

    def find_noise_reason(self, signal: Signal, component: str | None = None) -> NoiseReason | None:
        """Return the most serious reason to distrust a component's signal, or None."""
        return next(self._list_noise_reasons(signal, component or ""), None)

    def is_void(self, signal: Signal, component: str | None = None) -> bool:
        """Return whether a signal is currently meaningless. Detectors must not update baselines from it either."""
        return self.find_noise_reason(signal, component) not in (None, NoiseReason.BUSY_HOST)

    def _list_noise_reasons(self, signal: Signal, name: str) -> Iterator[NoiseReason]:
        cluster = self._cluster
        if signal in _TIMED_SIGNALS and is_console_delayed(cluster):
            yield NoiseReason.CONSOLE_DELAYED
        if signal is Signal.TIMEOUT and self._is_silence_common:
            yield NoiseReason.ALL_SILENT
        if signal is Signal.TIMEOUT and name not in self._suspects and self._is_scraped(name):
            yield NoiseReason.SCRAPE
        if signal in (Signal.PD, Signal.HEARTBEATS) and not self._is_pd_answering:
            yield NoiseReason.PD_UNREACHABLE
        changes = (cluster.leader_changed, cluster.pd_resumed)
        if signal is Signal.HEARTBEATS and any(t is not None and cluster.t - t < OLD_HEARTBEATS_S for t in changes):
            yield NoiseReason.PD_NEW
        if signal is Signal.REQUESTS and cluster.t - self._stalled_at < RETRYING_S:
            yield NoiseReason.RETRIES
        if signal is Signal.TRAFFIC and cluster.t - self._out_at < CATCH_UP_S:
            yield NoiseReason.RETRIES
        # Without TCP path statistics, delays are the only network signal, so they must still be used.
        if self._is_busy and (signal in _SLOWED_BY_HOST or (signal in _OF_NETWORK and self._has_path(name))):
            yield NoiseReason.BUSY_HOST

    def _is_scraped(self, name: str) -> bool:
        if not may_wait_for_scrape(name, self._cluster):
            return False
        status = self._cluster.get_port_probe(name)
        if status.reach is not Reach.SILENT or status.down_since is None:
            return True
        is_missed_by_peers = status.down_since < min(self._unlinked_at.get(name, 0.0), status.at - MOMENT_S)
        return not is_missed_by_peers and is_waiting_for_scrape(name, status, self._cluster)

    def _has_path(self, name: str) -> bool:
        return self._cluster.get_probe(name, "direct").path_ms is not None

    @cached_property
    def _is_silence_common(self) -> bool:
        probes = [probe for _, probe in list_published_probes(self._cluster)]
        missing = sum(p.missed_at is not None and self._cluster.t - p.missed_at <= RECENT_MISS_S for p in probes)
        return len(probes) >= MIN_PROBED and missing > MAX_MISSING_SHARE * len(probes)

    @cached_property
    def _is_pd_answering(self) -> bool:
        is_served = any(
            self._cluster.get_probe(m.name, "stores").reach.answered and m.error_code is None
            for m in self._cluster.members.values()
        )
        return is_served and (not self._cluster.sparse or is_pd_leader_known(self._cluster))


def list_published_probes(cluster: Cluster) -> Iterator[tuple[str, Probe]]:
    """Yield each probed process with the probe of its published port."""
    for name, probes in cluster.probes.items():
        if "status" in probes or "ping" in probes or ("tcp" in probes and name not in cluster.members):
            yield name, cluster.get_port_probe(name)
