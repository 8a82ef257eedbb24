"""The complete result of `app test`, and its JSON form."""

from collections.abc import Sequence
from typing import Any

from msgspec import Struct, to_builtins

from console.model.application import DataStatus
from console.model.checks import CheckStatus
from console.model.fault import Outcome
from console.model.results.checklist import Checklist, ChecklistRow, Tested
from console.model.view import View
from console.settings import ApplicationSettings
from console.suites.checklist import summarize_test
from console.suites.proxy_advice import SqlProxy
from console.suites.topology import ServerRow

from .advice import list_advice
from .result import FaultTrial


class ApplicationResult(Struct, frozen=True, kw_only=True):
    application: ApplicationSettings
    trials: Sequence[FaultTrial]
    regions: int | None
    regions_text: str
    probe_uses_cluster: bool | None
    tables: Sequence[str] | None = None  # None for a KV app.
    proxy: SqlProxy = SqlProxy()
    servers: Sequence[ServerRow] = ()
    view: View  # The session's final view.
    tested: Tested = Tested()
    stop_reason: str = ""  # Why faults were left out, or the last one was cut short.

    @property
    def reported_verification_trial(self) -> FaultTrial | None:
        """The trial whose data verification is reported: the first that failed, or else the last that ran."""
        verified = [trial for trial in self.trials if trial.data.status is not DataStatus.NOT_CHECKED]
        for trial in verified:
            if trial.data.status is DataStatus.FAILED:
                return trial
        return verified[-1] if verified else None


def to_data(result: ApplicationResult, document: Checklist, exit_code: int) -> dict[str, Any]:
    """Return the object that `--json` prints."""
    verdicts = {row.name: _format_verdict(row) for row in document.rows}
    return {
        **summarize_test(document),
        "project": result.view.project,
        "mode": result.view.mode.value,
        "application": to_builtins(result.application),
        "data": _verification_to_data(result.reported_verification_trial),
        "regions": result.regions,
        "tables": result.tables,
        "probe_uses_cluster": result.probe_uses_cluster,
        "faults": [
            {**to_builtins(trial), "longest_stall_s": round(trial.longest_stall_s, 1), "result": verdicts[trial.fault]}
            for trial in result.trials
        ],
        "advice": list_advice(result.trials, result.proxy, result.application.command),
        "record": result.view.record_path or None,
        "exit_code": exit_code,
    }


def _verification_to_data(trial: FaultTrial | None) -> dict[str, Any]:
    status = DataStatus.NOT_CHECKED if trial is None else trial.data.status
    if trial is None or status is not DataStatus.FAILED:
        return {"status": status.value, "first_failed_after": None, "output": []}
    return {"status": status.value, "first_failed_after": trial.fault, "output": list(trial.data.output)}


def _format_verdict(row: ChecklistRow) -> str:
    """Return PASS, FAIL or SKIP. ERROR means that the fault is inconclusive, or that only its revert failed."""
    failures = sum(check.status is CheckStatus.FAIL for check in row.checks)
    if row.status is CheckStatus.UNKNOWN or (row.rollback is not Outcome.COMPLETE and failures == 1):
        return "ERROR"
    return "SKIP" if row.status is None else row.status.label
