"""The checks that every trial must pass, whatever it measures."""

from console.model.checks import RUN_CHECK, CheckResult, CheckStatus, check_crashes, check_rollback
from console.model.fault import Refusal, UnsupportedRefusal
from console.model.injections.refusal_code import RefusalCode
from console.model.results.checklist import Skip

from .evidence import Evidence

DOCTOR_STEP = "Run `chaos-console doctor` to see what this fault requires."
UNNAME_STEP = "Test a cluster that it applies to, or remove it from --only."


def check_lifecycle(evidence: Evidence) -> list[CheckResult]:
    """Check that the faults were reverted, that no server crashed, and that the trial ran to its end."""
    return [
        check_rollback(evidence.rollback, evidence.describe_rollback()),
        _check_completion(evidence),
        check_crashes(evidence.crashes),
    ]


def check_not_run(explanation: str, next_step: str = "") -> CheckResult:
    """Return the only check of a scenario that was skipped, or ended before it could inject its fault."""
    return CheckResult(RUN_CHECK, CheckStatus.UNKNOWN, explanation, next_step)


def choose_skip(refusal: Refusal) -> Skip:
    """Return what the guard's refusal means for a scenario that the user did not name."""
    if isinstance(refusal, UnsupportedRefusal) or refusal.code is RefusalCode.SHARED_NETWORK:
        return Skip.NOT_APPLICABLE
    return Skip.UNAVAILABLE if refusal.code in (RefusalCode.UNAVAILABLE, RefusalCode.NOT_HERE) else Skip.REFUSED


def check_test_completed(stop_reason: str) -> tuple[CheckResult, ...]:
    """Return an unknown result if the test stopped early, because it may have missed a crash or a late effect."""
    explanation = f"The test stopped early: {stop_reason}."
    return (
        (CheckResult("test-completed", CheckStatus.UNKNOWN, explanation, label="stopped early"),) if stop_reason else ()
    )


def _check_completion(evidence: Evidence) -> CheckResult:
    name = "trial-completed"
    if evidence.is_interrupted:
        return CheckResult(name, CheckStatus.UNKNOWN, "The run was interrupted.")
    if not evidence.is_complete:
        return CheckResult(name, CheckStatus.UNKNOWN, f"The run did not finish: {evidence.gap or 'unknown cause'}.")
    return CheckResult(name, CheckStatus.PASS)
