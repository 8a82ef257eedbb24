"""Plans an injection: reads the cluster state, checks the request with the guard, and builds the revert plan.

An `undo` is a revert plan. `kind.spec` is the catalog entry of a fault type, and an `InjectionSpec` describes one
injection of it.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple

from msgspec import Struct

from console.model.builtin_load import LOAD_COMPONENT
from console.model.cluster import Cluster
from console.model.component import SERVER_ROLES, Role
from console.model.domains import DomainType
from console.model.fault import (
    DOMAIN,
    FAR_SIDE,
    Availability,
    Effect,
    Injection,
    InjectionRequest,
    InjectionState,
    Preview,
    Refusal,
    Target,
    TransientRefusal,
)
from console.model.fault_catalogue import FAULTS
from console.model.health.component_health import list_unconfirmed
from console.model.locations import apply_hierarchy, map_locations
from console.model.measures import describe_load
from console.model.placement import RegionPeers
from console.model.platform import PlatformError
from console.model.refusal_code import RefusalCode
from console.model.vocabulary import FaultType
from console.observe.instance_facts import InstanceFacts
from console.storage import StorageError
from console.storage.leases import read_boot_clock, read_boot_id
from console.tikv.cluster_identity import request_cluster_id
from console.tikv.names import HOTTEST_STORE, PLACE_PATTERN
from console.util.structs import replace

from . import guard, revert_procedure
from .builtin_load import BUILTIN_LOAD_KINDS, BuiltinLoadKind, find_builtin_load
from .expected_clients import predict_client_impact
from .expected_effect import predict_effect, read_use
from .foreign_faults import build_markers, describe_conflict, list_resources, list_risks, read_claims, select_claims
from .guard import GuardInput
from .kind import PREVIEW_ID, FaultKind, InjectionSpec, SettingsUndo, Undo
from .lab import Lab
from .lab_control import LabControl
from .log_limit import LOG_LIMIT, describe_log_limit, plan_log_limit
from .markers import Marker
from .pd.down_time import DOWN_TIME, describe_down_time, plan_down_time
from .pd.slow_store_eviction import WARNING, plan_release
from .pd_queries import SHARED_RESPONSE_S, RegionHolders
from .platform import get_platform
from .store_status import read_reserve
from .target_selection import SelectorError, find_selected_domain, parse_region, select_sides, select_targets

CALL_AFTER_GRACE_S = 20.0  # time to kill the process, restart it and observe the restart
REPLICA_WAIT_S = 10.0  # for a silent server's next probe, and for replicas, which often lag while PD rebalances
_SETTINGS_KEYS = SettingsUndo.__optional_keys__  # all keys of `SettingsUndo`, since none is required
_OVERRIDABLE_REFUSALS = (RefusalCode.BLAST_RADIUS, RefusalCode.QUORUM)

ClusterReader = Callable[[], tuple[Cluster, float]]  # returns the latest observed cluster state and the current time


class InjectionPlan(Struct, frozen=True):
    """An allowed request, with one injection for each target."""

    injections: list[Injection]
    guard_input: GuardInput  # what the guard allowed
    exceeded_limit: int | None = None  # the blast radius limit, if the user confirmed exceeding it
    markers: Sequence[Marker] = ()


class _SelectorLookup(NamedTuple):
    """What PD reports for a selector. At most one field is set, and most selectors need neither."""

    region_holders: RegionHolders | None = None
    hottest_store: str | None = None


class _Selection(NamedTuple):
    targets: list[InstanceFacts]
    far_side: list[InstanceFacts]  # the other side of a two-sided partition


class _PlannedTarget(NamedTuple):
    injection_id: str
    target: InstanceFacts
    undo: Mapping[str, Any]  # the revert plan


class InjectionPlanner:
    """Evaluates injection requests for an `Actor` without changing the cluster."""

    def __init__(self, control: LabControl) -> None:
        self._control = control
        self._lab = control.lab
        seed = control.policy.seed
        self._seed = seed if seed is not None else random.getrandbits(32)
        self._request_count = 0
        self._platform = get_platform(self._lab)
        self._kinds = self._platform.kinds

    async def preview(self, request: InjectionRequest, read_cluster: ClusterReader) -> Preview:
        """Return what the request would do and whether the guard allows it. Raises PlatformError."""
        kind = self._choose_kind(request)
        if kind is None:
            return build_refused_preview(request.kind, self._refuse_unknown_kind(request.kind))
        try:
            guard_input = await self._read_settled_input(kind, request, read_cluster)
        except SelectorError as error:
            refused = build_refused_preview(request.kind, Refusal(RefusalCode.BAD_SELECTOR, str(error)))
            return replace(refused, mechanism=kind.spec.mechanism, signature=kind.spec.signature)

        targets = guard_input.targets
        undos: list[Undo] = []
        refusal = guard.find_refusal(guard_input)
        if refusal is None:
            injection_spec = _build_injection_spec(PREVIEW_ID, guard_input)
            try:
                settings_undo = await self._plan_settings_undo(guard_input)
                undos = [
                    await kind.plan(self._lab.at_host(target.host), target, injection_spec) | settings_undo
                    for target in targets
                ]
            except PlatformError as error:
                refusal = _refuse_failed_plan(error)

        revert_steps = _describe_revert_steps(kind, undos, targets)
        target_names = [target.service for target in targets]
        if undos:
            kind = kind.get_planned_variant(undos[0])
        mechanism = kind.spec.mechanism
        if far_side := ", ".join(instance.service for instance in guard_input.far_side):
            mechanism += f": {far_side}"
        effect = await self._predict_effect(guard_input) if refusal is None else Effect()
        confirmed = guard.assume_confirmed(guard_input)
        is_over_limit = refusal is not None and refusal.code == RefusalCode.BLAST_RADIUS
        refusal_if_confirmed = guard.find_refusal(confirmed) if is_over_limit else None
        is_predictable = refusal is None or refusal.code in _OVERRIDABLE_REFUSALS
        return Preview(
            kind=request.kind,
            targets=tuple(_freeze_target(target) for target in targets),
            mechanism=mechanism,
            signature=kind.predict_signs(guard_input.cluster, target_names, guard_input.params),
            quorum=guard.describe_quorum_effect(confirmed if is_over_limit else guard_input),
            expires_s=_choose_lifetime_s(guard_input),
            undo=revert_steps,
            refusal=refusal,
            current_load=describe_load(guard_input.cluster, target_names),
            effect=effect,
            client_impact=predict_client_impact(guard_input, effect) if is_predictable else "",
            domain=guard_input.domain,
            unlocated=_list_unlocated(guard_input),
            needs_confirmation=is_over_limit and refusal_if_confirmed is None,
            faulted=confirmed.alongside,
            refusal_if_confirmed=refusal_if_confirmed,
        )

    def _choose_kind(self, request: InjectionRequest) -> FaultKind[Any, Any] | None:
        """Return the fault implementation from the platform, or from the built-in workload if that is the target."""
        is_for_builtin_load = request.selector.strip() == LOAD_COMPONENT or request.kind not in self._kinds
        if is_for_builtin_load and request.kind in BUILTIN_LOAD_KINDS and find_builtin_load(self._lab) is not None:
            return BUILTIN_LOAD_KINDS[request.kind]
        kind = self._kinds.get(request.kind)
        if kind is not None and PLACE_PATTERN.fullmatch(request.selector.strip()):
            return kind.get_domain_variant()
        return kind

    async def _predict_effect(self, guard_input: GuardInput) -> Effect:
        """Predict the fault's effect. If any target is not expected to be affected, return the prediction for it.

        Raises PlatformError.
        """
        stores = sum(c.role is Role.STORE for c in guard_input.instances)
        if guard_input.fault.kind == FaultType.SHUFFLE_REGION and stores <= guard_input.placement.fewest_voters:
            return Effect(f"No effect expected: each of the {stores} stores holds every region.", has_impact=False)
        cuts_one_link = len(guard_input.targets) == 1 and len(guard_input.far_side) == 1
        if cuts_one_link and stores > 2 and guard_input.targets[0].role is Role.STORE:
            return Effect(
                "Usually no symptoms: both sides reach the other stores, so every region keeps quorum.",
                has_impact=False,
            )
        effects = []
        for target in guard_input.targets:
            cores = None
            if guard_input.fault.kind == FaultType.CPU_STRESS:
                cores = await self._lab.at_host(target.host).count_cores()
            use = read_use(guard_input.cluster, target.service, cores)
            if guard_input.fault.kind == FaultType.DISK_FULL and target.role is Role.STORE:
                use = replace(use, reserve_bytes=await read_reserve(self._lab, target))
            effects.append(predict_effect(guard_input.fault, guard_input.params, use))
        # False sorts before True, so an unaffected target comes first.
        return min(effects, key=lambda effect: effect.has_impact, default=Effect())

    def end_request(self) -> None:
        """Let the next request select other random targets. Until then, each plan has those of the preview."""
        self._request_count += 1

    async def plan(self, request: InjectionRequest, read_cluster: ClusterReader) -> InjectionPlan | Refusal:
        """Return the injections to write to the journal, or a refusal."""
        kind = self._choose_kind(request)
        if kind is None:
            return self._refuse_unknown_kind(request.kind)
        try:
            await self._control.refresh()
            await self._close_removed()
            guard_input = await self._read_settled_input(kind, request, read_cluster)
        except SelectorError as error:
            return Refusal(RefusalCode.BAD_SELECTOR, str(error))
        except (PlatformError, StorageError) as error:
            return refuse_unchecked(error, "failed to read cluster state, so nothing was injected: ")
        refusal = guard.find_refusal(guard_input)
        if refusal is not None:
            return refusal
        try:
            settings_undo = await self._plan_settings_undo(guard_input)
            planned_targets = [
                await self._plan_target(kind, guard_input, target, settings_undo) for target in guard_input.targets
            ]
        except PlatformError as error:
            return _refuse_failed_plan(error)
        # Planning can take seconds per remote target. Timestamp the injections afterward so they group as one fault.
        injections = [self._build_injection(guard_input, planned) for planned in planned_targets]
        exceeded_limit = guard_input.limit if guard.is_over_limit(guard_input) else None
        markers = build_markers(
            self._lab, guard_input.fault, injections, guard_input.targets, is_secret=request.is_secret
        )
        return InjectionPlan(injections, guard_input, exceeded_limit=exceeded_limit, markers=markers)

    async def check_again(
        self, plan: InjectionPlan, earlier: Sequence[Marker], read_cluster: ClusterReader
    ) -> Refusal | None:
        """Repeat the guard once a plan is marked, with the latest observations. Raises StorageError.

        Args:
            earlier: The markers that came first, from any data directory. Later requests will count this one.
        """
        journal = self._control.journal
        claims = await select_claims(self._lab, journal, earlier)
        own_ids = {injection.id for injection in plan.injections}
        earlier_ids = {marker.id for marker in earlier}
        others = [each for each in await journal.list_live() if each.id not in own_ids]
        live = [each for each in others if each.id in earlier_ids or each.state is not InjectionState.INTENT]

        async def read_guard_input() -> GuardInput:
            return self._add_latest_state(replace(plan.guard_input, live=live), claims, *read_cluster())

        return guard.find_refusal(await _wait_until_settled(read_guard_input))

    def _add_latest_state(
        self, guard_input: GuardInput, claims: Sequence[Marker], cluster: Cluster, now: float
    ) -> GuardInput:
        resources = list_resources(guard_input.fault, guard_input.params, guard_input.targets)
        return replace(
            guard_input,
            cluster=apply_hierarchy(cluster, guard_input.placement),
            now=now,
            silent=list_unconfirmed(cluster, self._control.is_probed),
            foreign_conflict=describe_conflict(self._lab, claims, resources),
            foreign_risks=list_risks(self._lab, claims, guard_input.instances),
        )

    async def _plan_settings_undo(self, guard_input: GuardInput) -> SettingsUndo:
        """Return the part of the revert plan that all targets share: the cluster settings to restore."""
        targets = guard_input.targets
        down_time_undo = await plan_down_time(
            self._lab, targets, guard_input.params.get(DOWN_TIME, 0), guard_input.live
        )
        log_limit_undo = await plan_log_limit(
            self._lab, targets, guard_input.params.get(LOG_LIMIT, 0), guard_input.live
        )
        return down_time_undo | log_limit_undo

    def _refuse_unknown_kind(self, kind: str) -> Refusal:
        if kind in FAULTS:
            reason = self._platform.missing[kind]
            return Refusal(RefusalCode.UNAVAILABLE, f"{kind} is unavailable: {reason}")
        return Refusal(
            RefusalCode.UNKNOWN_KIND, f"unknown fault type {kind!r}; available: {', '.join(sorted(self._kinds))}"
        )

    async def _close_removed(self) -> None:
        """Close stuck injections whose instance was removed. Otherwise, they would block all new injections."""
        stuck = [i for i in self._control.live if i.state.stuck]
        for closed_injection in await revert_procedure.close_removed(self._lab, self._control.journal, stuck):
            self._control.registry.put(closed_injection)

    async def _read_settled_input(
        self, kind: FaultKind[Any, Any], request: InjectionRequest, read_cluster: ClusterReader
    ) -> GuardInput:
        return await _wait_until_settled(lambda: self._read_guard_input(kind, request, *read_cluster()))

    async def _read_guard_input(
        self, kind: FaultKind[Any, Any], request: InjectionRequest, cluster: Cluster, now: float
    ) -> GuardInput:
        """Read the cluster state and select the targets. Raises SelectorError, PlatformError or StorageError."""
        control = self._control
        # A preview and the injection after it use the same seed, so the previewed targets are the ones injected.
        rng = random.Random(f"{self._seed}:{self._request_count}")
        # Read these first. Otherwise, the limit of a foreign fault that is just ending could pass for the original.
        claims = await read_claims(self._lab, control.journal, kind.spec, is_read_only=bool(control.read_only))
        lab_instances, lookup, general_availability, live, placement = await asyncio.gather(
            self._lab.list_instances(),
            self._look_up_selector(request.selector),
            control.check_availability(request.kind),
            control.journal.list_live(),
            self._lab.pd_queries.read_placement(),
        )

        located_cluster = apply_hierarchy(cluster, placement)
        is_builtin_load = isinstance(kind, BuiltinLoadKind)
        instances = self._substitute_builtin_load(lab_instances) if is_builtin_load else lab_instances
        if request.servers:
            targets = [each for each in instances if each.service in request.servers and each.role in kind.spec.targets]
            far_side = list[InstanceFacts]()
            domain = request.selector
        else:
            targets, far_side = _resolve_selector(kind, request, instances, located_cluster, lookup, rng)
            domain = "" if far_side else find_selected_domain(request.selector, targets, instances, located_cluster)
        if is_builtin_load:
            availability = general_availability
        else:
            availability = await self._check_on_target_hosts(kind, request, targets, general_availability)

        if request.exceed_limit and targets and not domain and not request.alongside:
            raise SelectorError("--exceed-limit applies only to one host or zone, as in zone:a or host:b")

        fault = kind.spec
        defaults = {parameter.name: parameter.default for parameter in fault.params}
        duration_s = request.duration_s
        if duration_s is None:
            duration_s = kind.choose_duration(targets)
        removes_store = fault.risks_target(request.params) and any(target.role is Role.STORE for target in targets)
        guard_input = GuardInput(
            fault=fault,
            params={**defaults, **request.params},
            duration_s=duration_s,
            targets=targets,
            selector=request.selector,
            instances=instances,
            cluster=cluster,
            live=live,
            availability=availability,
            limit=await self._choose_limit(request, len(instances)),
            read_only=control.read_only,
            disarmed=control.disarmed,
            unwritable=control.db.unwritable or control.db.untrusted,
            allow_quorum_loss=request.allow_quorum_loss,
            missing_permission=self._lab.missing_permission,
            placement=placement,
            peers=await self._lab.pd_queries.read_region_peers() if removes_store else RegionPeers(),
            far_side=far_side,
            domain=domain,
            exceed_limit=request.exceed_limit and request.limit is None,
            alongside=request.alongside,
            specs={name: each.spec for name, each in self._kinds.items()},
        )
        return self._add_latest_state(guard_input, claims, cluster, now)

    def _substitute_builtin_load(self, instances: Sequence[InstanceFacts]) -> list[InstanceFacts]:
        """Return the instances with the built-in workload in place of the lab's load generators."""
        substituted = [instance for instance in instances if instance.role is not Role.LOAD]
        builtin_load = find_builtin_load(self._lab)
        if builtin_load is not None:
            substituted.append(builtin_load)
        return substituted

    async def _check_on_target_hosts(
        self,
        kind: FaultKind[Any, Any],
        request: InjectionRequest,
        targets: Sequence[InstanceFacts],
        availability: Availability,
    ) -> Availability:
        """Return whether the fault is available for these specific targets, given its availability in the lab.

        In a multi-host lab, the targets' hosts are checked. If a different implementation is used because the request
        targets a whole host or zone, that implementation is checked too.
        """
        if len(self._lab.hosts) > 1 and targets:  # capabilities can differ between hosts
            availability = await self._control.check_availability(request.kind, {t.host for t in targets})
        if availability.ok and kind is not self._kinds[request.kind]:  # `_choose_kind` chose the variant
            return await _check_variant(kind, self._lab, targets)
        return availability

    async def _choose_limit(self, request: InjectionRequest, instance_count: int) -> int:
        """Return the blast radius that the guard enforces for a request. Raises PlatformError."""
        limit = self._control.policy.limit
        if request.whole_cluster and await self._lab.find_scratch() is not None:
            limit = instance_count
        return limit if request.limit is None else min(limit, request.limit)

    async def _look_up_selector(self, selector: str) -> _SelectorLookup:
        """Resolve a region or hottest-store selector through PD. Raises PlatformError."""
        if selector.strip() == HOTTEST_STORE:
            return _SelectorLookup(hottest_store=await self._lab.pd_queries.find_hottest_store())
        region = parse_region(selector)
        if region is None:
            return _SelectorLookup()
        return _SelectorLookup(region_holders=await self._lab.pd_queries.find_region_stores(region))

    async def _plan_target(
        self, kind: FaultKind[Any, Any], guard_input: GuardInput, target: InstanceFacts, settings_undo: SettingsUndo
    ) -> _PlannedTarget:
        """Create an injection ID and a revert plan for one target. Raises PlatformError."""
        injection_spec = _build_injection_spec(self._lab.create_id(), guard_input)
        fault_undo = await kind.plan(self._lab.at_host(target.host), target, injection_spec)
        undo = {**fault_undo, **settings_undo}
        if kind.slows_store and target.role is not Role.PD:
            undo.update(await plan_release(self._lab))

        # A revert that writes to the cluster must be able to tell whether it is still the same cluster.
        restores_settings = any(key in undo for key in _SETTINGS_KEYS)
        if kind.writes_to_cluster or restores_settings:
            undo["cluster_id"] = await request_cluster_id(self._lab.pd)

        if guard_input.far_side:
            undo[FAR_SIDE] = [instance.service for instance in guard_input.far_side]
        if guard_input.domain:
            undo[DOMAIN] = guard_input.domain
        return _PlannedTarget(injection_spec.id, target, undo)

    def _build_injection(self, guard_input: GuardInput, planned: _PlannedTarget) -> Injection:
        wall = self._lab.read_wall()
        lifetime_s = _choose_lifetime_s(guard_input)
        return Injection(
            id=planned.injection_id,
            lab=self._lab.id,
            kind=guard_input.fault.kind,
            targets=(_freeze_target(planned.target),),
            params=guard_input.params,
            began_wall=wall,
            expires_wall=wall + lifetime_s,
            owner=self._control.policy.owner,
            boot=read_boot_id(),
            expires_boot=read_boot_clock() + lifetime_s,
            undo=planned.undo,
        )


async def _wait_until_settled(read_guard_input: Callable[[], Awaitable[GuardInput]]) -> GuardInput:
    """Read the guard input, retrying for up to `REPLICA_WAIT_S` while the request may be allowed soon."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + REPLICA_WAIT_S
    guard_input = await read_guard_input()
    while guard.may_be_allowed_soon(guard_input) and loop.time() < deadline:
        await asyncio.sleep(SHARED_RESPONSE_S)
        guard_input = await read_guard_input()
    return guard_input


def _refuse_failed_plan(error: PlatformError) -> Refusal:
    """Return the refusal for a planning error. A target that did not respond may still support the fault."""
    return refuse_unchecked(error) if error.retryable else Refusal(RefusalCode.NOT_HERE, str(error))


def refuse_unchecked(error: PlatformError | StorageError, prefix: str = "") -> Refusal:
    """Return the refusal for a request that could not be checked."""
    refusal_type = TransientRefusal if isinstance(error, PlatformError) and error.retryable else Refusal
    return refusal_type(RefusalCode.CANNOT_CHECK, f"{prefix}{error}")


def build_refused_preview(kind: str, refusal: Refusal) -> Preview:
    """Return the preview of a request that was refused before any target was selected."""
    return Preview(
        kind=kind, targets=(), mechanism="", signature="", quorum="", expires_s=0.0, undo="", refusal=refusal
    )


def _resolve_selector(
    kind: FaultKind[Any, Any],
    request: InjectionRequest,
    instances: Sequence[InstanceFacts],
    cluster: Cluster,
    lookup: _SelectorLookup,
    rng: random.Random,
) -> _Selection:
    """Return the instances that the request's selector matches. Raises SelectorError."""
    select = partial(
        select_targets,
        instances=instances,
        cluster=cluster,
        roles=kind.spec.targets,
        rng=rng,
        region_holders=lookup.region_holders,
        hottest_store=lookup.hottest_store,
    )
    if request.kind == FaultType.CUT_BETWEEN:
        targets, far_side = select_sides(request.selector, instances, select)
        return _Selection(targets, far_side)
    targets = select(request.selector)
    if kind.spec.one_by_one:  # This is TiUP's order, in which PD leadership moves only once.
        targets = sorted(targets, key=lambda each: (list(Role).index(each.role), each.service == cluster.leader))
    return _Selection(targets, far_side=[])


def _describe_revert_steps(kind: FaultKind[Any, Any], undos: Sequence[Undo], targets: Sequence[InstanceFacts]) -> str:
    steps = []
    for undo in undos:
        steps += [
            kind.get_planned_variant(undo).describe_revert(undo),
            *describe_down_time(undo),
            *describe_log_limit(undo),
        ]
    if kind.slows_store and any(t.role is not Role.PD for t in targets):
        steps.append(WARNING)
    return "; ".join(dict.fromkeys(steps))  # Deduplicate steps shared by several targets.


def _choose_lifetime_s(guard_input: GuardInput) -> float:
    """Return the number of seconds until an injection expires.

    For a one-shot fault, such as a restart, this is at least the shutdown grace period plus `CALL_AFTER_GRACE_S`. An
    earlier expiry could not interrupt the restart, and would cause a slow shutdown to be reported as a failure.
    """
    if guard_input.fault.momentary and not guard_input.fault.one_by_one:
        return max(guard_input.duration_s, guard_input.params.get("grace", 0.0) + CALL_AFTER_GRACE_S)
    return guard_input.duration_s


def _build_injection_spec(injection_id: str, guard_input: GuardInput) -> InjectionSpec:
    return InjectionSpec(
        injection_id,
        guard_input.params,
        guard_input.duration_s,
        others=guard_input.instances,
        far_side=guard_input.far_side,
        targets=guard_input.targets,
        domain=guard_input.domain,
    )


async def _check_variant(kind: FaultKind[Any, Any], lab: Lab, targets: Sequence[InstanceFacts]) -> Availability:
    """Return whether the host or zone variant of a fault is available on every target's host."""
    for host in sorted({target.host for target in targets}):
        availability = await kind.check_availability(lab.at_host(host))
        if not availability.ok:
            return availability
    return Availability(ok=True)


def _list_unlocated(guard_input: GuardInput) -> tuple[str, ...]:
    """Return the servers whose host or zone is unknown, if the request targets a host or zone."""
    if not guard_input.domain:
        return ()
    domain_type = DomainType(guard_input.domain.partition(":")[0])
    locations = map_locations(domain_type, guard_input.instances, guard_input.cluster)
    servers = (each.service for each in guard_input.instances if each.role in SERVER_ROLES)
    return tuple(name for name in servers if name not in locations)


def _freeze_target(target: InstanceFacts) -> Target:
    return Target(target.service, target.id, target.name, target.started_at)
