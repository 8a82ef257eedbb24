"""The complete result of `app test`, and its JSON form."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from msgspec import Struct, to_builtins

from console.model.application import DataStatus
from console.model.exit_codes import ExitCode
from console.model.view import View
from console.settings import ApplicationSettings
from console.suites.proxy_advice import SqlProxy
from console.suites.topology import ServerRow

from .advice import list_advice
from .result import FaultTrial, Survival, choose_exit_code

_RESULT_BY_CODE: dict[int, str] = {ExitCode.OK: "PASS", ExitCode.CHECK_FAILED: "FAIL"}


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
    interrupt_code: int | None = None  # The exit code for the signal that ended the test.

    @property
    def exit_code(self) -> int:
        code = choose_exit_code(self.trials)
        return code if self.interrupt_code is None or code is ExitCode.ROLLBACK else self.interrupt_code

    @property
    def overall(self) -> str:
        """PASS, FAIL or INCONCLUSIVE."""
        has_failure = any(trial.verdict.is_failure for trial in self.trials)
        if has_failure:  # Even if a failed revert determines the exit code.
            return "FAIL"
        return _RESULT_BY_CODE.get(self.exit_code, "INCONCLUSIVE")

    @property
    def reported_verification_trial(self) -> FaultTrial | None:
        """The trial whose data verification is reported: the first that failed, or else the last that ran."""
        verified = [trial for trial in self.trials if trial.data.status is not DataStatus.NOT_CHECKED]
        for trial in verified:
            if trial.data.status is DataStatus.FAILED:
                return trial
        return verified[-1] if verified else None


def to_data(result: ApplicationResult, test_id: str) -> dict[str, Any]:
    """Return the object that `--json` prints."""
    return {
        "id": test_id,
        "project": result.view.project,
        "mode": result.view.mode.value,
        "application": to_builtins(result.application),
        "result": result.overall,
        "data": _verification_to_data(result.reported_verification_trial),
        "regions": result.regions,
        "tables": result.tables,
        "probe_uses_cluster": result.probe_uses_cluster,
        "faults": [
            {**to_builtins(trial), "longest_stall_s": round(trial.longest_stall_s, 1), "result": format_result(trial)}
            for trial in result.trials
        ],
        "advice": list_advice(result.trials, result.proxy),
        "record": result.view.record_path or None,
        "exit_code": result.exit_code,
    }


def _verification_to_data(trial: FaultTrial | None) -> dict[str, Any]:
    status = DataStatus.NOT_CHECKED if trial is None else trial.data.status
    if trial is None or status is not DataStatus.FAILED:
        return {"status": status.value, "first_failed_after": None, "output": []}
    return {"status": status.value, "first_failed_after": trial.fault, "output": list(trial.data.output)}


def format_result(trial: FaultTrial) -> str:
    """Return the result label: FAIL for a failing verdict, SKIP if nothing was injected, else PASS or ERROR."""
    if trial.verdict.is_failure:
        return "FAIL"
    if trial.verdict is Survival.SKIPPED:
        return "SKIP"
    return _RESULT_BY_CODE.get(trial.exit_code, "ERROR")
