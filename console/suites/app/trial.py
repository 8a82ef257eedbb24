"""Runs one fault of `app test`, and collects the evidence about the app and its data."""

import contextlib
from collections.abc import Sequence
from dataclasses import dataclass

from console.experiments.runs.harness import POLL_S, RunHarness
from console.model.application import NOT_VERIFIED, DataStatus, Period, ProbeErrorKind, Verification
from console.model.fault import Injection, InjectionRequest
from console.model.fault_types import FAULTS
from console.model.platform import PlatformError
from console.model.results.run_values import RunEvent
from console.model.vocabulary import FaultType
from console.monitor.observe.supervised_source import run_concurrently
from console.session.clients.application_controller import UNREADY_LOGS_FOLDER, NotReadyError
from console.suites.checks import choose_skip
from console.suites.progress import Progress
from console.suites.runner import InconclusiveError, Trial
from console.util.structs import replace

from .checks import judge_trial
from .faults import BUSIEST_STORE, ApplicationFault
from .recovery import evaluate_trial
from .regions import RegionSpreader
from .result import FaultTrial, Survival
from .sql_targets import SqlTargets
from .store_search import rank_stores
from .stored_run import TrialRecord
from .watch import STEADY_S, ApplicationWatch

DOWN_S = 5.0  # How long the whole cluster stays stopped.
FAULT_DURATION_S = 600.0  # A backstop. The test reverts each fault much earlier.


@dataclass(kw_only=True)
class SeriesState:
    """What the trials of one test share. Each trial can update the last two fields."""

    watch: ApplicationWatch
    spreader: RegionSpreader
    sql: SqlTargets | None = None  # Set only for SQL apps.
    probe_uses_cluster: bool | None = None  # None until a fault gives evidence either way.
    app_store: str = ""  # The store that a search found the probe to use, until a fault moves its leaders.


class ApplicationTrial(Trial):
    """Tests the app against one fault. Call `judge` after `run`, even if it was interrupted."""

    def __init__(self, fault: ApplicationFault, harness: RunHarness, progress: Progress, state: SeriesState) -> None:
        super().__init__(fault.name, harness, progress)
        self.record = TrialRecord(harness, fault, progress.report)
        self._fault = fault
        self._state = state
        self._watch = state.watch
        self._observers = contextlib.AsyncExitStack()  # These run from the injection until the app is measured.
        self._applied_at: float | None = None
        self._doubt = ""  # Why the app's recovery cannot be judged.
        self._stop_reason = ""
        self._error_at_revert = ("", ProbeErrorKind.OTHER)
        self._measured: FaultTrial | None = None
        self._before_fault = self._watch.application

    async def run(self) -> None:
        async with self._observers:
            await super().run()

    async def prepare(self) -> Sequence[InjectionRequest]:
        fault = self._fault
        if fault.selector == BUSIEST_STORE and (problem := await self._state.spreader.spread_leaders()):
            self.progress.report("regions", f"leaders remain unbalanced: {problem}")
        await self._wait_for_steady_state()
        try:
            selector = await self._find_target()
        except PlatformError as error:
            raise InconclusiveError(f"nothing was injected: {error}") from error

        self._before_fault = self._watch.application
        self.record.begin()
        await self._observers.enter_async_context(run_concurrently("samples", self.record.keep_sampling()))
        if fault.needs_sql:
            await self._observers.enter_async_context(self.session.application.watch_hangs())
        if fault.kind is FaultType.ROLLING_RESTART:
            await self._observers.enter_async_context(run_concurrently("restarts", self._report_restarts()))
        request = InjectionRequest(
            fault.kind,
            selector,
            duration_s=FAULT_DURATION_S,
            allow_quorum_loss=fault.stops_cluster,
            whole_cluster=fault.stops_cluster,
        )
        return [request]

    async def hold(self, injections: Sequence[Injection]) -> None:
        assert self.evidence.fault is not None
        self._applied_at = self.session.now()
        self.record.begin_fault(self.evidence.fault.began, injections)
        try:
            await self._wait_for_failover()
        except InconclusiveError as error:
            self._doubt = str(error)
            raise
        finally:
            self._error_at_revert = (self.session.application.last_probe_error, self._watch.application.error_kind)
            self.record.begin_revert()

    async def recover(self) -> str:
        self.record.end_revert(self.evidence.reverts)
        unrecovered = ""
        if not await self._watch.watch_recovery(lambda: False):
            unrecovered = f"cluster recovery was not observed after the revert{self._watch.describe_sql_error()}"
        self._measured = self._measure_app(self._doubt or unrecovered)
        await self._observers.aclose()

        # These steps can take minutes, so they are not in `collect`, which an interrupt waits for.
        self._update_probe_evidence(self._measured)
        self._measured = await self._run_control(self._measured)
        await self._verify_data()
        return unrecovered

    async def collect(self) -> None:
        evidence = self.evidence
        if evidence.reverts and not self.record.reverts:
            self.record.end_revert(evidence.reverts)

    def find_stop_reason(self) -> str:
        return self._stop_reason

    def judge(self) -> FaultTrial:
        """Return the result, based on the evidence so far."""
        refusal = self.evidence.refusal
        if refusal is not None and not (self.evidence.injections or self.evidence.crashes):
            return FaultTrial(
                self.name, Survival.SKIPPED, refusal.reason, refused=refusal.code, skip=choose_skip(refusal)
            )
        measured = replace(self._measured or self._measure_unfinished(), data=self._find_verification())
        uses_cluster = self._state.probe_uses_cluster
        if uses_cluster is None:  # A TiDB fault that affected the probe is evidence for itself, but not for others.
            uses_cluster = measured.probe_uses_cluster
        return judge_trial(measured, self.evidence, uses_cluster=uses_cluster)

    async def _wait_for_steady_state(self) -> None:
        application = self.session.application
        try:
            await self._watch.wait_for_steady_state()
        except InconclusiveError as error:
            self._stop_reason = str(error)
            output = application.list_last_lines() if self._watch.application.end else ()
            logs = tuple(map(str, await application.save_logs(self.harness.home / UNREADY_LOGS_FOLDER)))
            self._measured = FaultTrial(self.name, Survival.NOT_JUDGED, str(error), output=output, logs=logs)
            raise

    async def _find_target(self) -> str:
        """Return the target selector that makes the fault affect the app. Raises PlatformError."""
        sql = self._state.sql
        if sql is not None and self._fault.needs_sql:
            return await sql.find_server()
        if self._fault.selector != BUSIEST_STORE:
            return self._fault.selector
        if store := self._state.app_store:
            self._state.app_store = ""
            return store
        if sql is not None:
            return await sql.find_store()
        return next(iter(rank_stores(self.session.cluster)), "store-with-most-leaders")

    async def _report_restarts(self) -> None:
        """Report each server of a rolling restart, until canceled."""
        began = self.session.now()
        restarted: list[str] = []
        roles = FAULTS[FaultType.ROLLING_RESTART].targets
        while True:
            await self.harness.clock.sleep(POLL_S)
            servers = [each for each in self.session.cluster.instances.values() if each.role in roles]
            for server in servers:
                last_change = max(server.died_at or 0.0, server.started_at or 0.0)
                if server.service not in restarted and last_change > began:
                    restarted.append(server.service)
                    self.progress.report("restarting", f"{server.service} ({len(restarted)} of {len(servers)})")

    async def _wait_for_failover(self) -> None:
        if not self._fault.fails_over:
            await self.harness.wait_until(self.has_fault_ended, DOWN_S)
            if self._fault.stops_cluster and self.has_fault_ended():
                raise InconclusiveError("the fault was reverted before the test finished")
            return
        has_failed_over = await self._watch.watch_recovery(self.has_fault_ended)
        if self.has_fault_ended():
            raise InconclusiveError("the fault was reverted before the test finished")
        if not has_failed_over:
            sql_error = self._watch.describe_sql_error()
            raise InconclusiveError(f"cluster recovery was not observed during the fault{sql_error}")
        self.record.add_mark(RunEvent.FAILED_OVER, self._watch.describe_state())

    def _measure_unfinished(self) -> FaultTrial:
        """Measure a trial that ended before the recovery. A failure that was already observed still counts."""
        trial = replace(self._measure_app(self._doubt), is_cut_short=True)
        if trial.verdict is Survival.NEVER:  # It missed the deadline, but might have recovered later.
            return replace(trial, verdict=Survival.LATE)
        if trial.verdict.is_failure or trial.reverted_s is None or self._doubt:
            return trial
        cause = "the run was interrupted" if self.evidence.is_interrupted else "the run ended"
        reason = f"{cause} before the recovery was measured"
        return replace(trial, verdict=Survival.NOT_JUDGED, reason=reason, lag_s=None, has_missed_app=False)

    def _measure_app(self, doubt: str) -> FaultTrial:
        session = self.session
        evidence = self.evidence
        injected = evidence.fault
        targets = ",".join(injection.component for injection in evidence.injections)
        if injected is None or self._applied_at is None:
            gap = evidence.gap if evidence.refusal is None else evidence.refusal.reason
            return FaultTrial(self.name, Survival.NOT_JUDGED, gap or "the run was interrupted", targets)
        trial = evaluate_trial(
            self._fault,
            session.cluster,
            self._watch.impact,
            injected,
            doubt=doubt,
            baseline=self._watch.baseline,
            cluster_down=Period(self._applied_at, injected.ended) if self._fault.stops_cluster else None,
        )

        if trial.verdict is Survival.AFTER_REVERT:  # Later errors come from the backlog, and do not explain the outage.
            error, error_kind = self._error_at_revert
        else:
            error = session.application.last_probe_error
            error_kind = trial.error_kind
        is_down = trial.verdict is Survival.CRASHED or trial.application_back_s is None
        began_wall = self.harness.clock.wall() - (session.now() - injected.began)
        return replace(
            trial,
            target=targets,
            errors=self._watch.application.error_count - self._before_fault.error_count,
            timeouts=self._watch.application.timeout_count - self._before_fault.timeout_count,
            began_wall=round(began_wall, 1),
            error=error if trial.error else "",
            error_kind=error_kind,
            output=session.application.list_last_lines() if is_down else (),
            driver=None if self._state.sql is None else self._state.sql.driver,
        )

    def _update_probe_evidence(self, trial: FaultTrial) -> None:
        state = self._state
        uses_cluster = trial.probe_uses_cluster  # None if this trial shows nothing either way.
        if uses_cluster is True and state.sql is not None and not self._fault.targets_storage:
            uses_cluster = None  # Stopping a TiDB server also interrupts `SELECT 1`.
        was_disproved = state.probe_uses_cluster is False  # Later evidence cannot change that.
        if uses_cluster is not None and not was_disproved:
            state.probe_uses_cluster = uses_cluster

        # Without a verify command either, further faults would test nothing.
        if state.probe_uses_cluster is False and self.session.application.verifier is None:
            self._stop_reason = "the probe does not depend on the cluster"

    async def _run_control(self, trial: FaultTrial) -> FaultTrial:
        """Restart a stuck or crashed app, to check that a fresh process works on the recovered cluster.

        If the app still fails after the restart, the outage cannot be attributed to the fault, and the test stops.
        """
        application = self.session.application
        if self._stop_reason:
            return trial
        has_recovered = self._watch.is_app_serving and trial.verdict is not Survival.NEVER
        if has_recovered:
            return trial
        if not application.can_restart:
            self._stop_reason = "the app is stuck, and the console can only restart a command given after `--`"
            return trial
        self.progress.report("control", "restarting the app")
        try:
            await application.start_anew()
            if not await self._watch.wait_for_steady_process():
                raise await application.explain_failure("its probes keep failing")
        except NotReadyError as error:
            self._stop_reason = f"after {trial.fault}, the app still fails after a restart"
            return replace(
                trial,
                verdict=Survival.NOT_JUDGED if trial.verdict is Survival.NEVER else trial.verdict,
                control=f"the app still fails after a restart: {error.reason}",
                control_output=error.output,
            )
        return replace(trial, control=f"after a restart, the app was stable for {STEADY_S:g}s")

    async def _verify_data(self) -> None:
        verifier = self.session.application.verifier
        if verifier is None:
            return
        verification = await verifier.verify()
        if verification.status is DataStatus.INCONCLUSIVE:  # Later damage could not be attributed to one fault.
            self._stop_reason = self._stop_reason or f"the data could not be verified after {self.name}"
        self.record.add_mark(RunEvent.CHECKED, verification.summarize())

    def _find_verification(self) -> Verification:
        """Return this trial's verification from the session, which has it even if `verify` was then interrupted."""
        fault = self.evidence.fault
        verifications = self._watch.application.verifications
        if fault is not None and verifications and verifications[-1].t > fault.ended:
            return verifications[-1]
        return NOT_VERIFIED
