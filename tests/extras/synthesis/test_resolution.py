"""Test the resolutions that the rules propose."""

import pytest

from console.extras.synthesis.claim import split_statements
from console.extras.synthesis.text_claims import find_contradictions, settle_contradiction


@pytest.mark.parametrize(
    ("ann", "bo", "proposal"),
    [
        ("The failover takes 5 s.", "We measured that the failover takes 40 s.", "by Bo (notes:2), because it cites"),
        ("The failover takes 5 s.", "The failover probably takes 40 s.", "by Ann (notes:1), because the other"),
        ("The failover takes 5 s.", "The failover takes 40 s.", "the worse of 5 s and 40 s"),
        ("The failover must take 5 s.", "The failover takes 40 s.", "by Ann (notes:1) as the goal"),
        ("We should enable the failover.", "We should disable the failover.", "both are preferences"),
        ("The failover is tested.", "The failover is not tested.", "neither is better supported"),
    ],
    ids=["measurement wins", "hedged claim loses", "equal support", "goal versus fact", "opinions", "plain denial"],
)
def test_proposal_depends_on_wording_and_is_cleared_by_decision(ann, bo, proposal):
    (contradiction,) = find_contradictions(split_statements({"notes": f"Ann: {ann}\nBo: {bo}"}))
    assert proposal in contradiction.proposal
    assert not contradiction.result

    decisions = [ann]  # The meeting adopts Ann's statement.
    assert not settle_contradiction(contradiction, decisions).proposal


@pytest.mark.parametrize(("one", "other"), [("March 20", "March 21"), ("3rd of June", "10 June")])
def test_conflicting_dates_suggest_lookup(one, other):
    notes = f"Ann: The game day is on {one}.\nBo: The game day is on {other}."
    (contradiction,) = find_contradictions(split_statements({"notes": notes}))
    assert contradiction.test == f"look it up: {one} or {other}"
    assert "the worse of" not in contradiction.proposal
