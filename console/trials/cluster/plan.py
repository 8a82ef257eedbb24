"""Plans `cluster test`: decides whether each scenario runs, is skipped, or fails based on the topology alone."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from console.experiments.runs.harness import RunHarness
from console.model.cluster import Cluster
from console.model.component import Role
from console.model.fault import Refusal
from console.model.health.membership import list_components
from console.model.health.quorum import Quorums, build_quorums
from console.model.refusal_code import RefusalCode
from console.model.session_api import RefusedError

from .results import ScenarioResult, ScenarioVerdict
from .scenarios import ABSENCE_BY_SCOPE, Scenario, ScenarioTarget, Scope, build_requests, list_targets

# Refusals that mean the platform cannot inject this fault. Any other refusal stops the whole test.
_UNSUPPORTED_CODES = (RefusalCode.UNAVAILABLE, RefusalCode.NOT_HERE, RefusalCode.SHARED_NETWORK)
_NEXT_STEP_BY_ROLE = {
    Role.PD: "Run three or five PD members, spread so that no host or zone has a majority.",
    Role.STORE: "Label the stores, and set location-labels in PD. `chaos-console spof` lists what is exposed.",
    Role.TIDB: "Run TiDB servers in at least two locations, behind a proxy with health checks.",
}


class PlannedScenario(Struct, frozen=True):
    """A scenario with its current target, and with its result if it will not run."""

    scenario: Scenario
    target: ScenarioTarget | None
    result: ScenarioResult | None = None


async def plan_test(harness: RunHarness, scenarios: Sequence[Scenario], duration_s: float) -> list[PlannedScenario]:
    """Plan the scenarios for a healthy cluster, without changing anything.

    Raises:
        RefusedError: A safety rule forbids the test.
        PlatformError: The cluster cannot be read.
    """
    lab = harness.actor.lab
    placement = await lab.pd_queries.read_placement()
    peers = await lab.pd_queries.read_region_peers()
    quorums = build_quorums(harness.session.cluster, placement, peers, await lab.list_instances())
    return [await _plan_scenario(harness, scenario, quorums, duration_s) for scenario in scenarios]


async def _plan_scenario(
    harness: RunHarness, scenario: Scenario, quorums: Quorums, duration_s: float
) -> PlannedScenario:
    cluster = harness.session.cluster
    targets = list_targets(scenario, cluster)
    if not targets:
        return _decide(scenario, None, ScenarioVerdict.SKIP, f"Not applicable: {ABSENCE_BY_SCOPE[scenario.scope]}.")

    # The cluster must survive the loss of any target, not just the one that the test would pick.
    groups = _split_restart(scenario, targets)
    if failure := await _find_design_failure(harness, scenario, groups, quorums, duration_s):
        return failure

    refusal = await _preview(harness, scenario, targets[0], duration_s)
    if refusal is None or refusal.code is RefusalCode.QUORUM:  # Lagging replicas may catch up before the run.
        return PlannedScenario(scenario, targets[0])
    if refusal.code in _UNSUPPORTED_CODES:
        explanation = f"Not run: {refusal.reason}."
        next_step = "Run `chaos-console doctor` to see what this fault requires."
        return _decide(scenario, None, ScenarioVerdict.SKIP, explanation, next_step, is_untestable=True)
    raise RefusedError(f"{refusal.code}: {refusal.reason}")


def _split_restart(scenario: Scenario, targets: list[ScenarioTarget]) -> list[ScenarioTarget]:
    """Return the groups of servers that are down together. A rolling restart has one group per server."""
    if scenario.scope is Scope.EVERY_SERVER:
        return [ScenarioTarget(name, name, (name,)) for name in targets[0].servers]
    return targets


async def _find_design_failure(
    harness: RunHarness, scenario: Scenario, targets: list[ScenarioTarget], quorums: Quorums, duration_s: float
) -> PlannedScenario | None:
    """Return a failure if losing any one target would make the cluster unavailable. The scenario is then not run."""
    pd_losses = []
    other_losses = []
    for target in targets:
        for loss in quorums.find_losses(target.servers):
            if loss.role is Role.PD:
                pd_losses.append((target, loss))
            else:
                other_losses.append((target, loss))

    for target, loss in (*pd_losses, *other_losses):  # PD comes first, because losing it stops every region.
        if loss.held_count <= loss.tolerance:
            # The target alone does not break quorum, but other voters are currently unavailable. They may only be
            # lagging, so fail only if the guard also refuses.
            refusal = await _preview(harness, scenario, target, duration_s)
            if refusal is None or refusal.code is not RefusalCode.QUORUM:
                continue
        explanation = f"Not run, because it would lose quorum: {loss.describe(target.title)}."
        return _decide(scenario, target, ScenarioVerdict.FAIL, explanation, _NEXT_STEP_BY_ROLE[loss.role])

    for target in targets:
        reason = _describe_sql_loss(target, harness.session.cluster)
        if reason and scenario.scope is not Scope.EVERY_SERVER:
            explanation = f"Not run, because SQL clients could not fail over: {reason}."
            return _decide(scenario, target, ScenarioVerdict.FAIL, explanation, _NEXT_STEP_BY_ROLE[Role.TIDB])
    return None


def _describe_sql_loss(target: ScenarioTarget, cluster: Cluster) -> str:
    servers = set(list_components(cluster, Role.TIDB))
    if not servers or not servers.issubset(target.servers):
        return ""
    if target.title in servers:
        return f"{target.title} is the only TiDB server"
    return f"{target.title} holds every TiDB server"


async def _preview(
    harness: RunHarness, scenario: Scenario, target: ScenarioTarget, duration_s: float
) -> Refusal | None:
    request = build_requests(scenario, target, duration_s)[0]
    return (await harness.session.operations.preview(request)).refusal


def _decide(
    scenario: Scenario,
    target: ScenarioTarget | None,
    verdict: ScenarioVerdict,
    explanation: str,
    next_step: str = "",
    *,
    is_untestable: bool = False,
) -> PlannedScenario:
    result = ScenarioResult(
        name=scenario.name,
        title=scenario.title,
        verdict=verdict,
        explanation=explanation,
        next_step=next_step,
        target=target.title if target else "",
        servers=target.servers if target else (),
        is_untestable=is_untestable,
    )
    return PlannedScenario(scenario, target, result)
