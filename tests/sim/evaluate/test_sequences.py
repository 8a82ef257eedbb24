"""Test the diagnosis of faults in quick succession, using seeded random sequences in the simulator.

Docker or PD reports an explicit fault, whereas a gray one must be inferred from its symptoms.
"""

from collections import Counter
from itertools import pairwise

import pytest

from console.sim.evaluate.eval_report import list_violations, render_markdown
from console.sim.evaluate.harness import build_result
from console.sim.evaluate.sequences import FaultClass, SequenceResult, plan_sequence, run_sequence, summarize_sequences
from tests.support.marks import parametrize_first_quick

STORES = ("tikv0", "tikv1", "tikv2")
MEMBERS = ("pd0", "pd1", "pd2")


@pytest.mark.thorough
@parametrize_first_quick("seed", range(200, 212), longest=range(202, 212))
def test_explicit_faults_are_diagnosed_without_false_incidents(seed: int) -> None:
    result = run_sequence(seed)
    assert result.correct[FaultClass.EXPLICIT] == result.injected[FaultClass.EXPLICIT], result.mistakes
    assert result.unexplained_count == 0, result.mistakes
    assert result.revised_count == 0, result.mistakes  # No confident diagnosis changed later.


def test_plans_cover_short_gaps_overlaps_repeats_and_crashes() -> None:
    plans = [plan_sequence(seed, STORES, MEMBERS, "ycsb") for seed in range(50)]
    pairs = [(first, second) for steps in plans for first, second in pairwise(steps)]
    assert any(0 <= second.began - first.until < 2 for first, second in pairs)
    assert any(second.began < first.until and first.component == second.component for first, second in pairs)
    assert any(second.began > first.until and first.component == second.component for first, second in pairs)
    assert any(step.act == "crash" for steps in plans for step in steps)


def test_report_lists_exclusions_and_missed_thresholds() -> None:
    injected = Counter({FaultClass.EXPLICIT: 4, FaultClass.GRAY_WITH_IMPACT: 2, FaultClass.GRAY_WITHOUT_IMPACT: 5})
    correct = Counter({FaultClass.EXPLICIT: 3, FaultClass.GRAY_WITH_IMPACT: 2, FaultClass.GRAY_WITHOUT_IMPACT: 1})
    mistakes = ("pause tikv0 from 9 to 30s: no incident",)
    sequences = summarize_sequences(
        [
            SequenceResult(
                seed=7,
                injected=injected,
                correct=correct,
                unexplained_count=0,
                revised_count=0,
                mistakes=mistakes,
                simulated_s=300.0,
            )
        ]
    )
    result = {**build_result([], modes=()), "sequences": sequences}
    page = render_markdown(result)
    assert "| injected faults excluded | 5 (5: no client impact), 1 of them diagnosed |" in page
    assert "- seed 7: pause tikv0 from 9 to 30s: no incident" in page
    # `stated_right` is the accuracy for explicit faults: 3 of 4, where all are required.
    assert list_violations(result) == ["sequences: stated_right is 0.75, below 1.00"]
