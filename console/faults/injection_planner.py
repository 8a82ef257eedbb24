"""Plans an injection: checks the request with the guard, and builds the revert plan.

An `undo` is a revert plan. `kind.spec` is the catalog entry of a fault type, and an `InjectionSpec` describes one
injection of it.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, NamedTuple

from msgspec import Struct

from console.model.clients.builtin_load import LOAD_COMPONENT
from console.model.component import Role
from console.model.fault import (
    CONSOLE_HOST,
    DOMAIN,
    FAR_SIDE,
    LEFT_OUT,
    TITLE,
    Effect,
    Injection,
    InjectionRequest,
    InjectionState,
    Preview,
    Refusal,
    Target,
    TransientRefusal,
    UnsupportedRefusal,
)
from console.model.fault_types import FAULTS
from console.model.injections.refusal_code import RefusalCode
from console.model.injections.user_command import COMMAND, UserCommand
from console.model.platform import PlatformError
from console.model.results.measures import describe_load
from console.model.servers.locations import list_unlocated
from console.model.vocabulary import FaultType
from console.monitor.observe.instance_facts import InstanceFacts
from console.storage import StorageError
from console.tikv.cluster_identity import request_cluster_id
from console.tikv.names import PLACE_PATTERN
from console.util.host_identity import read_boot_clock, read_boot_id, read_host_id
from console.util.structs import replace

from .cross_platform.builtin_load import BUILTIN_LOAD_KINDS, find_builtin_load
from .cross_platform.log_limit import LOG_LIMIT, describe_log_limit, plan_log_limit
from .cross_platform.online_settings import ONLINE_SETTINGS, plan_online_settings
from .kind import PREVIEW_ID, FaultKind, InjectionSpec, SettingsUndo, Undo
from .lab_control import LabControl
from .left_out import list_left_out
from .other_users.foreign_faults import build_markers, select_claims
from .other_users.markers import Marker
from .pd.down_time import DOWN_TIME, describe_down_time, plan_down_time
from .pd.slow_store_eviction import WARNING, plan_release
from .platform import get_platform
from .preview.expected_clients import predict_client_impact
from .preview.expected_effect import predict_effect, read_use
from .revert import revert_procedure
from .safety import guard
from .safety.guard import GuardInput
from .safety.guard_input_reader import ClusterReader, GuardInputReader
from .store_directories import describe_separate_logs
from .store_status import read_reserve
from .target_selection import SelectorError
from .user_commands.command_kind import choose_command_kind

CALL_AFTER_GRACE_S = 20.0  # time to kill the process, restart it and observe the restart
_SETTINGS_KEYS = SettingsUndo.__optional_keys__  # all keys of `SettingsUndo`, since none is required
_OVERRIDABLE_REFUSALS = (RefusalCode.BLAST_RADIUS, RefusalCode.QUORUM)


class InjectionPlan(Struct, frozen=True):
    """An allowed request, with one injection for each target."""

    injections: list[Injection]
    guard_input: GuardInput  # what the guard allowed
    exceeded_limit: int | None = None  # the blast radius limit, if the user confirmed exceeding it
    markers: Sequence[Marker] = ()


class _PlannedTarget(NamedTuple):
    injection_id: str
    target: InstanceFacts
    undo: Mapping[str, Any]  # the revert plan


class InjectionPlanner:
    """Evaluates injection requests for an `Actor` without changing the cluster."""

    def __init__(self, control: LabControl) -> None:
        self._control = control
        self._lab = control.lab
        self._platform = get_platform(self._lab)
        self._kinds = self._platform.kinds
        self._reader = GuardInputReader(control)

    async def preview(self, request: InjectionRequest, read_cluster: ClusterReader) -> Preview:
        """Return what the request would do and whether the guard allows it. Raises PlatformError."""
        kind = self._choose_kind(request)
        if kind is None:
            return build_refused_preview(request.kind, self._refuse_unknown_kind(request.kind))
        try:
            guard_input = await self._reader.read(kind, request, read_cluster)
        except SelectorError as error:
            refused = build_refused_preview(request.kind, Refusal(RefusalCode.BAD_SELECTOR, str(error)))
            return replace(refused, mechanism=kind.spec.mechanism, signature=kind.spec.signature)

        targets = guard_input.targets
        undos: list[Undo] = []
        refusal = guard.find_refusal(guard_input)
        if refusal is None:
            injection_spec = _build_injection_spec(PREVIEW_ID, guard_input, request.command)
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
        mechanism = await self._describe_mechanism(kind, undos, targets) if undos else kind.spec.mechanism
        if undos:
            kind = kind.get_planned_variant(undos[0])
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
            left_out=await self._list_left_out(kind, request, guard_input),
            needs_confirmation=is_over_limit and refusal_if_confirmed is None,
            faulted=confirmed.alongside,
            refusal_if_confirmed=refusal_if_confirmed,
        )

    def _choose_kind(self, request: InjectionRequest) -> FaultKind[Any, Any] | None:
        """Return the fault implementation from the platform, or from the built-in workload if that is the target."""
        if request.kind == COMMAND and request.command is not None:
            return choose_command_kind(self._lab)
        is_for_builtin_load = request.selector.strip() == LOAD_COMPONENT or request.kind not in self._kinds
        if is_for_builtin_load and request.kind in BUILTIN_LOAD_KINDS and find_builtin_load(self._lab) is not None:
            return BUILTIN_LOAD_KINDS[request.kind]
        kind = self._kinds.get(request.kind)
        if kind is not None and PLACE_PATTERN.fullmatch(request.selector.strip()):
            return kind.get_domain_variant()
        return kind

    async def _describe_mechanism(
        self, kind: FaultKind[Any, Any], undos: Sequence[Undo], targets: Sequence[InstanceFacts]
    ) -> str:
        parts = [kind.get_planned_variant(undo).spec.mechanism for undo in undos]
        if kind.spec.kind in (FaultType.DISK_SLOW, FaultType.DISK_FULL) and not kind.follows_raft_log:
            parts += await describe_separate_logs(self._lab, targets)
        return "; ".join(dict.fromkeys(parts))

    async def _list_left_out(
        self, kind: FaultKind[Any, Any], request: InjectionRequest, guard_input: GuardInput
    ) -> tuple[str, ...]:
        peer_roles = kind.list_peer_roles(_build_injection_spec(PREVIEW_ID, guard_input))
        return await list_left_out(self._lab, guard_input, peer_roles, request.servers)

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
        self._reader.request_count += 1

    async def plan(
        self, request: InjectionRequest, read_cluster: ClusterReader, get_ready: Callable[[], Awaitable[None]]
    ) -> InjectionPlan | Refusal:
        """Return the injections to write to the journal, or a refusal."""
        kind = self._choose_kind(request)
        if kind is None:
            return self._refuse_unknown_kind(request.kind)
        try:
            await self._control.refresh()
            await self._close_removed()
            guard_input = await self._reader.read(kind, request, read_cluster)
        except SelectorError as error:
            return Refusal(RefusalCode.BAD_SELECTOR, str(error))
        except (PlatformError, StorageError) as error:
            return refuse_unchecked(error, "failed to read cluster state, so nothing was injected: ")
        refusal = guard.find_refusal(guard_input)
        if refusal is not None:
            return refusal
        try:
            settings_undo = await self._plan_settings_undo(guard_input)
            left_out = await self._list_left_out(kind, request, guard_input)
            details = {LEFT_OUT: list(left_out), TITLE: request.title}
            shared_undo = {**settings_undo, **{key: value for key, value in details.items() if value}}
            planned_targets = [
                await self._plan_target(kind, guard_input, target, shared_undo, request.command)
                for target in guard_input.targets
            ]
        except PlatformError as error:
            return _refuse_failed_plan(error)
        await get_ready()
        # The steps above can take seconds. They must neither shorten the fault nor split it into several.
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
        guard_input = await self._reader.read_again(replace(plan.guard_input, live=live), claims, read_cluster)
        return guard.find_refusal(guard_input)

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
            return UnsupportedRefusal(RefusalCode.UNAVAILABLE, f"{kind} is unavailable: {reason}")
        return Refusal(
            RefusalCode.UNKNOWN_KIND, f"unknown fault type {kind!r}; available: {', '.join(sorted(self._kinds))}"
        )

    async def _close_removed(self) -> None:
        """Close stuck injections whose instance was removed. Otherwise, they would block all new injections."""
        stuck = [i for i in self._control.live if i.state.stuck]
        for closed_injection in await revert_procedure.close_removed(self._lab, self._control.journal, stuck):
            self._control.registry.put(closed_injection)

    async def _plan_target(
        self,
        kind: FaultKind[Any, Any],
        guard_input: GuardInput,
        target: InstanceFacts,
        shared_undo: Mapping[str, Any],
        command: UserCommand | None,
    ) -> _PlannedTarget:
        """Create an injection ID and a revert plan for one target. Raises PlatformError."""
        injection_spec = _build_injection_spec(self._lab.create_id(), guard_input, command)
        fault_undo = await kind.plan(self._lab.at_host(target.host), target, injection_spec)
        undo = {**fault_undo, **shared_undo}
        if kind.slows_store and target.role is not Role.PD:
            undo.update(await plan_release(self._lab))
        if online_settings := await plan_online_settings(self._lab, target, guard_input):
            undo[ONLINE_SETTINGS] = online_settings

        # A revert that writes to the cluster must be able to tell whether it is still the same cluster.
        restores_settings = any(key in undo for key in _SETTINGS_KEYS)
        if kind.writes_to_cluster or restores_settings:
            undo["cluster_id"] = await request_cluster_id(self._lab.pd)

        probe = guard_input.cluster.get_port_probe(target.service)
        if target.role in (Role.STORE, Role.TIDB) and probe.last_ok is None and probe.down_since is not None:
            undo["is_port_blocked"] = True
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
            undo={**planned.undo, CONSOLE_HOST: read_host_id()},
        )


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


def _build_injection_spec(
    injection_id: str, guard_input: GuardInput, command: UserCommand | None = None
) -> InjectionSpec:
    return InjectionSpec(
        injection_id,
        guard_input.params,
        guard_input.duration_s,
        others=guard_input.instances,
        far_side=guard_input.far_side,
        targets=guard_input.targets,
        domain=guard_input.domain,
        command=command,
    )


def _list_unlocated(guard_input: GuardInput) -> tuple[str, ...]:
    """Return the servers whose host or zone is unknown, if the request targets a host or zone."""
    if not guard_input.domain:
        return ()
    return list_unlocated(guard_input.domain, guard_input.instances, guard_input.cluster)


def _freeze_target(target: InstanceFacts) -> Target:
    return Target(target.service, target.id, target.name, target.started_at)
