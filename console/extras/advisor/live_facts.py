"""Facts from the current view of the cluster and session, such as health, incidents and why injection is blocked."""

import re
from string.templatelib import Template

from console.model.component import Role, natural_sort_key
from console.model.fault import Injection
from console.model.health.cluster_level import Level, count_well, list_reasons
from console.model.health.component_health import Condition, evaluate_components, evaluate_member, is_load_running
from console.model.health.membership import list_components
from console.model.incidents.diagnosis import Diagnosis, SuggestedAction, format_confidence
from console.model.incidents.incident import Incident
from console.model.results.measures import MEASURES_BY_NAME, find_last_interval, measure_stores_p99_ms
from console.model.servers.state import Probe, Store
from console.model.view import View
from console.util.formatting import pluralize
from console.util.markdown import build_indented_code, build_list, join_blocks

from . import key_names
from .fact import AdviceRequest, Fact, format_list, format_live_source

MOST_INCIDENTS = 3
MAX_REASONS = 5
MAX_COMPONENTS = 4
MAX_COMMANDS = 3
NOTHING_INJECTED = t"No active faults. `ctrl+r` reverts all faults at any time."
PERCENTILE_WORDS = r"\bp99\b|percentile"
DRILL_NOTICE = t"In a drill, you diagnose the fault. Submit with `:answer KIND COMPONENT`."
FAULT_KEYS = {"f", "enter", "ctrl+r", "A"}  # a question that mentions one of these keys is about injection
_INJECTING_ACTIONS = {"inject", "experiments", "confirm"}


def _list_open(view: View) -> list[Incident]:
    return [i for i in view.incidents if i.ended is None and i.is_confirmed]


def describe_open_incidents(request: AdviceRequest) -> list[Fact]:
    """Return the open incidents with their diagnoses, or the state of the cluster if there is none."""
    view = request.view
    if request.sources.in_drill:
        return [Fact(DRILL_NOTICE, "drill"), *describe_cluster_state(request)]

    open_incidents = _list_open(view)
    named_components = set(request.question.components)
    matching_incidents = [i for i in open_incidents if set(i.components) & named_components]
    facts = []
    if named_components and not matching_incidents:
        text = t"No fault has been detected in {', '.join(sorted(named_components))} itself."
        facts = [Fact(text, format_live_source("incidents")), *describe_components(request)]

    if open_incidents:
        shown_incidents = (matching_incidents or open_incidents)[:MOST_INCIDENTS]
        return facts + [_explain_incident(incident, view) for incident in shown_incidents]

    facts = facts or describe_cluster_state(request)
    ended_incidents = [i for i in view.incidents if i.ended is not None and i.is_confirmed]
    if ended_incidents:
        facts.append(_explain_incident(ended_incidents[-1], view))
    return facts


def describe_repair(request: AdviceRequest) -> list[Fact]:
    """Recommend an action and commands for each open incident, or report that none is open."""
    view = request.view
    if request.sources.in_drill:
        return [Fact(DRILL_NOTICE, "drill")]
    if open_incidents := _list_open(view):
        return [_recommend_repair(incident, view) for incident in open_incidents[:MOST_INCIDENTS]]

    (state,) = describe_cluster_state(request)
    message = "No action is needed." if view.level is Level.GREEN else "No incident is open."
    return [Fact(t"{message} {state.body}", state.source)]


def _recommend_repair(incident: Incident, view: View) -> Fact:
    """Recommend a revert or the diagnosis's action. If there is neither, explain the incident instead."""
    diagnosis = view.verdicts.get(incident.id)
    if diagnosis is None or diagnosis.is_over:
        return _explain_incident(incident, view)

    reverts = propose_reverts(view, incident.components)
    if reverts:
        action = _describe_own_fault(view, incident.components)
    elif diagnosis.action:
        action = _format_action(diagnosis)
    else:
        return _explain_incident(incident, view)
    text = t"{action}\n\nCause: **{diagnosis.fault} of {diagnosis.component}**."
    return Fact(text, format_live_source(f"{incident.id}, rule-based"), reverts)


def _format_action(diagnosis: Diagnosis) -> Template:
    commands = (build_indented_code([command]) for command in diagnosis.commands[:MAX_COMMANDS])
    return join_blocks(t"{diagnosis.action}", *commands)


def describe_latest_incident(request: AdviceRequest) -> list[Fact]:
    """Return the latest incident without the recommended action."""
    if request.sources.in_drill:
        return [Fact(DRILL_NOTICE, "drill")]
    confirmed_incidents = [i for i in request.view.incidents if i.is_confirmed]
    candidates = _list_open(request.view) or confirmed_incidents
    if not candidates:
        return []
    return [_explain_incident(candidates[-1], request.view, with_action=False)]


def _explain_incident(incident: Incident, view: View, *, with_action: bool = True) -> Fact:
    """Return the diagnosis of an incident.

    Args:
        with_action: Include the recommended action.
    """
    diagnosis = view.verdicts.get(incident.id)
    name = incident.components[0] if len(incident.components) == 1 else ""
    proposals = [SuggestedAction(f"details {name}", "its container and its log")] if name else []
    if diagnosis is None:
        findings_text = "; ".join(f.text for f in incident.findings[:3])
        return Fact(t"**{incident.component}**: {findings_text}.", format_live_source(incident.id), tuple(proposals))

    cause = t"**{diagnosis.fault} of {diagnosis.component}** ({format_confidence(diagnosis.confidence)})"
    text = t"{diagnosis.narrative}\n\nRule-based diagnosis: {cause}."
    reverts = propose_reverts(view, incident.components)
    if not diagnosis.is_over:
        if reverts:
            text += t"\n\n{_describe_own_fault(view, incident.components)}"
        elif with_action and diagnosis.action:
            text += t"\n\nWhat to do: {_format_action(diagnosis)}"

    if diagnosis.ambiguity is not None:
        alternatives = " from ".join(diagnosis.ambiguity.between)
        proposals.append(SuggestedAction("decide", f"runs a read-only test that tells {alternatives}"))
    return Fact(text, format_live_source(f"{incident.id}, rule-based"), (*reverts, *proposals))


def _describe_own_fault(view: View, components: tuple[str, ...]) -> Template:
    """Return a message that says this console injected the fault, how to revert it, and when it ends."""
    injections = [i for i in view.active if not components or _targets_any(i, components)]
    return t"This console injected it: `ctrl+r` reverts it. It {_describe_end(injections[-1], view)}."


def _targets_any(injection: Injection, components: tuple[str, ...]) -> bool:
    return any(target.service in components for target in injection.targets)


def _describe_end(injection: Injection, view: View) -> str:
    """Return a phrase about when an injection ends, such as `expires in 20s`."""
    remaining_s = injection.expires_wall - view.wall
    if injection.state.stuck:
        return "failed to revert; try again"
    return f"expires in {remaining_s:.0f}s" if remaining_s > 0 else "is being reverted"


def propose_reverts(view: View, components: tuple[str, ...] = ()) -> tuple[SuggestedAction, ...]:
    """Suggest reverting this console's injections on the given components, or on all by default."""
    own_injections = [i for i in view.active if not components or _targets_any(i, components)]
    return tuple(SuggestedAction(f"revert {i.id}", f"reverts {i.kind} on {i.component}") for i in own_injections)


def describe_cluster_state(request: AdviceRequest) -> list[Fact]:
    """Return the state of the cluster in one sentence."""
    view = request.view
    cluster = request.view.cluster
    parts = []
    for role, noun in ((Role.STORE, "store"), (Role.PD, "PD member")):
        total = pluralize(len(list_components(cluster, role)), noun)
        healthy_count = count_well(cluster, role)
        if healthy_count is None:
            parts.append(f"{total}, health not yet known")
        else:
            parts.append(f"{healthy_count} of {total} healthy")

    reasons = [] if request.sources.in_drill else list_reasons(cluster, view.incidents)
    unhealthy_text = f" Unhealthy: {'; '.join(reasons[:MAX_REASONS])}." if reasons else ""
    ops = MEASURES_BY_NAME["throughput"].read_cluster(cluster)
    load_text = "" if ops is None else f"; throughput is {ops:,.0f} ops/s"
    text = t"The cluster is {view.level.value}: {', '.join(parts)}{load_text}.{unhealthy_text}"
    return [Fact(text, format_live_source("health"))]


def describe_unknown_components(request: AdviceRequest) -> list[Fact]:
    """Report any store or PD member in the question that does not exist in this cluster."""
    if request.cluster_view is None or not request.view.cluster.stores:
        return []
    known_names = {name.lower() for name in request.question.components}
    unknown = [w for w in request.question.words if re.fullmatch(r"(tikv|pd)-?\d+", w) and w not in known_names]
    if not unknown:
        return []
    return [Fact(t"This cluster has no {' and no '.join(unknown)}.", format_live_source("components"))]


def describe_components(request: AdviceRequest) -> list[Fact]:
    """Return the state of each named component, with its open incidents."""
    named_components = request.question.components[:MAX_COMPONENTS]
    open_incidents = [] if request.sources.in_drill else _list_open(request.view)
    matching_incidents = [i for i in open_incidents if set(i.components) & set(named_components)]
    return [
        *(_explain_incident(i, request.view) for i in matching_incidents),
        *(_describe_component(name, request.view) for name in named_components),
    ]


def _describe_component(name: str, view: View) -> Fact:
    cluster = view.cluster
    instance = cluster.instances.get(name)
    lines = [] if instance is None else [f"its container is {instance.state}"]
    if instance is not None and instance.exit_code is not None and instance.state == "exited":
        lines.append(f"exit code {instance.exit_code}")
    if name in cluster.members:
        health = evaluate_member(cluster, name)
        lines += [health.why, "PD leader" if cluster.leader == name else "PD follower"]
    elif name in cluster.stores:
        lines += _describe_store(cluster.stores[name], cluster.get_port_probe(name))
    if instance is not None and instance.stats is not None and instance.stats.cpu_pct is not None:
        lines.append(f"CPU {instance.stats.cpu_pct:.0f}% of a core, memory {instance.stats.mem >> 20} MiB")
    return Fact(
        t"**{name}**: {'; '.join(lines) or 'no data is available'}.",
        format_live_source(name),
        (SuggestedAction(f"details {name}", "shows its details and log"),),
    )


def _format_cpu(name: str, request: AdviceRequest) -> str:
    instance = request.view.cluster.instances.get(name)
    cpu_pct = instance.stats.cpu_pct if instance is not None and instance.stats is not None else None
    return "" if cpu_pct is None else f", CPU {cpu_pct:.0f}%"


def _describe_store(store: Store, probe: Probe) -> list[str]:
    pd = store.pd
    lines = [f"status port: {probe.reach.label}"]
    if probe.rtt_ms is not None:
        baseline = "" if probe.baseline_rtt_ms is None else f", baseline {probe.baseline_rtt_ms:.1f}ms"
        lines[0] += f" ({probe.rtt_ms:.1f}ms{baseline})"
    if pd is not None:
        lines.append(f"PD reports it as {pd.state}, leading {pd.leaders} of its {pd.regions} regions")
    return lines


def describe_members(request: AdviceRequest) -> list[Fact]:
    """Return the PD leader and the other members."""
    cluster = request.view.cluster
    followers = [n for n in list_components(cluster, Role.PD) if n != cluster.leader]
    if cluster.leader is None:
        return [Fact(t"No PD leader is known; members: {', '.join(followers) or 'none'}.", format_live_source("PD"))]

    label = "follower" if len(followers) == 1 else "followers"
    text = t"**{cluster.leader}** is the PD leader; {label}: {', '.join(followers) or 'none'}."
    return [Fact(text, format_live_source("PD"), (SuggestedAction(f"details {cluster.leader}"),))]


def describe_stores(request: AdviceRequest) -> list[Fact]:
    """Return one line for each store, and name the one with the most leaders."""
    cluster = request.view.cluster
    healths = evaluate_components(cluster, Role.STORE)
    lost_stores = [health.name for health in healths if health.condition is Condition.LOST]
    leaders_by_store = {
        store_name: store.pd.leaders
        for store_name, store in cluster.stores.items()
        if store.pd is not None and store.pd.leaders is not None
    }
    store_lines = [
        f"{health.name}: {health.condition.label}, {health.why}; leads {leaders_by_store.get(health.name, '?')} "
        f"regions{_format_cpu(health.name, request)}"
        for health in healths
    ]
    lost_text = f"down: {', '.join(lost_stores)}" if lost_stores else "none down"
    message = f"{pluralize(len(healths), 'store')}, {lost_text}."

    leader_counts = set(leaders_by_store.values())
    if len(leader_counts) > 1:
        busiest_stores = [name for name, count in leaders_by_store.items() if count == max(leader_counts)]
        message += f" {min(busiest_stores, key=natural_sort_key)} has the most leaders."
    elif len(leaders_by_store) > 1:
        message += " All lead the same number of regions."
    return [Fact(t"{message}\n\n{format_list(store_lines)}", format_live_source("stores"))]


def describe_versions(request: AdviceRequest) -> list[Fact]:
    """List the running versions and images, as reported by PD and the platform."""
    cluster = request.view.cluster
    lines = []
    for name in sorted({*cluster.stores, *cluster.instances}, key=natural_sort_key):
        store = cluster.stores.get(name)
        instance = cluster.instances.get(name)
        parts = []
        if store is not None and store.pd is not None and store.pd.version:
            parts.append(f"version {store.pd.version}")
        if instance is not None and instance.image:
            parts.append(f"image {instance.image}")
        if parts:
            lines.append(f"{name}: {', '.join(parts)}")
    body = format_list(lines) if lines else t"The running versions are unknown."
    return [Fact(body, format_live_source("PD and the platform"))]


def describe_regions(request: AdviceRequest) -> list[Fact]:
    """Return the number of regions, and how many have problems."""
    regions = request.view.cluster.regions
    if regions.total is None:
        return [Fact(t"PD has not reported the number of regions.", format_live_source("regions"))]

    total = pluralize(regions.total, "region")
    problems = ", ".join(f"{count} {kind}" for kind, count in sorted(regions.counts.items()) if count)
    if lost_replicas := _describe_lost_replicas(request):
        text = t"{total}. {lost_replicas}. PD, which lags, reports {problems or 'no problems'}."
    elif problems:
        text = t"{total}; with problems: {problems}."
    else:
        text = t"{total}; PD reports all as fully replicated."
    return [Fact(text, format_live_source("regions"))]


def _describe_lost_replicas(request: AdviceRequest) -> str:
    """Describe how many regions have a replica on each down store. Empty if there are none, or in a drill."""
    if request.sources.in_drill:
        return ""

    cluster = request.view.cluster
    parts = []
    for health in evaluate_components(cluster, Role.STORE):
        if health.condition is not Condition.LOST or health.name not in cluster.stores:
            continue
        pd = cluster.stores[health.name].pd
        if pd and pd.regions:
            parts.append(f"{pd.regions:,} are missing a replica on {health.name}, which is down")
    return "; ".join(parts)


def describe_data_safety(request: AdviceRequest) -> list[Fact]:
    """Describe replica health, and note that only the consistency check detects data loss."""
    if request.cluster_view is None:
        return []
    (regions,) = describe_regions(request)
    limit = t"Only the consistency check detects data loss; press `C` to start it."
    return [Fact(t"Now: {regions.body} {limit}", regions.source)]


def describe_load(request: AdviceRequest) -> list[Fact]:
    """Describe the current client throughput, latency and error rate, and the baseline throughput."""
    cluster = request.view.cluster
    throughput = MEASURES_BY_NAME["throughput"].read_cluster(cluster)
    latency_ms = MEASURES_BY_NAME["latency"].read_cluster(cluster)
    error_percent = MEASURES_BY_NAME["errors"].read_cluster(cluster)
    source = format_live_source("clients")
    if throughput is None:
        if is_load_running(cluster) is False:  # None means unknown
            return [Fact(t"No throughput data: the workload is off.", source, (SuggestedAction("load"),))]
        return [Fact(t"No throughput data: no client has reported yet.", source)]

    baseline = request.view.impact.baseline_ops
    message = f"Throughput is {throughput:,.0f} ops/s"
    if baseline is not None:
        message += f" (baseline {baseline:,.0f})"
    if latency_ms is not None:
        message += f", mean latency {latency_ms:.1f}ms"
    if error_percent is not None:
        message += f", {error_percent:.1f}% errors"

    last_interval = find_last_interval(cluster)
    if (stores_p99 := measure_stores_p99_ms(cluster)) is not None:
        message += f"; current store-side p99 is {stores_p99:.1f}ms across reads and writes"
    elif request.question.has_match(PERCENTILE_WORDS):
        message += "; current store-side p99 is unavailable"
    if last_interval is not None and last_interval.p99_us is not None:
        message += f"; p99 since the client started is {last_interval.p99_us / 1000:.1f}ms"

    proposals = (SuggestedAction("load", "starts or stops it"),) if request.question.has_match(r"\bload\b") else ()
    return [Fact(t"{message}.", source, proposals)]


def describe_injections(request: AdviceRequest) -> list[Fact]:
    """Return the active injections of this console, and how to revert them."""
    if request.sources.has_secret or request.sources.in_drill:
        return [Fact(t"The injected fault is hidden until it ends. `ctrl+r` reverts your faults.", "game")]
    view = request.view
    if not view.active:
        source = format_live_source("injections")
        if _list_open(view):
            return [Fact(t"This console has no active faults.", source), *describe_repair(request)]
        if view.foreign_faults or view.foreign_faults_doubt:
            return [Fact(t"This console has no active faults. See the Faults pane for other users' faults.", source)]
        return [Fact(NOTHING_INJECTED, source)]
    injection_lines = [f"{i.kind} on {i.component} {_describe_end(i, view)} (id {i.id})" for i in view.active]
    return [
        Fact(
            t"This console injected a fault; `ctrl+r` reverts it immediately:\n\n{format_list(injection_lines)}",
            format_live_source("injections"),
            propose_reverts(view),
        )
    ]


def describe_block(request: AdviceRequest) -> list[Fact]:
    """Explain what currently blocks injection and how to fix it, or else report the last refusal."""
    named_keys = key_names.find_named_keys(request.question.text)
    # If the question names a key outside `FAULT_KEYS`, also explain where that key works.
    key_facts = []
    if named_keys and not FAULT_KEYS.intersection(named_keys):
        key_facts.append(_describe_key(named_keys[0]))
    view = request.cluster_view
    if view is None:
        return key_facts

    is_view_only = view.read_only or view.playback is not None
    if key_facts and not is_view_only and not _INJECTING_ACTIONS & key_names.find_actions(named_keys[0]):
        return key_facts  # the guard only affects keys that inject

    block = _find_block(view, is_secret=request.sources.has_secret or request.sources.in_drill)
    if block is not None:
        return [block, *key_facts]
    if key_facts:
        return key_facts

    refusals = [entry.refusal for entry in view.timeline if entry.refusal]
    refusal_text = f" The last refusal: {refusals[-1]}." if refusals else ""
    text = (
        t"Nothing blocks injections now: the console is armed.{refusal_text} Press `f` on the dashboard; `esc` returns "
        t"there from any other screen."
    )
    return [Fact(text, format_live_source("console"))]


def _describe_key(name: str) -> Fact:
    """Return where a key works and what it does there."""
    bindings = key_names.describe_key(name)
    if not bindings:
        return Fact(t"`{name}` does nothing.", key_names.KEYS_PAGE)
    return Fact(join_blocks(t"`{name}` works only here:", build_list(bindings)), key_names.KEYS_PAGE)


def _find_block(view: View, *, is_secret: bool) -> Fact | None:
    """Return the first reason that injection is blocked, checked in the same order as the guard.

    Args:
        is_secret: Whether the active faults must stay hidden.
    """
    source = format_live_source("console")
    if view.playback is not None:
        return Fact(t"This is a recording, so faults cannot be injected.", source)
    if view.read_only:
        reason = f" {view.read_only_reason}" if view.read_only_reason else ""
        text = t"The console is read-only, so `f` and all other keys that change the cluster are disabled.{reason}"
        return Fact(text, source)
    if view.disarmed:
        text = (
            t"The console is disarmed, so injection is blocked: {view.disarmed}. The kill switch `ctrl+r` disarms it "
            t"after reverting all faults. Press `A` and give a reason to re-enable `f`."
        )
        return Fact(text, source, (SuggestedAction("arm", "allows faults again, with a reason"),))
    if view.journal:
        return Fact(t"Injection is blocked because the journal is not writable: {view.journal}.", source)
    if _is_at_target_limit(view):
        active_faults = ", ".join(f"{injection.kind} on {injection.component}" for injection in view.active)
        shown_faults = "A hidden fault" if is_secret else active_faults
        text = (
            t"Still active: {shown_faults}. The limit is {pluralize(view.limit, 'target')}: revert it, or raise "
            t"`limit` under `[safety]` in the config file."
        )
        return Fact(text, source, () if is_secret else propose_reverts(view))
    if view.level is Level.BLIND:
        return Fact(t"Injection is blocked while the console cannot observe the cluster.", source)
    return None


def _is_at_target_limit(view: View) -> bool:
    targets = set[str]()
    for injection in view.active:
        targets.update(target.service for target in injection.targets)
    return view.limit > 0 and len(targets) >= view.limit
