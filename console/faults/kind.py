"""The base class of fault kinds: each kind checks what it needs, applies and reverts its fault, and verifies both."""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Coroutine, Mapping, Sequence
from datetime import UTC, datetime
from typing import Any, ClassVar, Generic, NotRequired, cast

from msgspec import Struct
from typing_extensions import TypedDict, TypeVar

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.fault import Availability, Fault, Injection
from console.model.platform import PlatformError
from console.model.store_return import StoreSigns, find_missing_sign
from console.model.vocabulary import FaultWord
from console.observe.instance_facts import InstanceFacts
from console.util.finite_number import parse_int
from console.util.structs import replace

from .lab import Lab
from .pd.admin import find_leader

T = TypeVar("T")
LabT = TypeVar("LabT", bound=Lab)
NOT_IN_SCRATCH = Availability(
    ok=False,
    reason="it can destroy data, so it requires a scratch lab",
    remedy="chaos-console up --scratch",
)
_ROLES_BY_CUT: Mapping[str, tuple[Role, ...]] = {
    FaultWord.ISOLATE_PD: (Role.PD,),
    FaultWord.ISOLATE_CLIENTS: (Role.LOAD, Role.TIDB),
}


class DownTimePlan(TypedDict):
    """The settings that `stop` shortens so that PD repairs replicas sooner."""

    seconds: int  # the short down time
    pd: str  # PD's former value
    stores: dict[str, dict[str, str]]  # the former values, by store and setting


class SnapshotCount(TypedDict):
    """A store's own count of snapshots."""

    count: int
    started_at: str  # of the process that has counted


class LogLimitPlan(TypedDict):
    """The limit that makes the Raft logs short while a store is away."""

    entries: int  # the low limit
    stores: dict[str, int]  # the former limits, by store
    snapshots: dict[str, SnapshotCount]  # before the fault: those applied by an absent store, and sent by another


class SettingsUndo(TypedDict, total=False):
    """The cluster's settings that a revert restores, whatever the kind of the fault."""

    down_time: DownTimePlan
    log_limit: LogLimitPlan
    slow_store_scheduler: dict[str, int]
    cluster_id: str  # of the only cluster in which the fault and its revert may change anything through an API


class Undo(SettingsUndo):
    """What the journal keeps for the revert of any fault. Each family of faults adds its own keys."""

    name: str  # of the target, as its platform calls it
    service: str  # of the target, as the console calls it
    role: str
    host: NotRequired[str]


class InstanceUndo(Undo):
    """What a revert needs to find the very process that the fault has met."""

    container: str  # its id
    started_at: str
    was: str  # its state before the fault


class TargetPlan(InstanceUndo, closed=True):
    """The part of a plan that names its target. It is closed, so mypy knows all keys that unpacking it gives."""


class MarkedUndo(InstanceUndo):
    """The plan of a fault that marks what it leaves in the system."""

    id: str  # of the injection


UndoT = TypeVar("UndoT", bound=Undo, default=Any)


class NotConfirmedError(PlatformError):
    """The platform has accepted a revert, but does not say that the fault has ended."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"requested but not confirmed: {reason}")


class RevertUnderWayError(PlatformError):
    """The cluster is carrying out a revert, and needs more time; the message says how far it is."""

    def __init__(self, progress: str) -> None:
        super().__init__(progress, retryable=True)


class TargetGoneError(Exception):
    """The target no longer exists, and the fault ended with it; the message says how."""


class NoEffectError(Exception):
    """The call succeeded, but its effect cannot be read back."""


class InjectionSpec(Struct, frozen=True):
    """The details of one injection, from which a kind makes its plan."""

    id: str  # marks everything that the fault leaves in the system
    params: Mapping[str, float]
    duration_s: float
    others: Sequence[InstanceFacts] = ()  # the rest of the project
    far_side: Sequence[InstanceFacts] = ()  # of a cut between two
    targets: Sequence[InstanceFacts] = ()  # all of the request
    domain: str = ""  # the host or zone that the targets make up, such as `zone:b`

    def split_by_domain(self) -> tuple[list[InstanceFacts], list[InstanceFacts]]:
        """Return the instances inside and outside the targeted domain. Without a domain, all are outside."""
        inside_ids = {target.id for target in self.targets} if self.domain else set()
        inside = [each for each in self.others if each.id in inside_ids]
        outside = [each for each in self.others if each.id not in inside_ids]
        return inside, outside


class Check(Struct, frozen=True):
    """One property that was read back from the system after a revert."""

    ok: bool
    message: str
    final: bool = True  # False: it may still become right, so it is read again


class FaultKind(ABC, Generic[LabT, UndoT]):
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
    interruptible: ClassVar[bool] = False  # applying takes long and may be cancelled between its steps
    slows_store: ClassVar[bool] = False  # PD may find a store slow; see `slow_store_eviction.py`
    outlives_instance: ClassVar[bool] = False  # the fault outlives its instance, because PD stores it
    writes_to_cluster: ClassVar[bool] = False  # it changes PD, or records, through their API
    is_platform_independent: ClassVar[bool] = False  # it asks no more of a lab than `Lab` declares
    extra_revert_s: ClassVar[float] = 0.0  # that its revert may take beyond the usual deadline
    ends_by_itself: ClassVar[bool] = False  # soon after its time is up, even if no console can reach the platform

    def __init__(self, spec: Fault | None = None) -> None:
        """Take the fault as `spec`, where one class serves several."""
        if spec is not None:
            self.spec = spec

    def get_domain_variant(self) -> FaultKind[LabT, Any]:
        """Return the implementation for a whole host or zone, for a platform that needs another mechanism for it."""
        return self

    async def check_availability(self, lab: LabT) -> Availability:
        """Return whether this kind can work in this lab."""
        return Availability(ok=True)

    @abstractmethod
    async def plan(self, lab: LabT, target: InstanceFacts, spec: InjectionSpec) -> UndoT:
        """Read what the revert will need. Changes nothing."""

    @abstractmethod
    async def apply(self, lab: LabT, undo: UndoT) -> None:
        """Apply the fault. Raises PlatformError."""

    @abstractmethod
    async def check_effect(self, lab: LabT, undo: UndoT) -> str:
        """Read the effect back and return one sentence about it. Raises NoEffectError."""

    @abstractmethod
    async def revert(self, lab: LabT, undo: UndoT) -> None:
        """Revert the fault; do nothing where it is reverted already. Raises TargetGoneError, PlatformError."""

    @abstractmethod
    async def verify(self, lab: LabT, undo: UndoT) -> list[Check]:
        """Read back whether the fault is really gone. Raises TargetGoneError."""

    async def find_end(self, lab: LabT, undo: UndoT) -> str:
        """Return why a fault that was in force no longer is; empty while it is, or if that cannot be told.

        It is asked every few seconds, so it has to be cheap. Raises PlatformError, TargetGoneError.
        """
        return ""

    def choose_duration(self, targets: Sequence[InstanceFacts]) -> float:
        """Return how long the fault lasts if the request names no duration."""
        return self.spec.default_duration_s

    def predict_signs(self, cluster: Cluster, targets: Sequence[str], params: Mapping[str, float]) -> str:
        """Return what observers of these targets should see.

        Args:
            cluster: Its present state.
        """
        return self.spec.signature

    def describe_revert(self, undo: UndoT) -> str:
        """Return one line about how the fault will be reverted."""
        return f"revert of: {self.spec.mechanism} on {undo.get('name', 'the target')}"


def list_cut_off(word: str, target: InstanceFacts, spec: InjectionSpec) -> list[InstanceFacts]:
    """Return the instances that a partial cut parts its target from: PD, the clients, the far side, or the others
    of its role."""
    if spec.far_side:
        return list(spec.far_side)
    roles = _ROLES_BY_CUT.get(word, (target.role,))
    return [other for other in spec.others if other.role in roles and other.id != target.id]


def build_undo(target: InstanceFacts) -> TargetPlan:
    """Return what every instance fault records about its target."""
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
    """Return a copy of what the kind of this injection has planned, as the journal has kept it."""
    return cast("Undo", dict(injection.undo))


async def finish_despite_cancel(work: Coroutine[Any, Any, T] | asyncio.Task[T]) -> T:
    """Finish the work even if the calling task is cancelled meanwhile, then raise the cancellation.

    A call that is on its way to the engine is carried out whether anybody waits for it or not.
    """
    task = asyncio.ensure_future(work)
    try:
        await asyncio.wait({task})
    except asyncio.CancelledError:
        await asyncio.wait({task})
        if not task.cancelled() and (error := task.exception()) is not None:
            raise error from None  # the error says more than the cancellation
        raise
    return task.result()


async def require_instance(lab: Lab, undo: InstanceUndo) -> InstanceFacts:
    """Return the target's present state. Raises TargetGoneError if the instance was removed."""
    facts = await lab.inspect_instance(str(undo["container"]))
    if facts is None:
        raise TargetGoneError(f"container {undo['name']} was removed")
    return replace(facts, service=str(undo.get("service") or facts.service))


async def find_lost_effect(kind: FaultKind[LabT, UndoT], lab: LabT, undo: UndoT) -> str:
    """Return the end of a fault whose effect can be read back at any time; see `FaultKind.find_end`."""
    try:
        await kind.check_effect(lab, undo)
    except NoEffectError as error:
        return f"it was reverted externally: {error}"
    return ""


async def find_restart(lab: Lab, undo: InstanceUndo) -> str:
    """Return the end of a fault that a new process of its target does not have; see `FaultKind.find_end`."""
    facts = await require_instance(lab, undo)
    return f"{facts.service} was restarted" if facts.running and facts.started_at != undo["started_at"] else ""


async def _read_start_on_pd_clock(lab: Lab, facts: InstanceFacts) -> float | None:
    """Return when an instance started, by the clock of PD's leader, which may be on another host.

    Raises PlatformError.
    """
    if facts.started_s is None or len(lab.hosts) == 1:
        return facts.started_s
    leader = await find_leader(lab)
    names = await lab.pd_queries.map_member_names()
    host = next((c.host for c in await lab.list_reachable() if names.get(c.service) == leader), facts.host)
    return facts.started_s - await lab.read_clock_lead(facts.host) + await lab.read_clock_lead(host)


async def _check_with_pd(lab: Lab, facts: InstanceFacts) -> Check:
    row = await lab.pd_queries.find_store(facts.service)
    if row is None:
        return Check(ok=True, message=f"failed to read {facts.service}'s state from PD; not checked")
    beat_ns = parse_int(row["last_heartbeat"])
    heard_at = beat_ns / 1e9 if beat_ns else None
    signs = StoreSigns(str(row["state"]), await _read_start_on_pd_clock(lab, facts), heard_at)
    if missing := find_missing_sign(signs):
        return Check(ok=False, message=f"{facts.service}: {missing}", final=False)
    heard = f", last heartbeat {datetime.fromtimestamp(signs.heard_at, UTC):%H:%M:%S}Z" if signs.heard_at else ""
    return Check(ok=True, message=f"PD reports {facts.service} as {signs.pd_state}{heard}")


async def check_running(lab: Lab, undo: InstanceUndo) -> list[Check]:
    """Check that an instance has recovered: it runs, answers on its own port, and PD reports its store as Up."""
    facts = await require_instance(lab, undo)
    if not facts.running or facts.paused or facts.state == "restarting":
        return [Check(ok=False, message=f"{facts.service} is {facts.state_text}", final=False)]
    checks = [Check(ok=True, message=f"{facts.service} is running (since {facts.started_at[:19]}Z)")]
    ok, message = await lab.check_health(facts)
    checks.append(Check(ok, message, final=ok))
    if undo.get("role") == "store" and ok:
        checks.append(await _check_with_pd(lab, facts))
    return checks
