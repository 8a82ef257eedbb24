"""Waits until a command has observed enough of the cluster, and builds the errors for when it cannot."""

from collections.abc import Callable
from typing import Protocol

from console.model.component import SERVER_ROLES
from console.model.exit_codes import ExitCode
from console.model.observation import Reach
from console.model.sql.app_traffic import MAX_ROUND_AGE_S
from console.model.sql.sql_evidence import WINDOW_S, SqlMetric
from console.model.vocabulary import Symptom
from console.util.safe_output import clean_line
lazy from console.model.clients.traffic_source import has_tidb
lazy from console.model.cluster import Cluster
lazy from console.model.health.cluster_level import describe_console_delay, has_fresh_answers, is_console_delayed
lazy from console.model.health.component_health import evaluate_components, list_silent, list_unreachable
lazy from console.model.health.membership import has_votes, is_leftover
lazy from console.model.health.reachability import Reachability
lazy from console.model.view import View
lazy from console.monitor.impact.apps.app_state import AppState, evaluate_app
lazy from console.session.live import Session

from .common import CommandError

MAX_JUDGING_S = 5.0  # A symptom seen by only one source is confirmed after 3.5s.
MAX_SQL_VERDICT_S = 15.0  # enough to confirm an outage
EVALUATION_PERIOD_S = 1.2  # Within this time, new evidence reaches the diagnosis.
LAST_CONFIG = "slow"  # The last part of PD's config to be fetched, after the region checks.
DETECTION_S = 0.75  # When idle, the detectors run twice a second.
SETTLED_S = 4.0  # After this long, startup work no longer delays a session.
_MAX_NAMED_STORES = 3  # In an error message.
_MAX_NAMED_SOURCES = 2


class Observer(Protocol):
    """An object that observes a cluster: a session, or the one-shot injector used by short commands."""

    @property
    def cluster(self) -> Cluster: ...
    @property
    def has_instances(self) -> bool: ...
    def is_probed(self, component: str) -> bool: ...
    async def wait_until(self, condition: Callable[[], bool], seconds: float) -> bool: ...


async def wait_until_observed(
    session: Observer, timeout_s: float = 15.0, *, trusts_healthy_startup: bool = False
) -> bool:
    """Wait until the platform, PD and the stores have all reported their state. Returns False on timeout.

    Args:
        trusts_healthy_startup: Accept data collected while the console is still busy starting up, if it shows that all
            components are healthy. Such data is otherwise considered unreliable.
    """

    def is_healthy(cluster: Cluster) -> bool:
        components = []
        for role in SERVER_ROLES:
            components += evaluate_components(cluster, role)
        return all(health.well for health in components)

    def is_reliable(cluster: Cluster) -> bool:
        if not is_console_delayed(cluster):
            return True
        # The console is busy during startup, so do not trust its first data or an unresponsive port until it has
        # settled.
        if cluster.t >= SETTLED_S and has_fresh_answers(cluster) and not list_silent(cluster):
            return True
        return trusts_healthy_startup and is_healthy(cluster)

    def is_observed() -> bool:
        cluster = session.cluster
        if not is_reliable(cluster):
            return False
        has_health_list = any(member.health for member in cluster.members.values())  # Any one member is enough.
        has_pd_data = cluster.stores and cluster.leader and has_health_list
        if not has_pd_data or _list_unobserved_stores(session):
            return False
        return not session.has_instances or bool(cluster.instances)

    return await session.wait_until(is_observed, timeout_s)


async def wait_until_evaluated(session: Session, timeout_s: float = MAX_JUDGING_S) -> None:
    """Wait until PD has reported its config and region checks, and every incident is confirmed or over."""
    complete_at: float | None = None  # When PD's data became complete.

    def is_evaluated() -> bool:
        nonlocal complete_at
        view = session.view()
        if complete_at is None:
            if view.cluster.regions.total is None or LAST_CONFIG not in view.cluster.config:
                return False
            complete_at = view.now
        have_detectors_run = view.now - complete_at >= DETECTION_S
        return have_detectors_run and all(
            incident.is_confirmed or incident.ended is not None for incident in view.incidents
        )

    await session.wait_until(is_evaluated, timeout_s)


async def wait_for_reachability(session: Observer, timeout_s: float) -> None:
    """Wait until each unresponsive server is known to be down, or unreachable only from this host."""
    await session.wait_until(lambda: not list_unreachable(session.cluster, Reachability.UNDECIDED), timeout_s)


async def wait_for_sql_verdict(session: Session, timeout_s: float = MAX_SQL_VERDICT_S) -> None:
    """On a cluster with TiDB, wait until the SQL path and its apps look healthy, or an incident is explained."""

    def is_decided() -> bool:
        cluster = session.cluster
        sql = cluster.sql
        if not has_tidb(cluster) and not sql.rounds:
            return not session.sql_monitor.endpoint or cluster.t > SETTLED_S
        outage = cluster.workload.outages.current
        if outage is not None and outage.is_ongoing and not outage.is_confirmed and not session.diagnosed:
            return False
        for each in session.diagnosed:
            if each.diagnosis.sql is not None:
                return sql.inspection is not None and cluster.t - sql.inspection.t > EVALUATION_PERIOD_S
        if session.sql_monitor.endpoint and (not sql.rounds or sql.rounds[-1].has_failed):
            return False
        scrapes = [server.metrics for server in cluster.sql_servers.values() if server.metrics is not None]
        if not scrapes:
            return cluster.t > SETTLED_S
        if sql.samples and cluster.t - sql.samples[0].t > WINDOW_S + 2 * EVALUATION_PERIOD_S:
            return True
        has_had_errors = any(each.values.get(SqlMetric.ERRORS) for each in scrapes)
        if has_had_errors and not sql.samples:
            return False
        has_errors = any(sample.increases.get(SqlMetric.ERRORS) for sample in sql.samples)
        return not has_errors and not any(each.values.get(SqlMetric.IN_FLIGHT) for each in scrapes)

    # These are separate waits, because one routine error during the second would prolong the first by seconds.
    await session.wait_until(is_decided, min(timeout_s, MAX_SQL_VERDICT_S))
    await session.wait_until(lambda: not _are_apps_pending(session), min(timeout_s, MAX_SQL_VERDICT_S))
    if session.cluster.apps.list_down():
        await session.wait_until(is_decided, min(timeout_s, MAX_JUDGING_S))


def _are_apps_pending(session: Session) -> bool:
    """Return whether the first count of the SQL apps is due, or an app's attempts fail and no incident reports it."""
    cluster = session.cluster
    apps = cluster.apps
    if cluster.sql.login_problem or apps.latest.problem:
        return False
    if apps.counted_at < 0:
        has_login = any(not each.has_failed for each in cluster.sql.rounds[-1:]) or apps.latest.poll_s > 0
        return has_login and cluster.t < MAX_ROUND_AGE_S
    if any(name not in apps.loads for name in apps.latest.suspects):
        return True
    states = {evaluate_app(cluster, name) for name in apps.loads}
    symptoms = (finding.symptom for each in session.diagnosed for finding in each.incident.findings)
    return AppState.UNDECIDED in states or (AppState.DOWN in states and Symptom.APP_DOWN not in symptoms)


def check_answered(view: View) -> None:
    """Raise CommandError if no part of the cluster has responded."""
    cluster = view.cluster
    if cluster.stores or cluster.instances:
        return
    for name in cluster.members:
        if any(probe.reach.answered for probe in cluster.get_probes(name).values()):
            return
    reason = "; ".join(list_source_errors(cluster)) or "no stores or containers"
    raise CommandError(clean_line(f"no cluster data received ({reason})", 600), ExitCode.UNREACHABLE)


def list_source_errors(cluster: Cluster) -> list[str]:
    """Return the error of each failing observation source."""
    return [clean_line(source.error, 300) for source in cluster.sources.values() if not source.ok and source.error]


def _list_unobserved_stores(session: Observer) -> list[str]:
    """List the stores that PD has not reported yet, or whose status port has not been probed."""
    cluster = session.cluster
    names = []
    for name, store in cluster.stores.items():
        if not has_votes(store.pd) or is_leftover(cluster, name):
            continue
        has_no_probe_result = cluster.get_port_probe(name).reach is Reach.UNKNOWN
        if store.pd is None or (has_no_probe_result and session.is_probed(name)):
            names.append(name)
    return names


def build_unobserved_failure(session: Observer) -> CommandError:
    """Build the error for a cluster that cannot be observed because the host is overloaded or a source is failing."""
    cluster = session.cluster
    problems = list(cluster.platform_notes)
    if unobserved_stores := _list_unobserved_stores(session):
        problems.append(f"no data yet from {', '.join(unobserved_stores[:_MAX_NAMED_STORES])}")
    failing_sources = [source for source in cluster.sources.values() if not source.ok and source.error]
    problems += [f"{source.name}: {source.error}" for source in failing_sources[:_MAX_NAMED_SOURCES]]
    reason = describe_console_delay(cluster) or "; ".join(problems) or "some components have not responded yet"
    message = f"monitoring is unavailable, and fault injection requires it ({reason})"
    return CommandError(clean_line(message, 600), ExitCode.UNREACHABLE)
