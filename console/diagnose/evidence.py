"""Evidence for and against each explanation: the findings and absences of one incident, as clues of one component."""

from __future__ import annotations

from collections.abc import Mapping

from console.detect.open_incident import SLOWNESS
from console.model.cluster import Cluster, Container, Store, runs_in_pods
from console.model.component import Role
from console.model.component_health import is_waiting_for_scrape
from console.model.incident import Finding, Incident, Vantage
from console.model.observation import Reach
from console.model.vocabulary import Clue, Family, Shape, Symptom
from console.tikv.names import find_role

from .clues import CLUE_BY_SYMPTOM, SYMPTOMS_WITHOUT_CLUE, Evidence, format_evidence
from .workload_clues import add_workload_clues

UNKNOWN_COMPONENT = "cluster"  # the component of an explanation that names none


def gather_evidence(incident: Incident, cluster: Cluster, component: str, *, blind: bool) -> Evidence:
    """Return all that is known of one component within one incident.

    First come the clues that findings show. What a witness would have shown and did not is added afterwards, because it
    depends on which clues are there. `blind`: the engine's commands, flags and limits are not looked at.
    """
    end = incident.ended if incident.ended is not None else cluster.t
    evidence = Evidence(component, find_role(cluster, component), max(0.0, end - _find_failure_time(incident)))
    for finding in _list_relevant(incident, component, end):
        _add_finding(evidence, finding, incident.began)
    _add_families(evidence, cluster, blind)
    container = cluster.containers.get(component)
    if container is not None:
        _add_container_state(evidence, container)
        if not blind:
            _add_engine_events(evidence, incident, cluster, end)
    if evidence.role is Role.STORE:
        _add_store_state(evidence, cluster)
    if evidence.role is Role.PD and component in (cluster.leader, cluster.previous_leader):
        evidence.add_clue(Clue.PD_WAS_LEADER, f"{component} was PD leader")
    add_workload_clues(evidence, incident, cluster, end)
    if Clue.PATH_FAR in evidence.clues:  # the kernel's count of the path outranks what answers took on a busy host
        evidence.clues.pop(Clue.RTT_LOSSY, None)
    if Clue.PATH_QUEUE in evidence.clues:  # a queue that stays full delays all answers alike
        evidence.clues.pop(Clue.RTT_SHIFTED, None)
    return evidence


def list_candidates(incident: Incident, cluster: Cluster) -> tuple[str, ...]:
    """Return the components that an explanation may name.

    These are the components of the incident in the order in which they were affected, else the PD leader that was lost.
    Where only clients are affected, it is the client, and the one store that carries its load or `ANYWHERE`.
    """
    client = next((c.service for c in cluster.containers.values() if c.role is Role.LOAD), "ycsb")
    if incident.components:
        first = {c: min(f.seen for f in incident.findings if f.component == c) for c in incident.components}
        affected = tuple(sorted(incident.components, key=lambda c: first[c]))
        return (*affected, client) if _is_slowed_by_load(incident) else affected
    leaders = {f.attrs.get("leader", "") for f in incident.findings if f.symptom is Symptom.LEADER_LOST} - {""}
    if leaders:
        return tuple(sorted(leaders))
    carrier = next((f.attrs["store"] for f in incident.findings if f.symptom is Symptom.CARRIES_ALL), UNKNOWN_COMPONENT)
    clients = any(f.vantage is Vantage.WORKLOAD or f.symptom is Symptom.FOREIGN_LOAD for f in incident.findings)
    return (carrier, client) if clients else ()


def _is_slowed_by_load(incident: Incident) -> bool:
    """Return whether the components were only slow, and other clients had begun to load them at that time."""
    return all(f.symptom in SLOWNESS for f in incident.findings if f.component is not None and f.alone) and any(
        f.symptom is Symptom.FOREIGN_LOAD and f.onset - incident.began <= MAX_BUSY_DELAY_S for f in incident.findings
    )


# Which findings of an incident count.

_SILENCE = frozenset((Symptom.SILENT, Symptom.UNREACHABLE, Symptom.HANGS, Symptom.OUT_OF_REACH))
SHORT_SILENCE_S = 6.0
_SLOW_LINK = frozenset((Symptom.PATCHY, Symptom.CAPPED, Symptom.PEERS_SLOW))
MIN_FLAPS = 3  # times within one incident
_BUSY = (Symptom.ALL_BUSY, Symptom.ONE_BUSY)
MAX_BUSY_DELAY_S = 20.0  # a store that gets busy later than this takes over, or the load is coming back


def _find_failure_time(incident: Incident) -> float:
    """Return when signs of the incident can be expected: a process that was asked to end works on until its exit."""
    return next((f.onset for f in incident.findings if f.announced == incident.began), incident.began)


def _list_relevant(incident: Incident, component: str, end: float) -> list[Finding]:
    """List the findings of a component, and those without one, that say something about it.

    On a slow link, or one that loses packets, a short silence is a few late answers in a row, and no clue of its own.
    Behind a full queue, every answer is late.
    """
    findings = incident.findings
    symptoms = {f.symptom for f in findings if f.component == component}
    is_patchy, is_link_slow = Symptom.PATCHY in symptoms, not symptoms.isdisjoint(_SLOW_LINK)
    is_queued = Symptom.CAPPED in symptoms or any(
        f.attrs.get("queue") for f in incident.findings if f.component == component
    )
    # A queue that fills makes TCP send a few packets again. Loss alone leaves no unbroken silence.
    is_queue_full = is_queued and any(
        f.component == component and f.symptom is Symptom.SILENT and not _is_short_silence(f, end) for f in findings
    )
    busiest = _find_longest_busy(incident, end)
    return [
        f
        for f in findings
        if f.component in (component, None)
        and (f.symptom not in _BUSY or f is busiest)
        and not _is_leader_return(f, incident)
        and not (is_queue_full and f.symptom is Symptom.RESENDS)
        and not (is_queued and f.symptom in _SILENCE and f.times < MIN_FLAPS)
        and not (is_link_slow and _is_short_silence(f, end) and (is_patchy or f.times < MIN_FLAPS))
    ]


def _is_leader_return(finding: Finding, incident: Incident) -> bool:
    """Return whether PD's leadership went back to the member that had lost it, which ends the transfer."""
    return finding.symptom is Symptom.LEADER_MOVED and any(
        f.symptom is Symptom.LEADER_MOVED
        and f.onset < finding.onset
        and (f.component, f.attrs.get("to")) == (finding.attrs.get("to"), finding.component)
        for f in incident.findings
    )


def _is_short_silence(finding: Finding, end: float) -> bool:
    lasted = (finding.cleared if finding.cleared is not None else end) - finding.onset
    return finding.symptom in _SILENCE and (lasted < SHORT_SILENCE_S or finding.times > 1)


def _find_longest_busy(incident: Incident, end: float) -> Finding | None:
    """Return the longest finding of busy stores: while a load begins or ends, its distribution says nothing. Nor
    does it where one store serves everything, or where the stores' counters show that the load goes to all."""
    if any(f.attrs.get("only_store") for f in incident.findings):
        return None
    busy = [f for f in incident.findings if f.symptom in _BUSY and f.seen - incident.began <= MAX_BUSY_DELAY_S]
    if any(f.attrs.get("hot_store") == "" for f in incident.findings):
        busy = [f for f in busy if f.symptom is not Symptom.ONE_BUSY]
    return max(busy, key=lambda f: (f.cleared if f.cleared is not None else end) - f.seen, default=None)


# Clues from one finding.

_CLUE_BY_DELAY_SHAPE: Mapping[str, Clue] = {shape: Clue(f"rtt.{shape}") for shape in Shape}


def _add_finding(evidence: Evidence, finding: Finding, began: float) -> None:
    if finding.symptom in SYMPTOMS_WITHOUT_CLUE:
        return
    sentence = format_evidence(finding.seen, began, finding.vantage, finding.text)
    if finding.symptom is Symptom.SLOW:
        evidence.add_clue(_CLUE_BY_DELAY_SHAPE.get(finding.attrs.get("shape", ""), Clue.RTT_SLOW), sentence)
        return
    if finding.symptom is Symptom.LEADER_LOST:
        _add_lost_leader(evidence, finding, sentence)
        return
    evidence.add_clue(CLUE_BY_SYMPTOM[finding.symptom], sentence)
    if finding.symptom in (Symptom.REFUSED, Symptom.SILENT, Symptom.UNREACHABLE, Symptom.CLOSED):
        _add_reach_details(evidence, finding, began, sentence)
    if finding.symptom in (Symptom.PAUSED, Symptom.NO_NETWORK) and finding.times >= MIN_FLAPS:
        text = f"{finding.symptom} {finding.times} times over"
        evidence.add_clue(Clue.ENGINE_FLAPS, format_evidence(finding.seen, began, finding.vantage, text))
    if finding.symptom is Symptom.EXITED:
        _add_exit_details(evidence, finding)
    if finding.symptom is Symptom.LEADER_MOVED and finding.attrs.get("quiet"):
        evidence.add_clue(Clue.PD_LEADER_MOVED_QUIETLY, sentence)
    if finding.attrs.get("hot_store"):
        evidence.add_clue(Clue.BUSY_HOT_STORE, sentence)
    if only := finding.attrs.get("only_store"):
        text = f"{only} served nearly all requests before, so hot keys and a general load look the same"
        evidence.add_clue(Clue.BUSY_ONLY_STORE, format_evidence(finding.seen, began, finding.vantage, text))
    if finding.attrs.get("queue"):
        evidence.add_clue(Clue.PATH_QUEUE, sentence)
    if finding.attrs.get("evicting"):
        text = "an evict-leader scheduler is active"
        evidence.add_clue(Clue.PD_EVICTING, format_evidence(finding.seen, began, Vantage.PD, text))


def _add_lost_leader(evidence: Evidence, finding: Finding, sentence: str) -> None:
    if finding.attrs.get("leader") == evidence.component:
        evidence.add_clue(Clue.PD_LEADER_LOST, sentence)
        evidence.add_clue(Clue.REACH_SILENT if finding.attrs.get("how") == "silence" else Clue.REACH_GONE, sentence)


# How a port ended and when it answered again: without an engine, all that is known of a process.

RESTART_S = 6.0  # exited and running again within this time: a restart, not an outage


def _add_reach_details(evidence: Evidence, finding: Finding, began: float, sentence: str) -> None:
    if finding.symptom is Symptom.REFUSED:
        if finding.attrs.get("end") == "orderly":
            evidence.add_clue(Clue.REACH_CLOSING, sentence)
        if (seconds := _find_restart_time(finding)) is not None:
            evidence.add_clue(Clue.REACH_CAME_BACK, f"its port answered again after {seconds:.1f} s")
    if finding.times >= 2:
        clue = Clue.REACH_FLAPS if finding.times >= MIN_FLAPS else Clue.REACH_TWICE
        evidence.add_clue(
            clue, format_evidence(finding.seen, began, finding.vantage, f"it came and went {finding.times} times")
        )


def _find_restart_time(finding: Finding) -> float | None:
    """Return the seconds until a process was back, or None where this was no single restart."""
    if finding.cleared is None or finding.times != 1 or finding.cleared - finding.onset > RESTART_S:
        return None
    return finding.cleared - finding.onset


# How a process exited.

_CLUE_BY_EXIT_CODE = {  # every other code is the process's own: a flag it refused, a panic, an abort
    "": None,
    "0": Clue.DOCKER_EXIT_0,
    "137": Clue.DOCKER_EXIT_137,
    "143": Clue.DOCKER_EXIT_143,
}
MIN_DEATHS = 3  # within one incident, to be called a crash loop


def _find_exit_clue(finding: Finding) -> Clue | None:
    return _CLUE_BY_EXIT_CODE.get(finding.attrs.get("exit_code", ""), Clue.DOCKER_EXIT_1)


def exited_by_itself(incident: Incident, component: str) -> bool:
    """Return whether a process left an exit code of its own, so that nobody killed or stopped it."""
    exits = (f for f in incident.findings if f.symptom is Symptom.EXITED and f.component == component)
    return any(_find_exit_clue(f) is Clue.DOCKER_EXIT_1 for f in exits)


def _add_exit_details(evidence: Evidence, finding: Finding) -> None:
    if clue := _find_exit_clue(finding):
        evidence.add_clue(clue, evidence.clues[Clue.DOCKER_EXITED])
    if (seconds := _find_restart_time(finding)) is not None:
        evidence.add_clue(Clue.DOCKER_CAME_BACK, f"it was running again after {seconds:.1f} s")
    if finding.times >= MIN_DEATHS:
        evidence.add_clue(Clue.DOCKER_DIED_OFTEN, f"it died {finding.times} times")


# Which families can be observed here: the absence of a clue counts only in these.

MIN_INTERVALS = 8  # of the clients' throughput


def _add_families(evidence: Evidence, cluster: Cluster, blind: bool) -> None:
    if evidence.component in cluster.containers:
        evidence.observable.add(Family.DOCKER)
        if not blind:
            evidence.observable.add(Family.ENGINE)
        if runs_in_pods(cluster):  # a pod that is cut off keeps its address
            evidence.impossible.add(Clue.ENGINE_NO_NETWORK)
    store, member = cluster.stores.get(evidence.component), cluster.members.get(evidence.component)
    if (store and store.status.at) or (member and member.probes):
        evidence.observable.add(Family.REACH)
    if store and store.status.rtt_usual_ms is not None:
        evidence.observable.add(Family.RTT)
    direct = store.direct if store else member.probes.get("direct") if member else None
    if direct is not None and direct.path_ms is not None:
        evidence.observable.add(Family.PATH)
    if store and store.metrics is not None and "append_n" in store.metrics.rates:
        evidence.observable.add(
            Family.METRICS
        )  # figures of raft and disk: a process may report nothing but its CPU time
    has_metrics = any(s.metrics is not None for s in cluster.stores.values())
    if has_metrics or any(c.stats is not None for c in cluster.containers.values()):
        evidence.observable.add(Family.BUSY)
    if cluster.members:
        evidence.observable.add(Family.PD)
    if len(cluster.workload.intervals) >= MIN_INTERVALS:
        evidence.observable.add(Family.WORKLOAD)


# What the engine shows of the container, and what it was told to do.

_CLUE_BY_COMMAND = {
    "pause": (Clue.ENGINE_EVENT_PAUSE, "paused by command"),
    "disconnect": (Clue.ENGINE_EVENT_DISCONNECT, "taken off its network by command"),
    "restart": (Clue.ENGINE_EVENT_RESTART, "restarted by command"),
    "update": (Clue.ENGINE_EVENT_UPDATE, "given new limits by command"),
    "stop": (Clue.ENGINE_EVENT_STOP, "stopped by command"),
}
_CLUE_BY_SIGNAL = {
    "9": Clue.ENGINE_EVENT_KILL,
    "KILL": Clue.ENGINE_EVENT_KILL,
    "15": Clue.ENGINE_EVENT_TERM,
    "TERM": Clue.ENGINE_EVENT_TERM,
}
MAX_COMMAND_DELAY_S = 20.0  # a later command is an answer to the incident, not its cause


def _add_container_state(evidence: Evidence, container: Container) -> None:
    if Clue.DOCKER_EXITED in evidence.clues or container.state not in ("running", "paused", "restarting"):
        return
    evidence.add_clue(Clue.DOCKER_RUNNING, "the engine shows its process alive throughout")
    if Clue.REACH_REFUSED in evidence.clues or Clue.REACH_CLOSED in evidence.clues:
        text = "its process is alive and its port refuses: the way to it is cut"
        evidence.add_clue(Clue.DOCKER_ALIVE_BUT_REFUSED, text)


def _add_engine_events(evidence: Evidence, incident: Incident, cluster: Cluster, end: float) -> None:
    failed = _find_failure_time(incident)
    for event in cluster.events:
        if event.service != evidence.component or not incident.began - 3.0 <= event.t <= end + 1.0:
            continue
        if event.action == "kill":
            clue = _CLUE_BY_SIGNAL.get(event.signal_name, Clue.ENGINE_EVENT_SIGNAL)
            text = f"signal {event.signal} was sent to it"
        elif event.action in _CLUE_BY_COMMAND and event.t <= failed + MAX_COMMAND_DELAY_S:
            clue, text = _CLUE_BY_COMMAND[event.action]
        else:
            continue
        evidence.add_clue(clue, format_evidence(event.t, incident.began, Vantage.DOCKER, text))


# What a store's own port and PD still show to be well.

MIN_ANSWERING_S = 3.0
MIN_FRESH_S = 16.0  # a heartbeat that is missing shows after this time at the latest
MIN_STAYED_S = 25.0


def _is_answering(store: Store, cluster: Cluster) -> bool:
    """Return whether a status port answers, apart from a single time-out or the wait for its page of metrics."""
    if store.status.reach is not Reach.SILENT:
        return store.status.reach is Reach.OK
    return not store.status.lost or is_waiting_for_scrape(store.name, store.status, cluster)


def _add_store_state(evidence: Evidence, cluster: Cluster) -> None:
    store = cluster.stores.get(evidence.component)
    if store is None:
        return
    is_out_of_reach = any(clue.family is Family.REACH for clue in evidence.clues)
    if not is_out_of_reach and _is_answering(store, cluster) and evidence.elapsed >= MIN_ANSWERING_S:
        evidence.add_clue(Clue.REACH_FINE, "its status port answered throughout")
    pd = store.pd
    if pd is None:
        return
    is_late = Clue.PD_HEARTBEAT_LATE in evidence.clues or Clue.PD_DISCONNECTED in evidence.clues
    if not is_late and pd.state == "Up" and evidence.elapsed >= MIN_FRESH_S:
        evidence.add_clue(Clue.PD_FRESH, "PD gets its heartbeats on time")
    if (pd.leaders or 0) > 0 and Clue.PD_LEADERS_LEFT not in evidence.clues and evidence.elapsed >= MIN_STAYED_S:
        evidence.add_clue(Clue.PD_LEADERS_STAYED, f"PD still shows {pd.leaders} region leaders on it")
