"""The checks that every trial must pass, whatever it measures."""

from __future__ import annotations

from console.model.checks import CheckResult, CheckStatus, check_crashes, check_rollback

from .evidence import Evidence


def check_lifecycle(evidence: Evidence) -> list[CheckResult]:
    """Check that the faults were reverted, that no server crashed, and that the trial ran to its end."""
    return [
        check_rollback(evidence.rollback, evidence.describe_rollback()),
        _check_completion(evidence),
        check_crashes(evidence.crashes),
    ]


def _check_completion(evidence: Evidence) -> CheckResult:
    name = "trial-completed"
    if evidence.is_interrupted:
        return CheckResult(name, CheckStatus.UNKNOWN, "The run was interrupted.")
    if not evidence.is_complete:
        return CheckResult(name, CheckStatus.UNKNOWN, f"The run did not finish: {evidence.gap or 'unknown cause'}.")
    return CheckResult(name, CheckStatus.PASS)
