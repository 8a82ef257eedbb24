"""Reads what the guard needs to know about a request: its targets, the cluster state and the other faults."""

import asyncio
import random
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any, NamedTuple

from console.faults.cross_platform.builtin_load import BuiltinLoadKind, find_builtin_load
from console.faults.kind import FaultKind
from console.faults.lab import Lab
from console.faults.lab_control import LabControl
from console.faults.other_users.foreign_faults import describe_conflict, list_resources, list_risks, read_claims
from console.faults.other_users.markers import Marker
from console.faults.pd_queries import SHARED_RESPONSE_S, RegionHolders
from console.faults.platform import get_platform
from console.faults.target_selection import (
    SelectorError,
    find_selected_domain,
    parse_region,
    select_sides,
    select_targets,
)
from console.faults.user_commands.command_kind import build_command_target
from console.model.cluster import Cluster
from console.model.component import Role
from console.model.fault import Availability, InjectionRequest
from console.model.fault_types.command import COMMAND_FAULT
from console.model.health.component_health import list_unconfirmed
from console.model.injections.user_command import COMMAND
from console.model.servers.locations import apply_hierarchy
from console.model.servers.placement import RegionPeers
from console.model.vocabulary import FaultType
from console.monitor.observe.instance_facts import InstanceFacts
from console.tikv.names import HOTTEST_STORE
from console.util.structs import replace

from . import guard
from .guard import GuardInput

REPLICA_WAIT_S = 10.0  # for a silent server's next probe, and for replicas, which often lag while PD rebalances

ClusterReader = Callable[[], tuple[Cluster, float]]  # returns the latest observed cluster state and the current time


class _SelectorLookup(NamedTuple):
    """What PD reports for a selector. At most one field is set, and most selectors need neither."""

    region_holders: RegionHolders | None = None
    hottest_store: str | None = None


class _Selection(NamedTuple):
    targets: list[InstanceFacts]
    far_side: list[InstanceFacts]  # the other side of a two-sided partition


class GuardInputReader:
    """Builds a `GuardInput`. Each read waits for up to `REPLICA_WAIT_S` while the guard may allow the request soon."""

    def __init__(self, control: LabControl) -> None:
        self._control = control
        self._lab = control.lab
        self._kinds = get_platform(self._lab).kinds
        seed = control.policy.seed
        self._seed = seed if seed is not None else random.getrandbits(32)
        self.request_count = 0  # each value selects other random targets

    async def read(
        self, kind: FaultKind[Any, Any], request: InjectionRequest, read_cluster: ClusterReader
    ) -> GuardInput:
        """Read the cluster state and select the targets. Raises SelectorError, PlatformError or StorageError."""
        return await _wait_until_settled(lambda: self._read_once(kind, request, *read_cluster()))

    async def read_again(
        self, guard_input: GuardInput, claims: Sequence[Marker], read_cluster: ClusterReader
    ) -> GuardInput:
        """Update an earlier input with these foreign markers and the latest observations, keeping its targets."""

        async def read_latest() -> GuardInput:
            return self._add_latest_state(guard_input, claims, *read_cluster())

        return await _wait_until_settled(read_latest)

    async def _read_once(
        self, kind: FaultKind[Any, Any], request: InjectionRequest, cluster: Cluster, now: float
    ) -> GuardInput:
        control = self._control
        # A preview and the injection after it use the same seed, so the previewed targets are the ones injected.
        rng = random.Random(f"{self._seed}:{self.request_count}")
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
        is_command = kind.spec.kind == COMMAND
        if is_command:
            targets = [build_command_target(self._lab, instances)]
            far_side = list[InstanceFacts]()
            domain = ""
        elif request.servers:
            targets = [each for each in instances if each.service in request.servers and each.role in kind.spec.targets]
            far_side = []
            domain = request.selector
        else:
            targets, far_side = _resolve_selector(kind, request, instances, located_cluster, lookup, rng)
            domain = "" if far_side else find_selected_domain(request.selector, targets, instances, located_cluster)
        if is_builtin_load or is_command:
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
            specs={name: each.spec for name, each in self._kinds.items()} | {COMMAND: COMMAND_FAULT},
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
        if availability.ok and kind is not self._kinds[request.kind]:  # the planner chose the variant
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


async def _wait_until_settled(read_guard_input: Callable[[], Awaitable[GuardInput]]) -> GuardInput:
    """Read the guard input, retrying for up to `REPLICA_WAIT_S` while the request may be allowed soon."""
    loop = asyncio.get_running_loop()
    deadline = loop.time() + REPLICA_WAIT_S
    guard_input = await read_guard_input()
    while guard.may_be_allowed_soon(guard_input) and loop.time() < deadline:
        await asyncio.sleep(SHARED_RESPONSE_S)
        guard_input = await read_guard_input()
    return guard_input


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


async def _check_variant(kind: FaultKind[Any, Any], lab: Lab, targets: Sequence[InstanceFacts]) -> Availability:
    """Return whether the host or zone variant of a fault is available on every target's host."""
    for host in sorted({target.host for target in targets}):
        availability = await kind.check_availability(lab.at_host(host))
        if not availability.ok:
            return availability
    return Availability(ok=True)
