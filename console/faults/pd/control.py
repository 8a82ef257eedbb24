"""Control plane faults that change PD's leadership, schedulers or limits. Reverts restore the exact original values."""

from collections.abc import Collection
from typing import Any, ClassVar, NotRequired, TypedDict

from console.faults.kind import (
    Check,
    FaultKind,
    InjectionSpec,
    InstanceUndo,
    NoEffectError,
    Undo,
    build_undo,
    find_lost_effect,
)
from console.faults.lab import Lab
from console.faults.safety.prior_state import require_lower_limit
from console.model.component import Role
from console.model.fault import Availability
from console.model.fault_types import FAULTS
from console.model.platform import PlatformError
from console.model.vocabulary import SHUFFLE_SCHEDULERS, FaultType
from console.monitor.observe.instance_facts import InstanceFacts
from console.tikv.address import PD_PORT
from console.tikv.pd_responses import build_temporary_limits_query, reduce_temporary_limits
from console.util.input.shapes import read_mapping

from . import admin as pd_admin

EXTRA_LIFETIME_S = 10  # A timer ends the fault this long after the injection expires.
RATE_TOLERANCE = 1e-6  # rates are floats that have passed through JSON
EVICT_SCHEDULER = "evict-leader-scheduler"
# Setting these to 0 stops leader balancing, region balancing and replica repair (docs/facts/tikv.md 1.3: ttlSecond).
SCHEDULE_LIMITS = (
    "leader-schedule-limit",
    "region-schedule-limit",
    "replica-schedule-limit",
    "hot-region-schedule-limit",
)


# The values are PD member names. The functional syntax is needed because `from` is a keyword.
_Members = TypedDict("_Members", {"from": str, "to": str})


class TransferUndo(InstanceUndo, _Members):
    """The revert plan of a PD leader transfer."""


class TimedUndo(InstanceUndo):
    """The revert plan of a fault that can have a timer. Versions up to 0.12.0 set none."""

    id: NotRequired[str]  # the injection ID, which also names the timer
    seconds: NotRequired[int]  # until the timer ends the fault


class _TimerPlan(TimedUndo, closed=True):
    """The dict is closed so that mypy can check `**` unpacking."""


class StoreUndo(TimedUndo):
    """The revert plan of a per-store fault that is stored in PD."""

    store: int  # the store ID


class ScheduleUndo(InstanceUndo):
    limits: dict[str, int]  # the original values
    seconds: int  # TTL of the temporary values


class StoreLimitUndo(StoreUndo):
    before: dict[str, float]  # the original rates of the limit types that the fault lowers
    rate: float


class _ControlPlaneFault[UndoT: Undo](FaultKind[Lab, UndoT]):
    """Base class for faults that require a reachable PD member."""

    outlives_instance: ClassVar[bool] = True
    writes_to_cluster: ClassVar[bool] = True
    is_platform_independent: ClassVar[bool] = True

    async def check_availability(self, lab: Lab) -> Availability:
        instances = await lab.pd_queries.list_recent_instances()
        reachable = [c for c in instances if c.role is Role.PD and c.build_url(PD_PORT)]
        if reachable:
            return Availability(ok=True)
        return Availability(ok=False, reason="no PD member publishes port 2379 on a reachable address")


def _plan_timer(target: InstanceFacts, spec: InjectionSpec) -> _TimerPlan:
    return {**build_undo(target), "id": spec.id, "seconds": int(spec.duration_s) + EXTRA_LIFETIME_S}


async def _arm_timer(lab: Lab, undo: TimedUndo, scheduler: str) -> None:
    """PD has no TTL for schedulers, so a host must remove one if the console and its watchdog are gone."""
    path = f"/schedulers/{scheduler}"
    cluster_id = undo.get("cluster_id", "")
    await lab.arm_pd_timer(undo["id"], undo["container"], after_s=undo["seconds"], cluster_id=cluster_id, path=path)


async def _cancel_timer(lab: Lab, undo: TimedUndo) -> None:
    if "id" in undo:
        await lab.cancel_pd_timer(undo["id"], undo["container"])


class LeaderTransfer(_ControlPlaneFault[TransferUndo]):
    """Transfers PD leadership to another member. The revert transfers it back."""

    spec = FAULTS[FaultType.LEADER_TRANSFER].with_mechanism("POST /leader/transfer/{member}")

    async def plan(self, lab: Lab, target: InstanceFacts, spec: InjectionSpec) -> TransferUndo:
        leader = await pd_admin.find_leader(lab)
        names = await lab.pd_queries.map_member_names()
        if leader != names.get(target.service, target.service):
            raise PlatformError(f"the PD leader is {leader}, not {target.service}; use the selector pd-leader")
        running = [other for other in spec.others if other.role is Role.PD and other.running]
        running_names = [names.get(member.service, member.service) for member in running]
        followers = sorted(name for name in running_names if name != leader)
        if not followers:
            raise PlatformError("no other PD member can become leader")
        return {**build_undo(target), "from": leader, "to": followers[0]}

    async def apply(self, lab: Lab, undo: TransferUndo) -> None:
        await pd_admin.request_pd(lab, "POST", f"/leader/transfer/{undo['to']}", {})

    async def check_effect(self, lab: Lab, undo: TransferUndo) -> str:
        try:
            leader = await pd_admin.find_leader(lab)
        except PlatformError as error:
            raise NoEffectError(str(error)) from error
        if leader == undo["from"]:
            raise NoEffectError(f"{leader} is still the PD leader")
        return f"{leader} is the PD leader"

    async def revert(self, lab: Lab, undo: TransferUndo) -> None:
        if await pd_admin.find_leader(lab) != undo["from"]:
            await pd_admin.request_pd(lab, "POST", f"/leader/transfer/{undo['from']}", {})

    async def verify(self, lab: Lab, undo: TransferUndo) -> list[Check]:
        try:
            leader = await pd_admin.find_leader(lab)
        except PlatformError as error:
            return [Check(ok=False, message=str(error), final=False)]
        is_restored = leader == undo["from"]
        return [Check(is_restored, f"{leader} is the PD leader", final=is_restored)]

    def describe_revert(self, undo: TransferUndo) -> str:
        return f"POST /leader/transfer/{undo['from']}"


class Eviction(_ControlPlaneFault[StoreUndo]):
    """Evicts all region leaders from one store."""

    spec = FAULTS[FaultType.EVICTION].with_mechanism(f"POST /schedulers {EVICT_SCHEDULER}")

    async def plan(self, lab: Lab, target: InstanceFacts, spec: InjectionSpec) -> StoreUndo:
        store_id = await lab.pd_queries.find_store_id(target.service)
        if store_id in await list_evicted_stores(lab):
            raise PlatformError(f"{target.service} already has a leader eviction that this console did not create")
        return {**_plan_timer(target, spec), "store": store_id}

    async def apply(self, lab: Lab, undo: StoreUndo) -> None:
        await _arm_timer(lab, undo, f"{EVICT_SCHEDULER}-{undo['store']}")
        await pd_admin.request_pd(lab, "POST", "/schedulers", {"name": EVICT_SCHEDULER, "store_id": undo["store"]})

    async def check_effect(self, lab: Lab, undo: StoreUndo) -> str:
        if undo["store"] not in await list_evicted_stores(lab):
            raise NoEffectError("PD reports no leader eviction for this store")
        return f"PD is evicting leaders from store {undo['store']} ({undo['service']})"

    async def find_end(self, lab: Lab, undo: StoreUndo) -> str:
        return await find_lost_effect(self, lab, undo)

    async def revert(self, lab: Lab, undo: StoreUndo) -> None:
        if undo["store"] in await list_evicted_stores(lab):
            await remove_scheduler(lab, f"{EVICT_SCHEDULER}-{undo['store']}")
        await _cancel_timer(lab, undo)

    async def verify(self, lab: Lab, undo: StoreUndo) -> list[Check]:
        is_removed = undo["store"] not in await list_evicted_stores(lab)
        state = "is no longer evicted" if is_removed else "is still being evicted"
        return [Check(is_removed, f"store {undo['store']} ({undo['service']}) {state}", final=is_removed)]

    def describe_revert(self, undo: StoreUndo) -> str:
        return f"DELETE /schedulers/{EVICT_SCHEDULER}-{undo['store']}"


class Shuffle(_ControlPlaneFault[TimedUndo]):
    """Adds one of PD's test schedulers, which move or merge regions at random."""

    def __init__(self, fault_type: FaultType) -> None:
        self._scheduler, *_ = SHUFFLE_SCHEDULERS[fault_type]
        super().__init__(FAULTS[fault_type].with_mechanism(f"POST /schedulers {self._scheduler}"))

    async def plan(self, lab: Lab, target: InstanceFacts, spec: InjectionSpec) -> TimedUndo:
        if await _is_running(lab, self._scheduler):
            raise PlatformError(f"PD is already running {self._scheduler}")
        return _plan_timer(target, spec)

    async def apply(self, lab: Lab, undo: TimedUndo) -> None:
        await _arm_timer(lab, undo, self._scheduler)
        await pd_admin.request_pd(lab, "POST", "/schedulers", {"name": self._scheduler})

    async def check_effect(self, lab: Lab, undo: TimedUndo) -> str:
        if not await _is_running(lab, self._scheduler):
            raise NoEffectError(f"PD does not list {self._scheduler}")
        return f"PD runs {self._scheduler}"

    async def find_end(self, lab: Lab, undo: TimedUndo) -> str:
        return await find_lost_effect(self, lab, undo)

    async def revert(self, lab: Lab, undo: TimedUndo) -> None:
        if await _is_running(lab, self._scheduler):
            await remove_scheduler(lab, self._scheduler)
        await _cancel_timer(lab, undo)

    async def verify(self, lab: Lab, undo: TimedUndo) -> list[Check]:
        is_removed = not await _is_running(lab, self._scheduler)
        state = "no longer runs" if is_removed else "still runs"
        return [Check(is_removed, f"PD {state} {self._scheduler}", final=is_removed)]

    def describe_revert(self, undo: TimedUndo) -> str:
        merge_note = "; merged regions stay merged" if self.spec.kind == FaultType.RANDOM_MERGE else ""
        return f"DELETE /schedulers/{self._scheduler}{merge_note}"


async def remove_scheduler(lab: Lab, name: str) -> None:
    """Remove a scheduler if it still exists. Raises PlatformError."""
    try:
        await pd_admin.request_pd(lab, "DELETE", f"/schedulers/{name}")
    except PlatformError as error:
        if not error.missing:
            raise


async def list_schedulers(lab: Lab) -> list[str]:
    """Return the names of PD's schedulers. Raises PlatformError."""
    names = await pd_admin.request_pd(lab, "GET", "/schedulers")
    return names if isinstance(names, list) else []


async def _is_running(lab: Lab, scheduler: str) -> bool:
    """Return whether a scheduler is running. Raises PlatformError.

    A new PD leader serves requests before it starts its schedulers. If the scheduler is configured but not listed yet,
    this raises a retryable error instead of returning False.
    """
    if scheduler in await list_schedulers(lab):
        return True
    schedule = await pd_admin.request_pd(lab, "GET", "/config/schedule")
    if _is_configured(schedule, scheduler):
        raise PlatformError(f"PD has {scheduler} in its config but has not started it yet", retryable=True)
    return False


def _is_configured(schedule: object, scheduler: str) -> bool:
    """Return whether PD's schedule config has an enabled entry for the scheduler."""
    entries = schedule.get("schedulers-v2") if isinstance(schedule, dict) else None
    if not isinstance(entries, list):
        return False
    enabled = [entry for entry in entries if isinstance(entry, dict) and not entry.get("disable")]
    return any(f"{entry.get('type')}-scheduler" == scheduler for entry in enabled)


async def list_evicted_stores(lab: Lab) -> set[int]:
    """Return the IDs of the stores in the evict-leader scheduler, or an empty set if it is not running."""
    if not await _is_running(lab, EVICT_SCHEDULER):
        return set()
    try:
        config = await pd_admin.request_pd(lab, "GET", f"/scheduler-config/{EVICT_SCHEDULER}/list")
    except PlatformError as error:
        if error.missing:
            return set()
        raise
    ranges = config.get("store-id-ranges") if isinstance(config, dict) else None
    if not isinstance(ranges, dict):
        return set()
    return {int(store_id) for store_id in ranges}


async def read_temporary_settings(lab: Lab) -> dict[str, float]:
    """Return the values that have a TTL, by setting name. Raises PlatformError."""
    response = await lab.pd.request_any("POST", "/v3/kv/range", build_temporary_limits_query(), api="")
    if not response.ok or "header" not in read_mapping(response.body):
        raise PlatformError(
            f"failed to read PD's temporary settings: {response.failure}", retryable=not response.status
        )
    return reduce_temporary_limits(response.body)


async def _require_no_temporary_values(lab: Lab, names: Collection[str]) -> None:
    """Raise PlatformError if one of the settings has a value with a TTL, as BR and TiDB Lightning set them.

    PD keeps one temporary value per setting and does not report its remaining time, so it could not be restored.
    """
    for name in await read_temporary_settings(lab):
        if name in names:
            raise PlatformError(f"PD has a temporary {name}, which could not be restored; retry after it expires")


class SchedulingStopped(_ControlPlaneFault[ScheduleUndo]):
    """Stops all PD scheduling. The setting has a TTL, so PD removes it automatically."""

    ends_by_itself: ClassVar[bool] = True
    spec = FAULTS[FaultType.SCHEDULING_STOPPED].with_mechanism("POST /config?ttlSecond=... with every schedule limit 0")

    async def plan(self, lab: Lab, target: InstanceFacts, spec: InjectionSpec) -> ScheduleUndo:
        await _require_no_temporary_values(lab, SCHEDULE_LIMITS)
        schedule = await pd_admin.request_pd(lab, "GET", "/config/schedule")
        limits = {}
        if isinstance(schedule, dict):
            limits = {name: schedule[name] for name in SCHEDULE_LIMITS if name in schedule}
        return {**build_undo(target), "limits": limits, "seconds": int(spec.duration_s) + EXTRA_LIFETIME_S}

    async def apply(self, lab: Lab, undo: ScheduleUndo) -> None:
        zero_limits = {f"schedule.{name}": 0 for name in undo["limits"]}
        await pd_admin.request_pd(lab, "POST", f"/config?ttlSecond={undo['seconds']}", zero_limits)

    async def check_effect(self, lab: Lab, undo: ScheduleUndo) -> str:
        # PD does not expose temporary values in its config, so we can only check that it accepted the request.
        await pd_admin.request_pd(lab, "GET", "/config/schedule")
        return f"PD accepted {len(undo['limits'])} limits of 0 for {undo['seconds']}s"

    async def revert(self, lab: Lab, undo: ScheduleUndo) -> None:
        original_limits = {f"schedule.{name}": value for name, value in undo["limits"].items()}
        await pd_admin.request_pd(lab, "POST", "/config?ttlSecond=0", original_limits)

    async def verify(self, lab: Lab, undo: ScheduleUndo) -> list[Check]:
        schedule = await pd_admin.request_pd(lab, "GET", "/config/schedule")
        for name, original in undo["limits"].items():
            if not isinstance(schedule, dict) or schedule.get(name) != original:
                return [Check(ok=False, message=f"{name} was not restored", final=False)]
        return [Check(ok=True, message="PD schedule limits restored; temporary limits removed")]

    def describe_revert(self, undo: ScheduleUndo) -> str:
        return f"POST /config?ttlSecond=0 removes {len(undo['limits'])} temporary limits"


class StoreLimit(_ControlPlaneFault[StoreLimitUndo]):
    """Limits the rate of replica moves to and from a store to almost zero. The limit has a TTL, so PD removes it."""

    ends_by_itself: ClassVar[bool] = True
    spec = FAULTS[FaultType.STORE_LIMIT].with_mechanism("POST /store/{id}/limit?ttlSecond=...")

    async def plan(self, lab: Lab, target: InstanceFacts, spec: InjectionSpec) -> StoreLimitUndo:
        store_id = await lab.pd_queries.find_store_id(target.service)
        limits = await pd_admin.request_pd(lab, "GET", "/stores/limit")
        before = limits.get(str(store_id)) if isinstance(limits, dict) else None
        if not isinstance(before, dict) or not before:
            raise PlatformError(f"PD reports no limits for store {store_id}, so they could not be restored")
        await _require_no_temporary_values(lab, [f"{kind}-{store_id}" for kind in before])
        rate = spec.params["rate"]
        require_lower_limit(target, rate, max(before.values()), " peers/min")
        lowered = {kind: original for kind, original in before.items() if original > rate}
        return {**_plan_timer(target, spec), "store": store_id, "before": lowered, "rate": rate}

    async def apply(self, lab: Lab, undo: StoreLimitUndo) -> None:
        for kind in undo["before"]:
            path = f"/store/{undo['store']}/limit?ttlSecond={undo['seconds']}"
            await pd_admin.request_pd(lab, "POST", path, {"type": kind, "rate": undo["rate"]})

    async def _read_limits(self, lab: Lab, undo: StoreLimitUndo) -> dict[str, float]:
        """Return the values that the fault sets: the temporary ones, or in an older plan, the permanent ones."""
        if "seconds" in undo:
            values = await read_temporary_settings(lab)
            return {kind: values[name] for kind in undo["before"] if (name := f"{kind}-{undo['store']}") in values}
        limits = await pd_admin.request_pd(lab, "GET", "/stores/limit")
        limit = limits.get(str(undo["store"])) if isinstance(limits, dict) else None
        return limit if isinstance(limit, dict) else {}

    async def check_effect(self, lab: Lab, undo: StoreLimitUndo) -> str:
        limits = await self._read_limits(lab, undo)
        if any(_is_rate_different(limits, kind, undo["rate"]) for kind in undo["before"]):
            raise NoEffectError(f"PD's limits for store {undo['store']} are {limits}")
        return f"store {undo['store']} may move {undo['rate']:g} peers per minute"

    async def find_end(self, lab: Lab, undo: StoreLimitUndo) -> str:
        return await find_lost_effect(self, lab, undo)

    async def revert(self, lab: Lab, undo: StoreLimitUndo) -> None:
        for kind in self._list_changed_limits(await self._read_limits(lab, undo), undo):
            body = {"type": kind, "rate": undo["before"][kind]}
            await pd_admin.request_pd(lab, "POST", self._get_revert_path(undo), body)

    def _get_revert_path(self, undo: StoreLimitUndo) -> str:
        """PD cannot delete a temporary limit, so the original rate replaces it, with the shortest TTL."""
        return f"/store/{undo['store']}/limit{'?ttlSecond=1' if 'seconds' in undo else ''}"

    def _list_changed_limits(self, limits: dict[str, float], undo: StoreLimitUndo) -> list[str]:
        if "seconds" in undo:  # A temporary limit with another rate is not this fault.
            return [kind for kind in limits if not _is_rate_different(limits, kind, undo["rate"])]
        return [kind for kind, rate in undo["before"].items() if _is_rate_different(limits, kind, rate)]

    async def verify(self, lab: Lab, undo: StoreLimitUndo) -> list[Check]:
        limits = await self._read_limits(lab, undo)
        is_expiring = "seconds" in undo and not limits.items().isdisjoint(undo["before"].items())
        is_restored = not is_expiring and not self._list_changed_limits(limits, undo)
        state = "limits restored" if is_restored else "limits not restored"
        return [Check(is_restored, f"store {undo['store']}: {state}", final=is_restored)]

    def describe_revert(self, undo: StoreLimitUndo) -> str:
        return f"POST {self._get_revert_path(undo)} with {undo['before']}"


async def has_store_limit(lab: Lab, rate: float | None) -> bool:
    """Return whether a store may be limited to this rate, with or without a TTL. Raises PlatformError."""
    by_store = read_mapping(await pd_admin.request_pd(lab, "GET", "/stores/limit"))
    all_limits = [await read_temporary_settings(lab), *map(read_mapping, by_store.values())]
    return rate is None or any(rate in limits.values() for limits in all_limits)


def _is_rate_different(limits: dict[str, float], kind: str, expected_rate: float) -> bool:
    rate = limits.get(kind, -1)  # A missing limit differs from every valid rate.
    return abs(rate - expected_rate) > RATE_TOLERANCE


CONTROL_PLANE_KINDS: tuple[FaultKind[Lab, Any], ...] = (
    LeaderTransfer(),
    Eviction(),
    SchedulingStopped(),
    StoreLimit(),
    *map(Shuffle, SHUFFLE_SCHEDULERS),
)
