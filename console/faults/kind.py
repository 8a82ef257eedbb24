"""The `FaultKind` base class, the revert plan types, and helpers shared by fault implementations."""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Collection, Coroutine, Mapping, Sequence
from datetime import UTC, datetime
from typing import Any, ClassVar, NotRequired, TypedDict, cast

from msgspec import Struct

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.fault import Availability, Fault, Injection
from console.model.fault_types import FAULTS
from console.model.injections.user_command import UserCommand
from console.model.platform import PlatformError
from console.model.servers.store_return import StoreSigns, find_missing_sign
from console.monitor.observe.instance_facts import InstanceFacts
from console.util.finite_number import parse_int
from console.util.structs import replace

from .lab import Lab
from .pd.admin import find_leader
from .preview.expected_symptoms import describe_symptoms

PREVIEW_ID = "preview"  # the `InjectionSpec.id` of a plan that is only shown, and never applied
NOT_IN_SCRATCH = Availability(
    ok=False,
    reason="it can destroy data, so it requires a scratch lab",
    remedy="chaos-console up --scratch",
)


class DownTimePlan(TypedDict):
    """The settings that `stop` shortens so that PD repairs replicas sooner."""

    seconds: int  # the shortened down time
    pd: str  # PD's original value
    stores: dict[str, dict[str, str]]  # the original values, by store and setting


class SnapshotCount(TypedDict):
    count: int
    started_at: str  # start time of the process that reported the count


class LogLimitPlan(TypedDict):
    """The lowered Raft log limit that applies while a store is down, and the values to restore."""

    entries: int  # the lowered limit
    stores: dict[str, int]  # the original limits, by store
    snapshots: dict[str, SnapshotCount]  # pre-fault counts: applied for a target store, sent for the others


class OnlineSettingsPlan(TypedDict):
    """The settings of a store whose process the fault may end."""

    started_at: str  # start time of the process that had them
    packed: str  # their JSON, compressed and in Base64


class SettingsUndo(TypedDict, total=False):
    """Cluster settings that a revert restores, independent of the fault type."""

    down_time: DownTimePlan
    log_limit: LogLimitPlan
    slow_store_scheduler: dict[str, int]
    cluster_id: str  # the fault and its revert may make API changes only in this cluster


class Undo(SettingsUndo):
    """The revert plan stored in the journal. Each fault family adds its own keys."""

    name: str  # the target's name on its platform
    service: str  # the target's name in the console
    role: str
    host: NotRequired[str]
    is_port_blocked: NotRequired[bool]  # The store's status port did not respond before the fault either.
    online_settings: NotRequired[OnlineSettingsPlan]


class InstanceUndo(Undo):
    """A revert plan that identifies the exact process that the fault was applied to."""

    container: str  # the container ID
    started_at: str
    was: str  # the instance state before the fault


class TargetPlan(InstanceUndo, closed=True):
    """The keys of a revert plan that identify its target.

    This TypedDict allows no extra keys (`closed=True`), so that mypy can check `**` unpacking.
    """


class MarkedUndo(InstanceUndo):
    """The revert plan of a fault that tags the resources it creates with the injection ID."""

    id: str  # the injection ID


class UnmetHostNeed(Availability, frozen=True):
    """A requirement that a host does not meet. `reason` has no subject, as in "lacks a working strace"."""


def add_host_name(availability: Availability, host: str) -> Availability:
    """Return the result of an availability check with the host named in its reason.

    `host` is empty if the platform does not distinguish between hosts.
    """
    if isinstance(availability, UnmetHostNeed):
        subject = host or "this host"
        return Availability(ok=False, reason=f"{subject} {availability.reason}", remedy=availability.remedy)
    if availability.ok or not host:
        return availability
    return replace(availability, reason=f"on {host}: {availability.reason}")


class NotConfirmedError(PlatformError):
    """The platform accepted a revert but has not confirmed that the fault has ended."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"requested but not confirmed: {reason}")


class ExitedAtStartError(PlatformError):
    """A server was started, but exited before the console saw it running."""


class RevertUnderWayError(PlatformError):
    """A revert is still in progress in the cluster. The message describes its progress."""

    def __init__(self, progress: str) -> None:
        super().__init__(progress, retryable=True)


class TargetGoneError(Exception):
    """The target no longer exists, so the fault has ended. The message gives the details."""


class NoEffectError(Exception):
    """The call succeeded, but its effect could not be verified."""


class InjectionSpec(Struct, frozen=True):
    """The details of one injection, passed to `FaultKind.plan`."""

    id: str  # used to tag every resource that the fault creates
    params: Mapping[str, float]
    duration_s: float
    others: Sequence[InstanceFacts] = ()  # the instances in the project
    far_side: Sequence[InstanceFacts] = ()  # the other side of a two-sided partition
    targets: Sequence[InstanceFacts] = ()  # all targets of the request
    domain: str = ""  # the targeted host or zone, such as `zone:b`
    command: UserCommand | None = None

    @property
    def is_preview(self) -> bool:
        """Whether the plan is only shown to the user, and never applied."""
        return self.id == PREVIEW_ID

    def split_by_domain(self) -> tuple[list[InstanceFacts], list[InstanceFacts]]:
        """Return the instances inside and outside the targeted domain. Without a domain, all are outside."""
        if not self.domain:
            return [], list(self.others)
        inside_ids = {target.id for target in self.targets}
        inside = [each for each in self.others if each.id in inside_ids]
        outside = [each for each in self.others if each.id not in inside_ids]
        return inside, outside


class Check(Struct, frozen=True):
    """The result of one verification check after a revert."""

    ok: bool
    message: str
    final: bool = True  # if False, the check may still pass and is retried


class FaultKind[LabT: Lab, UndoT: Undo = Any](ABC):
    """The implementation of one kind of fault, such as `kill` or `latency`.

    A platform creates one object per kind and uses it for every injection, so it must not hold injection state. The
    methods are called in this order::

        undo = await kind.plan(lab, target, spec)  # read-only; the result goes to the journal
        await kind.apply(lab, undo)
        await kind.check_effect(lab, undo)
        await kind.revert(lab, undo)
        await kind.verify(lab, undo)

    Every method is idempotent and may run in another process, such as the watchdog. `plan` therefore returns everything
    that `revert` and `verify` need as JSON-serializable data. `UndoT` declares its keys. They are a stored format: a
    key that an older journal lacks is `NotRequired`.
    """

    spec: Fault
    interruptible: ClassVar[bool] = False  # applying is slow and may be canceled between steps
    slows_store: ClassVar[bool] = False  # PD may flag the store as slow; see `slow_store_eviction.py`
    follows_raft_log: ClassVar[bool] = False  # a disk fault that finds the Raft log, wherever it is
    outlives_instance: ClassVar[bool] = False  # the fault outlives its instance, because PD stores it
    writes_to_cluster: ClassVar[bool] = False  # the fault changes PD state or records through an API
    is_platform_independent: ClassVar[bool] = False  # the fault uses only the `Lab` interface
    extra_revert_s: ClassVar[float] = 0.0  # time added to the usual revert deadline
    ends_by_itself: ClassVar[bool] = False  # the fault ends soon after expiry, even without a console

    def __init__(self, spec: Fault | None = None) -> None:
        """Initialize the fault type. Pass `spec` if one class implements several fault types."""
        if spec is not None:
            self.spec = spec

    def calculate_extra_apply_s(self, undo: UndoT) -> float:
        """Return the time to add to the usual deadline of `apply`."""
        return 0.0

    def get_domain_variant(self) -> FaultKind[LabT, Any]:
        """Return the implementation to use for a whole host or zone. Override this if that needs another mechanism."""
        return self

    def get_planned_variant(self, undo: Mapping[str, Any]) -> FaultKind[LabT, Any]:
        """Return the implementation that carries out a plan. Override this if `plan` can choose another mechanism."""
        return self

    async def check_availability(self, lab: LabT) -> Availability:
        """Return whether this fault type is available in the lab. The caller adds the host name to the reason."""
        return Availability(ok=True)

    @abstractmethod
    async def plan(self, lab: LabT, target: InstanceFacts, spec: InjectionSpec) -> UndoT:
        """Return the revert plan. This must not change anything."""

    @abstractmethod
    async def apply(self, lab: LabT, undo: UndoT) -> None:
        """Apply the fault. Raises PlatformError."""

    @abstractmethod
    async def check_effect(self, lab: LabT, undo: UndoT) -> str:
        """Verify that the fault is active, and return a one-sentence description. Raises NoEffectError."""

    @abstractmethod
    async def revert(self, lab: LabT, undo: UndoT) -> None:
        """Revert the fault, or do nothing if it is already reverted. Raises TargetGoneError or PlatformError."""

    @abstractmethod
    async def verify(self, lab: LabT, undo: UndoT) -> list[Check]:
        """Verify that the fault is gone. Raises TargetGoneError."""

    async def find_end(self, lab: LabT, undo: UndoT) -> str:
        """Return the reason why an active fault ended early, or an empty string if it is still active or unknown.

        This is polled every few seconds, so it must be cheap. Raises PlatformError or TargetGoneError.
        """
        return ""

    def choose_duration(self, targets: Sequence[InstanceFacts]) -> float:
        """Return the default duration in seconds, used if the request does not specify one."""
        return self.spec.default_duration_s

    def predict_signs(self, cluster: Cluster, targets: Sequence[str], params: Mapping[str, float]) -> str:
        """Return the symptoms to expect on these targets, given the current cluster state."""
        return describe_symptoms(self.spec, cluster, targets)

    def list_peer_roles(self, spec: InjectionSpec) -> Collection[Role]:
        """Return the roles of the servers that the fault cuts off by address, which requires knowing each of them."""
        if self.spec.cuts_off_peers:
            return {target.role for target in spec.targets}
        return self.spec.cuts_off

    def describe_revert(self, undo: UndoT) -> str:
        """Return a one-line description of how the fault will be reverted."""
        return f"revert of: {self.spec.mechanism} on {undo.get('name', 'the target')}"


def list_cut_off(word: str, target: InstanceFacts, spec: InjectionSpec) -> list[InstanceFacts]:
    """Return the instances that a partial partition separates from the target.

    Depending on the fault type, these are the PD members, the clients, the other side of a two-sided partition, or all
    other instances with the same role as the target.
    """
    if spec.far_side:
        return list(spec.far_side)
    roles = FAULTS[word].cuts_off or (target.role,)
    return [other for other in spec.others if other.role in roles and other.id != target.id]


def build_undo(target: InstanceFacts) -> TargetPlan:
    """Return the target identification keys that every instance fault stores in its revert plan."""
    undo: TargetPlan = {
        "container": target.id,
        "name": target.name,
        "service": target.service,
        "role": target.role.value,
        "started_at": target.started_at,
        "was": target.state,
    }
    if target.host:
        undo["host"] = target.host
    return undo


def read_undo(injection: Injection) -> Undo:
    """Return a copy of the injection's revert plan, as stored in the journal."""
    return cast("Undo", dict(injection.undo))


async def finish_despite_cancel[T](work: Coroutine[Any, Any, T] | asyncio.Task[T]) -> T:
    """Run `work` to completion even if the calling task is canceled, then re-raise the cancellation.

    The engine executes an in-flight call whether or not the caller waits for the response. If `work` fails, its
    exception is raised instead of the cancellation.
    """
    task = asyncio.ensure_future(work)
    try:
        await asyncio.wait({task})
    except asyncio.CancelledError:
        await asyncio.wait({task})
        if not task.cancelled() and (error := task.exception()) is not None:
            raise error from None  # the error is more informative than the cancellation
        raise
    return task.result()


async def require_instance(lab: Lab, undo: InstanceUndo) -> InstanceFacts:
    """Return the target's current state. Raises TargetGoneError if the instance was removed."""
    facts = await lab.inspect_instance(str(undo["container"]))
    if facts is None:
        raise TargetGoneError(f"container {undo['name']} was removed")
    return replace(facts, service=str(undo.get("service") or facts.service))


async def find_lost_effect[LabT: Lab, UndoT: Undo](kind: FaultKind[LabT, UndoT], lab: LabT, undo: UndoT) -> str:
    """Return a message if the fault's effect has disappeared, or else an empty string.

    A fault whose `check_effect` can be called at any time can use this to implement `FaultKind.find_end`.
    """
    try:
        await kind.check_effect(lab, undo)
    except NoEffectError as error:
        return f"it was reverted externally: {error}"
    return ""


async def find_restart(lab: Lab, undo: InstanceUndo) -> str:
    """Implement `FaultKind.find_end` for a fault that ends when its target restarts."""
    facts = await require_instance(lab, undo)
    if facts.running and facts.started_at != undo["started_at"]:
        return f"{facts.service} was restarted"
    return ""


async def _read_start_on_pd_clock(lab: Lab, facts: InstanceFacts) -> float | None:
    """Return an instance's start time, converted to the PD leader's clock, which may be on another host.

    Raises PlatformError.
    """
    if facts.started_s is None or len(lab.hosts) == 1:
        return facts.started_s
    leader_host = await _find_pd_leader_host(lab, default=facts.host)
    return facts.started_s - await lab.read_clock_lead(facts.host) + await lab.read_clock_lead(leader_host)


async def _find_pd_leader_host(lab: Lab, default: str) -> str:
    leader = await find_leader(lab)
    member_names = await lab.pd_queries.map_member_names()
    for instance in await lab.list_reachable():
        if member_names.get(instance.service) == leader:
            return instance.host
    return default


async def _check_with_pd(lab: Lab, facts: InstanceFacts) -> Check:
    row = await lab.pd_queries.find_store(facts.service)
    if row is None:
        return Check(ok=True, message=f"failed to read {facts.service}'s state from PD; not checked")

    heartbeat_ns = parse_int(row["last_heartbeat"])
    heartbeat_s = heartbeat_ns / 1e9 if heartbeat_ns else None
    signs = StoreSigns(str(row["state"]), await _read_start_on_pd_clock(lab, facts), heartbeat_s)
    if missing := find_missing_sign(signs):
        return Check(ok=False, message=f"{facts.service}: {missing}", final=False)

    message = f"PD reports {facts.service} as {signs.pd_state}"
    if signs.heard_at:
        message += f", last heartbeat {datetime.fromtimestamp(signs.heard_at, UTC):%H:%M:%S}Z"
    return Check(ok=True, message=message)


async def check_running(lab: Lab, undo: InstanceUndo) -> list[Check]:
    """Check that an instance is running and passes its health check, and that PD reports its store as Up."""
    facts = await require_instance(lab, undo)
    if not facts.running or facts.paused or facts.state == "restarting":
        return [Check(ok=False, message=f"{facts.service} is {facts.state_text}", final=False)]
    checks = [Check(ok=True, message=f"{facts.service} is running (since {facts.started_at[:19]}Z)")]
    if undo.get("is_port_blocked"):
        ok = True
        message = f"{facts.service}: its health port is unreachable from this host, not checked"
    else:
        ok, message = await lab.check_health(facts)
    checks.append(Check(ok, message, final=ok))
    if undo.get("role") == "store" and ok:
        checks.append(await _check_with_pd(lab, facts))
    return checks
