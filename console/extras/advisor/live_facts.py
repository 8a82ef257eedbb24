"""Facts from the current view of the cluster and session, such as health, incidents and why injection is blocked."""

from __future__ import annotations

import re

from console.model.cluster import Probe, Store
from console.model.component import Role, natural_sort_key
from console.model.diagnosis import SuggestedAction, format_confidence
from console.model.fault import Injection
from console.model.health.cluster_level import Level, count_well, list_reasons
from console.model.health.component_health import (
    Condition,
    evaluate_components,
    evaluate_member,
    is_load_running,
    list_components,
)
from console.model.incident import Incident
from console.model.measures import MEASURES_BY_NAME, find_last_interval, measure_baseline_ops, measure_stores_p99_ms
from console.model.view import View
from console.util.formatting import pluralize

from . import key_names
from .fact import AdviceRequest, Fact, format_list, format_live_source

MOST_INCIDENTS = 3
MAX_REASONS = 5
NOTHING_INJECTED = "No active faults. `ctrl+r` reverts all faults at any time."
PERCENTILE_WORDS = r"\bp99\b|percentile"
DRILL_NOTICE = "In a drill, you diagnose the fault. Submit with `:answer KIND COMPONENT`."
FAULT_KEYS = {"f", "enter", "ctrl+r", "A"}  # a question that mentions one of these keys is about injection
_INJECTING_ACTIONS = {"inject", "experiments", "confirm"}


def _list_open(view: View) -> list[Incident]:
    return [i for i in view.incidents if i.ended is None and i.sure]


def describe_open_incidents(request: AdviceRequest) -> list[Fact]:
    """Return the open incidents with their diagnoses, or the state of the cluster if there is none."""
    view = request.view
    if request.sources.in_drill:
        return [Fact(DRILL_NOTICE, "drill"), *describe_cluster_state(request)]
    incidents = _list_open(view)
    named_components = set(request.question.components)
    matching_incidents = [i for i in incidents if set(i.components) & named_components]
    aside = (
        []
        if matching_incidents or not named_components
        else [
            Fact(
                f"No fault has been detected in {', '.join(sorted(named_components))} itself.",
                format_live_source("incidents"),
            ),
            *describe_components(request),
        ]
    )
    if lines := [_explain_incident(i, view) for i in (matching_incidents or incidents)[:MOST_INCIDENTS]]:
        return [*aside, *lines]
    ended_incidents = [i for i in view.incidents if i.ended is not None and i.sure]
    past = [_explain_incident(i, view) for i in ended_incidents[-1:]]
    return [*(aside or describe_cluster_state(request)), *past]


def describe_repair(request: AdviceRequest) -> list[Fact]:
    """Recommend an action and commands for each open incident, or report that none is open."""
    view = request.view
    if request.sources.in_drill:
        return [Fact(DRILL_NOTICE, "drill")]
    facts = []
    for incident in _list_open(view)[:MOST_INCIDENTS]:
        verdict = view.verdicts.get(incident.id)
        reverts = propose_reverts(view, incident.components)
        if verdict is None or verdict.is_over or not (verdict.action or reverts):
            facts.append(_explain_incident(incident, view))
            continue
        commands = "".join(f"\n\n    {c}" for c in verdict.commands[:3])
        action_text = _describe_own_fault(view, incident.components) if reverts else f"{verdict.action}{commands}"
        source = format_live_source(f"{incident.id}, rule-based")
        facts.append(Fact(f"{action_text}\n\nCause: **{verdict.fault} of {verdict.component}**.", source, reverts))
    if facts:
        return facts
    (state,) = describe_cluster_state(request)
    message = "No action is needed." if view.level is Level.GREEN else "No incident is open."
    return [Fact(f"{message} {state.text}", state.source)]


def describe_latest_incident(request: AdviceRequest) -> list[Fact]:
    """Return the latest incident without the recommended action."""
    if request.sources.in_drill:
        return [Fact(DRILL_NOTICE, "drill")]
    confirmed_incidents = [i for i in request.view.incidents if i.sure]
    still_open = [incident for incident in confirmed_incidents if incident.ended is None]
    newest = (still_open or confirmed_incidents)[-1:]
    return [_explain_incident(incident, request.view, with_action=False) for incident in newest]


def _explain_incident(incident: Incident, view: View, *, with_action: bool = True) -> Fact:
    """Return the diagnosis of an incident.

    Args:
        with_action: Include the recommended action.
    """
    verdict = view.verdicts.get(incident.id)
    name = incident.components[0] if len(incident.components) == 1 else ""
    proposals = [SuggestedAction(f"details {name}", "its container and its log")] if name else []
    if verdict is None:
        findings_text = "; ".join(f.text for f in incident.findings[:3])
        return Fact(f"**{incident.component}**: {findings_text}.", format_live_source(incident.id), tuple(proposals))
    confidence = format_confidence(verdict.confidence)
    text = f"{verdict.narrative}\n\nRule-based diagnosis: **{verdict.fault} of {verdict.component}** ({confidence})."
    reverts = propose_reverts(view, incident.components)
    if reverts and not verdict.is_over:
        text += f"\n\n{_describe_own_fault(view, incident.components)}"
    elif with_action and not verdict.is_over and verdict.action:
        commands = "".join(f"\n\n    {c}" for c in verdict.commands[:3])
        text += f"\n\nWhat to do: {verdict.action}{commands}"
    if verdict.ambiguity is not None:
        proposals.append(
            SuggestedAction("decide", f"runs a read-only test that tells {' from '.join(verdict.ambiguity.between)}")
        )
    return Fact(
        text,
        format_live_source(f"{incident.id}, rule-based"),
        (*reverts, *proposals),
    )


def _describe_own_fault(view: View, components: tuple[str, ...]) -> str:
    """Explain that this console injected the components' fault, and when it ends."""
    ends = [_describe_end(i, view) for i in view.active if {t.service for t in i.targets} & set(components)]
    return f"This console injected it: `ctrl+r` reverts it. It {ends[-1]}."


def _describe_end(injection: Injection, view: View) -> str:
    """Return a phrase about when an injection ends, such as `expires in 20s`."""
    remaining_s = injection.expires_wall - view.wall
    if injection.state.stuck:
        return "failed to revert; try again"
    return f"expires in {remaining_s:.0f}s" if remaining_s > 0 else "is being reverted"


def propose_reverts(view: View, components: tuple[str, ...] = ()) -> tuple[SuggestedAction, ...]:
    """Suggest reverting this console's injections on the given components, or on all by default."""
    own_injections = [i for i in view.active if not components or {t.service for t in i.targets} & set(components)]
    return tuple(SuggestedAction(f"revert {i.id}", f"reverts {i.kind} on {i.component}") for i in own_injections)


def describe_cluster_state(request: AdviceRequest) -> list[Fact]:
    """Return the state of the cluster in one sentence."""
    view = request.view
    cluster = request.view.cluster
    parts = []
    for role, word in ((Role.STORE, "store"), (Role.PD, "PD member")):
        all_of = list_components(cluster, role)
        healthy_count = count_well(cluster, role)
        parts.append(
            f"{pluralize(len(all_of), word)}, health not yet known"
            if healthy_count is None
            else f"{healthy_count} of {pluralize(len(all_of), word)} healthy"
        )
    reasons = [] if request.sources.in_drill else list_reasons(cluster, view.incidents)
    unhealthy_text = f" Unhealthy: {'; '.join(reasons[:MAX_REASONS])}." if reasons else ""
    ops = MEASURES_BY_NAME["throughput"].read_cluster(cluster)
    load = "" if ops is None else f"; throughput is {ops:,.0f} ops/s"
    return [
        Fact(
            f"The cluster is {view.level.value}: {', '.join(parts)}{load}.{unhealthy_text}",
            format_live_source("health"),
        )
    ]


def describe_unknown_components(request: AdviceRequest) -> list[Fact]:
    """Report any store or PD member in the question that does not exist in this cluster."""
    if request.cluster_view is None or not request.view.cluster.stores:
        return []
    known_names = {name.lower() for name in request.question.components}
    unknown = [w for w in request.question.words if re.fullmatch(r"(tikv|pd)-?\d+", w) and w not in known_names]
    return (
        [Fact(f"This cluster has no {' and no '.join(unknown)}.", format_live_source("components"))] if unknown else []
    )


def describe_components(request: AdviceRequest) -> list[Fact]:
    """Return the state of each named component, with its open incidents."""
    named_components = request.question.components[:4]
    open_incidents = (
        [] if request.sources.in_drill else [i for i in request.view.incidents if i.ended is None and i.sure]
    )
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
        f"**{name}**: {'; '.join(lines) or 'no data is available'}.",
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
        return [Fact(f"No PD leader is known; members: {', '.join(followers) or 'none'}.", format_live_source("PD"))]
    return [
        Fact(
            f"**{cluster.leader}** is the PD leader; {'follower' if len(followers) == 1 else 'followers'}: "
            f"{', '.join(followers) or 'none'}.",
            format_live_source("PD"),
            (SuggestedAction(f"details {cluster.leader}"),),
        )
    ]


def describe_stores(request: AdviceRequest) -> list[Fact]:
    """Return one line for each store, and name the one with the most leaders."""
    cluster = request.view.cluster
    healths = evaluate_components(cluster, Role.STORE)
    lost_stores = [h.name for h in healths if h.condition is Condition.LOST]
    leaders_by_store = {
        n: s.pd.leaders for n, s in cluster.stores.items() if s.pd is not None and s.pd.leaders is not None
    }
    store_lines = [
        f"{h.name}: {h.condition.label}, {h.why}; leads {leaders_by_store.get(h.name, '?')} "
        f"regions{_format_cpu(h.name, request)}"
        for h in healths
    ]
    lost_text = f"down: {', '.join(lost_stores)}" if lost_stores else "none down"
    message = f"{pluralize(len(healths), 'store')}, {lost_text}."
    if leaders_by_store and max(leaders_by_store.values()) > min(leaders_by_store.values()):
        most_leading = min(
            (n for n in leaders_by_store if leaders_by_store[n] == max(leaders_by_store.values())), key=natural_sort_key
        )
        message += f" {most_leading} has the most leaders."
    elif len(leaders_by_store) > 1:
        message += " All lead the same number of regions."
    return [Fact(f"{message}\n\n{format_list(store_lines)}", format_live_source("stores"))]


def describe_versions(request: AdviceRequest) -> list[Fact]:
    """List the running versions and images, as reported by PD and the platform."""
    cluster = request.view.cluster
    found = list[str]()
    for name in sorted({*cluster.stores, *cluster.instances}, key=natural_sort_key):
        store = cluster.stores.get(name)
        box = cluster.instances.get(name)
        facts = (
            [f"version {store.pd.version}"] if store is not None and store.pd is not None and store.pd.version else []
        )
        if box is not None and box.image:
            facts.append(f"image {box.image}")
        if facts:
            found.append(f"{name}: {', '.join(facts)}")
    return [Fact(format_list(found) or "The running versions are unknown.", format_live_source("PD and the platform"))]


def describe_regions(request: AdviceRequest) -> list[Fact]:
    """Return the number of regions, and how many have problems."""
    regions = request.view.cluster.regions
    if regions.total is None:
        return [Fact("PD has not reported the number of regions.", format_live_source("regions"))]
    problem_counts = [f"{n} {kind}" for kind, n in sorted(regions.counts.items()) if n]
    replica_text = (
        f"with problems: {', '.join(problem_counts)}" if problem_counts else "PD reports all as fully replicated"
    )
    if not (lost_replicas := _describe_lost_replicas(request)):
        return [Fact(f"{pluralize(regions.total, 'region')}; {replica_text}.", format_live_source("regions"))]
    pd_text = f"PD, which lags, reports {', '.join(problem_counts) or 'no problems'}"
    return [Fact(f"{pluralize(regions.total, 'region')}. {lost_replicas}. {pd_text}.", format_live_source("regions"))]


def _describe_lost_replicas(request: AdviceRequest) -> str:
    """Describe how many regions have a replica on each down store. Empty if there are none, or in a drill."""
    cluster = request.view.cluster
    lost_stores = [h.name for h in evaluate_components(cluster, Role.STORE) if h.condition is Condition.LOST]
    regions_by_store = {
        n: pd.regions for n in lost_stores if n in cluster.stores and (pd := cluster.stores[n].pd) and pd.regions
    }
    parts = (f"{count:,} are missing a replica on {name}, which is down" for name, count in regions_by_store.items())
    return "" if request.sources.in_drill else "; ".join(parts)


def describe_data_safety(request: AdviceRequest) -> list[Fact]:
    """Describe replica health, and note that only the consistency check detects data loss."""
    if request.cluster_view is None:
        return []
    (regions,) = describe_regions(request)
    limit = "Only the consistency check detects data loss; press `C` to start it."
    return [Fact(f"Now: {regions.text} {limit}", regions.source)]


def describe_load(request: AdviceRequest) -> list[Fact]:
    """Describe the current client throughput, latency and error rate, and the baseline throughput."""
    cluster = request.view.cluster
    now = {name: MEASURES_BY_NAME[name].read_cluster(cluster) for name in ("throughput", "latency", "errors")}
    if now["throughput"] is None:
        off = is_load_running(cluster) is False
        reason = "the workload is off" if off else "no client has reported yet"
        return [
            Fact(
                f"No throughput data: {reason}.",
                format_live_source("clients"),
                (SuggestedAction("load"),) if off else (),
            )
        ]
    baseline = measure_baseline_ops(cluster)
    message = f"Throughput is {now['throughput']:,.0f} ops/s"
    if baseline is not None:
        message += f" (baseline {baseline:,.0f})"
    if now["latency"] is not None:
        message += f", mean latency {now['latency']:.1f}ms"
    if now["errors"] is not None:
        message += f", {now['errors']:.1f}% errors"
    last = find_last_interval(cluster)
    if (stores_p99 := measure_stores_p99_ms(cluster)) is not None:
        message += f"; current store-side p99 is {stores_p99:.1f}ms across reads and writes"
    elif request.question.has_match(PERCENTILE_WORDS):
        message += "; current store-side p99 is unavailable"
    if last is not None and last.p99_us is not None:
        message += f"; p99 since the client started is {last.p99_us / 1000:.1f}ms"
    switch = (SuggestedAction("load", "starts or stops it"),) if request.question.has_match(r"\bload\b") else ()
    return [Fact(f"{message}.", format_live_source("clients"), switch)]


def describe_injections(request: AdviceRequest) -> list[Fact]:
    """Return the active injections of this console, and how to revert them."""
    if request.sources.has_secret or request.sources.in_drill:
        return [Fact("The injected fault is hidden until it ends. `ctrl+r` reverts everything.", "game")]
    view = request.view
    if not view.active:
        source = format_live_source("injections")
        if _list_open(view):
            return [Fact("This console has no active faults.", source), *describe_repair(request)]
        return [Fact(NOTHING_INJECTED, source)]
    injection_lines = [f"{i.kind} on {i.component} {_describe_end(i, view)} (id {i.id})" for i in view.active]
    return [
        Fact(
            f"This console injected a fault; `ctrl+r` reverts it immediately:\n\n{format_list(injection_lines)}",
            format_live_source("injections"),
            propose_reverts(view),
        )
    ]


def describe_block(request: AdviceRequest) -> list[Fact]:
    """Explain what currently blocks injection and how to fix it, or else report the last refusal."""
    named_keys = key_names.find_named_keys(request.question.text)
    facts = (
        [] if FAULT_KEYS.intersection(named_keys) else [fact for key in named_keys[:1] for fact in _describe_key(key)]
    )
    if request.cluster_view is None:
        return facts
    reasons = _list_blocks(request.view, is_secret=request.sources.has_secret or request.sources.in_drill)
    is_view_only = request.view.read_only or request.view.playback is not None
    if facts and not is_view_only and not _INJECTING_ACTIONS & key_names.find_actions(named_keys[0]):
        return facts  # the guard only affects keys that inject
    if reasons or facts:
        return [*(Fact(text, format_live_source("console"), proposals) for text, proposals in reasons), *facts]
    refusals = [e.refusal for e in request.view.timeline if e.refusal]
    last = f" The last refusal: {refusals[-1]}." if refusals else ""
    text = (
        f"Nothing blocks injections now: the console is armed.{last} Press `f` on the dashboard; `esc` returns there "
        "from any other screen."
    )
    return [Fact(text, format_live_source("console"))]


def _describe_key(name: str) -> list[Fact]:
    """Return where a key works and what it does there."""
    key_rows = key_names.describe_key(name)
    lines = (
        [f"`{name}` works only here:", "", *(f"- {text}" for text in key_rows)]
        if key_rows
        else [f"`{name}` does nothing."]
    )
    return [Fact("\n".join(lines), key_names.KEYS_PAGE)]


def _list_blocks(view: View, *, is_secret: bool) -> list[tuple[str, tuple[SuggestedAction, ...]]]:
    """Return the first reason that injection is blocked, checked in the same order as the guard.

    Args:
        is_secret: Whether the active faults must stay hidden.
    """
    if view.playback is not None:
        return [("This is a recording, so faults cannot be injected.", ())]
    if view.read_only:
        reason = f" {view.read_only_reason}" if view.read_only_reason else ""
        return [
            (f"The console is read-only, so `f` and all other keys that change the cluster are disabled.{reason}", ())
        ]
    if view.disarmed:
        text = (
            f"The console is disarmed, so injection is blocked: {view.disarmed}. The kill switch `ctrl+r` disarms it "
            "after reverting all faults. Press `A` and give a reason to re-enable `f`."
        )
        return [(text, (SuggestedAction("arm", "allows faults again, with a reason"),))]
    if view.journal:
        return [(f"Injection is blocked because the journal is not writable: {view.journal}.", ())]
    targets = {t.service for i in view.active for t in i.targets}
    if len(targets) >= view.limit > 0 and targets:
        busy = "A hidden fault" if is_secret else ", ".join(f"{i.kind} on {i.component}" for i in view.active)
        text = (
            f"Still active: {busy}. The limit is {pluralize(view.limit, 'target')}: revert it, or raise `limit` under "
            "`[safety]` in the config file."
        )
        return [(text, () if is_secret else propose_reverts(view))]
    if view.level is Level.BLIND:
        return [("Injection is blocked while the console cannot observe the cluster.", ())]
    return []
