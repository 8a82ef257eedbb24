"""The `status` and `services` commands, which print the current state of the cluster and of the integrations."""

import asyncio
import time
from collections.abc import Mapping
from typing import Any

import click
from msgspec import to_builtins

from console.cli.observation import (
    MAX_JUDGING_S,
    check_answered,
    list_source_errors,
    wait_for_reachability,
    wait_for_sql_verdict,
    wait_until_evaluated,
    wait_until_observed,
)
from console.cli.options.cluster_options import build_options, cluster_options
from console.cli.options.option_groups import ClusterArgs
from console.cli.options.quantities import Seconds
from console.cli.output.plain_output import emit_json, print_table
from console.cli.output.unattended import replace_lost_watchdogs
from console.cli.output.wrapped_text import wrap_text
from console.cli.running import run_async, run_session
from console.experiments.criteria import take_sample
from console.model.component import PLAIN_ROLES, Role, natural_sort_key
from console.model.exit_codes import ExitCode
from console.model.health.cluster_level import (
    Level,
    describe_console_delay,
    is_cluster_unreachable,
    list_open,
    list_reasons,
)
from console.model.health.component_health import (
    ComponentHealth,
    Condition,
    evaluate_components,
    evaluate_member,
    evaluate_store,
)
from console.model.health.health_problems import list_notes
from console.model.incidents.incident import Incident
from console.model.observation import Reach
from console.model.servers.state import Store
from console.model.session.listed_rows import ServiceState
from console.model.sql.app_traffic import MAX_ROUND_AGE_S
from console.model.sql.error_codes import describe_error_codes, sum_error_codes
from console.model.view import View
from console.monitor.impact.apps.app_state import AppState, evaluate_app, measure_downtime
from console.monitor.impact.cluster_status import build_cluster_status
from console.monitor.observe.supervised_source import HealthReporter
from console.session.service_checks import ServiceChecks
from console.storage.audit_log.audit import AuditTrail
from console.storage.database import open_database
from console.util.formatting import format_outage
from console.util.own_process import describe_operator
from console.util.structs import replace
lazy from console.session.live import Session
lazy from console.session.options import Options

HOST_WAIT_S = 10.0  # A frozen host is detected only when its first request times out.
_WORKLOAD_WAIT_S = 30.0  # A client may report only every 10s, and a rate needs two reports.


@click.command()
@click.option("--json", "as_json", is_flag=True, help="Print a JSON list.")
def services(as_json: bool) -> int:
    """Check the configured services. Reports up, down or not configured for Prometheus, Grafana, Loki, Traefik,
    Vault, chat, email, GitHub and the model.

    Exit 1 if a configured service does not respond.
    """
    options = build_options(read_only=True)
    statuses = run_async(ServiceChecks(options.settings, options.home).check_all())
    if as_json:
        emit_json([to_builtins(service) for service in statuses])
    else:
        rows = []
        for service in statuses:
            duration = "" if service.for_s is None else f"{service.for_s:.0f}s"
            rows.append((service.name, service.standing.label, duration, service.detail))
        print_table(rows, ("service", "state", "for", "details"))
    is_any_down = any(service.standing is ServiceState.DOWN for service in statuses)
    return ExitCode.CHECK_FAILED if is_any_down else ExitCode.OK


@click.command()
@cluster_options
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
@click.option("--workload", is_flag=True, help="Also wait for client throughput (up to 30s).")
@click.option("--wait", "seconds", type=Seconds(0.5, 120), default=6.0, help="Timeout for cluster responses.")
@click.option(
    "--for",
    "least_s",
    type=Seconds(0, 600),
    default=0.0,
    help="Observe for this long first, to catch intermittent problems.",
)
@click.option("--retry-login", is_flag=True, help="Try a SQL login again that was rejected in an earlier run.")
def status(
    as_json: bool, workload: bool, seconds: float, least_s: float, retry_login: bool, cluster_args: ClusterArgs
) -> int:
    """Show cluster status. Exit 0: healthy, 1: degraded, 5: unreachable."""
    options = replace(build_options(cluster_args, read_only=True, record=False), checks_database=False)
    if retry_login:
        options = replace(options, should_retry_login=True)
        run_async(_audit_login_retry(options))
    has_overdue_fault = replace_lost_watchdogs() and not options.sim  # first, because the session takes it over
    view, complete = run_async(_observe_cluster(options, least_s, seconds, workload))
    check_answered(view)
    if as_json:
        emit_json(to_data(view))
    else:
        _print_status(view)
    if is_cluster_unreachable(view.cluster):
        return ExitCode.UNREACHABLE
    return ExitCode.OK if complete and view.level is Level.GREEN and not has_overdue_fault else ExitCode.CHECK_FAILED


async def _audit_login_retry(options: Options) -> None:
    async with open_database(options.home) as db:
        await AuditTrail(db, describe_operator()).append("retry-login", {"sql": options.settings.sql.address})


async def _observe_cluster(options: Options, least_s: float, timeout_s: float, workload: bool) -> tuple[View, bool]:
    async with run_session(options, "status was shown") as session:
        await asyncio.sleep(least_s)
        deadline = time.monotonic() + timeout_s
        if complete := await wait_until_observed(session, timeout_s):
            await wait_until_evaluated(session, min(MAX_JUDGING_S, deadline - time.monotonic()))
        await _wait_for_hosts(session)
        await wait_for_sql_verdict(session, 2 * timeout_s)  # An endpoint is down after two timeouts.
        if workload:
            await session.wait_until(lambda: bool(session.view().cluster.workload.intervals), _WORKLOAD_WAIT_S)
        await wait_for_reachability(session, 3 * timeout_s)  # By default, long enough to miss a heartbeat.
        await session.wait_until(lambda: session.foreign_faults.has_result, timeout_s)
        return session.view(), complete


async def _wait_for_hosts(session: Session) -> None:
    """Wait until every host in a multi-host cluster has responded or failed, and report the rest as failed."""
    if session.actor is None:
        return
    lab = session.actor.lab

    def list_pending() -> list[str]:
        return [host for host in lab.hosts if host and lab.name_host_source(host) not in session.cluster.sources]

    def is_silent(host: str) -> bool:
        cluster = session.cluster
        probes = [cluster.get_port_probe(name) for name, each in cluster.instances.items() if each.host == host]
        return bool(probes) and all(probe.lost for probe in probes)

    await session.wait_until(lambda: all(map(is_silent, list_pending())), HOST_WAIT_S)
    for host in list_pending():
        health = HealthReporter(lab.name_host_source(host), session.feed, session.clock, HOST_WAIT_S)
        health.report_failure(f"{lab.describe_host(host)} did not respond in time")


def to_data(view: View) -> dict[str, Any]:
    """Return the cluster state as JSON-serializable data, with the same values as in the UI."""
    cluster = view.cluster
    member_names = sorted(cluster.members, key=natural_sort_key)
    store_names = sorted(_list_stores(view), key=natural_sort_key)
    data: dict[str, Any] = {
        "project": view.project,
        "mode": view.mode.value,
        "why_simulated": view.why_simulated or None,
        "level": view.level.value,
        "state": build_cluster_status(view).state.value,
        "pd": {"leader": cluster.leader, "members": {name: _describe_member(view, name) for name in member_names}},
        "stores": {name: _describe_store(view, name) for name in store_names},
    }
    if servers := _describe_plain_servers(view):
        data["servers"] = servers
    if app_names := sorted({*cluster.apps.loads, *cluster.apps.latest.unmeasured}):
        data["apps"] = {name: _describe_app(view, name) for name in app_names}

    intervals = cluster.workload.intervals
    latest_ops = intervals[-1].ops if intervals else None
    incidents = [_describe_incident(view, incident) for incident in view.incidents]
    injections = [
        {"id": injection.id, "kind": injection.kind, "target": injection.component, "state": injection.state.value}
        for injection in view.active
    ]
    return data | {
        "troubles": list_reasons(cluster, view.incidents),
        "notes": list_notes(cluster),
        "regions": {"total": cluster.regions.total, **dict(cluster.regions.counts)},
        "measured": _measure_cluster(view),
        "throughput": {"ops": latest_ops, "counted_by": cluster.workload.counted_by},
        "incidents": incidents,
        "injections": [*injections, *(fault.to_data() for fault in view.foreign_faults)],
        "injections_warning": _describe_unread_markers(view) or None,
        "disarmed": view.disarmed or None,
        "machine": describe_console_delay(view.cluster) or None,
    }


def _describe_unread_markers(view: View) -> str:
    return view.foreign_faults_doubt and f"other users' faults are unknown: {view.foreign_faults_doubt}"


def _describe_incident(view: View, incident: Incident) -> dict[str, Any]:
    data: dict[str, Any] = {"component": incident.component, "began_s": incident.began, "over_s": incident.ended}
    diagnosis = view.verdicts.get(incident.id)
    if diagnosis is not None and diagnosis.sql is not None:
        data |= {"fault": diagnosis.fault, "narrative": diagnosis.narrative, **diagnosis.describe_layer()}
    return data


def _measure_cluster(view: View) -> dict[str, Any]:
    sample = take_sample(view.cluster, view.now, "", (), view.level.value)
    names = ("ops", "latency_ms", "errors_percent", "coverage_percent", "stores", "members")
    return {name: getattr(sample, name) for name in names}


def _list_stores(view: View) -> set[str]:
    """Return the names of stores that are known to PD or a probe, or that have an instance."""
    instances = {name for name, instance in view.cluster.instances.items() if instance.role is Role.STORE}
    return instances | set(view.cluster.stores)


def _describe_instance(view: View, name: str) -> dict[str, Any]:
    instance = view.cluster.instances.get(name)
    if instance is None:
        return {"host": None, "zone": None, "container": None, "unhealthy": False}
    return {
        "host": instance.host or None,
        "zone": instance.zone or None,
        "container": instance.state,
        "unhealthy": instance.unhealthy,
    }


def _describe_plain_servers(view: View) -> dict[str, dict[str, Any]]:
    servers = {}
    for role in PLAIN_ROLES:
        for health in evaluate_components(view.cluster, role):
            servers[health.name] = {
                "role": role.value,
                **_describe_instance(view, health.name),
                "probe": view.cluster.get_port_probe(health.name).reach.value,
                **_describe_health(health),
            }
    return servers


def _describe_app(view: View, name: str) -> dict[str, Any]:
    cluster = view.cluster
    state = evaluate_app(cluster, name)
    data: dict[str, Any] = {"state": state.value, "down_s": None, "qps": None, "errors_by_code": None}
    if state is AppState.NOT_MEASURED:
        return data
    recent = [each for each in cluster.apps.loads[name].intervals if each.t >= cluster.t - MAX_ROUND_AGE_S]
    return data | {
        "down_s": round(measure_downtime(cluster, view.impact, name), 1) if state is AppState.DOWN else None,
        "qps": round(sum(each.count for each in recent) / sum(each.seconds for each in recent), 1),
        "errors_by_code": dict(sum_error_codes(each.error_codes for each in recent)),
    }


def _describe_member(view: View, name: str) -> dict[str, Any]:
    member = view.cluster.members[name]
    ping = view.cluster.get_probes(name).get("ping")
    return {
        **_describe_instance(view, name),
        "answers": ping.reach.value if ping else None,
        **_describe_health(evaluate_member(view.cluster, name)),
        "term": member.term,
        "leader": name == view.cluster.leader,
    }


def _describe_store(view: View, name: str) -> dict[str, Any]:
    pd = view.cluster.stores.get(name, Store(name)).pd
    heartbeat_age_s = None
    if pd and pd.beat_at is not None:
        heartbeat_age_s = round(max(0.0, view.cluster.t - pd.beat_at), 1)
    return {
        "id": pd.id if pd else None,
        "address": pd.address if pd else None,
        **_describe_instance(view, name),
        "probe": view.cluster.get_port_probe(name).reach.value,
        "pd": pd.state if pd else None,
        "engine": pd.engine if pd and pd.engine else None,
        **_describe_health(evaluate_store(view.cluster, name)),
        "heartbeat_age_s": heartbeat_age_s,
        "leaders": pd.leaders if pd else None,
        "regions": pd.regions if pd else None,
    }


def _format_place(component: Mapping[str, Any]) -> str:
    if component["zone"]:
        return f"{component['host']} ({component['zone']})"
    return component["host"] or "-"


def _format_instance(component: Mapping[str, Any]) -> str:
    state = component["container"] or "-"
    return f"{state}, unhealthy" if component["unhealthy"] else state


def _describe_health(health: ComponentHealth) -> dict[str, str]:
    return {"health": health.condition.value, "why": health.why}


def _print_status(view: View) -> None:
    data = to_data(view)
    health = f"{data['level']} ({build_cluster_status(view).state.summary})"
    click.echo(f"{data['project']}  {data['mode']}  {health}  PD leader {data['pd']['leader'] or 'unknown'}")
    _print_component_tables(view, data)
    _print_findings(view, data)
    _print_faults(view, data)


def _print_component_tables(view: View, data: Mapping[str, Any]) -> None:
    noun = view.cluster.traits.noun
    shows_hosts = any(instance.host for instance in view.cluster.instances.values())

    rows = [_build_member_row(name, member) for name, member in data["pd"]["members"].items()]
    _print_components(rows, ("pd", "host", noun, "answers", "term", "health"), shows_hosts)

    click.echo()
    rows = [_build_store_row(name, store) for name, store in data["stores"].items()]
    titles = ("store", "host", "id", noun, "probe", "pd", "heartbeat", "leaders", "regions", "health")
    _print_components(rows, titles, shows_hosts)

    if "servers" in data:
        click.echo()
        rows = [_build_server_row(name, server) for name, server in data["servers"].items()]
        _print_components(rows, ("server", "host", "role", noun, "probe", "health"), shows_hosts)

    if "apps" in data:
        click.echo()
        print_table(
            [_build_app_row(name, app) for name, app in data["apps"].items()], ("app", "state", "qps", "errors")
        )


def _build_app_row(name: str, app: dict[str, Any]) -> tuple[object, ...]:
    state = app["state"] if app["down_s"] is None else f"down for {format_outage(app['down_s'])}"
    errors = describe_error_codes(tuple((app["errors_by_code"] or {}).items()))
    return name, state, _format_optional(app["qps"]), errors or "-"


def _build_member_row(name: str, member: dict[str, Any]) -> tuple[object, ...]:
    reach = Reach.find_label(member["answers"] or "-")
    return name, _format_place(member), _format_instance(member), reach, member["term"] or "-", _format_health(member)


def _build_store_row(name: str, store: dict[str, Any]) -> tuple[object, ...]:
    return (
        name,
        _format_place(store),
        store["id"] or "-",
        _format_instance(store),
        Reach.find_label(store["probe"]),
        store["pd"] or "-",
        _format_optional(store["heartbeat_age_s"]),
        _format_optional(store["leaders"]),
        _format_optional(store["regions"]),
        _format_health(store),
    )


def _build_server_row(name: str, server: dict[str, Any]) -> tuple[object, ...]:
    reach = Reach.find_label(server["probe"])
    return name, _format_place(server), server["role"], _format_instance(server), reach, _format_health(server)


def _print_findings(view: View, data: Mapping[str, Any]) -> None:
    """Print the incidents, problems and notes, one per line."""
    incidents = [] if is_cluster_unreachable(view.cluster) else list_open(view.incidents)
    for incident in incidents:
        verdict = view.verdicts.get(incident.id)
        if verdict:
            click.echo(f"incident: {verdict.fault} on {verdict.component}")
            if verdict.sql is not None:
                click.echo(wrap_text(f"{verdict.narrative} {verdict.action}", "  "))
        else:
            click.echo(f"incident: unknown on {incident.component}")
    for text in data["troubles"]:
        click.echo(f"problem: {text}")
    for text in data["notes"]:
        click.echo(text)
    for error in list_source_errors(view.cluster):
        if not any(error in text for text in data["troubles"]):
            click.echo(f"no response: {error}")
    if data["machine"]:
        click.echo(data["machine"])


def _print_faults(view: View, data: Mapping[str, Any]) -> None:
    for injection in view.active:
        click.echo(f"injected: {injection.kind} on {injection.component} ({injection.id}, {injection.state.label})")
    for fault in view.foreign_faults:
        click.echo(f"fault: {fault.title} ({fault.id}), {fault.origin}")
    if data["injections_warning"]:
        click.echo(data["injections_warning"])
    if data["disarmed"]:
        click.echo(f"disarmed: {data['disarmed']}")


def _print_components(rows: list[tuple[object, ...]], titles: tuple[str, ...], shows_hosts: bool) -> None:
    """Print a table whose second column is the host, omitting that column unless `shows_hosts` is set."""
    if not shows_hosts:
        rows = [(name, *details) for name, _host, *details in rows]
        titles = (titles[0], *titles[2:])
    print_table(rows, titles)


def _format_health(row: dict[str, Any]) -> str:
    """Format a component's health, with the reason if it is unhealthy."""
    kind = f"{row['engine']}, " if row.get("engine") else ""
    if row["health"] == Condition.WELL:
        return f"{kind}healthy"
    word = "unhealthy" if row["health"] == Condition.ILL else Condition.find_label(row["health"])
    return f"{kind}{word}: {row['why']}"


def _format_optional(value: object) -> object:
    return "-" if value is None else value
