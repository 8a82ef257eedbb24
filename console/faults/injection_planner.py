"""Plans an injection: reads the cluster state, checks the request with the guard, and builds the revert plan."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple

from msgspec import Struct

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
    Preview,
    Refusal,
    Target,
)
from console.model.fault_catalogue import FAULTS
from console.model.locations import map_locations
from console.model.measures import describe_load
from console.model.own_load import LOAD_COMPONENT
from console.model.placement import RegionPeers
from console.model.platform import PlatformError
from console.model.refusal_code import RefusalCode
from console.model.vocabulary import FaultWord
from console.observe.instance_facts import InstanceFacts
from console.storage import StorageError
from console.storage.leases import read_boot_clock, read_boot_id
from console.tikv.cluster_identity import request_cluster_id
from console.tikv.names import HOTTEST_STORE, PLACE_PATTERN
from console.util.structs import replace

from . import guard, revert_procedure
from .expected_effect import predict_effect, read_use
from .guard import GuardInput
from .kind import FaultKind, InjectionSpec, SettingsUndo, Undo
from .lab import Lab
from .lab_control import LabControl
from .log_limit import LOG_LIMIT, describe_log_limit, plan_log_limit
from .own_load import OWN_LOAD_KINDS, OwnLoadKind, find_own_load
from .pd.down_time import DOWN_TIME, describe_down_time, plan_down_time
from .pd.slow_store_eviction import WARNING, plan_release
from .pd_queries import SHARED_RESPONSE_S, RegionHolders
from .platform import get_platform
from .target_selection import SelectorError, find_selected_domain, parse_region, select_sides, select_targets

CALL_AFTER_GRACE_S = 20.0  # time to kill the process, restart it and observe the restart
REPLICA_WAIT_S = 10.0  # how long to wait for lagging replicas, which are common while PD rebalances

ClusterReader = Callable[[], tuple[Cluster, float]]  # returns the latest observed cluster state and the current time


class InjectionPlan(Struct, frozen=True):
    """An allowed request, with one injection for each target."""

    injections: list[Injection]
    exceeded_limit: int | None = None  # the blast radius limit, if the user confirmed exceeding it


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
            situation = await self._wait_for_replicas(kind, request, read_cluster)
        except SelectorError as error:
            refused = build_refused_preview(request.kind, Refusal(RefusalCode.BAD_SELECTOR, str(error)))
            return replace(refused, mechanism=kind.spec.mechanism, signature=kind.spec.signature)

        targets = situation.targets
        undos: list[Undo] = []
        refusal = guard.find_refusal(situation)
        if refusal is None:
            spec = _build_spec("preview", situation)
            try:
                settings = await self._plan_settings(situation)
                undos = [await kind.plan(self._lab.at_host(target.host), target, spec) | settings for target in targets]
            except PlatformError as error:
                refusal = Refusal(RefusalCode.NOT_HERE, str(error))

        revert_steps = _describe_revert_steps(kind, undos, targets)
        target_names = [target.service for target in targets]
        mechanism = kind.spec.mechanism
        if far_side := ", ".join(instance.service for instance in situation.far_side):
            mechanism += f": {far_side}"
        return Preview(
            kind=request.kind,
            targets=tuple(_freeze_target(target) for target in targets),
            mechanism=mechanism,
            signature=kind.predict_signs(situation.cluster, target_names, situation.params),
            quorum=guard.describe_quorum_effect(situation),
            expires_s=_choose_lifetime_s(situation),
            undo=revert_steps,
            refusal=refusal,
            current_load=describe_load(situation.cluster, target_names),
            effect=await self._predict_effect(situation) if refusal is None else Effect(),
            domain=situation.domain,
            unlocated=_list_unlocated(situation),
            needs_confirmation=_needs_confirmation(situation),
        )

    def _choose_kind(self, request: InjectionRequest) -> FaultKind[Any, Any] | None:
        """Return the fault implementation from the platform, or from the built-in workload if that is the target."""
        is_for_own_load = request.selector.strip() == LOAD_COMPONENT or request.kind not in self._kinds
        if is_for_own_load and request.kind in OWN_LOAD_KINDS and find_own_load(self._lab) is not None:
            return OWN_LOAD_KINDS[request.kind]
        kind = self._kinds.get(request.kind)
        if kind is not None and PLACE_PATTERN.fullmatch(request.selector.strip()):
            return kind.get_domain_variant()
        return kind

    async def _predict_effect(self, situation: GuardInput) -> Effect:
        """Return the predicted effect on the least affected target. Raises PlatformError."""
        stores = sum(c.role is Role.STORE for c in situation.instances)
        if situation.fault.kind == FaultWord.SHUFFLE_REGION and stores <= situation.placement.fewest_voters:
            return Effect(f"No effect expected: each of the {stores} stores holds every region.", is_felt=False)
        cuts_one_link = len(situation.targets) == 1 and len(situation.far_side) == 1
        if cuts_one_link and stores > 2 and situation.targets[0].role is Role.STORE:
            return Effect(
                "Usually no symptoms: both sides reach the other stores, so every region keeps quorum.",
                is_felt=False,
            )
        effects = []
        for target in situation.targets:
            cores = None
            if situation.fault.kind == FaultWord.CPU_STRESS:
                cores = await self._lab.at_host(target.host).count_cores()
            use = read_use(situation.cluster, target.service, cores)
            effects.append(predict_effect(situation.fault, situation.params, use))
        return min(effects, key=lambda effect: effect.is_felt, default=Effect())

    async def plan(self, request: InjectionRequest, read_cluster: ClusterReader) -> InjectionPlan | Refusal:
        """Return the injections to write to the journal, or a refusal."""
        try:
            return await self._plan(request, read_cluster)
        finally:
            self._request_count += 1

    async def _plan(self, request: InjectionRequest, read_cluster: ClusterReader) -> InjectionPlan | Refusal:
        kind = self._choose_kind(request)
        if kind is None:
            return self._refuse_unknown_kind(request.kind)
        try:
            await self._control.refresh()
            await self._close_removed()
            situation = await self._wait_for_replicas(kind, request, read_cluster)
        except SelectorError as error:
            return Refusal(RefusalCode.BAD_SELECTOR, str(error))
        except (PlatformError, StorageError) as error:
            return Refusal(
                RefusalCode.CANNOT_CHECK,
                f"failed to read cluster state, so nothing was injected: {error}",
            )
        refusal = guard.find_refusal(situation)
        if refusal is not None:
            return refusal
        try:
            settings = await self._plan_settings(situation)
            planned_targets = [
                await self._plan_target(kind, situation, target, settings) for target in situation.targets
            ]
        except PlatformError as error:
            return Refusal(RefusalCode.NOT_HERE, str(error))
        # Planning can take seconds per remote target. Timestamp the injections afterward so they group as one fault.
        injections = [self._build_injection(situation, planned) for planned in planned_targets]
        exceeded_limit = situation.limit if guard.is_over_limit(situation) else None
        return InjectionPlan(injections, exceeded_limit=exceeded_limit)

    async def _plan_settings(self, situation: GuardInput) -> SettingsUndo:
        targets = situation.targets
        down_time_undo = await plan_down_time(self._lab, targets, situation.params.get(DOWN_TIME, 0), situation.live)
        log_limit_undo = await plan_log_limit(self._lab, targets, situation.params.get(LOG_LIMIT, 0), situation.live)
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

    async def _wait_for_replicas(
        self, kind: FaultKind[Any, Any], request: InjectionRequest, read_cluster: ClusterReader
    ) -> GuardInput:
        """Build the guard input, retrying for up to `REPLICA_WAIT_S` while only lagging replicas block the request."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + REPLICA_WAIT_S
        situation = await self._read_situation(kind, request, *read_cluster())
        while guard.is_refused_only_for_replicas(situation) and loop.time() < deadline:
            await asyncio.sleep(SHARED_RESPONSE_S)
            situation = await self._read_situation(kind, request, *read_cluster())
        return situation

    async def _read_situation(
        self, kind: FaultKind[Any, Any], request: InjectionRequest, cluster: Cluster, now: float
    ) -> GuardInput:
        """Read the cluster state and select the targets. Raises SelectorError, PlatformError or StorageError."""
        control = self._control
        # A preview and the injection after it use the same seed, so the previewed targets are the ones injected.
        rng = random.Random(f"{self._seed}:{self._request_count}")
        instances, region_holders, availability, live, placement = await asyncio.gather(
            self._lab.list_instances(),
            self._look_up_selector(request.selector),
            control.check_availability(request.kind),
            control.journal.list_live(),
            self._lab.pd_queries.read_placement(),
        )

        is_own_load = isinstance(kind, OwnLoadKind)
        if is_own_load:
            instances = [c for c in instances if c.role is not Role.LOAD]
            own_load = find_own_load(self._lab)
            if own_load is not None:
                instances.append(own_load)

        select = partial(
            select_targets,
            instances=instances,
            cluster=cluster,
            roles=kind.spec.targets,
            rng=rng,
            region_holders=region_holders,
        )
        if request.kind == FaultWord.CUT_BETWEEN:
            targets, far_side = select_sides(request.selector, instances, select)
        else:
            targets = select(request.selector)
            far_side = []

        if not is_own_load:
            availability = await self._check_on_target_hosts(kind, request, targets, availability)
        domain = "" if far_side else find_selected_domain(request.selector, targets, instances, cluster)
        if request.exceed_limit and targets and not domain:
            raise SelectorError("--exceed-limit applies only to one host or zone, as in zone:a or host:b")

        defaults = {parameter.name: parameter.default for parameter in kind.spec.params}
        duration_s = request.duration_s
        if duration_s is None:
            duration_s = kind.choose_duration(targets)
        removes_store = kind.spec.removes_target and any(target.role is Role.STORE for target in targets)
        return GuardInput(
            fault=kind.spec,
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
            unwritable=control.db.unwritable,
            allow_quorum_loss=request.allow_quorum_loss,
            missing_permission=self._lab.missing_permission,
            placement=placement,
            peers=await self._lab.pd_queries.read_region_peers() if removes_store else RegionPeers(),
            now=now,
            far_side=far_side,
            domain=domain,
            exceed_limit=request.exceed_limit and request.limit is None,
        )

    async def _check_on_target_hosts(
        self,
        kind: FaultKind[Any, Any],
        request: InjectionRequest,
        targets: Sequence[InstanceFacts],
        availability: Availability,
    ) -> Availability:
        """Refine a fault's general availability for the targets' hosts, and for its host or zone variant."""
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

    async def _look_up_selector(self, selector: str) -> RegionHolders | None:
        """Resolve a region or hottest-store selector through PD. Returns None for others. Raises PlatformError."""
        if selector.strip() == HOTTEST_STORE:
            return RegionHolders([], await self._lab.pd_queries.find_hottest_store())
        region = parse_region(selector)
        return None if region is None else await self._lab.pd_queries.find_region_stores(region)

    async def _plan_target(
        self, kind: FaultKind[Any, Any], situation: GuardInput, target: InstanceFacts, settings: SettingsUndo
    ) -> _PlannedTarget:
        """Create an injection ID and a revert plan for one target. Raises PlatformError."""
        spec = _build_spec(self._lab.create_id(), situation)
        undo = await kind.plan(self._lab.at_host(target.host), target, spec) | settings
        if kind.slows_store and target.role is not Role.PD:
            undo = {**undo, **await plan_release(self._lab)}
        changes_settings = bool(undo.keys() & SettingsUndo.__optional_keys__)
        if kind.writes_to_cluster or changes_settings:
            undo = {**undo, "cluster_id": await request_cluster_id(self._lab.pd)}
        if situation.far_side:
            undo = {**undo, FAR_SIDE: [other_target.service for other_target in situation.far_side]}
        if situation.domain:
            undo = {**undo, DOMAIN: situation.domain}
        return _PlannedTarget(spec.id, target, undo)

    def _build_injection(self, situation: GuardInput, planned: _PlannedTarget) -> Injection:
        wall = self._lab.read_wall()
        lifetime_s = _choose_lifetime_s(situation)
        return Injection(
            id=planned.injection_id,
            lab=self._lab.id,
            kind=situation.fault.kind,
            targets=(_freeze_target(planned.target),),
            params=situation.params,
            began_wall=wall,
            expires_wall=wall + lifetime_s,
            owner=self._control.policy.owner,
            boot=read_boot_id(),
            expires_boot=read_boot_clock() + lifetime_s,
            undo=planned.undo,
        )


def build_refused_preview(kind: str, refusal: Refusal) -> Preview:
    """Return the preview of a request that was refused before any target was selected."""
    return Preview(
        kind=kind, targets=(), mechanism="", signature="", quorum="", expires_s=0.0, undo="", refusal=refusal
    )


def _describe_revert_steps(kind: FaultKind[Any, Any], undos: Sequence[Undo], targets: Sequence[InstanceFacts]) -> str:
    steps = []
    for undo in undos:
        steps += [kind.describe_revert(undo), *describe_down_time(undo), *describe_log_limit(undo)]
    if kind.slows_store and any(t.role is not Role.PD for t in targets):
        steps.append(WARNING)
    return "; ".join(dict.fromkeys(steps))  # Deduplicate steps shared by several targets.


def _choose_lifetime_s(situation: GuardInput) -> float:
    """Return the number of seconds until an injection expires.

    For a momentary fault, such as a restart, this is at least the grace period plus `CALL_AFTER_GRACE_S`. Expiring
    earlier would not end the fault, and would report a slow shutdown as a failure.
    """
    if situation.fault.momentary and not situation.fault.one_by_one:
        return max(situation.duration_s, situation.params.get("grace", 0.0) + CALL_AFTER_GRACE_S)
    return situation.duration_s


def _build_spec(injection: str, situation: GuardInput) -> InjectionSpec:
    return InjectionSpec(
        injection,
        situation.params,
        situation.duration_s,
        others=situation.instances,
        far_side=situation.far_side,
        targets=situation.targets,
        domain=situation.domain,
    )


async def _check_variant(kind: FaultKind[Any, Any], lab: Lab, targets: Sequence[InstanceFacts]) -> Availability:
    """Return whether the host or zone variant of a fault is available on every target's host."""
    for host in sorted({target.host for target in targets}):
        availability = await kind.check_availability(lab.at_host(host))
        if not availability.ok:
            return availability
    return Availability(ok=True)


def _list_unlocated(situation: GuardInput) -> tuple[str, ...]:
    if not situation.domain:
        return ()
    domain_type = DomainType(situation.domain.partition(":")[0])
    locations = map_locations(domain_type, situation.instances, situation.cluster)
    servers = (each.service for each in situation.instances if each.role in SERVER_ROLES)
    return tuple(name for name in servers if name not in locations)


def _needs_confirmation(situation: GuardInput) -> bool:
    if situation.exceed_limit or not guard.is_over_limit(situation):
        return False
    return guard.find_refusal(replace(situation, exceed_limit=True)) is None


def _freeze_target(target: InstanceFacts) -> Target:
    return Target(target.service, target.id, target.name, target.started_at)
