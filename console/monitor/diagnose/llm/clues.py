"""Gives the model the rules' own inputs, and says which inputs they lack. It never includes their conclusion."""

from collections import defaultdict
from collections.abc import Iterator, Sequence

from console.model.clients.traffic_source import has_tidb
from console.model.cluster import Cluster
from console.model.component import Role, format_names
from console.model.health.cluster_level import is_host_busy
from console.model.incidents.incident import Incident
from console.model.sql.sql_evidence import InspectionTopic
from console.monitor.detect.symptoms import SYMPTOMS, Signal
from console.monitor.diagnose.evidence import Evidence, gather_evidence, list_candidates
from console.monitor.diagnose.rules import MAX_JOINT_COMPONENTS
from console.monitor.diagnose.signatures import Clue
from console.monitor.diagnose.sql.hops import check_hops

from .history import ClusterHistory

_STATE_CLUES = (Clue.RUNNING, Clue.ALIVE_BUT_REFUSED)  # The SERVERS section has the exact state, such as paused.
# The signals whose absence the model cannot infer, with the roles that can have them.
_SIGNALS = {
    Signal.ENGINE: ("process state, exits and limits", (Role.STORE, Role.PD, Role.TIDB)),
    Signal.PATH: ("TCP round trips and retransmissions", (Role.STORE, Role.PD, Role.TIDB)),
    Signal.METRICS: ("request and disk metrics", (Role.STORE,)),
    Signal.HEARTBEATS: ("heartbeats in PD", (Role.STORE,)),
}


def gather_suspects(incident: Incident, cluster: Cluster) -> list[Evidence]:
    """Return what the rules weigh for each component that may be the cause."""
    names = list_candidates(incident, cluster)[:MAX_JOINT_COMPONENTS]
    return [gather_evidence(incident, cluster, name, blind=False) for name in names]


def describe_clues(
    incident: Incident, suspects: Sequence[Evidence], cluster: Cluster, history: ClusterHistory
) -> Iterator[str]:
    """Yield the clues that the rules derive from the findings, and without a reported fact, their test of each hop."""
    for evidence in suspects:
        lines = [line for clue, line in evidence.clues.items() if clue not in (*SYMPTOMS, *_STATE_CLUES)]
        lines = [line for line in lines if not any(line.endswith(each.text) for each in incident.findings)]
        is_known = evidence.component in cluster.probes or evidence.component in cluster.instances
        if (is_known or evidence.component == incident.component) and any([*lines, evidence.impact_mismatch]):
            yield f"{evidence.component}: {'; '.join(filter(None, [*lines, evidence.impact_mismatch]))}"
    if has_tidb(cluster) and not incident.facts and (hops := check_hops(cluster, cluster.sql.measure_rates(cluster.t))):
        yield "SQL path: " + "; ".join(hop.clause for hop in hops.values())
    if is_host_busy(cluster):
        was_busy = history.find_baseline(incident.began, lambda each: {"busy": is_host_busy(each)}).get("busy")
        since = ", as it was before the incident" if was_busy else ", which also delays any servers on it"
        yield f"the console's host is short of CPU{since}"


def describe_gaps(suspects: Sequence[Evidence], cluster: Cluster, began: float) -> Iterator[str]:
    """Yield everything that was not measured, so that the model does not take silence for health."""
    for source in cluster.sources.values():
        if not source.ok:
            since = "the start" if source.last_ok is None else f"{source.last_ok - began:+.1f}"
            yield f"{source.name}: nothing since {since}: {source.error}"
    lacking = defaultdict[str, list[str]](list)
    for evidence in suspects:
        for signal, (subject, roles) in _SIGNALS.items():
            if evidence.component in cluster.probes and evidence.role in roles and signal not in evidence.signals:
                lacking[subject].append(evidence.component)
    for subject, names in lacking.items():
        yield f"no {subject} for {format_names(names)}"
    if old := [name for name, store in cluster.stores.items() if store.metrics and store.metrics.at < began]:
        yield f"no metrics of {format_names(old)} since the incident began"
    if not cluster.instances:
        yield "no platform access, so the memory, network traffic and logs of the servers are unknown"
    if cluster.reads.find_present_round(cluster.t) is None:
        yield "no read probes, so stalled regions are unknown"
    if has_tidb(cluster):
        yield from _describe_sql_gaps(cluster, began)


def _describe_sql_gaps(cluster: Cluster, began: float) -> Iterator[str]:
    if cluster.sql.login_problem:
        yield "no SQL login, so apps, locks, statements, plans and DDL jobs are unknown"
        return
    if not cluster.apps.is_counted(cluster.t):
        yield f"apps are not measured: {cluster.apps.latest.problem or 'no recent count'}"
    inspection = cluster.sql.inspection
    if inspection is None or inspection.t < began:
        yield "no SQL inspection yet, so locks, statements, plans and DDL jobs are unknown"
    elif inspection.problem:
        yield f"the SQL inspection is incomplete: {inspection.problem}"
    elif skipped := [each for each in InspectionTopic if not inspection.covers(each)]:
        yield f"not inspected: {', '.join(skipped)}"
    if inspection is not None and not inspection.ddl_jobs:
        yield "DDL jobs are visible only on tables for which the console's login has a privilege"
