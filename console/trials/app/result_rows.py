"""Presents the results of `app test` as checklist rows."""

from __future__ import annotations

from console.model.checklist import Checklist, ChecklistRow, ScenarioChart
from console.model.checks import CheckStatus
from console.model.fault import Outcome
from console.model.result_summary import ResultSummary
from console.trials.checklist import finish_checklist

from .advice import list_advice
from .report import ApplicationResult, format_result
from .result import FaultTrial, Survival
from .summary import summarize_result


def build_row(trial: FaultTrial, chart: ScenarioChart | None) -> ChecklistRow:
    verdict = format_result(trial)
    status = trial.verdict.status
    if trial.rollback is not Outcome.COMPLETE:
        verdict = f"REVERT {trial.rollback.value}"
        status = CheckStatus.FAIL
    outage = _format_outage(trial)
    summary = ResultSummary(
        status=status,
        verdict=f"{verdict}: {trial.reason}",
        client_impact="not measured" if trial.outage_s is None else f"outage {outage}",
        data=trial.data.summarize(),
        next_steps=tuple(list_advice([trial])),
    )
    details = [trial.control, *trial.panics, *trial.crashes]
    if trial.error:
        details.append(f"Last failed probe: {trial.error}")
    return ChecklistRow(
        name=trial.fault,
        outage=outage,
        verdict=verdict,
        status=None if trial.verdict is Survival.NOT_PLAYED else status,
        target=trial.target,
        summary=summary,
        details=tuple(filter(None, details)),
        chart=chart,
        rerun_as=trial.fault,
    )


def _format_outage(trial: FaultTrial) -> str:
    if trial.outage_s is None:
        return "-"
    if not trial.stalls:
        return "none"
    return f"{'>' if trial.is_cut_short else ''}{trial.longest_stall_s:.0f}s"


def add_result(checklist: Checklist, result: ApplicationResult) -> Checklist:
    """Finish the checklist with the result of the test."""
    rollbacks = [trial.rollback for trial in result.trials]
    return finish_checklist(checklist, summarize_result(result), rollbacks, [("Regions", result.regions_text)])
