"""Test the rule that merges checks, with seeded random results."""

from random import Random

import pytest

from console.model.checks import CheckResult, CheckStatus, choose_exit_code, merge_results
from console.model.exit_codes import ExitCode
from console.model.fault import Outcome


def test_merge_returns_first_of_worst_results() -> None:
    """FAIL is worse than UNKNOWN, which is worse than PASS."""
    random = Random(1)
    for _ in range(500):
        results = [CheckResult(str(n), random.choice(list(CheckStatus))) for n in range(random.randint(2, 6))]
        failed = [result for result in results if result.status is CheckStatus.FAIL]
        unknown = [result for result in results if result.status is CheckStatus.UNKNOWN]
        split = random.randrange(1, len(results))

        merged = merge_results(results)

        assert merged == (failed or unknown or results)[0]
        # Merging in two groups gives the same result, and shuffling gives the same status.
        assert merged == merge_results([merge_results(results[:split]), merge_results(results[split:])])
        assert merged.status is merge_results(random.sample(results, len(results))).status


def test_no_checks_is_not_a_pass() -> None:
    assert merge_results([]).status is CheckStatus.UNKNOWN


@pytest.mark.parametrize("status", CheckStatus)
def test_status_decides_exit_code_after_complete_revert(status: CheckStatus) -> None:
    exit_codes = {
        CheckStatus.PASS: ExitCode.OK,
        CheckStatus.UNKNOWN: ExitCode.NOT_RUN,
        CheckStatus.FAIL: ExitCode.CHECK_FAILED,
    }
    assert choose_exit_code(status, [Outcome.COMPLETE]) == exit_codes[status]


@pytest.mark.parametrize("status", CheckStatus)
def test_incomplete_revert_decides_exit_code(status: CheckStatus) -> None:
    """A fault that may still be active needs action, so it takes precedence over any check result."""
    assert choose_exit_code(status, [Outcome.COMPLETE, Outcome.PARTIAL]) == ExitCode.ROLLBACK
