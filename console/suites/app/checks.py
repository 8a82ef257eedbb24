"""The named checks of `app test`, and the verdict that their merged result maps to."""

from functools import partial

from console.model.application import DataStatus, Verification
from console.model.checks import (
    CRASH_CHECK,
    DATA_CHECK,
    REVERT_CHECK,
    CheckResult,
    CheckStatus,
    Duration,
    check_reach,
    merge_results,
)
from console.suites.checks import check_lifecycle
from console.suites.evidence import Evidence
from console.util.structs import replace

from .result import FaultTrial, Survival

RECOVERY_CHECK = "app-recovered"
PROVING_FAULT = "store-pause"  # Selecting a store fault allows a `StoreSearch`.
_PROBE_IGNORES_CLUSTER = (
    "the probe kept passing while each store was down, so either it does not use the cluster, or the app "
    "acknowledges writes before they commit"
)
_UNPROVEN = (
    "nothing shows that the probe uses this cluster: no requests could be traced to it, and no fault affected it"
)
_PROBE_STEP = "Use a probe that reads or writes data in this cluster."
_PROOF_STEP = f"{_PROBE_STEP} Also select {PROVING_FAULT}, which tests that."


def judge_trial(trial: FaultTrial, evidence: Evidence, *, uses_cluster: bool | None) -> FaultTrial:
    """Return the trial with its checks and final verdict.

    Args:
        trial: The measurements and data verification, with the verdict on the app's recovery alone.
        uses_cluster: Whether the probe depends on the cluster, or None if no fault has shown that yet.
    """
    recovery = _check_recovery(trial)
    results = (
        recovery,
        check_probe(uses_cluster=uses_cluster),
        *_check_data(trial.data),
        *check_lifecycle(evidence),
        *check_reach(evidence.injections),
    )
    merged = merge_results(results)
    failures = [result for result in results if result.status is CheckStatus.FAIL]

    # A failed revert has no verdict of its own, because `rollback` and the exit code report it.
    failure = next((each for each in failures if each.name != REVERT_CHECK), None)
    if failure is None:
        verdict = Survival.SURVIVED if merged.status is CheckStatus.PASS else Survival.NOT_JUDGED
    elif failure is recovery:
        verdict = trial.verdict
    elif failure.name == DATA_CHECK:
        verdict = Survival.VERIFY_FAILED
    else:
        verdict = Survival.SERVER_CRASHED if failure.name == CRASH_CHECK else Survival.CHECK_FAILED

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
    is_open = trial.verdict in (Survival.AFTER_REVERT, Survival.NEVER)
    is_timed = is_open or trial.verdict in (Survival.SURVIVED, Survival.LATE)
    lag = Duration(trial.lag_s, None if is_open else trial.lag_s) if is_timed and trial.lag_s is not None else None
    return CheckResult(RECOVERY_CHECK, trial.verdict.status, trial.reason, label=trial.verdict.label, measured=lag)


def check_probe(*, uses_cluster: bool | None) -> CheckResult:
    """Check that the probe depends on the cluster. A static page survives every fault."""
    check = partial(CheckResult, "probe-uses-cluster")
    if uses_cluster:
        return check(CheckStatus.PASS)
    if uses_cluster is False:
        return check(CheckStatus.UNKNOWN, _PROBE_IGNORES_CLUSTER, _PROBE_STEP)
    return check(CheckStatus.UNKNOWN, _UNPROVEN, _PROOF_STEP)


def _check_data(data: Verification) -> list[CheckResult]:
    """Check for new damage. This does not apply without a verify command, or if an earlier fault damaged the data."""
    if data.status is DataStatus.FAILED:
        explanation = f"the verify command failed after the recovery ({data.reason})"
        return [CheckResult(DATA_CHECK, CheckStatus.FAIL, explanation, label="verify failed")]
    if data.status is DataStatus.INCONCLUSIVE:
        return [CheckResult(DATA_CHECK, CheckStatus.UNKNOWN, f"the data could not be verified ({data.reason})")]
    return [CheckResult(DATA_CHECK, CheckStatus.PASS)] if data.status is DataStatus.PASSED else []
