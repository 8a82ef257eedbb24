"""Runs the planned scenarios of `cluster test` one after another, and fills in the report."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from console.experiments.runs.harness import RunHarness
from console.model.refusal_code import RefusalCode
from console.trials.progress import REPEATING_STEP, Phase, Progress, ProgressListener
from console.util.structs import replace

from .checks import judge_run
from .maintenance import MaintenanceTrial
from .plan import PlannedScenario
from .result_rows import build_row
from .results import ClusterReport, ScenarioResult, ScenarioVerdict
from .scenarios import Scenario
from .setup import list_warnings
from .trial import ScenarioTrial

MAX_ATTEMPTS = 3
_TRANSIENT_REFUSALS = (RefusalCode.QUORUM, RefusalCode.STALE_MONITORING)  # One late response can cause these.


async def run_scenarios(
    harness: RunHarness,
    plan: Sequence[PlannedScenario],
    report: ClusterReport,
    repeats: int,
    listener: ProgressListener,
) -> None:
    """Run the plan. The report is complete when this ends, even if it is canceled."""
    progress = Progress(listener)
    total = repeats * sum(planned.result is None for planned in plan)
    number = 0
    harness.session.stuck_client.is_measuring_rejoin = True
    try:
        for planned in plan:
            if planned.result is not None:
                report.runs.append(planned.result)
                continue
            for _ in range(repeats):
                number += 1
                progress.enter_phase(planned.scenario.name, Phase.PREPARE)
                progress.report(f"{number} of {total}", planned.scenario.name)
                await _run_scenario(harness, progress, planned.scenario, report)
                if report.stop_reason:
                    return
            progress.update_rows([build_row(report.scenarios[-1])])
    except asyncio.CancelledError:
        report.stop_reason = "interrupted"
        raise
    except Exception as error:
        report.stop_reason = f"{type(error).__name__}: {error}"
        raise
    finally:
        harness.session.stuck_client.is_measuring_rejoin = False
        _complete_report(report, plan)
        progress.update_rows(map(build_row, report.scenarios))
        if not harness.session.is_closing:
            report.warnings = await list_warnings(harness)


async def _run_scenario(harness: RunHarness, progress: Progress, scenario: Scenario, report: ClusterReport) -> None:
    """Add one run to the report. An attempt that lacks evidence is repeated, but a failure never is."""
    began = harness.clock.now()
    index = len(report.runs)
    trial_class = ScenarioTrial if scenario.command is None else MaintenanceTrial
    repeated_for: tuple[str, ...] = ()
    for attempt in range(1, MAX_ATTEMPTS + 1):
        trial = trial_class(scenario, harness, progress, report)
        try:
            await trial.run()
        finally:
            duration_s = harness.clock.now() - began
            result = replace(
                judge_run(trial.evidence), duration_s=duration_s, repeated_for=repeated_for, chart=trial.chart
            )
            has_started = trial.evidence.fault is not None or result.verdict is ScenarioVerdict.FAIL
            if has_started or not trial.evidence.is_interrupted:
                report.runs[index:] = [result]
        report.stop_reason = trial.find_stop_reason()

        lacks_evidence = result.verdict is ScenarioVerdict.INCONCLUSIVE and not result.is_untestable
        refusal = trial.evidence.refusal
        is_repeatable = trial.evidence.is_complete or (refusal is not None and refusal.code in _TRANSIENT_REFUSALS)
        is_last = attempt == MAX_ATTEMPTS or scenario.command is not None
        if report.stop_reason or is_last or not (lacks_evidence and is_repeatable):
            break
        progress.report(REPEATING_STEP, result.explanation)
        repeated_for += (result.explanation,)
    progress.report(result.verdict.value, result.explanation)


def _complete_report(report: ClusterReport, plan: Sequence[PlannedScenario]) -> None:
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
