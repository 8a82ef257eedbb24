"""Detector over the console's probes of each process: refusal, silence, a closed connection."""

from __future__ import annotations

from collections.abc import Iterator
from typing import ClassVar

from console.model.cluster import Cluster, Probe, runs_in_pods
from console.model.cluster_level import is_console_delayed, is_host_busy
from console.model.component_health import answers_directly, is_waiting_for_scrape, may_wait_for_scrape
from console.model.incident import Finding, Vantage
from console.model.observation import Reach
from console.model.vocabulary import Symptom

from .standing_findings import Ledger

MIN_SILENCE_S = 1.0  # minimum duration of a silence
MIN_SILENCE_ROUND_TRIPS = 25  # minimum duration in the target's usual round trips; the longer one of both applies
MAX_NEEDED_SILENCE_S = 3.0  # even on a busy host, a process that is well does not miss every request for so long
EVENT_SOURCE = "docker events"  # a source that ends at the same moment as the engine
DIRECT_PROBE_GRACE_S = 1.5
_CAUSES_OF_SILENCE = (Symptom.PAUSED, Symptom.NO_NETWORK, Symptom.RESENDS, Symptom.CLIENT_TIMED_OUT)
OWN_ADDRESS_SYMPTOMS = (Symptom.HANGS, Symptom.OUT_OF_REACH)
PUBLISHED_PORT_SYMPTOMS = (Symptom.REFUSED, Symptom.SILENT, Symptom.UNREACHABLE, Symptom.CLOSED)


class ProbeDetector:
    """Detector over the console's requests to the stores' status ports and PD's ping."""

    raises: ClassVar[tuple[Symptom, ...]] = (*PUBLISHED_PORT_SYMPTOMS, *OWN_ADDRESS_SYMPTOMS)

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Judge every probed process by its own consecutive misses."""
        past = dict(reversed(tuple(list_own_probes(cluster))))  # if a store and a member share a name, the store counts
        probed = [p for p in list_targets(cluster) if not _is_engine_down(past.get(p[0]), p[1], cluster)]
        silent = [name for name, p, _ in probed if p.reach in (Reach.SILENT, Reach.UNREACHABLE)]
        # If most targets are silent at once, the cause is this machine or its network, and no target is blamed.
        is_common_silence = len(probed) >= 3 and len(silent) * 5 > len(probed) * 3
        for name, probe, closed in probed:
            symptom = _find_symptom(probe, closed, cluster.t)
            if symptom is Symptom.SILENT and is_scrape_silence(name, probe, cluster, ledger):
                continue
            if symptom is Symptom.SILENT and runs_in_pods(cluster):
                symptom = Symptom.UNREACHABLE  # the console's own bridge accepted the connection, not the pod
            if symptom in (Symptom.SILENT, Symptom.UNREACHABLE) and (is_common_silence or is_console_delayed(cluster)):
                continue
            for other in PUBLISHED_PORT_SYMPTOMS:
                if other != symptom and probe.reach.answered:
                    ledger.clear_finding(Vantage.PROBE, other, name, probe.at)
            if symptom and not ledger.has_finding(Vantage.PROBE, symptom, name):
                onset = probe.down_since if probe.down_since is not None else cluster.t
                if symptom in (Symptom.REFUSED, Symptom.CLOSED):  # a silence before it may have had another cause
                    onset = max(onset, probe.at - DIRECT_PROBE_GRACE_S)
                ledger.raise_finding(
                    Finding(
                        Vantage.PROBE,
                        symptom,
                        name,
                        onset,
                        cluster.t,
                        _describe_symptom(name, symptom, probe, cluster.t),
                    )
                )
        _judge_own_addresses(cluster, ledger)


def is_lateness_expected(name: str, cluster: Cluster) -> bool:
    """Return whether uneven delays of a process say nothing: on a busy host the one with most work is the latest, and
    the kernel's figures of the path would show a bad network."""
    if (member := cluster.members.get(name)) is not None:
        return is_host_busy(cluster) and member.probes.get("direct", Probe()).path_ms is not None
    return may_wait_for_scrape(name, cluster) and cluster.stores[name].direct.path_ms is not None


def is_scrape_silence(name: str, probe: Probe, cluster: Cluster, ledger: Ledger) -> bool:
    """Return whether a scrape explains a silence of this length; beside another cause, only a short one."""
    if probe.down_since is None or not is_waiting_for_scrape(name, probe, cluster):
        return False
    is_suspect = any(
        f.component == name and f.alone and f.symptom in _CAUSES_OF_SILENCE for f in ledger.active.values()
    )
    links = ledger.active.get((Vantage.PROBE, Symptom.PEERS_LOST, name))
    is_suspect |= links is not None and links.onset > probe.down_since  # its peers miss it since it fell silent
    return not is_suspect or probe.at - probe.down_since < MAX_NEEDED_SILENCE_S


def _is_engine_down(own: Probe | None, probe: Probe, cluster: Cluster) -> bool:
    """Return whether the engine has closed a published port, while the process behind it still answers.

    While the engine itself is silent, a closed port means nothing until the process was probed at its own address.
    """
    if own is None or own.last_ok is None or probe.down_since is None:
        return False
    if answers_directly(probe, own):
        return True
    events = cluster.sources.get(EVENT_SOURCE)
    unasked = own.at <= probe.down_since and cluster.t - probe.down_since < DIRECT_PROBE_GRACE_S
    return events is not None and not events.ok and unasked


def _judge_own_addresses(cluster: Cluster, ledger: Ledger) -> None:
    """Distinguish the causes of a silent published port by the process's own address: a frozen process accepts there
    too, one that is cut off cannot be reached (docs/facts/diagnosis.md 3.2). After a death the port refuses instead."""
    for name, own in list_own_probes(cluster):
        if own.reach.answered:
            for symptom in OWN_ADDRESS_SYMPTOMS:
                ledger.clear_finding(Vantage.PROBE, symptom, name, own.at)
        elif own.misses >= 2 and ledger.has_finding(Vantage.PROBE, Symptom.SILENT, name):
            if own.reach is Reach.SILENT:
                _raise_once(
                    ledger,
                    Symptom.HANGS,
                    f"{name} accepts at its own address too, and does not answer",
                    cluster.t,
                    name,
                )
            elif own.reach is Reach.UNREACHABLE:
                _raise_once(
                    ledger, Symptom.OUT_OF_REACH, f"{name} cannot be reached at its own address", cluster.t, name
                )


def list_own_probes(cluster: Cluster) -> Iterator[tuple[str, Probe]]:
    """Yield each process with its probe at its own address, which bypasses the engine's proxy."""
    for name, store in cluster.stores.items():
        yield name, store.direct
    for name, member in cluster.members.items():
        if (own := member.probes.get("direct")) is not None:
            yield name, own


def _raise_once(ledger: Ledger, symptom: Symptom, text: str, t: float, name: str) -> None:
    if not ledger.has_finding(Vantage.PROBE, symptom, name):
        ledger.raise_finding(Finding(Vantage.PROBE, symptom, name, t, t, text, alone=False))


def list_targets(cluster: Cluster) -> Iterator[tuple[str, Probe, bool]]:
    """Yield each probed process: name, probe, and whether its idle connection was closed."""
    for name, store in cluster.stores.items():
        if store.status.at or store.tcp.at:
            yield name, store.status, _is_connection_closed(store.tcp, store.status)
    for name, member in cluster.members.items():
        ping, tcp = member.probes.get("ping"), member.probes.get("tcp")
        if ping is not None:
            yield name, ping, tcp is not None and _is_connection_closed(tcp, ping)


def _is_connection_closed(tcp: Probe, probe: Probe) -> bool:
    """Return whether the idle connection was closed, none could replace it, and nothing has answered since."""
    return tcp.reach is Reach.RESET and (probe.last_ok is None or tcp.at >= probe.last_ok)


def _measure_silence(probe: Probe, t: float) -> float | None:
    """Return the seconds of silence if the target's usual round trips do not explain it, else None."""
    if probe.reach not in (Reach.SILENT, Reach.UNREACHABLE) or probe.down_since is None:
        return None
    needed = max(MIN_SILENCE_S, MIN_SILENCE_ROUND_TRIPS * (probe.rtt_usual_ms or 0.0) / 1000)
    needed, lasted = min(needed, MAX_NEEDED_SILENCE_S), probe.at - probe.down_since
    return lasted if lasted >= needed and t - probe.down_since >= needed else None


def _find_symptom(probe: Probe, closed: bool, t: float) -> Symptom | None:
    if probe.reach is Reach.REFUSED:
        return Symptom.REFUSED
    if closed:
        return Symptom.CLOSED
    if probe.reach is Reach.RESET and probe.misses >= 2:
        return Symptom.CLOSED
    if _measure_silence(probe, t) is None:
        return None
    return Symptom.SILENT if probe.reach is Reach.SILENT else Symptom.UNREACHABLE


def _describe_symptom(name: str, symptom: Symptom, probe: Probe, t: float) -> str:
    if symptom is Symptom.REFUSED:
        return f"{name} refuses connections"
    if symptom is Symptom.CLOSED:
        return f"{name} closed the connection that was open to it"
    since = t - (probe.down_since if probe.down_since is not None else t)
    if symptom is Symptom.SILENT:
        return f"{name} accepts connections and does not answer, for {since:.1f} s"
    if probe.reach is Reach.SILENT:
        return f"{name} does not answer through the API server, for {since:.1f} s"
    return f"{name} cannot be reached: connection attempts are lost, for {since:.1f} s"
