"""Test that the advisor proposes a fault only on request."""

import pytest

from tests.ui import fakes

from .grounds import ask_advisor


@pytest.mark.parametrize(
    ("question", "is_proposed"),
    [
        # These contain words for faults, such as "stop" or "pause", but do not ask to inject one.
        ("how do I roll back everything right now", False),
        ("How do I stop someone running it against prod", False),
        ("how do I jump forward in a recording", False),
        ("what is a rolling restart", False),
        ("I want to pause the replay", False),
        ("how do I undo a partition of a store", False),
        ("how do I kill a store", True),
        ("inject latency on tikv1", True),
    ],
)
async def test_a_fault_is_proposed_only_on_request(question, is_proposed):
    answer = await ask_advisor(fakes.build_view(), question)
    assert any(proposal.line.startswith("inject ") for proposal in answer.proposals) is is_proposed
