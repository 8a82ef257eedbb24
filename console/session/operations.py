"""User operations on a session's cluster: inject, revert, arm and control the workload. Each one emits events."""

import math
import time
from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from typing import Any

from console.faults.cross_platform.builtin_load import BUILTIN_LOAD_KINDS
from console.faults.injection_planner import build_refused_preview, refuse_unchecked
from console.faults.platform import get_platform
from console.faults.revert.revert_procedure import find_worst_outcome
from console.faults.revert.undo_choice import Trigger
from console.model.clients.builtin_load import BuiltinLoadState, LoadPhase, LoadRequest
from console.model.cluster import Cluster
from console.model.fault import (
    ASKED_FOR,
    CONSOLE_EXITED,
    DURATION_OVER,
    ENDED_EARLY,
    HOST_REBOOTED,
    LATE_CALL,
    Availability,
    Injection,
    InjectionRequest,
    InjectionState,
    Outcome,
    Preview,
    Refusal,
    Revert,
    describe_transient,
    select_fault,
)
from console.model.health.component_health import is_load_running
from console.model.incidents.diagnosis import RULES_AUTHOR, Diagnosis, DiagnosisScore
from console.model.injections import abort_conditions
from console.model.injections.refusal_code import RefusalCode
from console.model.injections.user_command import COMMAND
from console.model.labs.lab_check import LabCheck
from console.model.platform import PlatformError
from console.model.retry import Backoff
from console.model.session.session_api import RefusedError
from console.model.session.session_events import (
    FaultRemoved,
    Injected,
    Noted,
    Refused,
    RevertBegun,
    Reverted,
    SessionEvent,
)
from console.model.view import ExperimentEntry, FaultEntry, RevertProgress
from console.storage import StorageError
from console.storage.journal import RevertSteps
from console.util.correlation import correlate_call, get_correlation_id, use_correlation_id
from console.util.structs import replace

from . import game_master
from .clients.application_controller import find_unready_refusal
from .clients.check_controller import CheckController
from .clients.load_controller import LoadController
from .clients.load_tool_controller import LoadToolController
from .clients.workload_switch import WorkloadSwitch
from .diagnosis.diagnoser import Diagnoser
from .diagnosis.verdict import score_diagnosis
from .fault_records.tracker import FaultTracker
from .resources import SessionResources
from .task_controller import TaskController

REVERTING_STATE = InjectionState.REVERTING
# The timeline text for each reason of an automatic revert.
_DUE_WORDING = {
    DURATION_OVER: "expired",
    HOST_REBOOTED: "expired",
    CONSOLE_EXITED: "is from an earlier session; reverting it",
    LATE_CALL: "may have taken effect after its revert; reverting it again",
}
FRESH_DATA_TIMEOUT_S = 30.0  # a busy host delays responses, which should not block a fault; outlasts one preflight
MAX_PREFLIGHT_DELAY_S = 30.0
NOT_CHECKED = Availability(ok=True, known=False)


class Operations:
    """Implements `Live` for a session by delegating to the actor and reporting each step.

    `emit` sends an event to the sinks, and `changed` is called after every change. Without an actor, all injections are
    refused with an explanation.
    """

    def __init__(
        self,
        resources: SessionResources,
        tracker: FaultTracker,
        diagnoser: Diagnoser,
        consistency: CheckController,
        builtin_load: LoadController,
        emit: Callable[[SessionEvent], None],
        changed: Callable[[], None],
        load_tool: LoadToolController | None = None,
    ) -> None:
        self._resources = resources
        self._tracker = tracker
        self._diagnoser = diagnoser
        self._emit = emit
        self._changed = changed
        self._now = resources.clock.now
        self.actor = resources.actor
        self.check = consistency  # starts and stops the consistency check
        self.launcher = TaskController()
        self._builtin_load = builtin_load
        self._load_tool = load_tool
        builtin_load.listeners.append(self._offer_load_faults)
        self.progress: RevertProgress | None = None
        self.detached = False  # True if active faults should outlive this session
        self.game_master = game_master.GameMaster(self.actor.policy.seed if self.actor is not None else None)
        self._abort_watches: dict[str, abort_conditions.AbortWatch] = {}
        self.tripped: dict[str, abort_conditions.TrippedCondition] = {}  # by injection
        self.faults: tuple[FaultEntry, ...] = ()
        self._injected_ids: set[str] = set()  # this session's successful injections
        self._correlation_ids: dict[str, str] = {}  # by injection, so that its revert is logged with the same ID

    @property
    def _cluster(self) -> Cluster:
        return self._resources.pipeline.cluster

    def list_faults(self) -> None:
        """Initialize `faults` and subscribe to the actor's changes. Call this once, when the session starts.

        Availability is unknown until `check_availability` has run.
        """
        if self.actor is not None:
            self.actor.set_listeners(self._changed, self._report_external_change, self._report_audit_failure)
            self.actor.revert_loop.revert_due = self._revert_due
            self.actor.revert_loop.on_undone = self._report_removal
            self.actor.revert_loop.on_retried = self._report_result
            self.faults = tuple(FaultEntry(fault, NOT_CHECKED) for fault in self.actor.faults)

    async def check_availability(self) -> None:
        """Check which fault types are available. This can take a second, but only injections wait for it."""
        if self.actor is not None:
            availability = await self.actor.list_availability()
            entries = [FaultEntry(fault, availability[fault.kind]) for fault in self.actor.faults]
            is_any_available = any(entry.availability.ok for entry in entries)
            self.faults = (*entries, FaultEntry(game_master.GAME_MASTER_SPEC, Availability(ok=is_any_available)))
            self._changed()

    async def repeat_unanswered_preflights(self) -> None:
        """Repeat `check_availability` until the platform has responded for every fault type."""

        def find_failure(_: None = None) -> str:
            return next(filter(None, (describe_transient(entry.availability) for entry in self.faults)), "")

        if failure := find_failure():
            self._emit(Noted(self._now(), "console", f"waiting for the fault preflight checks: {failure}", "warn"))
            backoff = Backoff(timeout_s=math.inf, max_delay_s=MAX_PREFLIGHT_DELAY_S)
            await backoff.retry(self.check_availability, find_failure)
            self._emit(Noted(self._now(), "console", "fault preflight checks finished", "good"))

    # -- injecting --------------------------------------------------------------------------------------------------

    async def preview(self, request: InjectionRequest) -> Preview:
        """Return an injection's expected effects, without changing the cluster."""
        if self.actor is None:
            return build_refused_preview(request.kind, Refusal(RefusalCode.READ_ONLY, self._resources.no_actor_reason))
        if refusal := find_unready_refusal(self._resources):
            return build_refused_preview(request.kind, refusal)
        if request.kind == game_master.GAME_MASTER:
            spec = game_master.GAME_MASTER_SPEC
            seconds = request.duration_s or spec.default_duration_s
            return Preview(
                kind=spec.kind,
                targets=(),
                mechanism=spec.mechanism,
                signature=spec.signature,
                quorum="enforced by the guard",
                expires_s=seconds,
                undo="hidden",
            )
        try:
            for condition in request.abort_if:
                abort_conditions.parse_condition(condition)
            return await self.actor.preview(request, self._read_cluster)
        except abort_conditions.AbortError as error:
            return build_refused_preview(request.kind, Refusal(RefusalCode.BAD_ABORT, str(error)))
        except PlatformError as error:
            return build_refused_preview(request.kind, refuse_unchecked(error))

    async def wait_for_preview(self, request: InjectionRequest) -> Preview:
        """Do the same as `preview`, retrying transient refusals."""
        assert self.actor is not None
        backoff = self.actor.lab.wait_for("the safety checks")
        return await backoff.retry(partial(self.preview, request), lambda each: describe_transient(each.refusal))

    @correlate_call
    async def inject(self, request: InjectionRequest) -> tuple[Injection, ...] | Refusal:
        """Check, journal, inject and verify a fault; return an injection per target."""
        if self.actor is None:
            return Refusal(RefusalCode.READ_ONLY, self._resources.no_actor_reason)
        asked_at = self._now()
        if refusal := find_unready_refusal(self._resources):
            return await self._record_refusal(request, refusal)
        try:
            default_conditions = self._resources.settings.safety.abort_if
            watch = abort_conditions.start_watch(
                request.abort_if, self._resources.pipeline.measure_impact().baseline_ops, default_conditions
            )
        except abort_conditions.AbortError as error:
            return await self._record_refusal(request, Refusal(RefusalCode.BAD_ABORT, str(error)))

        if request.kind == game_master.GAME_MASTER:
            await self.check_availability()  # a new session has not checked availability yet
            earlier_ids = {each.id for each in self.actor.injections}
            result = await self.game_master.inject_secret_fault(
                request, self.faults, earlier_ids, self._inject_by_actor
            )
        else:
            result = await self._inject_by_actor(request, self.actor.lab.report_wait)

        if isinstance(result, Refusal):
            self._report_refusal(request, result, asked_at)
            self._changed()
            return result
        for injection in result:
            self._report_injection(injection, asked_at)
            self._injected_ids.add(injection.id)
            self._correlation_ids[injection.id] = get_correlation_id()
            self._abort_watches[injection.id] = watch
        self._changed()
        return tuple(self.game_master.mask_secret(injection) for injection in result)

    def _report_refusal(self, request: InjectionRequest, refusal: Refusal, asked_at: float) -> None:
        """Emit a refusal. If the fault was attempted but had no effect, include the attempted injections."""
        assert self.actor is not None
        tried_at = None
        attempts = []
        if refusal.code.was_attempted:
            tried_at = asked_at
            for injection in self.actor.injections:
                is_recent = injection.called is not None and injection.called >= asked_at
                if is_recent and injection.id not in self._injected_ids:
                    attempts.append(injection)
        self._emit(
            Refused(
                t=self._now(),
                kind=request.kind,
                selector=request.selector,
                refusal=refusal,
                tried=tried_at,
                attempts=attempts,
            )
        )

    async def _record_refusal(self, request: InjectionRequest, refusal: Refusal) -> Refusal:
        assert self.actor is not None
        await self.actor.record_action(
            "refused", kind=request.kind, target=request.selector, code=refusal.code, why=refusal.reason
        )
        return refusal

    def _read_cluster(self) -> tuple[Cluster, float]:
        return self._cluster, self._now()

    async def _inject_by_actor(
        self, request: InjectionRequest, report_wait: Callable[[str], None] | None = None
    ) -> tuple[Injection, ...] | Refusal:
        """Waits are not reported by default, because their reasons could reveal a secret fault."""
        assert self.actor is not None
        return await self.actor.inject(
            request, self._read_cluster, fresh_data_timeout_s=FRESH_DATA_TIMEOUT_S, report_wait=report_wait
        )

    def _report_injection(self, injection: Injection, asked_at: float) -> None:
        began = injection.called if injection.called is not None else asked_at
        self._emit(Injected(self._now(), began, injection, self.game_master.mask_secret(injection)))

    def _report_external_change(self, before: Injection | None, after: Injection, revert: RevertSteps | None) -> None:
        """Emit events for a change made by another console, a command or the watchdog, using the journal's times."""
        now = self._now()
        if before is None:
            if after.state.live:
                (began,) = self._to_past_times(now, after.began_wall)
                self._emit(Injected(now, began, after, after, elsewhere=True))
        elif not before.state.undone and (after.state.undone or after.state is REVERTING_STATE):
            self._report_external_revert(before, after, revert, now)

    def _report_external_revert(
        self, before: Injection, after: Injection, revert: RevertSteps | None, now: float
    ) -> None:
        """Emit the start of a revert, its end, or both if it ran entirely between two reads of the journal."""
        began = now
        verified = now
        if revert is not None:
            began, verified = self._to_past_times(now, revert.began_wall, revert.ended_wall)
        if before.state is not REVERTING_STATE:
            reason = revert.reason if revert is not None else ""
            self._emit(RevertBegun(began, [after], reason or "by another process", "external"))
        if after.state.undone:
            self._emit(FaultRemoved(began, after, verified=verified))

    def _to_past_times(self, now: float, *walls: float) -> list[float]:
        """Convert Unix times to the session clock, limited to the range from the session's start until `now`."""
        return [min(max(0.0, t), now) for t in self._resources.clock.to_session_times(*walls)]

    def _report_audit_failure(self, why: str) -> None:
        self._emit(Noted(self._now(), "console", f"failed to write the audit log: {why}", "bad"))

    # -- reverting -----------------------------------------------------------------------------------------------------

    async def revert(self, injection: str) -> Revert:
        """Revert an injection by ID, and return the worst result.

        If it is part of a host or zone fault, all injections of that fault are reverted. The ID must exist.
        """
        assert self.actor is not None, "a session without an actor has no injections"
        related_injections = select_fault(self.actor.live, injection)
        injection_ids = [each.id for each in related_injections] or [injection]
        results = await self.revert_injections(injection_ids)
        worst_outcome = find_worst_outcome(results)
        worst_results = [result for result in results if result.outcome is worst_outcome]
        worst = worst_results[0]
        if worst.outcome is Outcome.COMPLETE and len(related_injections) > 1:
            return replace(worst, component=related_injections[0].domain)
        return worst

    async def revert_injections(
        self, ids: Sequence[str], reason: str = ASKED_FOR, *, trigger: Trigger = Trigger.REQUEST
    ) -> tuple[Revert, ...]:
        """Revert injections in parallel and verify them. Those that have ended get their stored result.

        Args:
            reason: Why they are being reverted.
        """
        if self.actor is None:
            return ()
        self._emit(RevertBegun(self._now(), [each for each in self.actor.live if each.id in ids], reason))
        correlation_id = get_correlation_id()
        if not correlation_id and ids:
            correlation_id = self._correlation_ids.get(ids[0], "")
        with use_correlation_id(correlation_id):
            return await self.actor.revert_injections(
                ids, reason, self._report_result, self._report_removal, trigger=trigger
            )

    @correlate_call
    async def revert_all(self, reason: str, *, disarm: bool = True) -> tuple[Revert, ...]:
        """Trigger the kill switch: revert all active injections in parallel, verify them and disarm.

        If `disarm` is False, revert only this session's injections and stay armed.
        """
        if self.actor is None:
            return ()
        live = self.actor.list_to_revert(disarm=disarm)
        if live:
            self.progress = RevertProgress(len(live), 0, at=self._now())
            self._emit(RevertBegun(self._now(), live, reason, "operator"))
            self._changed()
        was_armed = not self.actor.disarmed
        results = await self.actor.revert_all(
            reason, disarm=disarm, progress=self._report_result, on_undone=self._report_removal
        )
        if disarm and was_armed:
            self._note_action(f"disarmed: {reason}")
        if self.progress is not None:
            self.progress = replace(self.progress, finished=True)
        self._changed()
        return results

    async def check_lab(self) -> LabCheck:
        """Find what the kill switch could not revert, and add it to the timeline."""
        if self.actor is None:
            return LabCheck(notes=["this console only observes, so it did not check for other users' faults"])
        check = await self.actor.check_lab()
        for message in check.list_messages():
            self._emit(Noted(self._now(), "console", message, "warn"))
        return check

    async def _revert_due(self, ids: Sequence[str], reason: str) -> None:
        assert self.actor is not None
        due = [each for each in self.actor.live if each.id in ids]
        text = _DUE_WORDING.get(reason, reason)
        if reason.startswith(ENDED_EARLY) and any(each.kind == COMMAND for each in due):
            text = ENDED_EARLY  # The reason quotes its output, which the demo masks and reports.
        notes = [f"{each.kind} on {each.place if len(due) > 1 else each.component} {text}" for each in due]
        for note in dict.fromkeys(notes):  # The injections of a host or zone fault share one note.
            self._emit(Noted(self._now(), "console", note))
        await self.revert_injections(ids, reason)

    def collect_due_reverts(self) -> list[Coroutine[Any, Any, None]]:
        """Return the reverts of injections whose abort condition is met, for the caller to run in the background."""
        if self.actor is None or not self._abort_watches:
            return []
        active = {each.id: each for each in self.actor.live if each.state is not REVERTING_STATE}
        reverts = []
        for injection_id, watch in list(self._abort_watches.items()):
            if injection_id not in active:
                del self._abort_watches[injection_id]
                continue
            updated_watch, tripped = watch.check_cluster(self._cluster)
            if tripped is None:
                self._abort_watches[injection_id] = updated_watch
            else:
                del self._abort_watches[injection_id]
                reverts.append(self._abort_injection(active[injection_id], tripped))
        return reverts

    async def _abort_injection(self, injection: Injection, tripped: abort_conditions.TrippedCondition) -> None:
        assert self.actor is not None
        self.tripped[injection.id] = tripped
        text = f"abort condition met for {injection.kind} on {injection.component}: {tripped}; reverting"
        self._emit(Noted(self._now(), "guard", text, "bad"))
        with use_correlation_id(self._correlation_ids.get(injection.id, "")):
            await self.actor.record_action(
                "abort", id=injection.id, condition=str(tripped.condition), measured=tripped.measured
            )
            await self.revert_injections([injection.id], f"abort condition: {tripped}")

    def _report_removal(self, injection: Injection) -> None:
        self._emit(FaultRemoved(self._now(), injection, revealed=self.game_master.reveal_injection(injection.id)))
        self._changed()

    def _report_result(self, result: Revert) -> None:
        self._emit(Reverted(self._now(), result))
        if self.progress is not None:
            results = {each.injection: each for each in self.progress.results}
            if result.injection in results or not self.progress.finished:  # A retry replaces the earlier result.
                results[result.injection] = result
                self.progress = replace(self.progress, done=len(results), results=tuple(results.values()))
        self._score_diagnoses(result)
        self._changed()

    def _score_diagnoses(self, result: Revert) -> None:
        """Score the diagnosis against the reverted fault, which is no longer secret."""
        record = self._tracker.find_record(result.injection)
        if record is None or record.kind == COMMAND:  # The correct diagnosis of a command is not known.
            return
        assert self.actor is not None
        # The record may still hold the masked injections of a hidden fault.
        known = {injection.id: injection for injection in self.actor.injections}
        injections = [known.get(injection.id, injection) for injection in record.injections]

        def score(diagnosis: Diagnosis | None) -> DiagnosisScore | None:
            return None if diagnosis is None else score_diagnosis(diagnosis, injections, record.began)

        for recorded in record.incidents:
            run = self._diagnoser.find_run(recorded.incident.id)
            if run is None:
                continue
            if run.author == RULES_AUTHOR:
                self._diagnoser.set_scores(run.incident, score(record.diagnosis), None)
            else:
                self._diagnoser.set_scores(run.incident, score(run.diagnosis), score(record.diagnosis))

    # -- arming and workload ----------------------------------------------------------------------------------------

    @correlate_call
    async def arm(self, reason: str) -> Refusal | None:
        """Allow injections again."""
        if self.actor is None:
            return Refusal(RefusalCode.READ_ONLY, self._resources.no_actor_reason)
        refusal = await self.actor.arm(reason)
        if refusal is None:
            self._note_action(f"armed: {reason}")
            self.progress = None
        self._changed()
        return refusal

    @correlate_call
    async def detach(self) -> tuple[bool, str]:
        """Leave active faults in place until they expire, instead of reverting them when the session closes.

        Returns whether detaching succeeded, and a one-line message.
        """
        if self._resources.embedded:
            return False, "the simulated cluster and its faults stop when this console exits"
        if self.actor is None or not self.actor.live:
            return True, "no active faults"
        if any(each.needs_monitoring for watch in self._abort_watches.values() for each in watch.conditions):
            return (
                False,
                "nothing would check the abort conditions; use `chaos-console inject`, which keeps checking them",
            )
        try:
            await self.actor.detach()
        except StorageError as error:
            return False, f"cannot leave faults active: failed to write the journal: {error}"
        self.detached = True
        live_text = ", ".join(f"{each.kind} on {each.component}" for each in self.actor.live)
        seconds = max(each.expires_wall for each in self.actor.live) - time.time()
        return (
            True,
            f"still active: {live_text}; auto-revert within {seconds:.0f}s, or run `chaos-console revert`",
        )

    async def toggle_load(self) -> str:
        """Start or stop the workload, and return a one-line message."""
        return await self.set_load(not is_load_running(self._cluster))

    @correlate_call
    async def set_load(self, on: bool, request: LoadRequest | None = None) -> str:
        """Start or stop the workload, and return a one-line message.

        Uses the `--load` tool if there is one, then the project's load generator, then the built-in workload.

        Args:
            request: Options for the built-in workload.
        """
        if self.actor is None:
            return self._resources.no_actor_reason
        switch = WorkloadSwitch(self.actor, self._builtin_load, self._load_tool, self._note_action, self._changed)
        return await switch.set_load(on, request)

    def _note_action(self, text: str) -> None:
        self._emit(Noted(self._now(), "operator", text, "act"))

    def _offer_load_faults(self, state: BuiltinLoadState) -> None:
        """Make the workload faults that the platform lacks available while the built-in workload is running."""
        if self.actor is None:
            return
        missing = get_platform(self.actor.lab).missing
        entries = []
        for entry in self.faults:
            kind = entry.fault.kind
            if kind not in BUILTIN_LOAD_KINDS or kind not in missing:
                entries.append(entry)
            elif state.phase is LoadPhase.RUNNING:
                entries.append(FaultEntry(entry.fault, Availability(ok=True)))
            else:
                entries.append(FaultEntry(entry.fault, Availability(ok=False, reason=missing[kind])))
        if tuple(entries) != self.faults:
            self.faults = tuple(entries)

    # -- experiments ------------------------------------------------------------------------------------------------

    def list_experiments(self) -> tuple[ExperimentEntry, ...]:
        """Return the experiments that can be run here."""
        experiments = self._resources.experiments
        return experiments.list_experiments() if experiments is not None else ()

    def run_experiment(self, name: str) -> None:
        """Start an experiment. Raises RefusedError."""
        experiments = self._resources.experiments
        if experiments is None:
            raise RefusedError("experiments are unavailable in this session")
        experiments.begin(name)

    async def confirm_rollback(self) -> None:
        """Confirm the rollback of the last run in the audit log. Raises RefusedError."""
        experiments = self._resources.experiments
        if experiments is None:
            raise RefusedError("no experiment has run in this session")
        await experiments.confirm_rollback()
