"""Determines whether a signal is currently reliable for a component, and if not, why."""

from collections.abc import Collection, Iterator
from enum import Enum
from functools import cached_property

from console.model.cluster import Cluster
from console.model.health.cluster_level import is_cluster_unreachable, is_console_delayed, is_host_busy
from console.model.health.component_health import is_waiting_for_scrape, may_wait_for_scrape
from console.model.health.reachability import (
    MAX_RESPONSE_TRAVEL_S,
    MIN_DOWN_SILENCE_S,
    Reachability,
    evaluate_reachability,
    find_last_response,
)
from console.model.incidents.incident import Finding
from console.model.observation import Reach
from console.model.servers.state import Probe
from console.model.vocabulary import Symptom, Trait
from console.monitor.detect.cpu_saturation import find_busy_stores, find_saturated_servers, has_load_surged
from console.monitor.state.pd import OLD_HEARTBEATS_S, has_current_leader_response

from .symptoms import MOMENT_S, SYMPTOMS, EvidenceStrength, Kind, Signal

RECENT_MISS_S = 4.0
MIN_PROBED = 3
MAX_MISSING_SHARE = 0.6  # if a larger fraction of processes time out, none of them is the cause
RETRYING_S = 10.0  # after a stall, clients retry until they find the new leaders
SQL_LOAD_S = 12.0  # detectors of delays look back this far
CATCH_UP_S = 30.0  # after an outage, a store receives the data that it missed


class NoiseReason(Enum):
    """Why a signal is unreliable.

    With BUSY_HOST, detectors can still report extreme deviations. With any other reason, the signal is ignored.
    """

    NO_CONTACT = "the cluster is unreachable from this host"
    CONSOLE_DELAYED = "the console is CPU-starved"
    ALL_SILENT = "most processes are timing out, which suggests a host or network problem"
    BAD_LINK = "the link to other servers is also lossy, or has just slowed down"
    SCRAPE = "the single-threaded status port may be busy with a metrics scrape"
    PD_UNREACHABLE = "the PD leader is not responding"
    PD_NEW = "a new PD leader starts with stale heartbeats"
    RETRIES = "clients are retrying and stores are catching up"
    SQL_LOAD = "the server is busy with SQL statements"
    BUSY_HOST = "the host is overloaded, which slows every process"


_TIMED_SIGNALS = (Signal.TIMEOUT, Signal.DELAY, Signal.PD, Signal.HEARTBEATS, Signal.PERFORMANCE, Signal.READS)
_PROBED_SIGNALS = (Signal.PORT, Signal.TIMEOUT, Signal.DELAY, Signal.PATH, Signal.MEMBERS, Signal.READS)
_SLOWED_BY_HOST = (Signal.WAITS, Signal.SCORES, Signal.HEARTBEATS, Signal.PERFORMANCE)
_NETWORK_SIGNALS = (Signal.DELAY, Signal.LINKS)


class Noise:
    """The reliability of each signal during one tick.

    Args:
        active: The active findings.
        old_noise: The assessment from the previous tick.
    """

    def __init__(self, cluster: Cluster, active: Collection[Finding], old_noise: Noise | None = None) -> None:
        self._cluster = cluster
        self._is_busy = is_host_busy(cluster) or any(finding.symptom is Symptom.ALL_LATE for finding in active)
        self._suspects: set[str | None] = set()  # a pause or packet loss explains their timeouts better than a scrape
        self._peers_lost_at: dict[str | None, float] = {}

        # The times of the latest stall and outage carry over from tick to tick. Initially, both have just expired.
        self._stalled_at: float = old_noise._stalled_at if old_noise else -RETRYING_S
        self._outage_at: float = old_noise._outage_at if old_noise else -CATCH_UP_S

        lacked_contact = old_noise is not None and old_noise._lacks_contact
        is_returning = lacked_contact and cluster.contact.is_resuming(cluster.t, RETRYING_S)
        self._lacks_contact: bool = is_returning or is_cluster_unreachable(cluster)

        self._surged_at: float = old_noise._surged_at if old_noise else -SQL_LOAD_S
        self._saturated_at: dict[str, float] = old_noise._saturated_at if old_noise else {}
        if cluster.sql.samples and (old_noise is None or old_noise._cluster.sql.samples is not cluster.sql.samples):
            self._saturated_at |= dict.fromkeys(find_saturated_servers(cluster), cluster.t)
            if has_load_surged(cluster):
                self._surged_at = cluster.t

        self.busy_stores: Collection[str] = ()
        for finding in active:
            if not finding.is_strong:
                continue
            if finding.symptom is Symptom.SQL_STUCK:
                self.busy_stores = find_busy_stores(cluster, since=finding.onset)
            if finding.symptom.has(Trait.STALL):
                self._stalled_at = cluster.t
                self._outage_at = cluster.t
            if finding.component in cluster.stores and _shows_outage(finding.symptom):
                self._outage_at = cluster.t
            if finding.symptom in (Symptom.PAUSED, Symptom.RESENDS):
                self._suspects.add(finding.component)
            if finding.symptom is Symptom.PEERS_LOST:
                self._peers_lost_at[finding.component] = finding.seen

    def find_noise_reason(self, signal: Signal, component: str | None = None) -> NoiseReason | None:
        """Return the most serious reason to distrust a component's signal, or None."""
        return next(self._list_noise_reasons(signal, component or ""), None)

    def is_unusable(self, signal: Signal, component: str | None = None) -> bool:
        """Return whether a signal is currently meaningless. Detectors must not update baselines from it either."""
        return self.find_noise_reason(signal, component) not in (None, NoiseReason.BUSY_HOST)

    def has_contact_since(self, t: float) -> bool:
        """Return whether the console's link has worked since `t`, so that it cannot explain data that was due by then.

        A cut link delays reads and client output seconds before the next probes fail.
        """
        cluster = self._cluster
        if self._lacks_contact:
            return False
        if cluster.sparse or not cluster.probes:
            return True
        if cluster.contact.is_lost:  # Only the platform is left to respond.
            return cluster.listed_at > t + MAX_RESPONSE_TRAVEL_S
        return any(find_last_response(cluster, name) > t + MAX_RESPONSE_TRAVEL_S for name in cluster.probes)

    def _list_noise_reasons(self, signal: Signal, name: str) -> Iterator[NoiseReason]:
        """Yield the reasons that apply, most serious first."""
        cluster = self._cluster
        if signal in _PROBED_SIGNALS and self._lacks_contact:
            yield NoiseReason.NO_CONTACT
        if signal in _TIMED_SIGNALS and is_console_delayed(cluster):
            yield NoiseReason.CONSOLE_DELAYED
        if signal is Signal.TIMEOUT and self._is_silence_common and not self._has_stayed_silent(name):
            yield NoiseReason.ALL_SILENT
        if signal is Signal.TIMEOUT and self._may_be_lost_on_link(name):
            yield NoiseReason.BAD_LINK
        if signal is Signal.TIMEOUT and name not in self._suspects and self._may_be_busy_with_scrape(name):
            yield NoiseReason.SCRAPE
        if signal in (Signal.PD, Signal.HEARTBEATS) and not self._is_pd_answering:
            yield NoiseReason.PD_UNREACHABLE
        if signal is Signal.HEARTBEATS and self._is_pd_leader_new():
            yield NoiseReason.PD_NEW
        if signal is Signal.REQUESTS and cluster.t - self._stalled_at < RETRYING_S:
            yield NoiseReason.RETRIES
        if signal is Signal.TRAFFIC and cluster.t - self._outage_at < CATCH_UP_S:
            yield NoiseReason.RETRIES
        if self._is_delayed_by_sql(signal, name):
            yield NoiseReason.SQL_LOAD
        if self._is_busy and self._is_distorted_by_host(signal, name):
            yield NoiseReason.BUSY_HOST

    def _has_stayed_silent(self, name: str) -> bool:
        """Return whether a server has stayed silent while others responded, as in the loss of a second zone."""
        probe = self._cluster.get_port_probe(name)
        has_lasted = probe.down_since is not None and probe.at - probe.down_since >= MIN_DOWN_SILENCE_S
        failures = (Reachability.DOWN, Reachability.UNOBSERVABLE)
        return has_lasted and evaluate_reachability(self._cluster, name, probe) in failures

    def _is_delayed_by_sql(self, signal: Signal, name: str) -> bool:
        """A busy server responds late without any network or disk fault. TCP statistics still reveal the former."""
        now = self._cluster.t
        since_saturated_s = now - self._saturated_at.get(name, -SQL_LOAD_S)
        if signal is Signal.TIMEOUT:
            return since_saturated_s < MOMENT_S and name not in self._suspects
        if name in self.busy_stores and signal in (Signal.DELAY, Signal.WAITS):
            return True
        is_delay = signal in (*_NETWORK_SIGNALS, Signal.WAITS, Signal.SCORES)
        return is_delay and min(since_saturated_s, now - self._surged_at) < SQL_LOAD_S

    def _may_be_lost_on_link(self, name: str) -> bool:
        """Return whether the console's link can explain a short silence. A direct address is not behind that link."""
        cluster = self._cluster
        silent = cluster.get_port_probe(name)
        if cluster.get_probe(name, "direct").path_ms is not None or silent.down_since is None:
            return False
        others = (probe for other, probe in list_published_probes(cluster) if other != name)
        since = silent.down_since - RETRYING_S
        is_shared = any(probe.disturbed_at is not None and probe.disturbed_at > since for probe in others)
        return is_shared and silent.at - silent.down_since < MIN_DOWN_SILENCE_S

    def _is_pd_leader_new(self) -> bool:
        cluster = self._cluster
        change_times = (cluster.leader_changed, cluster.pd_resumed)
        return any(t is not None and cluster.t - t < OLD_HEARTBEATS_S for t in change_times)

    def _may_be_busy_with_scrape(self, name: str) -> bool:
        if not may_wait_for_scrape(name, self._cluster):
            return False
        status = self._cluster.get_port_probe(name)
        if status.reach is not Reach.SILENT or status.down_since is None:
            return True
        is_missed_by_peers = status.down_since < min(self._peers_lost_at.get(name, 0.0), status.at - MOMENT_S)
        return not is_missed_by_peers and is_waiting_for_scrape(name, status, self._cluster)

    def _is_distorted_by_host(self, signal: Signal, name: str) -> bool:
        if signal in _NETWORK_SIGNALS:
            # Without statistics for the whole path, delays are the only network signal, so they must still be used.
            return self._cluster.is_path_measured(name)
        return signal in _SLOWED_BY_HOST

    @cached_property
    def _is_silence_common(self) -> bool:
        probes = [probe for _, probe in list_published_probes(self._cluster)]
        now = self._cluster.t
        missing = sum(_has_missed_recently(probe, now) for probe in probes)
        return len(probes) >= MIN_PROBED and missing > MAX_MISSING_SHARE * len(probes)

    @cached_property
    def _is_pd_answering(self) -> bool:
        cluster = self._cluster
        is_served = any(
            cluster.get_probe(member.name, "stores").reach.answered and member.error_code is None
            for member in cluster.members.values()
        )
        if not is_served:
            return False
        return not cluster.sparse or has_current_leader_response(cluster)


def _has_missed_recently(probe: Probe, now: float) -> bool:
    if probe.reach in (Reach.SILENT, Reach.UNREACHABLE):  # with a long deadline, the next timeout may be seconds away
        return True
    return probe.missed_at is not None and now - probe.missed_at <= RECENT_MISS_S


def _shows_outage(symptom: Symptom) -> bool:
    row = SYMPTOMS[symptom]
    return row.strength <= EvidenceStrength.LOCAL_EFFECT and bool(row.indicates & (Kind.OUTAGE | Kind.PEER_LINK))


def list_published_probes(cluster: Cluster) -> Iterator[tuple[str, Probe]]:
    """Yield each probed process with the probe of its published port."""
    for name, probes in cluster.probes.items():
        has_http_probe = "status" in probes or "ping" in probes
        if has_http_probe or ("tcp" in probes and name not in cluster.members):
            yield name, cluster.get_port_probe(name)
