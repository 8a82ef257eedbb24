"""Lab operations other than injection: arming, preflight checks, load generator control and audit logging.

`Actor` extends `LabControl` with injecting and reverting.
"""

import asyncio
import contextlib
from collections.abc import Callable, Collection
from typing import Any

from msgspec import Struct

from console.model.fault import DETACHED_OWNER, Availability, Fault, Injection, Refusal, UnansweredPreflight
from console.model.fault_types import FAULTS
from console.model.injections.refusal_code import RefusalCode
from console.model.injections.user_command import COMMAND
from console.model.platform import PlatformError
from console.storage import Database, StorageError
from console.storage.audit_log.audit import AuditTrail
from console.storage.deferred.backlogs import flush_backlogs
from console.storage.journal import Journal, acknowledge_damages, list_unacknowledged_damages
from console.storage.labs import EMBEDDED_PREFIX, read_arming, set_disarmed

from .cross_platform.builtin_load import BUILTIN_LOAD_KINDS, find_builtin_load
from .kind import NOT_IN_SCRATCH, FaultKind, add_host_name
from .lab import Lab
from .load_generator import set_load
from .platform import get_platform
from .registry import ElsewhereListener, Registry

PREFLIGHT_TIMEOUT_S = 20.0


class _FailedPreflight(Availability, frozen=True):
    """The result of a preflight check that could not run. This result is not cached."""


class Preflights:
    """Checks and caches the availability of each fault type. Concurrent callers share one check."""

    def __init__(self, lab: Lab) -> None:
        self._lab = lab
        self._kinds = get_platform(lab).kinds

    async def check_all(self) -> dict[str, Availability]:
        """Return the availability of every fault type."""
        async with asyncio.TaskGroup() as group:  # on cancellation, waits for every check to clean up
            tasks = {kind: group.create_task(self.check(kind)) for kind in self._kinds}
        return {kind: task.result() for kind, task in tasks.items()}

    async def check(self, kind: str, hosts: Collection[str] = ()) -> Availability:
        """Return whether a fault type is available on all given hosts, or on any host if none are given."""
        selected_hosts = list(hosts) or list(self._lab.hosts)
        responses = await asyncio.gather(*(self._check_host(kind, host) for host in selected_hosts))
        failed = [a for a in responses if not a.ok]
        if not hosts:  # A host that has not responded may yet make it available.
            failed.sort(key=lambda each: not isinstance(each, UnansweredPreflight))
        is_available = not failed if hosts else len(failed) < len(responses)
        return failed[0] if failed and not is_available else Availability(ok=True)

    async def _check_host(self, kind: str, host: str) -> Availability:
        """Return whether a fault type is available on a host.

        A check that could not run is retried on the next call.
        """
        question = f"does {kind} work here {host}"
        response = await self._lab.request_once(question, lambda: self._check_kind(self._kinds[kind], host))
        if isinstance(response, _FailedPreflight | UnansweredPreflight):
            self._lab.forget(question)
        return add_host_name(response, host)

    async def _check_kind(self, kind: FaultKind[Any, Any], host: str) -> Availability:
        try:
            async with asyncio.timeout(PREFLIGHT_TIMEOUT_S * self._lab.timeout_factor):
                if kind.spec.needs_scratch and await self._lab.find_scratch() is None:
                    return NOT_IN_SCRATCH
                return await kind.check_availability(self._lab.at_host(host))
        except (PlatformError, TimeoutError) as error:
            reason = str(error) or f"{self._lab.controller} timed out{self._lab.timeout_hint}"
            is_transient = isinstance(error, TimeoutError) or error.retryable
            result_type = UnansweredPreflight if is_transient else _FailedPreflight
            return result_type(ok=False, reason=f"preflight failed: {reason}")


class Policy(Struct, frozen=True):
    """The permissions of one console, fixed before its session starts."""

    who: str  # the operator, for the audit log
    owner: str  # the lease name; the console's injections are reverted if the lease is lost
    limit: int = 1  # the blast radius
    read_only: str = ""  # the reason, if the console may not inject faults
    seed: int | None = None  # the seed for random target selection
    reverts_only_own: bool = False  # on exit, leave other owners' injections in place

    @property
    def detached(self) -> bool:
        """Whether injections outlive this process. The watchdog then reverts them when they expire."""
        return self.owner == DETACHED_OWNER


class LabControl:
    """Combines a lab with its journal, its audit log and the console's policy."""

    def __init__(self, lab: Lab, db: Database, policy: Policy) -> None:
        self.lab = lab
        self.db = db
        self.policy = policy
        self.lease_conflict = ""  # describes the other console, if one holds the lease
        self.is_probed: Callable[[str], bool] = lambda _: False  # set by whoever observes the cluster
        lab.folder = db.path.parent
        self.journal = Journal(db, lab.id)
        self.registry = Registry(self.journal)
        self.audit = AuditTrail(db, policy.who)
        self._disarm_reason = ""
        self._disarmed_by = ""
        self._preflights = Preflights(lab)

    def set_listeners(
        self,
        on_change: Callable[[], None],
        elsewhere: ElsewhereListener | None = None,
        audit_failed: Callable[[str], None] | None = None,
    ) -> None:
        """Set the callbacks for any change, for changes made by other processes, and for audit log write failures."""
        self.registry.changed = on_change
        if elsewhere is not None:
            self.registry.elsewhere = elsewhere
        if audit_failed is not None:
            self.audit.failed = audit_failed

    # -- queries ----------------------------------------------------------------------------------------------------

    @property
    def read_only(self) -> str:
        """Why this console cannot inject faults. Empty if it can."""
        return self.policy.read_only or self.lease_conflict

    @property
    def disarmed(self) -> str:
        """Why the lab is disarmed, and by whom. Empty while it is armed."""
        return f"{self._disarm_reason} (by {self._disarmed_by})" if self._disarmed_by else self._disarm_reason

    def describe_disarming(self) -> str:
        """Return why the lab is disarmed, including who disarmed it unless that was this console's operator."""
        return self._disarm_reason if self._disarmed_by == self.policy.who else self.disarmed

    @property
    def injections(self) -> tuple[Injection, ...]:
        """The injections since this console started, newest last."""
        return self.registry.all

    @property
    def live(self) -> tuple[Injection, ...]:
        """The injections that may still affect the system."""
        return self.registry.live

    @property
    def faults(self) -> tuple[Fault, ...]:
        """The faults that the platform supports, followed by the unsupported ones."""
        platform = get_platform(self.lab)
        faults = [kind.spec for kind in platform.kinds.values()]
        for word in platform.missing:
            faults.append(BUILTIN_LOAD_KINDS[word].spec if word in BUILTIN_LOAD_KINDS else FAULTS[word])
        return tuple(faults)

    async def list_availability(self) -> dict[str, Availability]:
        """Return the availability of every fault type in this lab. Preflight results are cached."""
        missing = {
            word: Availability(ok=False, reason=reason) for word, reason in get_platform(self.lab).missing.items()
        }
        available = {**await self._preflights.check_all(), **missing}
        if find_builtin_load(self.lab) is not None:
            available |= dict.fromkeys(BUILTIN_LOAD_KINDS, Availability(ok=True))
        return available

    async def check_availability(self, kind: str, hosts: Collection[str] = ()) -> Availability:
        """Return whether a fault type is available on all given hosts, or on any host if none are given.

        This is usually much faster than `list_availability`.
        """
        if kind == COMMAND or (kind in BUILTIN_LOAD_KINDS and find_builtin_load(self.lab) is not None):
            return Availability(ok=True)
        if kind not in get_platform(self.lab).kinds:
            return Availability(ok=False, reason=get_platform(self.lab).missing[kind])
        return await self._preflights.check(kind, hosts)

    async def refresh(self) -> None:
        """Reload the arming state and the journal, which other processes may have changed. Raises StorageError."""
        with contextlib.suppress(StorageError):
            await flush_backlogs(self.db)
        # Read both before updating any state, so that the guard cannot see the console as armed in between.
        damages = await list_unacknowledged_damages(self.db)
        arming = await read_arming(self.db, self.lab.id)
        self._disarm_reason = arming.reason if arming.disarmed else ""
        self._disarmed_by = arming.who if arming.disarmed else ""
        is_new = self.lab.id.startswith(EMBEDDED_PREFIX)  # an embedded cluster is new and has no leftover faults
        if damages and not is_new:
            self._disarm_reason = f"{damages[-1]}; check the cluster, then arm"
            self._disarmed_by = ""
        await self.registry.read_journal()

    # -- actions ----------------------------------------------------------------------------------------------------

    async def disarm(self, reason: str) -> None:
        """Block injections until the lab is armed again. This takes effect even if the journal is not writable."""
        self._disarm_reason = reason
        self._disarmed_by = self.policy.who
        with contextlib.suppress(StorageError):
            await set_disarmed(self.db, self.lab.id, disarmed=True, reason=reason, actor=self.policy.who)
        await self.record_action("disarm", reason=reason)
        self.registry.changed()

    async def arm(self, reason: str) -> Refusal | None:
        """Allow injections again. A reason is required. Arming does not clear stuck injections."""
        if not reason.strip():
            return Refusal(RefusalCode.NO_REASON, "arming requires a reason for the audit log")
        if self.read_only:
            return Refusal(RefusalCode.READ_ONLY, f"this console is read-only: {self.read_only}")
        try:
            await set_disarmed(self.db, self.lab.id, disarmed=False, reason=reason.strip(), actor=self.policy.who)
            await acknowledge_damages(self.db, self.policy.who, reason.strip())
        except StorageError as error:
            return Refusal(RefusalCode.NO_JOURNAL, str(error))
        self._disarm_reason = ""
        self._disarmed_by = ""
        await self.record_action("arm", reason=reason.strip())
        self.registry.changed()
        return None

    async def set_load(self, on: bool) -> str:
        """Start or stop the load generator, and return a one-line result. Raises PlatformError."""
        if self.read_only:
            return f"this console is read-only: {self.read_only}"
        done, message = await set_load(self.lab, on, self.live)
        if done:
            await self.record_action("load", on=on, said=message)
        return message

    async def record_action(self, action: str, **data: object) -> None:
        """Write a row to the audit log."""
        await self.audit.append(action, {"lab": self.lab.id, **data})
