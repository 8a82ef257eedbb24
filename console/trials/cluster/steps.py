"""Runs the planned scenarios of `cluster test` on the shared harness."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence

from console.detect.crashes import list_ordered_ends
from console.experiments.runs.application_progress import ProgressReporter
from console.experiments.runs.harness import RunHarness
from console.faults.revert_procedure import find_worst_outcome
from console.impact.measurement import ClientImpact
from console.model.application import Period
from console.model.cluster import Cluster
from console.model.component import Role
from console.model.consistency import MAX_CHECK_RATE, CheckRequest, Verdict
from console.model.election_settings import find_slowest, read_pd_settings, read_raft_settings
from console.model.fault import Injection, InjectionRequest, Outcome, Refusal, Revert
from console.model.own_load import is_load_run
from console.model.refusal_code import RefusalCode
from console.model.session_api import RefusedError
from console.model.traffic_source import has_tidb
from console.observe.supervised_source import run_meanwhile
from console.tikv.names import find_role
from console.util.structs import replace

from .measurement import add_rejoin, add_worst_restart, measure_fault
from .plan import PlannedScenario
from .results import (
    ClusterReport,
    DataResult,
    DataVerdict,
    ScenarioMeasurement,
    ScenarioResult,
    ScenarioVerdict,
)
from .scenarios import Scenario, ScenarioTarget, Scope, build_requests, list_targets, measure_capacity
from .verdict import ScenarioEvidence, judge_run, judge_unfinished_run
from .watch import ClusterWatch

CHECK_SHARE = 0.25  # Fraction of the workload's rate. Keeps the check from overloading a small cluster.
MIN_CHECK_RATE = 8.0  # ops/s
CHECK_WARM_UP_S = 5
CHECK_READY_TIMEOUT_S = 30.0
REVERT_REASON = "scenario finished"
Hold = Callable[[Sequence[Injection]], Awaitable[None]]


class NotRunError(Exception):
    """A scenario run produced no measurement. The message gives the reason."""


class ScenarioRun:
    """Runs one scenario: starts the data check, injects, waits for failover, reverts, and waits for the rejoin."""

    def __init__(
        self, harness: RunHarness, watch: ClusterWatch, progress: ProgressReporter, scenario: Scenario
    ) -> None:
        self._harness = harness
        self._session = harness.session
        self._watch = watch
        self._progress = progress
        self._scenario = scenario
        self._injections: list[Injection] = []
        self._reverts: list[Revert] = []
        self._fault = Period(0.0, 0.0)
        self._impact_at_revert: ClientImpact | None = None  # None for a rolling restart, which has no revert.
        self._is_storage_available = False
        self._check_problem = ""
        self.stop_reason = ""  # If set, the reason why no further scenarios can run.

    async def run(self) -> ScenarioResult:
        """Run the scenario and return its result. The fault is always reverted."""
        began = self._session.now()
        try:
            result = await self._run_and_judge()
        except NotRunError as error:
            result = await self._judge_unfinished(str(error), began)

        rollback = find_worst_outcome(self._reverts)
        for revert in self._reverts:
            if revert.outcome is not Outcome.COMPLETE:
                self.stop_reason = f"the revert on {revert.component} is {revert.outcome.value}: {revert.detail}"
        return replace(result, rollback=rollback, duration_s=self._session.now() - began)

    async def _judge_unfinished(self, reason: str, began: float) -> ScenarioResult:
        """Return the result of a run that produced no measurement.

        If a fault was injected, this first checks for unrecovered servers, data damage and crashes.
        """
        data = DataResult()
        crash = unrecovered = ""
        if self._reverts or self._injections:
            self._fault = Period(began, self._session.now())
            unrecovered = await self._watch.wait_for_servers()
            data = await self._finish_check()
            crash = await self._find_crash()
        else:
            await self._session.consistency.stop()
        if unrecovered:
            self.stop_reason = f"the cluster did not recover from {self._scenario.name}: {unrecovered}"
        judgment = judge_unfinished_run(reason, data, crash, unrecovered)
        return ScenarioResult(name=self._scenario.name, title=self._scenario.title, data=data, **judgment._asdict())

    async def _run_and_judge(self) -> ScenarioResult:
        await self._require_steady_state()
        # Choose the target first, because the check's requests would distort the measured server load.
        targets = list_targets(self._scenario, self._session.cluster)
        if not targets:
            raise NotRunError("it no longer has a target")
        target = targets[0]
        await self._start_check(target)
        await self._require_steady_state()

        before = self._session.cluster
        baseline_ops = self._watch.baseline_ops
        capacity = measure_capacity(self._scenario, target, before)
        requests = build_requests(self._scenario, target, self._watch.fault_duration_s)
        restarts: list[ScenarioMeasurement] = []
        if self._scenario.scope is Scope.EVERY_SERVER:
            restarts = await self._restart_servers(requests, baseline_ops, capacity)
        else:
            await self._hold_fault(requests[0], target, baseline_ops, capacity)

        unrecovered = await self._watch.watch_rejoin()
        if unrecovered:
            self.stop_reason = f"the cluster did not recover from {self._scenario.name}: {unrecovered}"
        impact = self._watch.measure_impact(self._fault.began)
        if self._impact_at_revert is None:
            measurement = measure_fault(impact, self._fault, baseline_ops, capacity, is_series=True)
            measurement = add_worst_restart(measurement, restarts)
        else:
            measurement = measure_fault(self._impact_at_revert, self._fault, baseline_ops, capacity)
        measurement = add_rejoin(measurement, impact, self._fault)
        data = await self._finish_check()
        evidence = ScenarioEvidence(
            scenario=self._scenario,
            target=target.title,
            rto_s=self._watch.rto_s,
            measurement=measurement,
            data=data,
            has_tidb=has_tidb(before),
            is_storage_available=self._is_storage_available,
            covers_all_stores=any(is_load_run(instance.id) for instance in before.instances.values()),
            crash=await self._find_crash(),
            unrecovered=unrecovered,
        )
        judgment = judge_run(_add_target_facts(evidence, target, before))
        return ScenarioResult(
            name=self._scenario.name,
            title=self._scenario.title,
            target=target.title,
            servers=target.servers,
            measurement=measurement,
            data=data,
            **judgment._asdict(),
        )

    async def _require_steady_state(self) -> None:
        if problem := await self._watch.wait_for_steady_state():
            self.stop_reason = f"the cluster is not steady: {problem}"
            raise NotRunError(self.stop_reason)

    async def _hold_fault(
        self, request: InjectionRequest, target: ScenarioTarget, baseline_ops: float | None, capacity: float
    ) -> None:
        """Keep the fault active until the failover can be judged. Raises NotRunError."""
        has_ended_early = False

        async def hold(injections: Sequence[Injection]) -> None:
            nonlocal has_ended_early
            self._injections += injections
            began = min(injection.called or self._session.now() for injection in injections)
            servers = f" ({', '.join(target.servers)})" if len(target.servers) > 1 else ""
            self._progress.report("injected", f"{request.kind} on {target.title}{servers}")
            await self._watch.watch_failover(began, baseline_ops, capacity, self._has_fault_ended)
            has_ended_early = self._has_fault_ended()
            self._fault = Period(began, self._session.now())
            self._impact_at_revert = self._watch.measure_impact(began)
            self._is_storage_available = self._watch.is_storage_available()
            self._progress.report("reverting", self._watch.describe_state())

        await self._run_fault(request, hold)
        if has_ended_early:
            raise NotRunError("the fault was reverted before the scenario finished")

    def _has_fault_ended(self) -> bool:
        active_ids = {injection.id for injection in self._harness.actor.live if not injection.state.undone}
        return any(injection.id not in active_ids for injection in self._injections)

    async def _restart_servers(
        self, requests: Sequence[InjectionRequest], baseline_ops: float | None, capacity: float
    ) -> list[ScenarioMeasurement]:
        """Restart one server at a time, and return the client impact of each restart. Raises NotRunError."""

        async def record(injections: Sequence[Injection]) -> None:
            self._injections += injections

        began = self._session.now()
        restarts = []
        for number, request in enumerate(requests, 1):
            restart_began = self._session.now()
            self._progress.report("restarting", f"{request.selector} ({number} of {len(requests)})")
            await self._run_fault(request, record)
            await self._watch.wait_for_servers()
            restart = Period(restart_began, self._session.now())
            impact = self._watch.measure_impact(began)
            restarts.append(measure_fault(impact, restart, baseline_ops, capacity, is_series=True))
        self._fault = Period(began, self._session.now())
        self._is_storage_available = self._watch.is_storage_available()
        return restarts

    async def _run_fault(self, request: InjectionRequest, hold: Hold) -> None:
        cycle = await self._harness.run_fault(request, hold, REVERT_REASON)
        if not isinstance(cycle, Refusal):
            self._reverts += cycle.reverts
            return
        if cycle.code is RefusalCode.NOT_APPLIED:
            self._reverts += await self._session.operations.revert_all("injection failed", disarm=False)
        if cycle.code is RefusalCode.DISARMED:
            self.stop_reason = "the kill switch was used"
        raise NotRunError(cycle.reason)

    async def _start_check(self, target: ScenarioTarget) -> None:
        """Start the consistency check and wait until it has written to the target.

        A timeout is not an error here. It is reflected in the check's verdict.
        """
        check = self._session.consistency
        preferred_rate = CHECK_SHARE * (self._watch.baseline_ops or 0.0)
        rate = min(MAX_CHECK_RATE, max(MIN_CHECK_RATE, preferred_rate))
        try:
            await check.start(CheckRequest(rate=rate))
        except RefusedError as error:
            self._check_problem = str(error)
            return

        def is_ready() -> bool:
            state = check.state
            if state is None or not state.is_running:
                return True
            return len(state.ticks) >= CHECK_WARM_UP_S and not set(state.unled).intersection(target.servers)

        await self._harness.wait_until(is_ready, CHECK_READY_TIMEOUT_S)

    async def _finish_check(self) -> DataResult:
        """Stop the check, which reads every key a final time, and return its verdict for this fault."""
        state = None if self._check_problem else await self._session.consistency.stop()
        if state is None:
            return DataResult(DataVerdict.NOT_CHECKED, self._check_problem)
        analysis = state.evaluate_window(self._fault.began, self._fault.ended)
        result = DataResult(DataVerdict.INTACT, "", analysis.checked, state.history)
        if analysis.verdict is Verdict.VIOLATED:
            return replace(result, verdict=DataVerdict.VIOLATED, detail=analysis.reason)
        if analysis.verdict is not Verdict.VALID:
            return replace(result, verdict=DataVerdict.NOT_CHECKED, detail=analysis.reason or state.error)
        return result

    async def _find_crash(self) -> str:
        now = self._session.now()
        expected_exits = []
        for injection in self._injections:
            expected_exits += list_ordered_ends(injection, self._fault.began, now)
        crashes = await self._session.list_crashes(self._fault.began, expected_exits, allows_kills=False)
        return crashes[0].summary if crashes else ""


def _add_target_facts(evidence: ScenarioEvidence, target: ScenarioTarget, before: Cluster) -> ScenarioEvidence:
    """Add the settings that determine the target's failover time.

    Skipped for a rolling restart, which has no election.
    """
    sql_targets = tuple(name for name in target.servers if find_role(before, name) is Role.TIDB)
    if evidence.scenario.scope is Scope.EVERY_SERVER:
        return evidence
    has_store = any(name in before.stores for name in target.servers)
    raft = find_slowest(read_raft_settings(before)) if has_store else None
    pd = read_pd_settings(before) if before.leader in target.servers else None
    return replace(evidence, sql_targets=sql_targets, unlocated=target.unlocated, raft=raft, pd=pd)


async def run_scenarios(
    harness: RunHarness,
    plan: Sequence[PlannedScenario],
    report: ClusterReport,
    repeats: int,
    listener: Callable[[str, str], None],
) -> None:
    """Run the planned scenarios, adding each result to the report as soon as it is available.

    Args:
        listener: Called with the name and detail of each step.
    """
    progress = ProgressReporter(harness, listener)
    watch = ClusterWatch(harness, report.rto_s)
    total = repeats * sum(planned.result is None for planned in plan)
    number = 0
    async with run_meanwhile("progress", progress.report_periodically(watch.describe_state, reports_restarts=False)):
        for planned in plan:
            if planned.result is not None:
                report.runs.append(planned.result)
                continue
            for _ in range(repeats):
                number += 1
                progress.report(f"{number} of {total}", planned.scenario.name)
                run = ScenarioRun(harness, watch, progress, planned.scenario)
                result = await run.run()
                report.runs.append(result)
                progress.report(result.verdict.value, result.explanation)
                if run.stop_reason:
                    report.stop_reason = run.stop_reason
                    return


def complete_report(report: ClusterReport, plan: Sequence[PlannedScenario]) -> None:
    """Add results for the scenarios that were not reached because the test stopped early."""
    for planned in plan:
        scenario = planned.scenario
        if not report.list_runs(scenario.name):
            skipped = ScenarioResult(
                name=scenario.name,
                title=scenario.title,
                verdict=ScenarioVerdict.SKIP,
                explanation="Not run: the test stopped early.",
            )
            report.runs.append(planned.result or skipped)
