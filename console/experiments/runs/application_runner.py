"""Runs the `app test` faults in sequence, and evaluates the app and its data after each one."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Callable, Sequence

from msgspec import Struct

from console.experiments.application_faults import BUSIEST_STORE, ApplicationFault
from console.experiments.application_verdict import (
    FaultTrial,
    Survival,
    add_verification,
    evaluate_trial,
    withhold_untested_pass,
)
from console.faults.revert_procedure import find_worst_outcome
from console.impact.lag import is_serving
from console.model.application import DataStatus, Period, ProbeErrorKind
from console.model.component import Role
from console.model.fault import Injection, InjectionRequest, Outcome, Refusal
from console.model.platform import PlatformError
from console.model.refusal_code import RefusalCode
from console.model.run_values import RunEvent
from console.model.vocabulary import FaultWord
from console.observe.supervised_source import run_meanwhile
from console.session.application_controller import UNREADY_LOGS_FOLDER, NotReadyError
from console.tikv.key_encoding import ALL_KEYS
from console.util.correlation import use_correlation_id
from console.util.structs import replace

from .application_progress import ProgressReporter
from .application_regions import RegionCoverage, RegionSpreader
from .application_run import TrialRecord, store_trial
from .application_sql import SqlTargets
from .application_watch import STEADY_S, ApplicationWatch, UnsteadyError
from .harness import RunHarness

DOWN_S = 5.0  # How long the whole cluster stays stopped.
MAX_REPEATS = 2  # A proxy can route every probe away from a hung TiDB server by chance.
FAULT_DURATION_S = 600.0  # A backstop. The test reverts each fault much earlier.


class _HoldResult(Struct, frozen=True, kw_only=True):
    """What was known just before a fault was reverted."""

    injected: Period  # From the injection request until the revert.
    applied: Period  # From when the fault had taken effect until the revert.
    doubt: str  # Why the app cannot be judged, or an empty string.
    probe_error: str  # The latest probe error.
    probe_error_kind: ProbeErrorKind


class ApplicationTest:
    """Tests the session's app against a series of faults. Call `prepare`, then iterate over `run_faults`.

    Any step that finds that later verdicts would be meaningless sets `_stop_reason`: the cluster is unsteady or was not
    reverted, the probe does not use the cluster, the app stays down, or its data cannot be verified. The current trial
    still finishes, and the remaining faults are reported as skipped with that reason.

    Args:
        report: Called with each step and its detail.
    """

    def __init__(self, harness: RunHarness, report: Callable[[str, str], None]) -> None:
        session = harness.session
        assert session.application.settings is not None
        self._session = session
        self._harness = harness
        self._progress = ProgressReporter(harness, report)
        self._watch = ApplicationWatch(harness, session.application.settings.within)
        self._spreader = RegionSpreader(harness)
        self._stop_reason = ""  # If set, the reason why no further faults are run.
        self._sql: SqlTargets | None = None  # Set only for SQL apps.
        self.coverage = RegionCoverage()
        self.probe_uses_cluster: bool | None = None  # None until a fault gives evidence either way.

    @property
    def tables(self) -> list[str] | None:
        """The tables that a SQL app uses, or None for a KV app."""
        if self._sql is None:
            return None
        return [table.name for table in self._sql.tables]

    async def prepare(self) -> None:
        """Wait for the app, split its data, and measure the baseline. Raises NotReadyError."""
        application = self._session.application
        self._session.reading.set_wanted(is_wanted=True)  # Only read probes show when the cluster is available.
        await application.wait_until_ready()
        is_scratch = await self._harness.find_scratch() is not None
        await self._identify_tables()
        if self.tables == []:
            self.coverage = RegionCoverage(note="not measured; the probe touches no table")
            return
        if is_scratch and self._sql is None:
            self._progress.report("warm-up", "app ready; sampling its keys")
            await self._watch.warm_up()

        key_ranges = (ALL_KEYS,) if self._sql is None else self._sql.key_ranges
        self.coverage = await self._spreader.split_regions(key_ranges)
        if is_scratch:
            self._progress.report("regions", self.coverage.describe())

        self._progress.report("baseline", f"measuring for {STEADY_S:g}s")
        try:
            await self._watch.measure_baseline()
        except UnsteadyError as error:
            raise await application.explain_failure(str(error)) from error
        if self._spreader.has_split:  # Otherwise the first fault would be blamed for a bug that needs no fault.
            await application.require_valid_data()

    async def _identify_tables(self) -> None:
        """Identify the tables of a SQL app. Raises NotReadyError."""
        application = self._session.application
        if application.sql_problem:
            raise NotReadyError(application.sql_problem)
        if application.sql_probe is None:
            return
        self._progress.report("warm-up", "app ready; identifying its tables")
        sql = SqlTargets(self._harness, application.sql_probe)
        self._sql = sql
        try:
            await sql.identify_tables()
        except PlatformError as error:
            raise NotReadyError(f"its tables are unknown: {error}") from error
        if self._watch.application.end:
            raise await application.explain_failure("it exited")
        if sql.tables:
            self._progress.report("tables", sql.describe())
        if not sql.tables:
            self.probe_uses_cluster = False
        elif sql.are_tables_proven:
            self.probe_uses_cluster = True
        if not application.sql_probe.endpoint:
            self._progress.report("warning", "without --sql HOST:PORT, a proxy's failover time counts against the app")

    async def run_faults(self, faults: Sequence[ApplicationFault], *, is_chosen: bool) -> AsyncIterator[FaultTrial]:
        """Run the faults and yield each result. Raises StorageError or OSError.

        Args:
            is_chosen: Whether the user named the faults. If so, an unavailable fault is refused instead of skipped.
        """
        if self._sql is None and not is_chosen:
            faults = [fault for fault in faults if not fault.needs_sql]
        for number, fault in enumerate(faults, 1):
            self._progress.report(f"{number} of {len(faults)}", fault.name)
            if self._stop_reason:
                trial = FaultTrial(fault.name, Survival.NOT_PLAYED, self._stop_reason)
            elif self._sql is not None and not self._sql.tables:
                trial = FaultTrial(fault.name, Survival.NOT_JUDGED, self._sql.describe(), probe_uses_cluster=False)
                self._stop_reason = "the probe touches no table"
            elif requirement := await self._find_unmet_requirement(fault):
                trial = FaultTrial(fault.name, Survival.NOT_PLAYED, requirement, refused=RefusalCode.UNAVAILABLE)
            else:
                progress = self._progress.report_periodically(
                    self._watch.describe_state, reports_restarts=fault.kind is FaultWord.ROLLING_RESTART
                )
                async with run_meanwhile("progress", progress), self._session.application.control_verification():
                    trial = await self._test_until_app_is_hit(fault)
            if trial.refused == RefusalCode.UNAVAILABLE and not is_chosen:
                trial = replace(trial, refused="")
            yield trial

    async def _find_unmet_requirement(self, fault: ApplicationFault) -> str:
        """Describe an unmet requirement for a fault, or return an empty string."""
        if fault.stops_cluster and await self._harness.find_scratch() is None:
            return "requires a scratch lab"
        if not fault.needs_sql:
            return ""
        if self._sql is None or not self._count_sql_servers():
            return "requires a SQL app, and TiDB servers that the console manages"
        if fault.fails_over and self._count_sql_servers() == 1:
            return "requires a second TiDB server to fail over to"
        return ""

    def _count_sql_servers(self) -> int:
        return sum(instance.role is Role.TIDB for instance in self._session.cluster.instances.values())

    async def _test_until_app_is_hit(self, fault: ApplicationFault) -> FaultTrial:
        """Run a fault, and repeat it up to `MAX_REPEATS` times if it affected none of the app's requests."""
        trial = await self._test_fault(fault)
        for _ in range(MAX_REPEATS):
            if not trial.has_missed_app or trial.verdict.is_blame or self._stop_reason:
                break
            self._progress.report("repeating", fault.name)
            trial = await self._test_fault(fault)
        return trial

    async def _test_fault(self, fault: ApplicationFault) -> FaultTrial:
        if fault.selector == BUSIEST_STORE:
            problem = await self._spreader.spread_leaders()
            if problem:
                self._progress.report("regions", f"leaders remain unbalanced: {problem}")
        try:
            await self._watch.wait_for_steady_state()
        except UnsteadyError as error:
            self._stop_reason = str(error)
            output = self._session.application.list_last_lines() if self._watch.application.end else ()
            logs = await self._session.application.save_logs(self._harness.home / UNREADY_LOGS_FOLDER)
            return FaultTrial(fault.name, Survival.NOT_JUDGED, str(error), output=output, logs=tuple(map(str, logs)))
        try:
            selector = await self._find_target(fault)
        except PlatformError as error:
            return FaultTrial(fault.name, Survival.NOT_JUDGED, f"nothing was injected: {error}")

        record = TrialRecord(self._harness, fault, self._progress.report)
        hang_watch = self._session.application.watch_hangs() if fault.needs_sql else contextlib.nullcontext()
        with use_correlation_id(record.run_id):
            async with run_meanwhile("samples", record.keep_sampling()), hang_watch:
                trial = await self._inject_and_judge(fault, selector, record)
            if trial.verdict is Survival.NOT_PLAYED:
                return trial
            trial = self._apply_probe_evidence(fault, trial)
            trial = await self._run_control(trial)
            trial = await self._verify_data(trial, record)
            return await store_trial(record, trial)

    async def _inject_and_judge(self, fault: ApplicationFault, selector: str, record: TrialRecord) -> FaultTrial:
        """Inject the fault, hold it, revert it, wait for the recovery, and judge the app."""
        session = self._session
        held: _HoldResult | None = None

        async def hold(injections: Sequence[Injection]) -> None:
            nonlocal held
            held = await self._hold_and_record(fault, injections, record)

        cycle = await self._harness.run_fault(self._build_request(fault, selector), hold, "test finished")
        if isinstance(cycle, Refusal):
            return await self._handle_refusal(fault, cycle)
        assert held is not None, "`run_fault` calls `hold` unless the fault is refused"

        record.end_revert(cycle.reverts)
        rollback = find_worst_outcome(cycle.reverts)
        recovery_doubt = await self._await_recovery(fault, rollback)
        trial = evaluate_trial(
            fault,
            session.cluster,
            held.injected,
            doubt=held.doubt or recovery_doubt,
            baseline=self._watch.baseline,
            cluster_down=held.applied if fault.stops_cluster else None,
        )

        if trial.verdict is Survival.AFTER_REVERT:  # Later errors come from the backlog, and do not explain the outage.
            error = held.probe_error
            error_kind = held.probe_error_kind
        else:
            error = session.application.last_probe_error
            error_kind = trial.error_kind
        is_down = trial.verdict is Survival.CRASHED or trial.application_back_s is None
        targets = ",".join(injection.component for injection in cycle.injections)
        began_wall = self._harness.clock.wall() - (session.now() - held.injected.began)
        return replace(
            trial,
            target=targets,
            began_wall=round(began_wall, 1),
            error=error if trial.error else "",
            error_kind=error_kind,
            output=session.application.list_last_lines() if is_down else (),
            rollback=rollback,
            driver=None if self._sql is None else self._sql.driver,
        )

    async def _hold_and_record(
        self, fault: ApplicationFault, injections: Sequence[Injection], record: TrialRecord
    ) -> _HoldResult:
        session = self._session
        applied_at = session.now()
        requested_at = min(applied_at if injection.called is None else injection.called for injection in injections)
        record.begin_fault(requested_at, injections)
        doubt = ""
        try:
            await self._hold_fault(fault, injections, record)
        except UnsteadyError as error:
            doubt = str(error)
        result = _HoldResult(
            injected=Period(requested_at, session.now()),
            applied=Period(applied_at, session.now()),
            doubt=doubt,
            probe_error=session.application.last_probe_error,
            probe_error_kind=self._watch.application.error_kind,
        )
        record.begin_revert()
        return result

    async def _await_recovery(self, fault: ApplicationFault, rollback: Outcome) -> str:
        """Wait for the recovery after a revert. Return why the app cannot be judged, or an empty string."""
        if rollback is not Outcome.COMPLETE:
            self._stop_reason = f"{fault.name} revert status: {rollback.value}"
            return self._stop_reason
        if not await self._watch.watch_recovery(lambda: False):
            return f"cluster recovery was not observed after the revert{self._watch.describe_sql_error()}"
        return ""

    async def _find_target(self, fault: ApplicationFault) -> str:
        """Return the target selector that makes the fault affect the app. Raises PlatformError."""
        if self._sql is not None and fault.needs_sql:
            return await self._sql.find_server()
        if fault.selector != BUSIEST_STORE:
            return fault.selector
        return self._find_busiest_store() if self._sql is None else await self._sql.find_store()

    def _build_request(self, fault: ApplicationFault, selector: str) -> InjectionRequest:
        return InjectionRequest(
            fault.kind,
            selector,
            duration_s=FAULT_DURATION_S,
            allow_quorum_loss=fault.stops_cluster,
            whole_cluster=fault.stops_cluster,
        )

    def _find_busiest_store(self) -> str:
        stores = self._session.cluster.stores.values()
        rates = {store.name: store.metrics.rates.get("grpc_n", 0.0) for store in stores if store.metrics is not None}
        return max(sorted(rates), key=lambda name: rates[name], default="store-with-most-leaders")

    async def _handle_refusal(self, fault: ApplicationFault, refusal: Refusal) -> FaultTrial:
        """Return the result of a fault that was not injected. A partly applied fault is reverted."""
        if refusal.code != RefusalCode.NOT_APPLIED:
            return FaultTrial(fault.name, Survival.NOT_PLAYED, refusal.reason, refused=refusal.code)
        reverts = await self._session.operations.revert_all("injection failed", disarm=False)
        return FaultTrial(fault.name, Survival.NOT_JUDGED, refusal.reason, rollback=find_worst_outcome(reverts))

    async def _hold_fault(self, fault: ApplicationFault, injections: Sequence[Injection], record: TrialRecord) -> None:
        """Keep the fault active for as long as the trial requires. Raises UnsteadyError."""
        actor = self._harness.actor

        def has_ended() -> bool:
            active_ids = {injection.id for injection in actor.injections if not injection.state.undone}
            return injections[0].id not in active_ids

        if not fault.fails_over:
            await self._harness.wait_until(has_ended, DOWN_S)
            return
        has_failed_over = await self._watch.watch_recovery(has_ended)
        if has_ended():
            raise UnsteadyError("the fault was reverted before the test finished")
        if not has_failed_over:
            raise UnsteadyError(f"cluster recovery was not observed during the fault{self._watch.describe_sql_error()}")
        record.add_mark(RunEvent.FAILED_OVER, self._watch.describe_state())

    def _apply_probe_evidence(self, fault: ApplicationFault, trial: FaultTrial) -> FaultTrial:
        """Record whether the probe depends on the cluster. If it does not, change a pass to inconclusive."""
        evidence = trial.probe_uses_cluster  # None if this trial shows nothing either way.
        if evidence is True and self._sql is not None and not fault.targets_storage:
            evidence = None  # Stopping a TiDB server also interrupts `SELECT 1`.
        was_disproved = self.probe_uses_cluster is False  # Later evidence cannot change that.
        if evidence is not None and not was_disproved:
            self.probe_uses_cluster = evidence

        # Without a verify command either, further faults would test nothing.
        if self.probe_uses_cluster is False and self._session.application.verifier is None:
            self._stop_reason = self._stop_reason or "the probe does not depend on the cluster"
        # A real app cannot reach the simulator's stores.
        are_stores_idle = self._watch.baseline.are_stores_idle and not self._harness.is_embedded
        return withhold_untested_pass(trial, uses_cluster=self.probe_uses_cluster, are_stores_idle=are_stores_idle)

    async def _run_control(self, trial: FaultTrial) -> FaultTrial:
        """Restart a stuck or crashed app, to check that a fresh process works on the recovered cluster.

        If the app still fails after the restart, the outage cannot be attributed to the fault, and the test stops.
        """
        application = self._session.application
        if self._stop_reason:
            return trial
        has_recovered = is_serving(self._watch.application) and trial.verdict is not Survival.NEVER
        if has_recovered:
            return trial
        if not application.can_restart:
            self._stop_reason = "the app is stuck, and the console can only restart a command given after `--`"
            return trial
        self._progress.report("control", "restarting the app")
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

    async def _verify_data(self, trial: FaultTrial, record: TrialRecord) -> FaultTrial:
        verifier = self._session.application.verifier
        if verifier is None or trial.rollback is not Outcome.COMPLETE:
            return trial
        verification = await verifier.verify()
        if verification.status is DataStatus.INCONCLUSIVE:  # Later damage could not be attributed to one fault.
            self._stop_reason = self._stop_reason or f"the data could not be verified after {trial.fault}"
        record.add_mark(RunEvent.CHECKED, verification.summarize())
        return add_verification(trial, verification)
