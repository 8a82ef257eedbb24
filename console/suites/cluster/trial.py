"""One attempt at a `cluster test` scenario: what it waits for, and what it measures."""

import math
from collections.abc import Mapping, Sequence

from console.experiments.client_evidence import check_workload_use
from console.experiments.runs.harness import RunHarness
from console.model.application import Period
from console.model.component import Role
from console.model.fault import Injection, InjectionRequest
from console.model.health.membership import has_votes, list_components
from console.model.platform import PlatformError
from console.model.results.checklist import ScenarioChart
from console.model.servers.election_settings import find_slowest, read_pd_settings, read_raft_settings
from console.model.session.session_api import RefusedError
from console.model.view import ChartMark
from console.monitor.impact.recovery import list_client_samples
from console.monitor.impact.reference_rates import select_baseline
from console.monitor.impact.thresholds import MIN_CLIENT_OPS
from console.monitor.observe.supervised_source import run_concurrently
from console.suites.checklist import capture_chart
from console.suites.progress import WARNING_STEP, Progress
from console.suites.runner import InconclusiveError, Trial
from console.suites.server_requests import measure_request_rates
from console.tikv.names import find_role
from console.util.structs import replace

from . import data_check
from .conditions import HostWatch, check_baseline, suggest_lower_rate
from .evidence import ScenarioEvidence
from .hung_requests import HangWatch
from .measurement import add_rejoin, add_restart, measure_fault, revise_stall
from .results import ClusterReport
from .scenarios import Scenario, ScenarioTarget, Scope, build_requests, list_targets, measure_capacity
from .watch import MIN_REJOIN_S, OVERTIME_S, STABLE_S, ClusterWatch

REQUEST_SAMPLE_S = 3.0
MIN_REMAINING_SHARE = 0.5  # If the target's request rate falls below this before the fault, its load has moved.


class ScenarioTrial(Trial):
    """Starts the data check, holds the fault until clients have failed over, and waits for the rejoin."""

    evidence: ScenarioEvidence
    revert_reason = "scenario finished"
    max_checked_ops = math.inf  # The data check's rate follows the workload's up to this.

    def __init__(self, scenario: Scenario, harness: RunHarness, progress: Progress, report: ClusterReport) -> None:
        super().__init__(scenario.name, harness, progress)
        self.evidence = ScenarioEvidence(
            scenario=scenario,
            rto_s=report.rto_s,
            client_timeout_s=report.client_timeout_s,
            has_tidb=report.through_sql,
            proxy=report.proxy,
            pd_endpoint=self.session.cluster.pd_endpoint,
            is_simulated=harness.is_embedded,
            shell=report.shell,
            is_tool_external=harness.is_embedded and self.session.load_tool is not None,
        )
        self.chart: ScenarioChart | None = None
        self._scenario = scenario
        self._is_restart = scenario.scope is Scope.EVERY_SERVER
        self._watch = ClusterWatch(harness, report.rto_s)
        self._hangs = HangWatch(harness)
        self._host = HostWatch(harness)
        self._baseline_ops: float | None = None
        self._capacity = 1.0
        self._measured: Period | None = None  # The time that `evidence.measurement` covers.
        self._has_check = False
        self._has_warned = any(run.conditions.describe_doubt() for run in report.runs)
        self._blocker = ""  # A problem that would also prevent later scenarios.

    def find_stop_reason(self) -> str:
        evidence = self.evidence
        if evidence.unrecovered:
            return f"the cluster did not recover from {self.name}: {evidence.unrecovered}"
        return "the kill switch was used" if self.harness.actor.disarmed else self._blocker

    async def run(self) -> None:
        try:
            async with run_concurrently("host load", self._host.run()):
                await super().run()
        finally:  # A second interrupt skips `collect`, but must not hide a violation that is already known.
            self.evidence.conditions = replace(self.evidence.conditions, overload=self._host.describe_overload())
            state = self.session.consistency.state
            if self._has_check and state is not None:
                self.evidence.data = data_check.read_result(state, self.evidence.fault)

    async def prepare(self) -> Sequence[InjectionRequest]:
        try:
            target = await self._prepare_target()
        except RefusedError as error:
            self._blocker = f"the data check cannot run: {error}"
            raise InconclusiveError(self._blocker) from error
        except PlatformError as error:
            raise InconclusiveError(str(error)) from error
        self._baseline_ops = self._watch.baseline_ops
        self._check_conditions()
        self._capacity = measure_capacity(self._scenario, target, self.session.cluster)
        if self._is_restart and self._scenario.command is None:
            self._report_next_restart()
        return build_requests(self._scenario, target, self._watch.fault_duration_s)

    def _check_conditions(self) -> None:
        """Warn before the fault if its throughput cannot be judged. The trial can still find other failures."""
        overload = self._host.describe_overload()
        impact = self._watch.measure_impact()
        samples = select_baseline(list_client_samples(impact), Period(-math.inf, math.inf), impact.load_changes)
        conditions = check_baseline(samples, self._baseline_ops or 0.0, is_overloaded=bool(overload))
        self.evidence.conditions = replace(conditions, overload=overload)
        doubt = self.evidence.conditions.describe_doubt()
        if doubt and not self._has_warned:
            remedy = conditions.remedy or suggest_lower_rate(self._baseline_ops or 0.0)
            self.progress.report(WARNING_STEP, f"{doubt}. {remedy}")

    async def _prepare_target(self) -> ScenarioTarget:
        evidence = self.evidence
        evidence.scratch = await self.harness.find_scratch()
        self.progress.report("baseline", "waiting for steady throughput")
        await self._require_steady_state()
        workload_rates = await self._measure_rates()  # Before the check adds its own requests.
        if self._has_idle_sql_server(workload_rates):
            await self._reconnect_tool()
            workload_rates = await self._measure_rates()

        self.progress.report("data check", "creating its keys")
        await data_check.start_check(self.harness, min(self._watch.baseline_ops or 0.0, self.max_checked_ops))
        self._has_check = True
        latest_rates = await self._measure_rates()
        rates = {}
        for name, rate in workload_rates.items():
            if latest_rates.get(name, 0.0) >= MIN_REMAINING_SHARE * rate:
                rates[name] = rate
        await data_check.wait_for_check(self.harness, () if self._is_restart else self._choose_target(rates).servers)
        await self._require_steady_state()
        await self.harness.actor.lab.wait_for("the server list").retry(self._hangs.prepare)

        target = self._choose_target(rates)  # The PD leader may have changed during the wait.
        self._record_target(target)
        if not evidence.requests_error:
            # Followers receive no client requests. They replicate those that the other stores serve.
            servers = tuple(self.session.cluster.stores) if evidence.is_follower_only else target.servers
            evidence.target_requests_per_s = sum(rates.get(name, 0) for name in evidence.sql_targets or servers)
        return target

    def _has_idle_sql_server(self, rates: Mapping[str, float]) -> bool:
        """Return whether the scenario could target a TiDB server that the workload does not use."""
        if self._scenario.scope not in (Scope.TIDB, Scope.HOST, Scope.ZONE):
            return False
        return any(rates.get(name, 0.0) < MIN_CLIENT_OPS for name in list_components(self.session.cluster, Role.TIDB))

    async def _reconnect_tool(self) -> None:
        """Restart the load tool, whose connections stay where the last failover moved them."""
        tool = self.session.load_tool
        if tool is None:
            return
        self.progress.report("workload", f"restarting {tool.command.name} to spread its connections")
        await tool.stop()
        try:
            await tool.start()
        except RefusedError as error:
            self._blocker = f"failed to restart the workload: {error}"
            raise InconclusiveError(self._blocker) from error
        await self._require_steady_state()

    async def _require_steady_state(self) -> None:
        if problem := await self._watch.wait_for_steady_state():
            self._blocker = f"the cluster is not steady: {problem}"
            raise InconclusiveError(self._blocker)

    async def _measure_rates(self) -> Mapping[str, float]:
        if self._scenario.scope is Scope.PD_LEADER:
            return {}
        try:
            return await measure_request_rates(self.harness, REQUEST_SAMPLE_S)
        except PlatformError as error:  # The run cannot pass, but it can still find a failure.
            self.evidence.requests_error = str(error)
            return {}

    def _choose_target(self, rates: Mapping[str, float]) -> ScenarioTarget:
        targets = list_targets(self._scenario, self.session.cluster, rates)
        if not targets:
            raise InconclusiveError("it no longer has a target")
        return targets[0]

    def _record_target(self, target: ScenarioTarget) -> None:
        """Record the target, and the settings that determine its failover time. A rolling restart has no election."""
        evidence = self.evidence
        cluster = self.session.cluster
        evidence.target = target.title
        evidence.location = target.location
        evidence.servers = tuple(name for name in target.servers if name in cluster.instances)
        if self._is_restart:
            return
        evidence.unlocated = target.unlocated
        evidence.sql_targets = tuple(name for name in target.servers if find_role(cluster, name) is Role.TIDB)
        check = self.session.consistency.state
        if check is not None:
            stores = {name for name in target.servers if name in cluster.stores and has_votes(cluster.stores[name].pd)}
            evidence.is_follower_only = check.roles.is_follower_only(stores)
            evidence.is_voteless = check.roles.is_voteless(stores)
        if any(name in cluster.stores for name in target.servers):
            evidence.raft = find_slowest(read_raft_settings(cluster))
        if cluster.leader in target.servers:
            evidence.pd = read_pd_settings(cluster)

    async def hold(self, _injections: Sequence[Injection]) -> None:
        if self._is_restart:
            return
        evidence = self.evidence
        assert evidence.fault is not None
        began = evidence.fault.began
        servers = f" ({', '.join(evidence.servers)})" if len(evidence.servers) > 1 else ""
        self.progress.report("injected", f"{self._scenario.kind} on {evidence.target}{servers}")

        def is_decided() -> bool:
            if self.has_fault_ended():
                return True
            if self._hangs.waits.is_pending and not evidence.has_timely_timeout:
                return False
            if self.session.cluster.leader in evidence.servers:
                return False  # A PD leader with a hung disk can keep its lease, so the outage may still be ahead.
            return self._watch.has_failed_over(began, self._baseline_ops, self._capacity)

        try:
            async with run_concurrently("hung requests", self._hangs.run(began)):
                await self.harness.wait_until(is_decided, began + evidence.rto_s + OVERTIME_S - self.session.now())
        finally:
            evidence.waits = self._hangs.waits
            self._measure_fault()
        if self.has_fault_ended():
            raise InconclusiveError("the fault was reverted before the scenario finished")
        self.progress.report("reverting", f"{evidence.scenario.kind} on {evidence.target}")

    def _measure_fault(self) -> None:
        """Measure the fault until now. In a rolling restart, this adds the time since the previous call."""
        evidence = self.evidence
        assert evidence.fault is not None
        began = evidence.fault.began
        window = Period(began if self._measured is None else self._measured.ended, self.session.now())
        impact = self._watch.measure_impact()
        measurement = measure_fault(impact, window, self._baseline_ops, self._capacity, is_series=self._is_restart)
        if evidence.measurement is not None:
            measurement = add_restart(evidence.measurement, measurement)
        self._measured = Period(began, window.ended)
        evidence.measurement = measurement
        evidence.workload_use = check_workload_use(self.session.cluster, impact)
        evidence.is_tso_probed = self._watch.is_tso_probed(window)
        evidence.is_storage_available = self._watch.is_storage_available()

    async def recover(self) -> str:
        if self.evidence.refusal is not None:
            return await self._watch.wait_for_servers()
        if self._is_restart:
            # Wait for clients too, so that one outage is not split between two restarts.
            problem = await self._wait_for_recovery(stable_s=0.0, min_wait_s=0.0)
            self._measure_fault()
            if problem:
                return problem
            if len(self.evidence.injections) < len(self.evidence.servers):
                self._report_next_restart()
                return ""
        return await self._wait_for_recovery(stable_s=STABLE_S, min_wait_s=MIN_REJOIN_S)

    async def _wait_for_recovery(self, *, stable_s: float, min_wait_s: float) -> str:
        """Return what has not recovered. Raises InconclusiveError if only the workload's reports are missing."""
        evidence = self.evidence
        assert evidence.fault is not None
        since = evidence.fault.began if self._measured is None else self._measured.ended
        try:
            async with run_concurrently("hung requests", self._hangs.run(since)):
                await self.harness.clock.sleep(min_wait_s)
                problem = await self._watch.wait_for_steady_state(stable_s, reported_after=self.session.now())
                await self.harness.wait_until(lambda: not self._hangs.waits.is_pending, evidence.rto_s)
        finally:
            evidence.rejoin_wait_s = max(evidence.rejoin_wait_s, self._hangs.waits.longest_s)
            evidence.rejoin_unclear_s = max(evidence.rejoin_unclear_s, self._hangs.waits.unclear_s)
        return self._require_reports(problem)

    def _require_reports(self, problem: str) -> str:
        if not problem or self._watch.find_unhealthy_server():
            return problem
        if not self._watch.is_workload_reporting():
            self._blocker = problem
            raise InconclusiveError(problem)
        self.evidence.are_servers_back = True
        return problem

    def _report_next_restart(self) -> None:
        servers = self.evidence.servers
        index = len(self.evidence.injections)
        self.progress.report("restarting", f"{servers[index]} ({index + 1} of {len(servers)})")

    def _capture_chart(self, fault: Period, recovery_s: float | None) -> ScenarioChart | None:
        """Mark the recovery that the verdict judges. The dashboard's mark also waits for any impact of the rejoin."""
        view = self.session.view()
        marks = [(t, mark) for t, mark in view.marks if mark != ChartMark.RECOVERED]
        if recovery_s and not self._is_restart:
            marks.append((fault.began + recovery_s, ChartMark.RECOVERED))
        return capture_chart(replace(view, marks=tuple(sorted(marks))), fault, self._baseline_ops)

    async def collect(self) -> None:
        evidence = self.evidence
        if self._is_restart and evidence.fault is not None and not evidence.is_complete:
            self._measure_fault()
        if evidence.measurement is not None and self._measured is not None:
            impact = self._watch.measure_impact()
            if not self._is_restart:
                evidence.measurement = revise_stall(evidence.measurement, impact, self._measured)
            is_finished = evidence.is_complete and not evidence.unrecovered
            evidence.measurement = add_rejoin(evidence.measurement, impact, self._measured, is_finished=is_finished)
            self.chart = self._capture_chart(self._measured, evidence.measurement.recovery_s)
        if not self._has_check:
            return
        if evidence.is_interrupted:
            self.progress.report("interrupted", "finishing the data check; press Ctrl+C again to skip it")
        await self.session.consistency.stop()
