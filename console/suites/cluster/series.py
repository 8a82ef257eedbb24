"""Runs the planned scenarios of `cluster test`, and fills in the report."""

from collections.abc import Iterator, Sequence

from console.experiments.runs.harness import RunHarness
from console.model.checks import CheckStatus
from console.model.fault import TransientRefusal
from console.model.injections.refusal_code import RefusalCode
from console.model.results.checklist import Skip
from console.suites.checks import check_not_run
from console.suites.crash_ledger import CrashLedger
from console.suites.progress import Phase, ProgressListener
from console.suites.series import Series
from console.util.structs import replace

from .checks import judge_run
from .conditions import find_drift, list_condition_warnings
from .maintenance import MaintenanceTrial
from .plan import PlannedScenario
from .results import ClusterReport, ScenarioResult
from .rows import build_row
from .scenarios import Scenario, name_location
from .setup import list_warnings
from .trial import ScenarioTrial


async def run_scenarios(
    harness: RunHarness,
    plan: Sequence[PlannedScenario],
    report: ClusterReport,
    repeats: int,
    listener: ProgressListener,
    crashes: CrashLedger | None = None,
) -> None:
    """Run the plan. The report is complete when this ends, even if it is canceled.

    Args:
        crashes: A ledger that was created earlier, so that the test also covers its preparation.
    """
    series = _ScenarioSeries(harness, plan, report, repeats, listener, crashes or CrashLedger(harness.session))
    harness.session.stuck_client.is_measuring_rejoin = True
    await series.run_steps(series.list_steps())


class _ScenarioSeries(Series[Scenario]):
    """Each step adds one run to the report."""

    def __init__(
        self,
        harness: RunHarness,
        plan: Sequence[PlannedScenario],
        report: ClusterReport,
        repeats: int,
        listener: ProgressListener,
        crashes: CrashLedger,
    ) -> None:
        super().__init__(listener, crashes)
        self._harness = harness
        self._plan = plan
        self._report = report
        self._repeats = repeats
        self._position = ""
        self._run_index = 0
        self._began = 0.0

    def list_steps(self) -> Iterator[Scenario]:
        """Yield each run. A scenario that the topology decides goes straight into the report."""
        repeats = self._repeats
        total = repeats * sum(planned.result is None for planned in self._plan)
        number = 0
        for planned in self._plan:
            if planned.result is not None:
                self._report.runs.append(planned.result)
                continue
            scenario = planned.scenario
            for _ in range(repeats):
                number += 1
                self._position = f"{number} of {total}"
                yield scenario
                if location := self._report.runs[-1].location:  # A row has one location, so its repeats stay there.
                    others = (each.title for each in scenario.domains if name_location(each) != location)
                    scenario = replace(scenario, excluded=frozenset(others))
            self.progress.update_rows([build_row(self._report.scenarios[-1], self._report)])

    def begin_step(self, step: Scenario) -> None:
        self.progress.enter_phase(step.name, Phase.PREPARE)
        self.progress.report(self._position, step.name)
        self._run_index = len(self._report.runs)
        self._began = self._harness.clock.now()

    async def attempt_step(self, step: Scenario, repeated_for: tuple[str, ...]) -> str:
        trial_class = ScenarioTrial if step.command is None else MaintenanceTrial
        trial = trial_class(step, self._harness, self.progress, self._report)
        evidence = trial.evidence
        try:
            await self.run_trial(trial)
        finally:
            duration_s = self._harness.clock.now() - self._began
            result = replace(judge_run(evidence), duration_s=duration_s, repeated_for=repeated_for, chart=trial.chart)
            has_started = evidence.fault is not None or result.status is CheckStatus.FAIL
            self._report.failed_requests += result.measurement.all_errors if result.measurement else 0
            if has_started or not evidence.is_interrupted:
                self._report.runs[self._run_index :] = [self._report.complete_commands(result)]

        lacks_evidence = result.status is CheckStatus.UNKNOWN and not any(each.is_final for each in result.checks)
        # One late response can also cause a quorum refusal.
        is_quorum_refusal = evidence.refusal is not None and evidence.refusal.code is RefusalCode.QUORUM
        is_transient_refusal = is_quorum_refusal or isinstance(evidence.refusal, TransientRefusal)
        # A maintenance command must run only once, and another attempt would meet the same conditions.
        is_repeatable = step.command is None and not evidence.conditions.describe_doubt()
        is_repeatable &= evidence.is_complete or is_transient_refusal
        return result.explanation if lacks_evidence and is_repeatable else ""

    def end_step(self, step: Scenario) -> None:
        result = self._report.runs[-1]
        is_in_result = result.status in (CheckStatus.FAIL, CheckStatus.UNKNOWN)
        self.progress.report(result.verdict, step.name if is_in_result else result.explanation)

    async def finish(self) -> None:
        session = self._harness.session
        report = self._report
        session.stuck_client.is_measuring_rejoin = False
        report.stop_reason = self.stop_reason
        for planned in self._plan:
            runs = report.list_runs(planned.scenario.name)
            if not runs:
                report.runs.append(planned.result or _build_unreached_result(planned.scenario))
            elif planned.result is None and len(runs) < self._repeats:
                report.add_check(runs[-1], check_not_run(f"Only {len(runs)} of its {self._repeats} runs started."))
        if drift := find_drift(report.runs):
            report.add_check(*drift)
        self.progress.update_rows(build_row(each, report) for each in report.scenarios)
        condition_warnings = list_condition_warnings(report.runs)
        report.warnings += condition_warnings
        if not session.is_closing:
            report.warnings = [*await list_warnings(self._harness), *condition_warnings]


def _build_unreached_result(scenario: Scenario) -> ScenarioResult:
    checks = (check_not_run("Not run: the test stopped early."),)
    return ScenarioResult(name=scenario.name, checks=checks, skip=Skip.UNREACHED, command_id=scenario.command_id)
