"""Describes the plan of `cluster test`, for the confirmation in the CLI and in the task launcher."""

from collections.abc import Sequence

from console.model.component import Role
from console.model.view import Mode
from console.suites.topology import summarize_topology
from console.util.formatting import join_words

from .plan import PlannedScenario
from .results import ClusterReport
from .scenarios import DOMAIN_TYPE_BY_SCOPE, TARGET_ROLE_BY_SCOPE, Scenario, Scope


def list_facts(report: ClusterReport) -> list[tuple[str, str]]:
    """Return labeled sentences on the cluster, the workload and the pass criteria."""
    name = f"{report.project} (simulated)" if report.mode == Mode.SIMULATED else report.project
    facts = [
        ("Cluster", f"{name}: {summarize_topology(report.servers)}"),
        ("Workload", f"{report.workload}, and a consistency check on its own test data"),
        ("Pass", f"service returns within {report.rto_s:g}s, also after the revert, and no write is lost"),
    ]
    if assumption := describe_assumption(report):
        facts.append(("Assumes", assumption))
    return facts + [("Warning", warning) for warning in report.warnings]


def describe_assumption(report: ClusterReport) -> str:
    """State the client timeout that the verdicts assume. Empty for RawKV, whose clients all have timeouts."""
    if not report.through_sql:
        return ""
    if report.client_timeout_s is None:
        return "SQL clients have no read timeout (--client-timeout sets one)"
    return f"SQL clients time out after {report.client_timeout_s:g}s (--client-timeout)"


def list_cautions(report: ClusterReport, plan: Sequence[PlannedScenario]) -> list[str]:
    """Return the risks that the user accepts by confirming the plan."""
    running = [each.scenario for each in plan if each.result is None]
    cautions = []
    if any(scenario.scope in DOMAIN_TYPE_BY_SCOPE for scenario in running):
        cautions.append("Host and zone scenarios may exceed safety.limit.")
        if report.may_use_virtual_ip and any(server.role == Role.TIPROXY.value for server in report.servers):
            cautions.append("A killed TiProxy server leaves any virtual IP on the host until the revert.")
    if any(scenario.command for scenario in running):
        cautions.append("The console cannot revert this command, and never stops it, even on Ctrl+C.")
        if report.mode == Mode.SIMULATED:
            cautions.append("The command really runs, but the test measures only the simulator.")
    return cautions


def describe_step(planned: PlannedScenario) -> str:
    if planned.result is not None:
        return f"{planned.result.verdict}: {planned.result.explanation}"
    if planned.scenario.command is not None:
        return f"run {planned.scenario.command.summary}"
    target = planned.target
    assert target is not None
    if planned.scenario.scope is Scope.EVERY_SERVER:
        return f"restart {target.title} one at a time, evicting leaders first"
    return f"{planned.scenario.kind} on {describe_role(planned.scenario)}"


def describe_role(scenario: Scenario) -> str:
    candidates = [domain for domain in scenario.domains if domain.title not in scenario.excluded]
    if len(candidates) == 1:
        return candidates[0].title
    role = TARGET_ROLE_BY_SCOPE[scenario.scope]
    if candidates and candidates[0].label:
        role = role.replace("zone", candidates[0].label)
    return f"{role}, except {join_words(sorted(scenario.excluded))}" if scenario.excluded else role
