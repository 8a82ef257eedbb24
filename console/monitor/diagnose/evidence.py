"""Converts an incident's findings into per-component clues, which the rules weigh against fault signatures."""

import math
from collections.abc import Iterator
from dataclasses import dataclass, field
from statistics import fmean, median, pstdev

from console.model.cluster import Cluster, format_source
from console.model.component import Role
from console.model.health.cluster_level import is_host_busy
from console.model.health.component_health import evaluate_component, is_waiting_for_scrape
from console.model.incidents.incident import Finding, Incident
from console.model.observation import DOCKER, Reach
from console.model.servers.state import Store
from console.model.vocabulary import Symptom, Trait, list_symptoms
from console.monitor.detect.cause import SHORT_S, STARTING_SYMPTOMS
from console.monitor.detect.detectors.instances import RESTART_S
from console.monitor.detect.detectors.path import NEARLY_CONSTANT
from console.monitor.detect.symptoms import MOMENT_S, SYMPTOMS, EvidenceStrength, Signal
from console.monitor.impact.thresholds import MIN_BASELINE_INTERVALS
from console.monitor.state.client_metrics.workload import compare_throughput
from console.monitor.state.pd import OLD_HEARTBEATS_S
from console.tikv.names import find_role
from console.tikv.server_ends import is_silent_end

from .signatures import Clue, load_tables

UNKNOWN_COMPONENT = "cluster"  # used when a hypothesis has no specific component
MIN_FLAPS = 3
MIN_FRESH_S = 16.0  # a missed heartbeat is visible within this time
MIN_STAYED_S = 25.0  # leaders move off a failed store within this time
HEALTHY_THROUGHPUT = 0.9  # fraction of the baseline above which there is no client impact
MAX_CONTENTION_MS = 1000.0  # host contention causes shorter delays; scores and percentages are always lower
MAX_MINOR_DELAY_MS = 50.0  # contention at this level also slows clients a little
MIN_STALLING_DELAY_MS = 200.0  # shorter delays slow clients down, but cannot stop them
_MEASURED_DELAYS = (Symptom.SLOW, Symptom.READS_SLOW, Symptom.DISK_WAITS, Symptom.COMMIT_WAITS, Symptom.CPU_WAITS)
_NOISY_SIGNALS = (Signal.WAITS, Signal.SCORES, Signal.LINKS, Signal.HEARTBEATS)  # unreliable on a busy host
_SILENCE_SYMPTOMS = (Symptom.SILENT, Symptom.UNREACHABLE)
_OUTAGE_SYMPTOMS = (*_SILENCE_SYMPTOMS, Symptom.REFUSED, Symptom.CLOSED)


@dataclass
class Evidence:
    """The clues for one component, each with a line of evidence, and the signals that are available.

    A clue counts as missing only if its signal is available and it has had time to appear.
    """

    component: str
    role: Role
    elapsed: float  # how long the cause has lasted, in seconds
    clues: dict[str, str] = field(default_factory=dict)
    weak: set[str] = field(default_factory=set)  # clues that may be noise
    signals: set[Signal] = field(default_factory=set)
    impossible: set[str] = field(default_factory=set)  # clues that cannot appear despite an available signal
    platform: str = DOCKER  # display name of the platform source
    impact_mismatch: str = ""  # why the clues cannot account for the client impact; empty if they can

    def add_clue(self, clue: str, line: str = "") -> None:
        """Add a clue. If it is already present, keep the existing line."""
        self.clues.setdefault(clue, line)

    @property
    def firm_clues(self) -> set[str]:
        """The clues that cannot be noise."""
        return self.clues.keys() - self.weak

    def is_missing(self, clue: str) -> bool:
        """Return whether a clue is absent even though the console has the data in which it would appear."""
        signal = SYMPTOMS[Symptom(clue)].signal if clue in SYMPTOMS else Signal.PORT  # any other clue uses the port
        return clue not in self.clues and signal in self.signals and clue not in self.impossible


def format_evidence(finding: Finding, began: float, text: str = "", *, platform: str = DOCKER) -> str:
    """Format a line of evidence with the source, the seconds since the incident began, and the finding.

    Args:
        platform: The display name of the platform source.
    """
    offset_s = round(finding.seen - began, 1) or 0.0  # avoid printing -0.0
    source = platform if finding.source == DOCKER else finding.source
    return f"{source} {offset_s:+.1f}s: {text or finding.text}"


def list_candidates(incident: Incident, cluster: Cluster) -> tuple[str, ...]:
    """Return the components that may be the cause of an incident.

    These are normally the incident's own components. If it has none, they are the store that serves nearly all traffic,
    any component with a symptom that is more than a hint, the cluster as a whole and the load client.
    """
    if incident.components:
        return incident.components
    hot_stores = [finding.other for finding in incident.findings if finding.symptom is Symptom.CARRIES_ALL]
    slow_components = []
    for finding in incident.findings:
        if finding.component and SYMPTOMS[finding.symptom].strength < EvidenceStrength.HINT:
            slow_components.append(finding.component)
    candidates = (*hot_stores, *slow_components, UNKNOWN_COMPONENT, _find_load_client(cluster))
    return tuple(dict.fromkeys(candidates))


def _find_load_client(cluster: Cluster) -> str:
    for instance in cluster.instances.values():
        if instance.role is Role.LOAD:
            return instance.service
    return cluster.load_tool.name if cluster.load_tool is not None else "ycsb"


def list_findings(incident: Incident, component: str) -> list[Finding]:
    """List the incident's findings that are about this component or about the whole cluster.

    Findings that began after the cause ended are excluded. So are the component's findings that are left over from a
    previous cause.
    """
    findings = []
    for finding in incident.findings:
        if finding.is_aftermath:
            continue
        is_cluster_wide = finding.component is None
        is_own = finding.component == component and not finding.is_left_over
        if is_cluster_wide or is_own:
            findings.append(finding)
    return findings


def _find_failure_end(incident: Incident, component: str, now: float) -> float:
    """Return when the cause ended for one component, or `now` while it lasts.

    Servers that fail together can return at different times. A server's health after its return is no evidence about
    the failure.
    """
    end = now if incident.cause_ended is None else incident.cause_ended
    if len(incident.components) < 2:
        return end
    outages = [finding for finding in list_findings(incident, component) if finding.symptom in _OUTAGE_SYMPTOMS]
    returned_at = max((outage.cleared or end for outage in outages), default=end)
    return min(end, returned_at)


def read_findings(incident: Incident, cluster: Cluster, component: str) -> Evidence:
    """Return the clues for one component from an incident's findings alone."""
    end = _find_failure_end(incident, component, cluster.t)
    role = find_role(cluster, component)
    platform = format_source(DOCKER, cluster)
    evidence = Evidence(component, role, max(0.0, end - incident.began), platform=platform)
    for finding in list_findings(incident, component):
        _add_finding(evidence, finding, incident.began, end)
    if cluster.traits.is_proxied and Symptom.UNREACHABLE in evidence.clues:
        evidence.add_clue(Clue.HIDDEN_BY_PROXY)
    if role is Role.PD:
        evidence.add_clue(Clue.ON_PD)
    if role is Role.LOAD:
        evidence.add_clue(Clue.ON_LOAD)
    if component == UNKNOWN_COMPONENT:
        evidence.add_clue(Clue.NOWHERE)
    return evidence


def gather_evidence(incident: Incident, cluster: Cluster, component: str, *, blind: bool) -> Evidence:
    """Return all evidence for one component, including healthy signs and the throughput pattern.

    Args:
        blind: Ignore the engine signal, as in data-plane mode.
    """
    evidence = read_findings(incident, cluster, component)
    _add_signals(evidence, cluster, blind)
    if not _has_pd_observed_stores(cluster, incident.began, evidence.elapsed):
        evidence.signals.discard(Signal.HEARTBEATS)
    _weaken_approximate_cap(evidence, incident)
    _weaken_few_resends(evidence, incident)
    _add_healthy_signs(evidence, cluster, incident.began)
    _add_throughput_pattern(evidence, incident, cluster, incident.began + evidence.elapsed)
    _add_port_evidence(evidence, incident, cluster)
    evidence.impact_mismatch = _find_impact_mismatch(incident, cluster, component)

    # Some clues make others meaningless, so those count neither as present nor as missing.
    for clue, outranked_clues in load_tables()["outranks"].items():
        if clue in evidence.clues:
            for other_clue in outranked_clues:
                evidence.clues.pop(other_clue, None)
                evidence.impossible.add(other_clue)
    return evidence


def _add_port_evidence(evidence: Evidence, incident: Incident, cluster: Cluster) -> None:
    """Add the clues that tie a failed port to the server, rather than to a proxy, the console's link or a startup."""
    name = evidence.component
    # A server that failed before the session has never responded directly, so the others count too.
    can_probe_directly = not cluster.sparse and any(
        cluster.get_probe(each, "direct").last_ok is not None for each in cluster.probes
    )
    has_failed_directly = Symptom.HANGS in evidence.clues or cluster.get_probe(name, "direct").lost
    if Symptom.SILENT in evidence.clues and (has_failed_directly or not can_probe_directly):
        evidence.add_clue(Clue.SILENT_ITSELF)
    # Its recovery removes the doubt too, but does not show that anyone else had lost it.
    is_refusing = Clue.ALIVE_BUT_REFUSED in evidence.clues and incident.cause_ended is None
    if is_refusing and evaluate_component(cluster, name, evidence.role).doubt is None:
        instance = cluster.instances[name]
        closed_at = min(each.onset for each in list_findings(incident, name) if each.symptom in STARTING_SYMPTOMS)
        if closed_at > max(instance.since, instance.started_at or 0.0) + MOMENT_S:
            evidence.add_clue(Clue.LOST_WHILE_RUNNING)


def may_be_contention(incident: Incident, cluster: Cluster, component: str) -> bool:
    """Return whether the only evidence against a component is small delays on an overloaded host."""
    findings = [f for f in list_findings(incident, component) if f.is_strong and f.component == component]
    are_small_delays = all(f.symptom.has(Trait.DELAY) and (f.value or 0.0) < MAX_CONTENTION_MS for f in findings)
    return is_host_busy(cluster) and bool(findings) and are_small_delays


def _find_impact_mismatch(incident: Incident, cluster: Cluster, component: str) -> str:
    """Return why a component's delays do not match the client impact, or an empty string.

    Healthy servers have short delays too, so delays alone identify a cause only if clients are affected in proportion.
    """
    findings = list_findings(incident, component)
    own = [finding for finding in findings if finding.component == component]
    deciding = [finding for finding in own if finding.is_strong] or own
    if not deciding or any(finding.symptom not in _MEASURED_DELAYS for finding in deciding):
        return ""

    delay_ms = max(finding.value or 0.0 for finding in deciding)
    impacts = [finding for finding in findings if finding.symptom.has(Trait.CLIENT_IMPACT)]
    stalls = [finding for finding in impacts if finding.symptom.has(Trait.STALL) and not finding.is_left_over]
    is_stalled = any((stall.cleared or cluster.t) - stall.onset > MOMENT_S for stall in stalls)
    if is_stalled and delay_ms < MIN_STALLING_DELAY_MS:
        return f"a {delay_ms:.0f}ms delay does not account for a stall"

    is_indirect = all(SYMPTOMS[finding.symptom].strength is EvidenceStrength.SHARED_EFFECT for finding in deciding)
    is_minor = not impacts or (delay_ms < MAX_MINOR_DELAY_MS and not any(finding.is_strong for finding in impacts))
    if is_minor and is_indirect and may_be_contention(incident, cluster, component):
        return f"the overloaded host accounts for a {delay_ms:.0f}ms delay"
    return ""


def _add_finding(evidence: Evidence, finding: Finding, began: float, end: float) -> None:
    line = format_evidence(finding, began, platform=evidence.platform)
    lasted_s = (finding.cleared or end) - finding.onset
    evidence.add_clue(finding.symptom, line)
    if is_silent_end(finding):
        evidence.add_clue(Clue.SILENT_END, line)
    if not finding.is_strong and SYMPTOMS[finding.symptom].signal in _NOISY_SIGNALS:
        evidence.weak.add(finding.symptom)
    if finding.symptom in _OUTAGE_SYMPTOMS and finding.times > 1:
        line = format_evidence(finding, began, f"it flapped {finding.times} times")
        evidence.add_clue(Clue.FLAPS if finding.times >= MIN_FLAPS else Clue.TWICE, line)
    elif finding.symptom in _SILENCE_SYMPTOMS and lasted_s > SHORT_S:
        evidence.add_clue(Clue.LONG_SILENCE, line)
    elif finding.symptom is Symptom.REFUSED and not finding.active and lasted_s <= RESTART_S:
        evidence.add_clue(Clue.CAME_BACK, f"its port recovered after {lasted_s:.0f}s")


def _add_signals(evidence: Evidence, cluster: Cluster, blind: bool) -> None:
    """Record which signals are available for the component."""
    name = evidence.component
    signals = evidence.signals
    store = cluster.stores.get(name)
    port = cluster.get_port_probe(name)
    is_member = name in cluster.members

    if name in cluster.instances and not blind:
        signals.add(Signal.ENGINE)
    if not cluster.traits.shows_networks:
        evidence.impossible.add(Symptom.NO_NETWORK)

    is_polled_member = is_member and name in cluster.probes
    if port.at or is_polled_member:
        signals.update((Signal.PORT, Signal.TIMEOUT))
    if not is_member and port.baseline_rtt_ms is not None:
        signals.add(Signal.DELAY)
    if cluster.is_path_measured(name):
        signals.add(Signal.PATH)
    if store and store.metrics and "append_n" in store.metrics.rates:  # not just CPU time
        signals.update((Signal.METRICS, Signal.WAITS))

    if cluster.members:
        signals.update((Signal.PD, Signal.MEMBERS))
        if store is not None:
            signals.add(Signal.HEARTBEATS)

    if cluster.reads.find_present_round(cluster.t) is not None:
        signals.add(Signal.READS)
    if len(cluster.workload.intervals) >= MIN_BASELINE_INTERVALS:
        signals.add(Signal.CLIENT)


def _has_pd_observed_stores(cluster: Cluster, began: float, elapsed_s: float) -> bool:
    """Return whether PD's store states were usable for long enough to show a late heartbeat during the cause.

    They are ignored for a while after a PD failover, so a store that failed with the PD leader still looks healthy.
    """
    end = began + elapsed_s
    failover_times = [t for t in (cluster.leader_changed, cluster.pd_resumed) if t is not None and began <= t <= end]
    return not failover_times or end - max(failover_times) > OLD_HEARTBEATS_S + MOMENT_S


def _weaken_approximate_cap(evidence: Evidence, incident: Incident) -> None:
    """Mark a nearly constant send rate as weak evidence of a bandwidth cap if TCP statistics are unavailable.

    Without them, packet loss cannot be ruled out.
    """
    findings = list_findings(incident, evidence.component)
    is_approximate = any(f.symptom is Symptom.CAPPED and f.other == NEARLY_CONSTANT for f in findings)
    if is_approximate and Signal.PATH not in evidence.signals:
        evidence.weak.add(Symptom.CAPPED)


def _weaken_few_resends(evidence: Evidence, incident: Incident) -> None:
    """A few retransmissions may come from the console's link, unless this server alone is slow or times out."""
    strong = {finding.symptom for finding in list_findings(incident, evidence.component) if finding.is_strong}
    if Symptom.RESENDS in evidence.clues and strong.isdisjoint((Symptom.RESENDS, Symptom.SLOW, Symptom.PATCHY)):
        evidence.weak.add(Symptom.RESENDS)


def _add_healthy_signs(evidence: Evidence, cluster: Cluster, began: float) -> None:
    clues = evidence.clues
    name = evidence.component
    if name in cluster.instances and cluster.instances[name].state not in ("unobservable", "exited"):
        evidence.add_clue(Clue.RUNNING, "its process is running")
        if Symptom.REFUSED in clues or Symptom.CLOSED in clues:
            evidence.add_clue(Clue.ALIVE_BUT_REFUSED, "its process is running but unreachable")
    elif name in cluster.instances and cluster.instances[name].state == "unobservable":
        probe = cluster.get_port_probe(name)
        if probe.lost and probe.reach.timed_out:
            evidence.add_clue(Clue.HOST_SILENT, "its host does not respond either")

    if _is_throughput_unchanged(evidence, cluster, began):
        if cluster.workload.by_stores:
            evidence.add_clue(Clue.CLIENTS_FINE, "server request rates are unchanged")
        else:
            evidence.add_clue(Clue.CLIENTS_FINE, "client throughput is unchanged")

    store = cluster.stores.get(name)
    if store is None:
        return
    has_failed_probes = any(symptom in clues for symptom in (*_OUTAGE_SYMPTOMS, Symptom.PATCHY))
    if not has_failed_probes and _is_answering(store, cluster) and evidence.elapsed >= MOMENT_S:
        evidence.add_clue(Clue.ANSWERING, "its status port responds")

    if store.pd is None or not _has_pd_observed_stores(cluster, began, evidence.elapsed):
        return
    is_heartbeat_late = Symptom.HEARTBEAT_LATE in clues or Symptom.DISCONNECTED in clues
    if store.pd.state == "Up" and not is_heartbeat_late and evidence.elapsed >= MIN_FRESH_S:
        evidence.add_clue(Clue.HEARTBEATS_FRESH, "PD gets its heartbeats on time")
    if store.pd.leaders and Symptom.LEADERS_LEFT not in clues and evidence.elapsed >= MIN_STAYED_S:
        evidence.add_clue(Clue.LEADERS_STAYED, "it keeps its leaders")


def _is_throughput_unchanged(evidence: Evidence, cluster: Cluster, began: float) -> bool:
    if evidence.elapsed <= MOMENT_S:
        return False
    if any(symptom in evidence.clues for symptom in list_symptoms(Trait.CLIENT_IMPACT)):
        return False
    comparison = compare_throughput(cluster.workload, began)
    if comparison is None:
        return False
    baseline_ops, latest_ops = comparison
    return latest_ops >= HEALTHY_THROUGHPUT * baseline_ops


def _is_answering(store: Store, cluster: Cluster) -> bool:
    """Return whether a store's status port responds, ignoring a single timeout or a slow metrics scrape."""
    status = cluster.get_port_probe(store.name)
    if status.reach is not Reach.SILENT:
        return status.reach is Reach.OK
    return not status.lost or is_waiting_for_scrape(store.name, status, cluster)


# Throughput pattern thresholds. Levels are fractions of the baseline. Spreads are coefficients of variation.
NEXT_TO_NOTHING = 0.06
MAX_PART = 0.75
FLAT_SPREAD = 0.03  # a bandwidth cap keeps throughput flat within 2% (docs/facts/tikv.md 4.4)
RAGGED_SPREAD = 0.45
# During a partition, retries on other stores succeed once or twice per second. A higher rate means that some requests
# reach the component.
TRICKLE_OPS = 10.0
# Packet loss is random, so a rate of 100 requests varies by about 10%. A delay affects all requests equally.
EVEN_SPREAD = 0.04
MIN_PAIRS = 3
MAX_OBSERVED_S = 30.0
# Intervals this close to the start or end of the drop may include normal throughput.
START_MARGIN_S = 0.5
END_MARGIN_S = 1.0


def _add_throughput_pattern(evidence: Evidence, incident: Incident, cluster: Cluster, end: float) -> None:
    """Add clues for the level and variability of the reduced throughput."""
    drops = [
        finding
        for finding in incident.findings
        if finding.symptom in (Symptom.FALLEN, Symptom.STALLED) and not finding.is_aftermath
    ]
    if not drops:
        return
    comparison = compare_throughput(cluster.workload, incident.began)
    if comparison is None:
        return
    baseline_ops, _ = comparison
    rates = _list_reduced_rates(drops, cluster, end)
    if len(rates) < MIN_PAIRS or not any(rates) or not baseline_ops:
        return

    for clue, text in _classify_rates(rates, baseline_ops):
        evidence.add_clue(clue, format_evidence(drops[0], incident.began, text))


def _list_reduced_rates(drops: list[Finding], cluster: Cluster, end: float) -> list[float]:
    """Return the ops/s during a throughput drop, one value per pair of intervals.

    go-ycsb rounds times to 0.1s, which adds 5% noise to a single interval.
    """
    onset = min(drop.onset for drop in drops)
    cleared = max(drop.cleared or math.inf for drop in drops)
    since = onset + START_MARGIN_S
    until = min(end, onset + MAX_OBSERVED_S, cleared - END_MARGIN_S)
    intervals = [i for i in cluster.workload.intervals if since < i.t - i.seconds and i.t < until]
    pairs = zip(intervals[::2], intervals[1::2], strict=False)
    return [(first.count + second.count) / (first.seconds + second.seconds) for first, second in pairs]


def _classify_rates(rates: list[float], baseline_ops: float) -> Iterator[tuple[Clue, str]]:
    """Yield each clue that the rates match, with its description."""
    share = fmean(rates) / baseline_ops
    spread = pstdev(rates) / fmean(rates)
    if share < NEXT_TO_NOTHING:
        yield Clue.NEXT_TO_NOTHING, "throughput is near zero"
        if median(rates) >= TRICKLE_OPS:
            yield Clue.TRICKLE, "some requests still succeed"
            if spread < EVEN_SPREAD:
                yield Clue.EVEN, "throughput is very low but steady"
    elif spread < FLAT_SPREAD:
        yield Clue.PLATEAU, "throughput is lower but flat"
    elif spread > RAGGED_SPREAD:
        yield Clue.RAGGED, "throughput is erratic"
    elif share < MAX_PART:
        yield Clue.PART, "some throughput remains"
