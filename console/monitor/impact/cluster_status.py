"""Derives the displayed cluster status from a view: open causes, unhealthy components and client impact.

The header and all panes render from this status, so they never contradict each other.
"""

from collections.abc import Iterable, Mapping, Sequence
from enum import IntEnum, auto

from msgspec import Struct

from console.model.application import ApplicationState
from console.model.clients.client_impact import ClientImpact
from console.model.clients.traffic_source import has_tidb
from console.model.cluster import Cluster
from console.model.component import SERVER_ROLES, Role
from console.model.consistency import Verdict
from console.model.fault_types import FAULTS
from console.model.health.cluster_level import (
    Level,
    explain_unknown_state,
    find_lost_majority,
    has_lost_pd_quorum,
    has_lost_sql,
)
from console.model.health.component_health import evaluate_components, is_unable_to_lead
from console.model.health.component_status import (
    DEAD,
    IMPAIRED,
    RECOVERING,
    STOPPING,
    UNREACHABLE,
    UNSEEN,
    ComponentStatus,
    LinkState,
    build_down_status,
    read_component_status,
)
from console.model.health.region_health import RegionHealth, evaluate_regions
from console.model.impact_periods import ImpactType, Source
from console.model.incidents.diagnosis import SEVERITIES, Diagnosis
from console.model.incidents.incident import Incident
from console.model.injections.user_command import COMMAND
from console.model.view import View
from console.model.vocabulary import FaultType, Symptom
from console.monitor.impact.state_value import StateValue
from console.util.formatting import format_outage, format_sentence, pluralize
from console.util.safe_output import clean_line
from console.util.structs import replace

from .apps.app_state import list_failing_apps, list_named_outages, measure_downtime
from .apps.app_text import format_apps
from .lag import describe_lag

# SQL_STUCK is averaged and debounced, so on a real TiDB it stays active for 10 to 12s after a stall has ended.
STUCK_FINDING_LAG_S = 15.0
MAX_BRIEF_NAME = 12  # characters of an app's name that fit into a narrow header
MAX_SUMMARY_NAMES = 28  # characters, so that the map has room for what follows the names

_GRACEFUL_SHUTDOWNS = (FaultType.STOP, FaultType.RESTART)
_STATUS_BY_DIAGNOSIS = {
    **{kind: fault.status for kind, fault in FAULTS.items()},
    FaultType.CRASH: build_down_status("crashed"),
    FaultType.PLANNED: build_down_status("replaced"),
}


class Impact(IntEnum):
    """The severity of the impact on clients and data, in ascending order."""

    NONE = auto()
    RECOVERING = auto()
    UNKNOWN = auto()  # the console cannot observe the cluster
    DEGRADED = auto()  # there is a problem, but no measured client impact
    SLOWED = auto()
    STALLED = auto()  # also used for quorum loss and blocked transactions
    VIOLATED = auto()


# The severity, JSON value and effect text of each impact type. The first type with an ongoing period decides the state.
_STATE_BY_IMPACT_TYPE = {
    ImpactType.STALLED: (Impact.STALLED, StateValue.STALLED, "stalled for {duration}"),
    ImpactType.DEGRADED: (Impact.SLOWED, StateValue.SLOWED, "slowed"),
    ImpactType.NO_TRAFFIC: (Impact.SLOWED, StateValue.NO_TRAFFIC, "silent for {duration}"),
    ImpactType.FAILING: (Impact.SLOWED, StateValue.FAILING, "failing"),
    ImpactType.HIGH_LATENCY: (Impact.SLOWED, StateValue.HIGH_LATENCY, "seeing high latency"),
}


class State(Struct, frozen=True):
    """The overall cluster state, with its display text."""

    impact: Impact
    value: str  # for `status --json`, built from `StateValue`; the other fields are display text
    summary: str  # such as `1 store down` or `clients stalled for 9s`
    brief: str = ""  # shorter alternative to `summary` for narrow layouts
    effect: str = ""  # the summary without its subject, such as `stalled for 9s`
    details: tuple[str, ...] = ()  # alternative wordings of a reason or qualification, longest first
    apps: tuple[str, ...] = ()  # the SQL apps that the summary starts with, whose names must keep their case

    @property
    def sentence(self) -> str:
        return f"{self.summary}." if self.apps else format_sentence(self.summary)


class OpenCause(Struct, frozen=True):
    """An open incident with its rule-based diagnosis."""

    incident: Incident
    diagnosis: Diagnosis
    is_in_force: bool = False  # the injected fault is still active, even if its symptoms have cleared

    @property
    def is_over(self) -> bool:
        """Whether the cause has cleared and only recovery remains."""
        return self.diagnosis.is_over


class ClusterStatus(Struct, frozen=True):
    """The cluster status that the header and panes display for one view."""

    causes: tuple[OpenCause, ...]
    unhealthy_components: Mapping[str, ComponentStatus]  # by name; healthy components are omitted
    client_state: State | None  # None if there is no measured client impact
    state: State
    lost: frozenset[str]  # servers that are not participating in their Raft groups
    is_unknown: bool  # the cluster is unobservable, so causes and unhealthy components are empty
    pd_leader: str | None = None  # None if the last known one is lost, or PD has no quorum
    transaction_state: State | None = None  # set while TSO is stalled, which does not affect RawKV clients

    def raise_severity(self, severity: str) -> str:
        """Raise a diagnosis severity to the minimum that the cluster state implies."""
        if self.state.impact >= Impact.STALLED:
            return "critical"
        if self.state.impact is Impact.SLOWED or self.lost:
            return max(severity, "warning", key=SEVERITIES.index)
        return severity


class _LastStatus:
    """Caches the most recent status, because every pane requests it for the same view."""

    built: tuple[View, ClusterStatus] | None = None


def build_cluster_status(view: View) -> ClusterStatus:
    if _LastStatus.built is not None:
        cached_view, cached_status = _LastStatus.built
        if cached_view is view:
            return cached_status

    is_unknown = view.level is Level.BLIND
    causes = () if is_unknown else _list_open_causes(view)
    unhealthy_components = {} if is_unknown else _find_unhealthy_components(view.cluster, causes)
    impact = view.impact
    client_state = None if is_unknown else _evaluate_clients(view.cluster, impact)
    if view.cluster.application is None:
        client_state = _evaluate_sql_clients(causes, impact, client_state)
    if not is_unknown:
        client_state = _name_apps(view.cluster, impact, client_state)
    transaction_state = None if is_unknown else _evaluate_transactions(view.cluster, impact, client_state)
    state = _evaluate_state(view, causes, unhealthy_components, client_state, transaction_state)

    lost_components = set()
    for name, component_status in unhealthy_components.items():
        is_confirmed_lost = component_status.is_lost and component_status.is_confirmed
        if is_confirmed_lost or is_unable_to_lead(view.cluster, name):
            lost_components.add(name)

    has_pd_leader = view.cluster.leader not in lost_components and not has_lost_pd_quorum(view.cluster)
    status = ClusterStatus(
        causes=causes,
        unhealthy_components=unhealthy_components,
        client_state=client_state,
        state=state,
        lost=frozenset(lost_components),
        is_unknown=is_unknown,
        pd_leader=view.cluster.leader if has_pd_leader else None,
        transaction_state=transaction_state,
    )
    _LastStatus.built = (view, status)
    return status


def evaluate_shown_regions(view: View) -> list[RegionHealth]:
    """Evaluate the regions in a view. Lost stores never count as leaders, even if PD still lists them."""
    status = build_cluster_status(view)
    lost = status.lost
    if status.state.impact is Impact.STALLED and list(status.unhealthy_components.values()) == [RECOVERING]:
        lost |= set(status.unhealthy_components)  # A restarted store leads nothing until the elections end.
    if status.pd_leader is None:  # PD cannot report where the leaders of an unreachable store have gone.
        lost |= {name for name in status.unhealthy_components if view.cluster.get_port_probe(name).lost}
    return evaluate_regions(view.cluster, lost)


def _list_open_causes(view: View) -> tuple[OpenCause, ...]:
    causes = []
    for incident in view.incidents:
        if incident.ended is None and incident.id in view.verdicts:
            causes.append(OpenCause(incident, view.verdicts[incident.id], _is_in_force(incident, view)))
    return tuple(causes)


def _is_in_force(incident: Incident, view: View) -> bool:
    # A restart is complete when its call returns. After that, the console only waits for the server to come up.
    active = (record for record in view.fault_records if record.is_active and record.kind in (*FAULTS, COMMAND))
    return any(record.has_incident(incident.id) and not record.is_momentary for record in active)


def _find_unhealthy_components(cluster: Cluster, causes: Sequence[OpenCause]) -> dict[str, ComponentStatus]:
    """Return the status of each unhealthy component, from its diagnosis if there is one, or else from its health."""
    statuses: dict[str, ComponentStatus] = {}
    for role in SERVER_ROLES:
        for health in evaluate_components(cluster, role, voters=False):
            observed_status = read_component_status(cluster, health)
            if observed_status is not None:
                statuses[health.name] = observed_status
    unhealthy_components = dict(statuses)
    # Later entries take precedence: ongoing causes over cleared ones, and confirmed causes over suspected ones.
    for cause in sorted(causes, key=lambda each: (not each.is_over, each.incident.is_confirmed)):
        diagnosis = cause.diagnosis
        for name in cause.incident.components or diagnosis.component.split(","):
            if name not in cluster.probes and name not in cluster.stores and name not in cluster.instances:
                continue  # not a server: the data, the host, or PD as a whole
            component_status = _choose_status(cause, name, statuses.get(name))
            if component_status.is_lost and not cause.is_in_force and _is_only_silent(cluster, name, statuses):
                component_status = UNREACHABLE
            if diagnosis.fault in _GRACEFUL_SHUTDOWNS and component_status.is_lost and _is_running(cluster, name):
                component_status = STOPPING
            if not cause.incident.is_confirmed:
                component_status = replace(component_status, is_confirmed=False)
            unhealthy_components[name] = component_status
    return unhealthy_components


def _is_only_silent(cluster: Cluster, name: str, observed: Mapping[str, ComponentStatus]) -> bool:
    """Return whether a server's probes fail without proof that it is down. A diagnosis is no such proof."""
    if name in observed:
        return observed[name] is UNREACHABLE
    return cluster.get_port_probe(name).lost


def _is_running(cluster: Cluster, name: str) -> bool:
    return name in cluster.instances and cluster.instances[name].state == "running"


def _choose_status(cause: OpenCause, name: str, observed_status: ComponentStatus | None) -> ComponentStatus:
    if cause.is_over:
        return UNSEEN if cause.is_in_force else RECOVERING
    fault = cause.diagnosis.fault
    if fault == FaultType.QUORUM_LOSS:  # the other hypotheses give each component's fault
        for hypothesis in cause.diagnosis.hypotheses:
            if hypothesis.component == name:
                fault = hypothesis.fault
                break
    component_status = _STATUS_BY_DIAGNOSIS.get(fault, IMPAIRED)
    if observed_status is None:
        return component_status
    if fault in (FaultType.UNKNOWN, FaultType.QUORUM_LOSS):
        return observed_status
    if observed_status is DEAD and not component_status.is_lost:
        return observed_status
    return component_status


def _evaluate_clients(cluster: Cluster, impact: ClientImpact) -> State | None:
    """Return the state for the worst ongoing period of client impact."""
    application = cluster.application
    if application is not None and (cluster.workload.by_application or application.end):
        return _evaluate_application(cluster, application, impact)
    for impact_type, (level, value_template, effect_template) in _STATE_BY_IMPACT_TYPE.items():
        period = impact.find_ongoing(impact_type)
        if period is None:
            continue
        is_by_reads = period.source is Source.PROBES
        value = value_template.fill_impact(period.seconds, is_by_reads=is_by_reads)
        effect = effect_template.format(duration=format_outage(period.seconds))
        if period.tool_failure is not None:
            return State(level, value, f"load tool down for {format_outage(period.seconds)}", effect="tool down")
        if is_by_reads:
            return State(level, value, f"reads {effect}")
        hung = cluster.workload.intervals[-1].hung if cluster.workload.intervals else 0
        if impact_type is ImpactType.DEGRADED and hung:
            effect += f", {hung} hung"
        return State(level, value, f"clients {effect}", effect=effect)
    return None


def _evaluate_sql_clients(causes: Sequence[OpenCause], impact: ClientImpact, measured: State | None) -> State | None:
    """Report what throughput cannot show: requests are rejected, or statements can wait while QPS rises."""
    if any(each.diagnosis.sql is not None and each.diagnosis.sql.is_rejection and not each.is_over for each in causes):
        stall = impact.find_ongoing(ImpactType.STALLED)
        effect = "failing" if stall is None else f"failing for {format_outage(stall.seconds)}"
        level = Impact.SLOWED if measured is None else measured.impact
        return State(level, StateValue.FAILING.fill_impact(0.0), f"clients {effect}", effect=effect)
    failing = impact.find_ongoing(ImpactType.FAILING)
    is_unexplained = failing is not None and failing.source is Source.TIDB and all(each.is_over for each in causes)
    if is_unexplained and measured is not None and measured.value == StateValue.FAILING.fill_impact():
        return None  # Detection decides whether errors in TiDB's totals matter.
    stalls = (period for period in impact.periods if period.type is ImpactType.STALLED)
    if any(impact.t - stall.ended < STUCK_FINDING_LAG_S for stall in stalls):
        return measured
    findings = (finding for cause in causes for finding in cause.incident.findings)
    if measured is None and any(each.active and each.symptom is Symptom.SQL_STUCK for each in findings):
        return State(Impact.SLOWED, StateValue.SLOWED.fill_impact(0.0), "clients slowed", effect="slowed")
    return measured


def _name_apps(cluster: Cluster, impact: ClientImpact, totals: State | None) -> State | None:
    """Name the SQL apps that are down or failing. The JSON value remains one of those for all clients."""
    are_totals_stalled = totals is not None and totals.impact is Impact.STALLED
    if down := list_named_outages(cluster, are_totals_stalled=are_totals_stalled):
        seconds = min(measure_downtime(cluster, impact, name) for name in down)
        value = StateValue.STALLED.fill_impact(seconds) if totals is None else totals.value
        effect = f"{_format_briefly(down)} down"
        brief = f"{pluralize(len(down), 'app')} down" if len(down) > 1 or len(down[0]) > MAX_BRIEF_NAME else effect
        return State(Impact.STALLED, value, f"{effect} for {format_outage(seconds)}", brief, effect, apps=tuple(down))
    if (
        totals is not None
        and totals.value == StateValue.FAILING.fill_impact()
        and (failing := list_failing_apps(impact))
    ):
        effect = f"{_format_briefly(failing)} {totals.effect}"
        return replace(
            totals,
            summary=effect,
            brief=f"{pluralize(len(failing), 'app')} failing",
            effect=effect,
            apps=tuple(failing),
        )
    return totals


def _format_briefly(apps: Sequence[str]) -> str:
    """Count the apps if a name is too long. A cut name could be that of several apps."""
    text = format_apps(map(clean_line, apps), limit=1)
    return text if len(text) <= MAX_SUMMARY_NAMES else pluralize(len(apps), "app")


def _evaluate_application(cluster: Cluster, application: ApplicationState, client_impact: ClientImpact) -> State | None:
    def build_state(impact: Impact, value: str, summary: str, effect: str) -> State:
        return State(impact, value, summary, brief=f"app {effect}", effect=effect)

    if application.end:
        value = StateValue.APP_ENDED.format(end=application.end)
        return build_state(Impact.STALLED, value, f"app exited with {application.end}", "exited")
    stall = client_impact.find_ongoing(ImpactType.STALLED)
    if stall is not None:
        stalled_s = stall.seconds
        value = StateValue.APP_STALLED.fill_impact(stalled_s)
        duration = format_outage(stalled_s)
        if lag := describe_lag(cluster, client_impact):
            return build_state(Impact.STALLED, value, lag, f"stuck for {duration}")
        return build_state(Impact.STALLED, value, f"app stalled for {duration}", f"stalled for {duration}")
    if client_impact.find_ongoing(ImpactType.FAILING) is not None:
        return build_state(Impact.SLOWED, StateValue.APP_FAILING, "app partly failing", "partly failing")
    return None


def _evaluate_transactions(cluster: Cluster, impact: ClientImpact, client_state: State | None) -> State | None:
    blocked = impact.find_ongoing(ImpactType.BLOCKED)
    if blocked is None:
        return None
    stalled_s = blocked.seconds
    value = StateValue.TRANSACTIONS_BLOCKED.fill_impact(stalled_s)
    # Read probes are RawKV requests, so they measure this even without a workload.
    reads = cluster.reads.find_present_round(cluster.t)
    are_reads_served = reads is not None and bool(reads.served) and not reads.is_stall
    details: tuple[str, ...] = ()
    if are_reads_served and client_state is None and not has_tidb(cluster):
        details = ("RawKV unaffected", "RawKV OK")
    return State(Impact.STALLED, value, f"transactions blocked {format_outage(stalled_s)}", details=details)


def _evaluate_state(
    view: View,
    causes: Sequence[OpenCause],
    unhealthy_components: Mapping[str, ComponentStatus],
    client_state: State | None,
    transaction_state: State | None,
) -> State:
    """Return the most severe state that applies."""
    check = view.cluster.consistency
    if check is not None and check.analysis.verdict is Verdict.VIOLATED:
        return State(Impact.VIOLATED, StateValue.VIOLATED, "consistency violated")
    if view.level is Level.BLIND:
        return State(Impact.UNKNOWN, StateValue.UNKNOWN, "state unknown", details=explain_unknown_state(view.cluster))
    is_quorum_lost = find_lost_majority(view.cluster) is not None
    if client_state is not None and client_state.impact is Impact.STALLED:
        if is_quorum_lost:
            return State(Impact.STALLED, client_state.value, "quorum lost", details=(client_state.summary,))
        return client_state
    if is_quorum_lost:
        return State(Impact.STALLED, StateValue.MAJORITY_LOST, "quorum lost")
    if has_lost_sql(view.cluster):
        value = StateValue.SERVERS_LOST.fill_servers(Role.TIDB, len(evaluate_components(view.cluster, Role.TIDB)))
        return State(Impact.STALLED, value, "all TiDB servers down", brief="TiDB down")
    if transaction_state is not None:
        return transaction_state
    if client_state is not None:
        return client_state
    if server_state := _evaluate_servers(view.cluster, unhealthy_components):
        return _name_domain(server_state, causes, unhealthy_components)
    if causes and all(cause.is_over and not cause.is_in_force for cause in causes):
        return State(Impact.RECOVERING, StateValue.RECOVERING, "recovering")
    if causes or view.level is not Level.GREEN:
        return State(Impact.DEGRADED, StateValue.DEGRADED, "degraded")
    return State(Impact.NONE, StateValue.HEALTHY, "healthy")


def _name_domain(state: State, causes: Sequence[OpenCause], unhealthy: Mapping[str, ComponentStatus]) -> State:
    """Summarize the state as `zone b down` if one zone or host accounts for all unhealthy servers."""
    present = {name: status for name, status in unhealthy.items() if not status.is_over}
    for cause in causes:
        domain = cause.incident.domain
        if domain is None or not cause.incident.is_confirmed or cause.is_over:
            continue
        if domain.servers >= present.keys():
            is_down = all(name in present and present[name].is_lost for name in domain.servers)
            condition = _name_loss(present.values()) if is_down else "impaired"
            return replace(state, summary=f"{domain.title} {condition}")
    return state


def _name_loss(statuses: Iterable[ComponentStatus]) -> str:
    return "isolated" if all(status.link_state is LinkState.CUT for status in statuses) else "down"


def _evaluate_servers(cluster: Cluster, unhealthy_components: Mapping[str, ComponentStatus]) -> State | None:
    """Return the state for the worst server status, such as `2 stores down`, or None if all servers are healthy."""
    present = {name: status for name, status in unhealthy_components.items() if not status.is_over}
    confirmed_names = {name for name, status in present.items() if status.is_confirmed}
    lost = {name: present[name] for name in confirmed_names if present[name].is_lost}
    unreachable_names = {name for name, status in present.items() if status == UNREACHABLE}
    return (
        _summarize_lost_servers(cluster, lost)
        or _summarize_servers(cluster, confirmed_names, StateValue.SERVERS_IMPAIRED, "impaired")
        or _summarize_servers(cluster, unreachable_names, StateValue.SERVERS_SUSPECT, "unreachable")
        or _summarize_servers(cluster, set(present), StateValue.SERVERS_SUSPECT, "suspect")
    )


def _summarize_lost_servers(cluster: Cluster, lost: Mapping[str, ComponentStatus]) -> State | None:
    """Count down and isolated servers separately in the text. The JSON value counts both as lost."""
    isolated_names = {name for name, status in lost.items() if status.link_state is LinkState.CUT}
    isolated = _summarize_servers(cluster, isolated_names, StateValue.SERVERS_LOST, "isolated")
    down = _summarize_servers(cluster, lost.keys() - isolated_names, StateValue.SERVERS_LOST, "down")
    combined = _summarize_servers(cluster, set(lost), StateValue.SERVERS_LOST, "lost")
    if combined is None or down is None or isolated is None:
        return down or isolated
    return replace(combined, summary=down.summary, details=(isolated.summary,))


def _summarize_servers(cluster: Cluster, names: set[str], template: StateValue, condition: str) -> State | None:
    """Return a state that counts the named servers of one role, preferably stores, or None if there are none."""
    if not names:
        return None
    stores_first = sorted(SERVER_ROLES, key=lambda role: role is not Role.STORE)
    for role in stores_first:
        count = sum(health.name in names for health in evaluate_components(cluster, role, voters=False))
        if count:
            noun = role.traits.title if count == 1 else role.plural
            return State(Impact.DEGRADED, template.fill_servers(role, count), f"{count} {noun} {condition}")
    return None
