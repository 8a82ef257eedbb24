"""Runs the `app test` faults in sequence, and evaluates the app and its data after each one."""

from collections.abc import Iterable, Sequence

from console.experiments.runs.client_use import observe_application
from console.experiments.runs.harness import RunHarness
from console.faults.api_version import uses_api_v2
from console.faults.lab import Lab
from console.model.checks import check_rollback, merge_results
from console.model.component import Role
from console.model.exit_codes import ExitCode
from console.model.fault import Outcome
from console.model.impact_periods import Source
from console.model.injections.refusal_code import RefusalCode
from console.model.platform import PlatformError
from console.model.results.checklist import ChecklistRow, ScenarioChart, Skip, Tested
from console.session.clients.application_controller import NotReadyError
from console.suites.checklist import capture_chart
from console.suites.checks import DOCTOR_STEP, UNNAME_STEP, check_not_run
from console.suites.crash_ledger import CrashLedger
from console.suites.progress import WARNING_STEP, Phase, ProgressListener
from console.suites.proxy_advice import SqlProxy, read_proxy
from console.suites.runner import InconclusiveError, TrialError, defer_interrupt
from console.suites.series import Series
from console.suites.tested import read_tested
from console.suites.topology import ServerRow, list_servers
from console.tikv.key_encoding import ALL_KEYS
from console.util.correlation import use_correlation_id
from console.util.structs import replace

from .checks import check_probe
from .faults import API_V2_REFUSAL, BUSIEST_STORE, FAULT_ESTIMATE_S, ApplicationFault
from .naming import describe_command, describe_probe, name_app
from .regions import RegionCoverage, RegionSpreader
from .report import ApplicationResult
from .result import FaultTrial, Survival
from .rows import build_row
from .sql_targets import SqlTargets
from .store_search import StoreSearch
from .stored_run import store_trial
from .trial import ApplicationTrial, SeriesState
from .watch import STEADY_S, ApplicationWatch


async def refuse_api_v2(lab: Lab) -> None:
    """Raise TrialError if the cluster uses API V2, or cannot be read."""
    try:
        is_v2 = await uses_api_v2(lab, await lab.wait_for("the server list").retry(lab.list_reachable))
    except PlatformError as error:
        raise TrialError(str(error), ExitCode.UNREACHABLE) from error
    if is_v2:
        raise TrialError(API_V2_REFUSAL, ExitCode.NOT_RUN)


class ApplicationTest(Series[ApplicationFault]):
    """Tests the session's app against a series of faults. Call `prepare`, `run_faults`, and then `build_result`.

    Any step that finds that later verdicts would be meaningless sets `stop_reason`: the cluster is unsteady or was not
    reverted, the probe does not use the cluster, the app stays down, or its data cannot be verified. The current trial
    still finishes, and the remaining faults are reported as skipped with that reason.
    """

    def __init__(self, harness: RunHarness, listener: ProgressListener, change: str = "") -> None:
        session = harness.session
        assert session.application.settings is not None
        super().__init__(listener, CrashLedger(session))
        self._session = session
        self._harness = harness
        self._settings = session.application.settings
        self._state = SeriesState(
            watch=ApplicationWatch(harness, self._settings.within), spreader=RegionSpreader(harness)
        )
        self._results: dict[str, FaultTrial] = {}  # By fault name. A repeat replaces the earlier attempt.
        self._unreached: list[str] = []
        self._is_chosen = False
        self._may_search = False
        self._tested = Tested(change=change)
        self._charts: dict[str, ScenarioChart | None] = {}
        self._proxy = SqlProxy()
        self._servers: Sequence[ServerRow] = ()
        self.coverage = RegionCoverage()

    def build_result(self) -> ApplicationResult:
        """Return the result so far. After an interrupt, it includes what the unfinished trial found."""
        return ApplicationResult(
            application=self._settings,
            trials=list(self._results.values()),
            regions=self.coverage.regions,
            regions_text=self.coverage.describe(),
            probe_uses_cluster=self._state.probe_uses_cluster,
            tables=self.tables,
            proxy=self._proxy,
            servers=self._servers,
            view=self._session.view(),
            tested=self._tested,
            stop_reason=self.stop_reason if self.has_aborted or self._unreached else "",
        )

    @property
    def tables(self) -> list[str] | None:
        """The tables that a SQL app uses, or None for a KV app."""
        if self._state.sql is None:
            return None
        return [table.name for table in self._state.sql.tables]

    async def prepare(self) -> None:
        """Wait for the app, split its data, and measure the baseline. Raises NotReadyError."""
        application = self._session.application
        self._session.reading.set_wanted(is_wanted=True)  # Only read probes show when the cluster is available.
        self.progress.report("waiting", f"for the app on the {self._harness.mode.value} cluster")
        await application.wait_until_ready()
        is_scratch = await self._harness.find_scratch() is not None
        await self._identify_tables()
        self._servers = await list_servers(self._harness)
        if self._state.sql is not None:
            self._proxy = await read_proxy(self._harness)
        self._tested = await self._read_tested()
        if self.tables == []:
            self.coverage = RegionCoverage(note="not measured; the probe touches no table")
            return
        if self._state.probe_uses_cluster is None:
            await observe_application(self._harness, self.progress.report)
            self._state.probe_uses_cluster = self._session.cluster.client_use.get(Source.APPLICATION) or None
        if is_scratch and self._state.sql is None:
            self.progress.report("warm-up", "app ready; sampling its keys")
            await self._state.watch.warm_up()

        key_ranges = (ALL_KEYS,) if self._state.sql is None else self._state.sql.key_ranges
        self.coverage = await self._state.spreader.split_regions(key_ranges)
        if is_scratch:
            self.progress.report("regions", self.coverage.describe())

        self.progress.report("baseline", f"measuring for {STEADY_S:g}s")
        try:
            await self._state.watch.measure_baseline()
        except InconclusiveError as error:
            raise await application.explain_failure(str(error)) from error
        if self._state.spreader.has_split:  # Otherwise the first fault would be blamed for a bug that needs no fault.
            await application.require_valid_data()

    async def _read_tested(self) -> Tested:
        tested = await read_tested(self._harness, self._servers, self._proxy)
        return replace(
            tested,
            app=name_app(self._settings, self.tables or ()),
            workload=describe_probe(self._settings),
            settings=(*tested.settings, ("app.command", describe_command(self._settings))),
            change=self._tested.change,
        )

    async def _identify_tables(self) -> None:
        """Identify the tables of a SQL app. Raises NotReadyError."""
        application = self._session.application
        if application.sql_problem:
            raise NotReadyError(application.sql_problem)
        if application.sql_probe is None:
            return
        self.progress.report("warm-up", "app ready; identifying its tables")
        sql = SqlTargets(self._harness, application.sql_probe)
        self._state.sql = sql
        try:
            await sql.identify_tables()
        except PlatformError as error:
            raise NotReadyError(f"its tables are unknown: {error}") from error
        if self._state.watch.application.end:
            raise await application.explain_failure("it exited")
        if sql.tables:
            self.progress.report("tables", sql.describe())
        if not sql.tables:
            self._state.probe_uses_cluster = False
        elif sql.are_tables_proven:
            self._state.probe_uses_cluster = True
        if not application.sql_probe.endpoint:
            self.progress.report(
                WARNING_STEP, "without --sql HOST:PORT, a proxy's failover time counts against the app"
            )

    async def run_faults(self, faults: Sequence[ApplicationFault], *, is_chosen: bool) -> None:
        """Run the faults in order. Raises StorageError or OSError.

        Args:
            is_chosen: Whether the user named the faults. If so, an unavailable fault is refused instead of skipped.
        """
        self._may_search = any(fault.selector == BUSIEST_STORE for fault in faults)  # Otherwise, no store is touched.
        self._is_chosen = is_chosen
        for fault in faults:
            self._results[fault.name] = _skip_unreached(fault.name, "the test ended before this fault")
        self._unreached = list(self._results)
        self.progress.update_rows(ChecklistRow(name=fault.name, estimate_s=FAULT_ESTIMATE_S) for fault in faults)
        await self._harness.actor.record_action("app-test", faults=list(self._results))
        await self.run_steps(faults)

    def begin_step(self, step: ApplicationFault) -> None:
        self._unreached.remove(step.name)
        self.progress.enter_phase(step.name, Phase.PREPARE)
        self.progress.report(f"{len(self._results) - len(self._unreached)} of {len(self._results)}", step.name)

    async def attempt_step(self, step: ApplicationFault, _repeated_for: tuple[str, ...]) -> str:
        name = step.name
        if self._state.sql is not None and not self._state.sql.tables:
            reason = self._state.sql.describe()
            self._results[name] = FaultTrial(name, Survival.NOT_JUDGED, reason, probe_uses_cluster=False)
            self.stop_reason = "the probe touches no table"
        elif requirement := await self._find_unmet_requirement(step):
            self._results[name] = FaultTrial(name, Survival.SKIPPED, requirement, skip=Skip.NOT_APPLICABLE)
        else:
            async with self._session.application.control_verification():
                if self._may_search and self._state.probe_uses_cluster is None and not step.stops_cluster:
                    await self._search_stores(name)
                if not self.stop_reason:
                    await self._test_fault(step)
        # A proxy can route every probe away from a hung TiDB server by chance.
        result = self._results[name]
        return name if result.has_missed_app and not result.verdict.is_failure else ""

    def end_step(self, step: ApplicationFault) -> None:
        result = self._results[step.name]
        next_step = DOCTOR_STEP if result.skip is Skip.UNAVAILABLE else ""
        if result.skip is not None and self._is_chosen:
            next_step = UNNAME_STEP if result.skip is Skip.NOT_APPLICABLE else next_step
            result = replace(result, skip=Skip.REFUSED, refused=result.refused or RefusalCode.UNAVAILABLE)
        elif result.skip is not Skip.REFUSED:
            result = replace(result, refused="")
        if result.skip is not None:
            result = replace(result, checks=(check_not_run(result.reason, next_step),))
        self._results[step.name] = result
        self._update_rows([step.name])
        reason = "" if result.verdict.is_failure else f": {result.reason}"  # The result explains a failure.
        self.progress.report("verdict", result.verdict.label + reason)

    async def finish(self) -> None:
        if not self.has_aborted:
            self._results |= {name: _skip_unreached(name, self.stop_reason) for name in self._unreached}
        self._update_rows(self._results)

    def _update_rows(self, names: Iterable[str]) -> None:
        app = self._settings
        self.progress.update_rows(
            build_row(self._results[name], self._charts.get(name), app.within, self._proxy, app.command)
            for name in names
        )

    async def _find_unmet_requirement(self, fault: ApplicationFault) -> str:
        """Describe an unmet requirement for a fault, or return an empty string."""
        if fault.stops_cluster and await self._harness.find_scratch() is None:
            return "requires a scratch lab"
        if not fault.needs_sql:
            return ""
        if self._state.sql is None or not self._count_sql_servers():
            return "requires a SQL app, and TiDB servers that the console manages"
        if fault.fails_over and self._count_sql_servers() == 1:
            return "requires a second TiDB server to fail over to"
        return ""

    def _count_sql_servers(self) -> int:
        return sum(instance.role is Role.TIDB for instance in self._session.cluster.instances.values())

    async def _search_stores(self, name: str) -> None:
        """Find out whether the probe uses the cluster. If the test cannot go on, the named fault gets the reason."""
        self._may_search = False
        state = self._state
        search = StoreSearch(self._harness, self.progress, state.watch)
        evidence = search.evidence
        try:
            await search.run()
        finally:
            if search.found or search.has_tried_every_store:
                state.probe_uses_cluster, state.app_store = bool(search.found), search.found
            if evidence.rollback is not Outcome.COMPLETE:
                self.stop_reason = f"the revert is {evidence.rollback.value} on {evidence.describe_rollback()}"
            elif state.probe_uses_cluster is False and self._session.application.verifier is None:
                self.stop_reason = "the probe does not depend on the cluster"
            if self.stop_reason:
                checks = (check_rollback(evidence.rollback), check_probe(uses_cluster=state.probe_uses_cluster))
                reason = merge_results(checks).clause
                self._results[name] = FaultTrial(
                    name, Survival.NOT_JUDGED, reason, rollback=evidence.rollback, checks=checks
                )

    async def _test_fault(self, fault: ApplicationFault) -> None:
        trial = ApplicationTrial(fault, self._harness, self.progress, self._state)
        with use_correlation_id(trial.record.run_id):
            try:
                await self.run_trial(trial)
            finally:
                self._results[fault.name] = trial.judge()
                if trial.evidence.fault is not None:
                    self._charts[fault.name] = capture_chart(self._session.view(), trial.evidence.fault)
                if trial.evidence.injections:
                    await defer_interrupt(self._store_result(trial))

    async def _store_result(self, trial: ApplicationTrial) -> None:
        self._results[trial.name] = await store_trial(
            trial.record, self._results[trial.name], trial.evidence, self._proxy
        )


def _skip_unreached(name: str, reason: str) -> FaultTrial:
    return FaultTrial(name, Survival.SKIPPED, reason, skip=Skip.UNREACHED)
