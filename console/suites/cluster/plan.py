"""Plans `cluster test`: decides whether each scenario runs, is skipped, or fails based on the topology alone."""

import re
from collections.abc import Sequence

from msgspec import Struct

from console.experiments.runs.harness import RunHarness
from console.faults.lab import Lab
from console.faults.safety.single_points import list_servers_beside
from console.faults.safety.sites import list_all_site_levels, list_site_levels
from console.faults.safety.sql_redundancy import find_lost_sql_tier
from console.model.checks import CheckResult, CheckStatus
from console.model.cluster import Cluster
from console.model.component import Role, format_names
from console.model.fault import Refusal, TransientRefusal
from console.model.health.quorum import Quorums, build_quorums
from console.model.injections.refusal_code import RefusalCode
from console.model.platform import PlatformError
from console.model.results.checklist import Skip
from console.model.results.scenario_text import OTHER_LOCATION_SUFFIX
from console.model.servers.domains import Domain, describe_ambiguity, normalize_domain_name
from console.model.servers.locations import apply_hierarchy
from console.model.servers.placement import Placement
from console.model.session.session_api import RefusedError
from console.suites.checks import DOCTOR_STEP, UNNAME_STEP, check_not_run, choose_skip
from console.util.structs import replace

from .results import ScenarioResult
from .scenarios import (
    ABSENCE_BY_SCOPE,
    DOMAIN_TYPE_BY_SCOPE,
    Scenario,
    ScenarioTarget,
    Scope,
    build_requests,
    estimate_duration_s,
    is_in_reach,
    list_all_targets,
    list_level,
    list_targets,
    name_location,
)

_NEXT_STEP_BY_ROLE = {
    Role.PD: "Run three or five PD members, spread so that no host or zone has a majority.",
    Role.STORE: "Label the stores, and set location-labels in PD. `chaos-console spof` lists what is exposed.",
}


class UnknownLocationError(ValueError):
    """No selected scenario has a host or site with the requested name."""


class PlannedScenario(Struct, frozen=True):
    """A scenario with its current target, and with its result if it will not run."""

    scenario: Scenario
    target: ScenarioTarget | None
    result: ScenarioResult | None = None
    out_of_reach: tuple[str, ...] = ()  # The titles of the other targets that the platform cannot control.

    @property
    def estimate_s(self) -> float:
        """The duration of one passing run, or 0 if it will not run."""
        if self.result is not None or self.target is None:
            return 0.0
        return estimate_duration_s(self.scenario, self.target)


async def plan_test(
    harness: RunHarness, scenarios: Sequence[Scenario], duration_s: float, location: str = ""
) -> list[PlannedScenario]:
    """Plan the scenarios for a healthy cluster, without changing anything.

    Args:
        location: The host or site to take down, such as `west` or `dc=west`.

    Raises:
        UnknownLocationError: There is no such location, or its name is ambiguous.
        RefusedError: A safety rule forbids the test.
        PlatformError: The cluster cannot be read.
    """
    lab = harness.actor.lab
    placement = await lab.wait_for("PD").retry(lambda: _read_placement(lab))
    peers = await lab.wait_for("PD").retry(lab.pd_queries.read_region_peers)
    instances = await lab.wait_for("the server list").retry(lab.list_instances)
    quorums = build_quorums(harness.session.cluster, placement, peers, instances)
    cluster = apply_hierarchy(harness.session.cluster, placement)
    sites = [tuple(level) for level in list_site_levels(cluster, placement)]
    if location:  # It may name a level that has the same stores as another one.
        sites += (tuple(level) for level in list_all_site_levels(cluster, placement))
    plan = []
    domains = list[Domain]()
    for scenario in scenarios:
        if scenario.scope in DOMAIN_TYPE_BY_SCOPE:
            levels = sites if scenario.scope is Scope.ZONE and sites else [list_level(scenario, cluster)]
            domains += (domain for level in levels for domain in level)
            plan += await _plan_locations(harness, _list_variants(scenario, levels, location), quorums, duration_s)
        elif scenario.command is not None:
            plan.append(PlannedScenario(scenario, next(iter(list_targets(scenario, cluster)), None)))
        else:
            plan.append(await _plan_scenario(harness, scenario, quorums, duration_s))
    if location and not any(_is_named(domain, location) for domain in domains):
        raise UnknownLocationError(_describe_unknown_location(location, domains))
    return plan


def list_reach_warnings(plan: Sequence[PlannedScenario]) -> list[str]:
    """Return a warning that names the targets that the running scenarios cannot choose, if there are any."""
    locations_first = sorted(plan, key=lambda each: each.scenario.scope not in DOMAIN_TYPE_BY_SCOPE)
    titles = list(dict.fromkeys(title for each in locations_first for title in each.out_of_reach))
    return [f"{_describe_out_of_reach(titles)}, and will be skipped"] if titles else []


def _describe_out_of_reach(titles: Sequence[str]) -> str:
    return f"{format_names(titles)} {'is' if len(titles) == 1 else 'are'} out of reach"


async def _read_placement(lab: Lab) -> Placement:
    """Raises PlatformError if PD does not respond, because a plan from the defaults would miss sites and rules."""
    placement = await lab.pd_queries.read_placement()
    if placement.is_stale or not placement.stores:
        raise PlatformError(placement.doubt or "failed to read the store list from PD", retryable=True)
    return placement


def _describe_unknown_location(location: str, domains: Sequence[Domain]) -> str:
    name = re.sub(r"^\w+[=: ]", "", location)
    names = [domain.name for domain in domains]
    if ambiguity := describe_ambiguity(name, names):
        return f"{location}: {ambiguity}"
    known = ", ".join(dict.fromkeys(name_location(domain) for domain in domains)) or "none"
    return f"no selected scenario has the location {location!r} (available: {known})"


def _is_named(domain: Domain, location: str) -> bool:
    label = domain.label or domain.type
    name = re.sub(rf"^{re.escape(label)}[=: ]", "", location.lower())
    return domain.name.lower() in (name, normalize_domain_name(domain.type, name))


def _list_variants(scenario: Scenario, levels: list[tuple[Domain, ...]], location: str) -> list[Scenario]:
    """Return the scenario for each level, or only for the named location."""
    for level in levels:
        others = frozenset(domain.title for domain in level if not _is_named(domain, location))
        if len(others) < len(level):
            return [replace(scenario, domains=level, excluded=others)]
    return [replace(scenario, domains=level) for level in levels]


async def _plan_locations(
    harness: RunHarness, variants: list[Scenario], quorums: Quorums, duration_s: float
) -> list[PlannedScenario]:
    """Plan the widest level. If one of its locations cannot be lost, add a run on the widest that can."""
    widest = await _plan_scenario(harness, variants[0], quorums, duration_s)
    if widest.result is None or widest.result.skip:
        return [widest]
    for variant in variants:
        excluded = set(variant.excluded)
        for target in list_all_targets(variant, harness.session.cluster):
            if await _find_design_failure(harness, variant, [target], quorums, duration_s):
                excluded.add(target.title)
        if len(excluded) < len(variant.domains):
            other = replace(
                variant,
                name=variant.name + OTHER_LOCATION_SUFFIX,
                excluded=frozenset(excluded),
            )
            return [widest, await _plan_scenario(harness, other, quorums, duration_s)]
    return [widest]


async def _plan_scenario(
    harness: RunHarness, scenario: Scenario, quorums: Quorums, duration_s: float
) -> PlannedScenario:
    cluster = harness.session.cluster
    targets = list_all_targets(scenario, cluster)
    if not targets:
        return _skip(scenario, Skip.NOT_APPLICABLE, ABSENCE_BY_SCOPE[scenario.scope])

    may_corrupt = any(each.kind == scenario.kind and each.may_corrupt_data for each in harness.actor.faults)
    if may_corrupt and not scenario.is_named:
        return _skip(scenario, Skip.NOT_APPLICABLE, "it can corrupt data on this platform, so it runs only with --only")
    # The cluster must survive the loss of any target, not just the one that the test would pick.
    groups = _split_restart(scenario, targets)
    if failure := await _find_design_failure(harness, scenario, groups, quorums, duration_s):
        return failure

    out_of_reach = tuple(
        sorted(_name_fully(each, cluster) for each in targets if not is_in_reach(each.servers, cluster))
    )
    targets = [target for target in targets if is_in_reach(target.servers, cluster)]
    if not targets:
        next_step = "Run the test from the namespace, project or inventory that has those servers."
        return _skip(scenario, Skip.UNAVAILABLE, _describe_out_of_reach(out_of_reach), next_step)

    refusal = await _preview(harness, scenario, targets[0], duration_s)
    if refusal is None or refusal.code is RefusalCode.QUORUM:  # Lagging replicas may catch up before the run.
        return PlannedScenario(scenario, targets[0], out_of_reach=out_of_reach)
    skip = choose_skip(refusal)
    if skip is Skip.REFUSED:  # This stops the whole test.
        raise RefusedError(f"{refusal.code}: {refusal.reason}")
    return _skip(scenario, skip, refusal.reason, DOCTOR_STEP if skip is Skip.UNAVAILABLE else "")


def _name_fully(target: ScenarioTarget, cluster: Cluster) -> str:
    """Return a target's title, or a store's address. A store without an instance has only a guessed name."""
    store = cluster.stores.get(target.title)
    return store.pd.address if store and store.pd else target.title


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
        return _decide(scenario, target, CheckStatus.FAIL, explanation, _NEXT_STEP_BY_ROLE[loss.role])

    return None if scenario.scope is Scope.EVERY_SERVER else _find_sql_loss(harness, scenario, targets)


def _find_sql_loss(harness: RunHarness, scenario: Scenario, targets: list[ScenarioTarget]) -> PlannedScenario | None:
    cluster = harness.session.cluster
    for target in targets:
        if product := find_lost_sql_tier(target.servers, cluster):
            relation = "is the only" if target.title in target.servers else "holds every"
            explanation = (
                f"Not run, because SQL clients could not fail over: {target.title} {relation} {product} server."
            )
            next_step = f"Run {product} servers in at least two locations, behind a load balancer with health checks."
            return _decide(scenario, target, CheckStatus.FAIL, explanation, next_step)

    # The fault would spare an unmanaged proxy, and the user's clients may know other addresses.
    address = harness.settings.sql.address
    beside = list_servers_beside(address, cluster)
    for target in targets:
        if beside and beside.issubset(target.servers) and scenario.scope in DOMAIN_TYPE_BY_SCOPE:
            explanation = f"Not run: losing {target.title} would also take down the SQL endpoint {address}."
            next_step = "Run proxies in two locations behind a virtual IP or load balancer, and pass that as --sql."
            return _decide(scenario, target, CheckStatus.UNKNOWN, explanation, next_step)
    return None


async def _preview(
    harness: RunHarness, scenario: Scenario, target: ScenarioTarget, duration_s: float
) -> Refusal | None:
    request = build_requests(scenario, target, duration_s)[0]
    refusal = (await harness.session.operations.wait_for_preview(request)).refusal
    if isinstance(refusal, TransientRefusal):  # It proves neither a missing feature nor a design failure.
        raise RefusedError(f"{refusal.code}: {refusal.reason}")
    return refusal


def _decide(
    scenario: Scenario, target: ScenarioTarget, status: CheckStatus, explanation: str, next_step: str
) -> PlannedScenario:
    check = CheckResult("topology-survives", status, explanation, next_step, label="not run", is_final=True)
    result = ScenarioResult(
        name=scenario.name, checks=(check,), target=target.title, location=target.location, servers=target.servers
    )
    return PlannedScenario(scenario, target, result)


def _skip(scenario: Scenario, skip: Skip, reason: str, next_step: str = "") -> PlannedScenario:
    explanation = f"Not {'applicable' if skip is Skip.NOT_APPLICABLE else 'run'}: {reason}."
    if scenario.is_named and skip is Skip.NOT_APPLICABLE:
        skip, next_step = Skip.UNAVAILABLE, UNNAME_STEP
    result = ScenarioResult(name=scenario.name, checks=(check_not_run(explanation, next_step),), skip=skip)
    return PlannedScenario(scenario, None, result)
