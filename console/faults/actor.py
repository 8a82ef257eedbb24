"""The `Actor` class, through which a console injects and reverts every fault."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from console.model.fault import (
    ASKED_FOR,
    CONSOLE_EXITED,
    DETACHED_OWNER,
    Injection,
    InjectionRequest,
    InjectionState,
    Preview,
    Refusal,
    Revert,
    TransientRefusal,
    describe_transient,
)
from console.model.injections.refusal_code import RefusalCode
from console.model.labs.lab_check import LabCheck
from console.model.platform import PlatformError
from console.model.retry import Backoff
from console.storage import Database, StorageError
from console.storage.labs import remember_lab
from console.storage.leases import has_watchdog

from .apply import Applier
from .injection_planner import InjectionPlan, InjectionPlanner
from .lab import Lab
from .lab_control import LabControl, Policy
from .other_users.foreign_faults import check_lab, claim_targets
from .other_users.markers import lacks_marker_api, release_markers
from .platform import get_platform
from .revert import own_markers
from .revert.loop import RevertLoop
from .revert.revert_procedure import Progress, RevertPace, UndoneListener, find_worst_outcome, withdraw
from .revert.undo_choice import Trigger
from .safety.guard import depends_on_quorum
from .safety.guard_input_reader import ClusterReader

MAX_PLAN_DELAY_S = 2.0  # On a busy host, monitoring may be fresh only briefly.
CONFIRM_TIMEOUT_S = 0.25  # The fault may have stalled PD. The revert loop then updates its marker later.
_KILL_SWITCH_REFUSAL = Refusal(RefusalCode.DISARMED, "the kill switch was pressed in the meantime")

NO_MARKER_API = (
    "PD does not serve etcd's API, so the guard cannot see other users' faults, and this one could cost quorum. Allow "
    "/v3/kv/ in PD (enable-grpc-gateway) and in any proxy before it, or pass --allow-quorum-loss to `inject`"
)


class Actor(LabControl):
    """Injects and reverts faults in one lab, subject to the guard.

    `open_actor` creates one per session or one-shot command. The journal is the source of truth, so an injection can
    outlive its actor and be reverted by another process. A refusal is a return value, not an exception::

        result = await actor.inject(InjectionRequest("kill", "tikv1"), read_cluster)
        if not isinstance(result, Refusal):
            await actor.revert_injections([each.id for each in result], "test finished")

    Args:
        before_first: Starts the watchdog. It must return before the first change to the cluster.
    """

    def __init__(
        self,
        lab: Lab,
        db: Database,
        policy: Policy,
        *,
        clock: Callable[[], float],
        before_first: Callable[[], Awaitable[None]] | None = None,
        pace: RevertPace | None = None,
    ) -> None:
        super().__init__(lab, db, policy)
        self._before_first = before_first
        self.renew_lease: Callable[[], Awaitable[None]] | None = None  # set by a console that holds the lab's lease
        self.is_ready = asyncio.Event()  # Cleared during console startup to hold back injections.
        self.is_ready.set()
        self._planner = InjectionPlanner(self)
        self._applier = Applier(lab, self.registry, clock)
        owner = "" if policy.detached else policy.owner  # The watchdog looks after detached faults.
        self.revert_loop = RevertLoop(lab, db, self.registry, self.audit, owner, pace)
        self.revert_loop.is_passive = bool(policy.read_only)
        self._watchdog_error = ""
        self._inject_lock = asyncio.Lock()
        self._kill_switch = asyncio.Event()  # Replaced after each use.
        self._preparing: asyncio.Task[None] | None = None

    # -- injecting --------------------------------------------------------------------------------------------------

    def prepare_injection(self, kind: str) -> None:
        """Start the watchdog and the availability check in the background, so that an upcoming injection is faster.

        The watchdog exits automatically if nothing is injected.
        """
        if self._preparing is None:
            self._preparing = asyncio.create_task(self._prepare_injection(kind))

    async def _prepare_injection(self, kind: str) -> None:
        checking_task = (
            asyncio.create_task(self.check_availability(kind)) if kind in get_platform(self.lab).kinds else None
        )
        if self._before_first is not None:
            with contextlib.suppress(StorageError, OSError):  # the injection tries again, and reports the error
                await self._before_first()
        if checking_task is not None:
            await checking_task

    async def preview(self, request: InjectionRequest, read_cluster: ClusterReader) -> Preview:
        """Return what the request would do and whether the guard allows it. Changes nothing."""
        return await self._planner.preview(request, read_cluster)

    async def inject(
        self,
        request: InjectionRequest,
        read_cluster: ClusterReader,
        *,
        fresh_data_timeout_s: float = 0.0,
        report_wait: Callable[[str], None] | None = None,
    ) -> tuple[Injection, ...] | Refusal:
        """Check the request with the guard, write it to the journal, apply the fault, and verify its effect.

        Every refusal and injection is recorded in the audit log.

        Args:
            fresh_data_timeout_s: How long to repeat the safety checks after a `TransientRefusal`. Applying the fault
                is never repeated.
        """
        kill_switch = self._kill_switch
        audit_fields = {"kind": request.kind, "target": request.selector, "params": request.params}
        if request.title:
            audit_fields["title"] = request.title
        backoff = Backoff(
            timeout_s=fresh_data_timeout_s,
            max_delay_s=MAX_PLAN_DELAY_S,
            subject="the safety checks",
            report=report_wait,
            stop=kill_switch,
        )

        await self.is_ready.wait()
        async with self._inject_lock:
            try:
                prepare = partial(self._prepare_plan, request, read_cluster, kill_switch)
                plan = await backoff.retry(prepare, describe_transient)
            finally:
                self._planner.end_request()
            if kill_switch.is_set() and isinstance(plan, TransientRefusal):
                plan = _KILL_SWITCH_REFUSAL
            if isinstance(plan, Refusal):
                await self.record_action("refused", **audit_fields, code=plan.code, why=plan.reason)
                return plan

            injections = plan.injections
            ids = [i.id for i in injections]
            targets = [i.component for i in injections]
            if plan.exceeded_limit is not None:
                domain = injections[0].place
                await self.record_action("exceed-limit", domain=domain, limit=plan.exceeded_limit, targets=targets)
            if injections[0].program:
                audit_fields["program"] = injections[0].program
            await self.record_action(
                "inject", **audit_fields, ids=ids, targets=targets, simulated=self.lab.is_simulated
            )

            errors = await self._applier.apply_all(injections, kill_switch.is_set)
            if errors:
                return await self._revert_failed_start(ids, errors[0])
            applied = tuple(self.registry[i] for i in ids)
            one_shot_ids = [each.id for each in applied if not each.state.live]
            await own_markers.release(self.lab, self.journal, one_shot_ids)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(CONFIRM_TIMEOUT_S):
                    await asyncio.gather(*(own_markers.confirm(self.lab, each) for each in applied if each.state.live))
            return applied

    async def _revert_failed_start(self, ids: Sequence[str], error: str) -> Refusal:
        results = await self.revert_injections(ids, "injection failed")
        unfinished = [result for result in results if self.registry[result.injection].state.live]
        if not unfinished:
            return Refusal(RefusalCode.NOT_APPLIED, f"{error}; all injected faults were reverted")
        await self.replace_watchdog()
        worst = find_worst_outcome(unfinished)
        detail = next(result.detail for result in unfinished if result.outcome is worst)
        return Refusal(RefusalCode.MAY_BE_ACTIVE, f"{error}; revert: {worst.value}, {detail}")

    async def _prepare_plan(
        self, request: InjectionRequest, read_cluster: ClusterReader, kill_switch: asyncio.Event
    ) -> InjectionPlan | Refusal:
        """Plan the request, journal it and mark its targets. A refusal leaves no live injection."""
        try:
            plan = await self._planner.plan(request, read_cluster, self._prepare_recovery)
        except (StorageError, OSError) as error:
            return _refuse_unrecoverable(error)
        if isinstance(plan, Refusal):
            return plan
        if kill_switch.is_set():
            return _KILL_SWITCH_REFUSAL
        if (refusal := await self._write_intents(plan.injections)) is not None:
            return refusal
        if plan.markers and (refusal := await self._claim_targets(plan, read_cluster)) is not None:
            await self._withdraw(plan.injections)
            ids = [each.id for each in plan.injections]
            if refusal.code is RefusalCode.CANNOT_CHECK:  # A write may still arrive, so the revert loop repeats this.
                await release_markers(self.lab, ids)
            else:
                await own_markers.release(self.lab, self.journal, ids)
            return refusal
        return plan

    async def _claim_targets(self, plan: InjectionPlan, read_cluster: ClusterReader) -> Refusal | None:
        """Mark the targets in the lab, and repeat the guard, because another console may have been first.

        Faults must also work while PD is down or blocks etcd's API, so a failure is only a warning. The exception is a
        fault whose safety depends on the other users' faults.
        So is a limit, because the revert of a stacked one would make the other permanent.
        """
        try:
            earlier = await claim_targets(self.lab, self.journal, plan.markers)
            return await self._planner.check_again(plan, earlier, read_cluster)
        except (PlatformError, StorageError) as error:
            may_have_markers = isinstance(error, StorageError) or not lacks_marker_api(error)
            is_limit = plan.guard_input.fault.sets_limit
            if (is_limit or depends_on_quorum(plan.guard_input)) and may_have_markers:
                risk = "conflict with it" if is_limit else "cost quorum"
                reason = f"failed to mark the fault in PD, so other users' faults could {risk}: {error}"
                return TransientRefusal(RefusalCode.CANNOT_CHECK, reason)
            if depends_on_quorum(plan.guard_input):
                return Refusal(RefusalCode.CANNOT_CHECK, NO_MARKER_API)
            self.lab.report_wait(f"other users cannot see this fault, because it could not be marked in PD: {error}")
            await self.record_action("unmarked", ids=[marker.id for marker in plan.markers], why=str(error))
            return None

    async def _withdraw(self, planned: Sequence[Injection]) -> None:
        for injection in planned:
            with contextlib.suppress(StorageError):
                await withdraw(self.journal, injection, "never started")
            self.registry.forget(injection.id)

    async def _prepare_recovery(self) -> None:
        """Start the watchdog, which takes seconds on a busy host. Raises StorageError or OSError."""
        await remember_lab(self.db, self.lab.id, self.lab.address, self.lab.project)  # lets `revert` find the lab
        if self._preparing is not None:
            await self._preparing
        if self._before_first is not None:
            await self._before_first()

    async def _write_intents(self, planned: Sequence[Injection]) -> Refusal | None:
        """Write the injections to the journal, so that the watchdog reverts them even after a crash."""
        try:
            if self.renew_lease is not None:
                # A CPU-starved console may have missed lease renewals, and the watchdog would treat the fault as
                # orphaned.
                await self.renew_lease()
            for injection in planned:
                await self.registry.begin(injection)
            if self._before_first is not None:  # An idle watchdog may have exited just before the write.
                await self._before_first()
        except (StorageError, OSError) as error:
            await self._withdraw(planned)
            return _refuse_unrecoverable(error)
        return None

    # -- reverting --------------------------------------------------------------------------------------------------

    async def revert_injections(
        self,
        ids: Sequence[str],
        reason: str = ASKED_FOR,
        progress: Progress | None = None,
        on_undone: UndoneListener | None = None,
        *,
        trigger: Trigger = Trigger.REQUEST,
    ) -> tuple[Revert, ...]:
        """Revert the given injections in parallel. If a revert is already in progress, wait for it.

        Args:
            reason: The reason for the revert, recorded in the journal and the audit log.
        """
        return await self.revert_loop.revert(ids, reason, progress, on_undone, trigger=trigger)

    def list_to_revert(self, *, disarm: bool) -> list[Injection]:
        """Return the injections that the kill switch reverts.

        With `disarm`, these are all live injections. Otherwise, those of other hosts are excluded, and if
        `policy.reverts_only_own` is set, those of all other consoles.
        """
        injections = self.revert_loop.list_to_revert(Trigger.REQUEST if disarm else Trigger.EXIT)
        includes_all = disarm or not self.policy.reverts_only_own
        return [i for i in injections if includes_all or i.owner == self.policy.owner]

    async def revert_all(
        self,
        reason: str,
        *,
        disarm: bool,
        progress: Progress | None = None,
        on_undone: UndoneListener | None = None,
    ) -> tuple[Revert, ...]:
        """Run the kill switch. This is idempotent, and continues even if the journal fails or is locked."""
        self._kill_switch.set()
        self._kill_switch = asyncio.Event()
        if disarm:
            await self.disarm(reason)
        await self.registry.add_live()
        ids = [i.id for i in self.list_to_revert(disarm=disarm)]
        results = await self.revert_injections(ids, reason, progress, on_undone)
        if results:
            await self.record_action("revert-all", reason=reason, outcome=find_worst_outcome(results), n=len(results))
        return results

    async def check_lab(self) -> LabCheck:
        """Find and audit the faults that the kill switch cannot revert, because this journal does not have them."""
        check = await check_lab(self.lab, self.journal, is_read_only=bool(self.policy.read_only))
        for fault in check.faults:
            await self.record_action(
                "foreign-fault", id=fault.id, kind=fault.kind, target=fault.target, owner=fault.owner
            )
        return check

    # -- leaving ----------------------------------------------------------------------------------------------------

    async def detach(self) -> None:
        """Hand the live injections over to the watchdog, which reverts them when they expire. Raises StorageError."""
        for injection in self.live:
            self.registry.put(await self.journal.hand_over(injection, DETACHED_OWNER, CONSOLE_EXITED))
        await self.record_action("detach", ids=[i.id for i in self.live])

    async def replace_watchdog(self) -> None:
        """Start a watchdog if a fault is unfinished and none is on duty, so that it is reverted after this exits."""
        hosts = {injection.console_host for injection in self.live if injection.state is not InjectionState.INTENT}
        if self._before_first is None or not hosts or self.db.is_deleted or self.db.untrusted:
            return
        try:
            if not await has_watchdog(self.db, self.lab.id, hosts):
                await self._before_first()
                await self.record_action("watchdog-replaced")
                self.lab.report_wait("no watchdog was running, so a new one was started")
            self._watchdog_error = ""
        except (OSError, StorageError) as error:
            if str(error) != self._watchdog_error:
                self._watchdog_error = str(error)
                remedy = "if this console exits with a fault active, run `chaos-console revert`"
                self.lab.report_wait(f"no watchdog can run ({error}); {remedy}")


def _refuse_unrecoverable(error: Exception) -> Refusal:
    reason = f"nothing was injected, because a revert after a crash could not be guaranteed: {error}"
    return Refusal(RefusalCode.NO_JOURNAL, reason)
