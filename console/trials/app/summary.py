"""Summarizes the result of `app test`: verdict, client impact, data and next steps."""

from __future__ import annotations

from console.model.application import DataStatus
from console.model.checks import CheckStatus
from console.model.exit_codes import ExitCode
from console.model.result_summary import ResultSummary
from console.model.view import Mode
from console.util.formatting import elide_middle, join_words, pluralize

from .advice import list_advice
from .report import ApplicationResult, format_result

MAX_FACT_LENGTH = 150
_STATUS_BY_RESULT = {"PASS": CheckStatus.PASS, "FAIL": CheckStatus.FAIL}


def summarize_result(result: ApplicationResult) -> ResultSummary:
    passed = sum(format_result(trial) == "PASS" for trial in result.trials)
    cluster = "the simulator" if result.view.mode is Mode.SIMULATED else "a live cluster"
    return ResultSummary(
        status=_STATUS_BY_RESULT.get(result.overall, CheckStatus.UNKNOWN),
        verdict=f"{result.overall}: {passed} of {pluralize(len(result.trials), 'fault')} passed on {cluster}",
        client_impact=_describe_client_impact(result),
        data=_describe_data(result),
        next_steps=tuple(_list_next_steps(result)),
    )


def _describe_client_impact(result: ApplicationResult) -> str:
    measured = [trial for trial in result.trials if trial.outage_s is not None]
    if not measured:
        return "not measured"
    effects = []
    stalled = max(measured, key=lambda trial: trial.longest_stall_s)
    if stalled.stalls:
        bound = "at least " if stalled.is_cut_short or stalled.application_back_s is None else ""
        effects.append(f"longest app stall {bound}{stalled.longest_stall_s:.0f}s ({stalled.fault})")
    hung = max(measured, key=lambda trial: trial.hung_s)
    if hung.hung_s:
        effects.append(f"a request hung for {hung.hung_s:.0f}s ({hung.fault})")
    return "; ".join(effects) or "no app stall"


def _describe_data(result: ApplicationResult) -> str:
    trial = result.reported_verification_trial
    if not result.application.verify:
        return "not checked; pass --verify COMMAND to check the app's invariants"
    if trial is None:
        return "not checked after any fault"
    if trial.data.status is DataStatus.PASSED:
        retried = [each.fault for each in result.trials if each.data.attempts > 1]
        caveat = f", but only on a retry after {join_words(retried)}" if retried else ""
        return f"verify passed before the first fault and after each recovery{caveat}"
    outcome = "first failed" if trial.data.status is DataStatus.FAILED else "was inconclusive"
    return f"verify {outcome} after {trial.fault}: {elide_middle(trial.data.describe(), MAX_FACT_LENGTH)}"


def _list_next_steps(result: ApplicationResult) -> list[str]:
    steps = list_advice(result.trials)
    if result.exit_code == ExitCode.ROLLBACK:
        steps.insert(0, "a fault may still be active: run `chaos-console revert`")
    if result.exit_code != ExitCode.OK:
        return steps or ["rerun the faults that did not pass with --only"]
    if result.probe_uses_cluster is None:
        steps.append("no cluster outage interrupted the probe; make sure that it uses the cluster")
    return steps
