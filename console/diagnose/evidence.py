"""Evidence for and against each explanation: the findings and absences of one incident, as clues of one component."""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from statistics import fmean, median, pstdev

from console.cluster.workload import MIN_BASELINE_INTERVALS, compare_throughput
from console.detect.cause import SHORT_S
from console.detect.detectors.instances import RESTART_S
from console.detect.detectors.path import NEARLY_CONSTANT
from console.detect.symptoms import MOMENT_S, SYMPTOMS, EvidenceStrength, Signal
from console.model.cluster import Cluster, Store, name_vantage
from console.model.component import Role
from console.model.health.component_health import is_waiting_for_scrape
from console.model.incident import Finding, Incident
from console.model.observation import DOCKER, Reach
from console.model.vocabulary import Symptom, Trait, list_symptoms
from console.tikv.names import find_role
from console.tikv.server_ends import is_silent_end

from .signatures import Clue, load_tables

UNKNOWN_COMPONENT = "cluster"  # the component of an explanation that names none
MIN_FLAPS = 3
MIN_FRESH_S = 16.0  # a missing heartbeat shows within this time
MIN_STAYED_S = 25.0  # leaders that leave a store have left within this time
HEALTHY_THROUGHPUT = 0.9  # of the usual throughput: the clients notice nothing worth reporting
_NOISY_SIGNALS = (Signal.WAITS, Signal.SCORES, Signal.LINKS, Signal.HEARTBEATS)  # on a busy host
_SILENCE_SYMPTOMS = (Symptom.SILENT, Symptom.UNREACHABLE)
_OUTAGE_SYMPTOMS = (*_SILENCE_SYMPTOMS, Symptom.REFUSED, Symptom.CLOSED)


@dataclass
class Evidence:
    """The clues present for one component, each with the line that says so, and the signals that could show more.

    A clue that takes longer than that to show is not missing yet.
    """

    component: str
    role: Role
    elapsed: float  # for how many seconds the cause has lasted
    clues: dict[str, str] = field(default_factory=dict)
    weak: set[str] = field(default_factory=set)  # clues that may be noise
    signals: set[Signal] = field(default_factory=set)
    impossible: set[str] = field(default_factory=set)  # on this platform, although their signal is there
    platform: str = DOCKER  # the name of the engine's vantage point

    def add_clue(self, clue: str, line: str = "") -> None:
        """Add a clue. The first line for it stays."""
        self.clues.setdefault(clue, line)

    def is_missing(self, clue: str) -> bool:
        """Return whether a signal that could show this clue is there and does not show it."""
        signal = SYMPTOMS[Symptom(clue)].signal if clue in SYMPTOMS else Signal.PORT  # of the clues, only a port's
        return clue not in self.clues and signal in self.signals and clue not in self.impossible


def format_evidence(finding: Finding, began: float, text: str = "", *, platform: str = DOCKER) -> str:
    """Return one line of evidence: the vantage point, seconds after the incident began, and what it saw.

    Args:
        platform: The name of the engine's vantage point.
    """
    after = round(finding.seen - began, 1) or 0.0  # never minus zero
    return f"{platform if finding.vantage == DOCKER else finding.vantage} {after:+.1f}s: {text or finding.text}"


def list_candidates(incident: Incident, cluster: Cluster) -> tuple[str, ...]:
    """Return the components that an explanation may name: those of the incident.

    Where it has none: the client that stands for all load, the store that carries it, and those that are a little slow.
    """
    if incident.components:
        return incident.components
    client = next((c.service for c in cluster.instances.values() if c.role is Role.LOAD), "ycsb")
    carriers = [f.other for f in incident.findings if f.symptom is Symptom.CARRIES_ALL]
    slow = [
        f.component for f in incident.findings if f.component and SYMPTOMS[f.symptom].strength < EvidenceStrength.HINT
    ]
    return tuple(dict.fromkeys((*carriers, *slow, UNKNOWN_COMPONENT, client)))


def list_findings(incident: Incident, component: str) -> list[Finding]:
    """List the findings that say something about the cause on a component, which its aftermath does not.

    Of what is left over from the cause before, only the clients' problem counts.
    """
    local_findings = (
        f for f in incident.findings if f.component is None or (f.component == component and not f.is_left_over)
    )
    return [f for f in local_findings if not f.is_aftermath]


def read_findings(incident: Incident, cluster: Cluster, component: str) -> Evidence:
    """Return the clues that the findings of an incident give about one component."""
    end = incident.cause_ended if incident.cause_ended is not None else cluster.t
    role = find_role(cluster, component)
    platform = name_vantage(DOCKER, cluster)
    evidence = Evidence(component, role, max(0.0, end - incident.began), platform=platform)
    for finding in list_findings(incident, component):
        _add_finding(evidence, finding, incident.began, end)
    for clue, is_present in (
        (Clue.ON_PD, evidence.role is Role.PD),
        (Clue.ON_LOAD, evidence.role is Role.LOAD),
        (Clue.NOWHERE, component == UNKNOWN_COMPONENT),
    ):
        if is_present:
            evidence.add_clue(clue)
    return evidence


def gather_evidence(incident: Incident, cluster: Cluster, component: str, *, blind: bool) -> Evidence:
    """Return all that is known of one component within one incident.

    Args:
        blind: The engine's flags are not looked at.
    """
    evidence = read_findings(incident, cluster, component)
    _add_signals(evidence, cluster, blind)
    _weaken_rough_cap(evidence, incident)
    _add_healthy_signs(evidence, cluster, incident.began)
    _add_shape(evidence, incident, cluster, incident.began + evidence.elapsed)
    for clue, outranked_clues in load_tables()["outranks"].items():
        if clue in evidence.clues:
            for other_clue in outranked_clues:
                evidence.clues.pop(other_clue, None)
                evidence.impossible.add(other_clue)
    return evidence


def _add_finding(evidence: Evidence, finding: Finding, began: float, end: float) -> None:
    line = format_evidence(finding, began, platform=evidence.platform)
    lasted_s = (finding.cleared or end) - finding.onset
    evidence.add_clue(finding.symptom, line)
    if is_silent_end(finding):
        evidence.add_clue(Clue.SILENT_END, line)
    if not finding.alone and SYMPTOMS[finding.symptom].signal in _NOISY_SIGNALS:
        evidence.weak.add(finding.symptom)
    if finding.symptom in _OUTAGE_SYMPTOMS and finding.times > 1:
        line = format_evidence(finding, began, f"it flapped {finding.times} times")
        evidence.add_clue(Clue.FLAPS if finding.times >= MIN_FLAPS else Clue.TWICE, line)
    elif finding.symptom in _SILENCE_SYMPTOMS and lasted_s > SHORT_S:
        evidence.add_clue(Clue.LONG_SILENCE, line)
    elif finding.symptom is Symptom.REFUSED and not finding.active and lasted_s <= RESTART_S:
        evidence.add_clue(Clue.CAME_BACK, f"its port recovered after {lasted_s:.0f}s")


def _add_signals(evidence: Evidence, cluster: Cluster, blind: bool) -> None:
    name = evidence.component
    store = cluster.stores.get(name)
    port = cluster.get_port_probe(name)
    is_member = name in cluster.members
    is_probed = bool(port.at or (is_member and name in cluster.probes))
    has_metrics = bool(store and store.metrics and "append_n" in store.metrics.rates)  # more than its CPU time
    for signals, is_present in (
        ((Signal.ENGINE,), name in cluster.instances and not blind),
        ((Signal.PORT, Signal.TIMEOUT), is_probed),
        ((Signal.DELAY,), not is_member and port.baseline_rtt_ms is not None),
        ((Signal.PATH,), cluster.get_probe(name, "direct").path_ms is not None),
        ((Signal.METRICS, Signal.WAITS), has_metrics),
        ((Signal.PD, Signal.MEMBERS), bool(cluster.members)),
        ((Signal.HEARTBEATS,), bool(cluster.members) and store is not None),
        ((Signal.READS,), cluster.reads.find_present_round(cluster.t) is not None),
        ((Signal.CLIENT,), len(cluster.workload.intervals) >= MIN_BASELINE_INTERVALS),
    ):
        evidence.signals.update(signals if is_present else ())
    if not cluster.traits.shows_networks:
        evidence.impossible.add(Symptom.NO_NETWORK)


def _weaken_rough_cap(evidence: Evidence, incident: Incident) -> None:
    """Mark a rate that is only nearly constant as weak, unless the kernel's count of the path would show a loss."""
    findings = list_findings(incident, evidence.component)
    is_rough = any(f.symptom is Symptom.CAPPED and f.other == NEARLY_CONSTANT for f in findings)
    if is_rough and Signal.PATH not in evidence.signals:
        evidence.weak.add(Symptom.CAPPED)


def _add_healthy_signs(evidence: Evidence, cluster: Cluster, began: float) -> None:
    clues = evidence.clues
    name = evidence.component
    if name in cluster.instances and cluster.instances[name].state != "unobservable":  # an exit would be a fact
        evidence.add_clue(Clue.RUNNING, "its process is running")
        if Symptom.REFUSED in clues or Symptom.CLOSED in clues:
            evidence.add_clue(Clue.ALIVE_BUT_REFUSED, "its process is running but unreachable")
    comparison = compare_throughput(cluster.workload, began) if evidence.elapsed > MOMENT_S else None
    is_felt = any(symptom in clues for symptom in list_symptoms(Trait.CLIENT_IMPACT))
    if comparison is not None and not is_felt and comparison[1] >= HEALTHY_THROUGHPUT * comparison[0]:
        by_servers = "server request rates are unchanged"
        evidence.add_clue(
            Clue.CLIENTS_FINE, by_servers if cluster.workload.by_stores else "client throughput is unchanged"
        )
    if (store := cluster.stores.get(name)) is None:
        return
    is_missed = any(symptom in clues for symptom in (*_OUTAGE_SYMPTOMS, Symptom.PATCHY))
    if not is_missed and _is_answering(store, cluster) and evidence.elapsed >= MOMENT_S:
        evidence.add_clue(Clue.ANSWERING, "its status port responds")
    is_late = Symptom.HEARTBEAT_LATE in clues or Symptom.DISCONNECTED in clues
    if store.pd and store.pd.state == "Up" and not is_late and evidence.elapsed >= MIN_FRESH_S:
        evidence.add_clue(Clue.HEARTBEATS_FRESH, "PD gets its heartbeats on time")
    if store.pd and store.pd.leaders and Symptom.LEADERS_LEFT not in clues and evidence.elapsed >= MIN_STAYED_S:
        evidence.add_clue(Clue.LEADERS_STAYED, "it keeps its leaders")


def _is_answering(store: Store, cluster: Cluster) -> bool:
    """Return whether a status port answers, apart from a single time-out or the wait for its page of metrics."""
    status = cluster.get_port_probe(store.name)
    if status.reach is not Reach.SILENT:
        return status.reach is Reach.OK
    return not status.lost or is_waiting_for_scrape(store.name, status, cluster)


# The shape of what is left: means are shares of the usual throughput, spreads are deviations as shares of the mean.
NEXT_TO_NOTHING = 0.06
MAX_PART = 0.75
FLAT_SPREAD = 0.03  # docs/facts/tikv.md 4.4: a bandwidth cap leaves a plateau within 2 %
RAGGED_SPREAD = 0.45
# Clients retry elsewhere once or twice a second even when a component is cut off; a higher rate gets through to it.
TRICKLE_OPS = 10.0
# Packet loss hits requests by chance, and a hundred of them vary by 10 % by chance alone; a delay is the same for all.
EVEN_SPREAD = 0.04
MIN_PAIRS = 3
MAX_OBSERVED_S = 30.0


def _add_shape(evidence: Evidence, incident: Incident, cluster: Cluster, end: float) -> None:
    """Add in which way the throughput fell."""
    falls = [f for f in incident.findings if f.symptom in (Symptom.FALLEN, Symptom.STALLED) and not f.is_aftermath]
    if not falls or (comparison := compare_throughput(cluster.workload, incident.began)) is None:
        return
    onset = min(f.onset for f in falls)
    until = min(end, onset + MAX_OBSERVED_S, max(f.cleared or math.inf for f in falls) - 1.0)
    fault_intervals = [i for i in cluster.workload.intervals if onset + 0.5 < i.t - i.seconds and i.t < until]
    # go-ycsb prints its times in tenths of a second, which alone gives a single interval 5 % of noise.
    rates = [
        (a.count + b.count) / (a.seconds + b.seconds)
        for a, b in zip(fault_intervals[::2], fault_intervals[1::2], strict=False)
    ]
    if len(rates) < MIN_PAIRS or not any(rates) or not comparison[0]:
        return
    share = fmean(rates) / comparison[0]
    spread = pstdev(rates) / fmean(rates)
    is_trickle = share < NEXT_TO_NOTHING and median(rates) >= TRICKLE_OPS
    for clue, is_present, text in (
        (Clue.NEXT_TO_NOTHING, share < NEXT_TO_NOTHING, "throughput is near zero"),
        (Clue.TRICKLE, is_trickle, "some requests still succeed"),
        (Clue.EVEN, is_trickle and spread < EVEN_SPREAD, "throughput is very low but steady"),
        (Clue.PLATEAU, share >= NEXT_TO_NOTHING and spread < FLAT_SPREAD, "throughput is lower but flat"),
        (Clue.RAGGED, share >= NEXT_TO_NOTHING and spread > RAGGED_SPREAD, "throughput is erratic"),
        (
            Clue.PART,
            NEXT_TO_NOTHING <= share < MAX_PART and FLAT_SPREAD <= spread <= RAGGED_SPREAD,
            "some throughput remains",
        ),
    ):
        if is_present:
            evidence.add_clue(clue, format_evidence(falls[0], incident.began, text))
