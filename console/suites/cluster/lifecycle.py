"""One `cluster test`, from planning to the saved report. The CLI and the dashboard both run it."""

import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from console.experiments.runs.harness import RunHarness
from console.faults.safety.single_points import list_servers_beside
from console.model.exit_codes import ExitCode
from console.model.platform import PlatformError
from console.model.results.checklist import Checklist, ChecklistRow
from console.model.session.session_api import RefusedError
from console.model.session.tasks import Task
from console.monitor.impact.thresholds import DEFAULT_RTO_S
from console.reports.result_page import build_page
from console.reports.results import Results
from console.suites.checklist import create_checklist
from console.suites.crash_ledger import CrashLedger
from console.suites.progress import Progress, ProgressListener
from console.suites.proxy_advice import read_proxy
from console.suites.runner import TrialError
from console.suites.shell_options import ShellOptions
from console.suites.tested import read_tested
from console.suites.topology import list_servers
from console.util.data_folder import claim_path, make_private_folder
from console.util.structs import replace

from .document import add_report
from .plan import PlannedScenario, UnknownLocationError, list_reach_warnings, plan_test
from .results import REPORTS_FOLDER, ClusterReport, ScenarioResult
from .rows import build_row
from .scenarios import Scenario
from .series import run_scenarios
from .setup import check_prerequisites, describe_workload, identify_workload, list_warnings, start_workload
from .watch import ClusterWatch

HEALTH_TIMEOUT_S = 20.0


@dataclass
class ClusterTest:
    """A test that `prepare_test` has planned. Call `start`, then `run`. An interrupted test keeps its `report`."""

    harness: RunHarness
    report: ClusterReport
    plan: list[PlannedScenario]
    problem: str  # An unmet prerequisite, which prevents every scenario from running.
    repeats: int = 1
    _crashes: CrashLedger | None = None

    @property
    def running_names(self) -> list[str]:
        """The scenarios that the topology alone does not decide."""
        return [each.scenario.name for each in self.plan if each.result is None]

    def keep_results(self, results: Sequence[ScenarioResult]) -> None:
        """Report these results instead of running their scenarios."""
        by_name = {result.name: result for result in results}
        self.plan = [replace(each, result=by_name.get(each.scenario.name, each.result)) for each in self.plan]

    async def start(self, listener: ProgressListener, *, confirmed_by: str) -> None:
        """Audit the confirmation and start the workload. Raises TrialError."""
        report = self.report
        report.began_wall = time.time()
        self._crashes = CrashLedger(self.harness.session)
        progress = Progress(listener)
        progress.update_rows(map(self._build_planned_row, self.plan))
        if not self.running_names:
            return
        await self.harness.actor.record_action(
            "cluster-test",
            scenarios=self.running_names,
            rto_s=report.rto_s,
            client_timeout_s=report.client_timeout_s,
            change=report.tested.change or None,
            confirmed=confirmed_by,
        )
        self.harness.session.reading.set_wanted(is_wanted=True)  # Distinguishes storage outages from proxy outages.
        try:
            report.workload = await start_workload(self.harness, progress, report.client_timeout_s)
        except RefusedError as error:
            raise TrialError(f"failed to start the workload: {error}", ExitCode.NOT_RUN) from error
        progress.report("workload", report.workload)

    def _build_planned_row(self, planned: PlannedScenario) -> ChecklistRow:
        if planned.result is not None:
            return build_row(planned.result, self.report)
        estimate_s = 0.0 if planned.scenario.command else self.repeats * planned.estimate_s
        return ChecklistRow(name=planned.scenario.name, estimate_s=estimate_s)

    async def run(self, listener: ProgressListener) -> None:
        try:
            await run_scenarios(self.harness, self.plan, self.report, self.repeats, listener, self._crashes)
        finally:
            result = add_report(create_checklist(Task.CLUSTER_TEST, self.report.project, self.report.mode), self.report)
            await self.harness.actor.record_action("cluster-test-ended", result=result.verdict)


async def prepare_test(
    harness: RunHarness,
    scenarios: Sequence[Scenario],
    *,
    rto_s: float = DEFAULT_RTO_S,
    client_timeout_s: float | None = None,
    location: str = "",
    repeats: int = 1,
    change: str = "",
    shell: ShellOptions,
) -> ClusterTest:
    """Wait for a healthy cluster and plan the test, without changing anything. Raises TrialError.

    Args:
        change: What the user reports having changed since an earlier test.
    """
    watch = ClusterWatch(harness, rto_s)
    if not await harness.wait_until(lambda: not watch.find_unhealthy_server(), HEALTH_TIMEOUT_S):
        problem = f"the test requires a healthy cluster, but {watch.find_unhealthy_server()}"
        raise TrialError(f"{problem}; see `chaos-console status`", ExitCode.NOT_RUN)
    try:
        plan = await plan_test(harness, scenarios, watch.fault_duration_s, location)
    except UnknownLocationError as error:
        raise TrialError(f"--location: {error}", ExitCode.USAGE) from error
    except RefusedError as error:
        raise TrialError(str(error), ExitCode.REFUSED) from error
    except PlatformError as error:
        raise TrialError(str(error), ExitCode.UNREACHABLE) from error
    address = harness.settings.sql.address
    servers = await list_servers(harness)
    proxy = await read_proxy(harness)
    tested = await read_tested(harness, servers, proxy)
    report = ClusterReport(
        project=harness.project,
        mode=harness.mode.value,
        began_wall=time.time(),
        rto_s=rto_s,
        client_timeout_s=client_timeout_s,
        may_use_virtual_ip=bool(address) and not list_servers_beside(address, harness.session.cluster),
        warnings=[*list_reach_warnings(plan), *await list_warnings(harness)],
        servers=servers,
        proxy=proxy,
        tested=replace(tested, workload=identify_workload(harness), client_timeout_s=client_timeout_s, change=change),
        workload=describe_workload(harness),
        record=str(harness.record_path or ""),
        shell=shell,
    )
    test = ClusterTest(harness, report, plan, await check_prerequisites(harness, report), repeats)
    test.keep_results([report.complete_commands(each.result) for each in plan if each.result is not None])
    return test


def save_page(result: Checklist, home: Path) -> Path:
    """Save the HTML report in the data directory, so that getting it never requires a rerun. Raises OSError."""
    timestamp = time.strftime("%Y%m%d-%H%M%S", time.gmtime(result.began_wall))
    path = claim_path(make_private_folder(home / REPORTS_FOLDER) / f"{timestamp}.html")
    path.write_text(build_page(Results("cluster test", document=result)), encoding="utf-8")
    return path


def publish_report(checklist: Checklist, report: ClusterReport, home: Path) -> Checklist:
    """Return the result, with the path of its HTML report. If that cannot be saved, the result says so."""
    result = add_report(checklist, report)
    try:
        return replace(result, page=str(save_page(result, home)))
    except OSError as error:
        report.warnings.append(f"failed to write the HTML report: {error}")
        return add_report(checklist, report)
