"""The named checks of `app test`, and the verdict that their merged result maps to."""

from __future__ import annotations

from console.model.application import DataStatus, Verification
from console.model.checks import CRASH_CHECK, DATA_CHECK, CheckResult, CheckStatus, check_reach, merge_results
from console.suites.checks import check_lifecycle
from console.suites.evidence import Evidence
from console.util.structs import replace

from .result import FaultTrial, Survival

RECOVERY_CHECK = "app-recovered"
_PROBE_IGNORES_CLUSTER = (
    "the probe kept passing while the whole cluster was down, so either it does not use the cluster, or the app "
    "acknowledges writes before they commit"
)
_STORES_IDLE = "the probe passed, but the stores received no requests; use a probe that reads or writes data"


def judge_trial(
    trial: FaultTrial, evidence: Evidence, *, uses_cluster: bool | None, are_stores_idle: bool
) -> FaultTrial:
    """Return the trial with its checks and final verdict.

    Args:
        trial: The measurements and data verification, with the verdict on the app's recovery alone.
        uses_cluster: Whether the probe depends on the cluster, or None if no fault has shown that yet.
    """
    recovery = _check_recovery(trial)
    results = (
        recovery,
        *_check_probe(uses_cluster=uses_cluster, are_stores_idle=are_stores_idle),
        *_check_data(trial.data),
        *check_lifecycle(evidence),
        *check_reach(evidence.injections),
    )
    merged = merge_results(results)
    failures = [result for result in results if result.status is CheckStatus.FAIL]

    # A failed revert has no verdict of its own, because `rollback` and the exit code report it.
    verdict_by_check = {
        RECOVERY_CHECK: trial.verdict,
        DATA_CHECK: Survival.VERIFY_FAILED,
        CRASH_CHECK: Survival.SERVER_CRASHED,
    }
    verdicts = [verdict_by_check[failure.name] for failure in failures if failure.name in verdict_by_check]
    if merged.status is CheckStatus.PASS:
        verdict = Survival.SURVIVED
    else:
        verdict = verdicts[0] if verdicts else Survival.NOT_JUDGED

    quoted = failures or [merged]
    if failures and recovery.status is CheckStatus.UNKNOWN:
        quoted = [*failures, recovery]
    return replace(
        trial,
        verdict=verdict,
        reason="; ".join(result.clause for result in quoted),
        rollback=evidence.rollback,
        crashes=tuple(crash.summary for crash in evidence.crashes or ()),
        checks=results,
    )


def _check_recovery(trial: FaultTrial) -> CheckResult:
    if trial.data.status is DataStatus.STILL_FAILING and trial.verdict in (Survival.LATE, Survival.NEVER):
        return CheckResult(RECOVERY_CHECK, CheckStatus.UNKNOWN, f"{trial.reason}, but its data was already corrupted")
    return CheckResult(RECOVERY_CHECK, trial.verdict.status, trial.reason)


def _check_probe(*, uses_cluster: bool | None, are_stores_idle: bool) -> list[CheckResult]:
    """Check that the probe depends on the cluster. This does not apply until there is evidence either way."""
    name = "probe-uses-cluster"
    if uses_cluster:
        return [CheckResult(name, CheckStatus.PASS)]
    if uses_cluster is False:
        return [CheckResult(name, CheckStatus.UNKNOWN, _PROBE_IGNORES_CLUSTER)]
    return [CheckResult(name, CheckStatus.UNKNOWN, _STORES_IDLE)] if are_stores_idle else []


def _check_data(data: Verification) -> list[CheckResult]:
    """Check for new damage. This does not apply without a verify command, or if an earlier fault damaged the data."""
    if data.status is DataStatus.FAILED:
        explanation = f"the verify command failed after the recovery ({data.reason})"
        return [CheckResult(DATA_CHECK, CheckStatus.FAIL, explanation)]
    if data.status is DataStatus.INCONCLUSIVE:
        return [CheckResult(DATA_CHECK, CheckStatus.UNKNOWN, f"the data could not be verified ({data.reason})")]
    return [CheckResult(DATA_CHECK, CheckStatus.PASS)] if data.status is DataStatus.PASSED else []
