"""Test which voters PD's placement rules give a region."""

from __future__ import annotations

import pytest

from console.tikv.pd_responses import ResponseError
from console.tikv.placement_rules import parse_placement

LABELS = {"a1": {"zone": "a"}, "a2": {"zone": "a"}, "b1": {"zone": "b"}, "b2": {"zone": "b"}, "c1": {"zone": "c"}}


def build_rule(name: str, count: int, role: str = "voter", zone: str = "", **more: object) -> dict:
    constraints = [{"key": "zone", "op": "in", "values": [zone]}] if zone else None
    return {"group_id": "pd", "id": name, "role": role, "count": count, "label_constraints": constraints, **more}


DEFAULT = build_rule("default", 3)
TABLE = {"group_id": "table", "start_key": "7480", "end_key": "7481"}


@pytest.mark.parametrize(
    ("rules", "groups", "counts"),
    [
        ([DEFAULT], None, [3]),
        ([build_rule("main", 2), build_rule("copy", 1, "learner")], None, [2]),
        ([build_rule("a", 1, "leader"), build_rule("b", 2), build_rule("c", 2, "follower")], None, [5]),
        ([DEFAULT, build_rule("one", 1, index=1, override=True)], None, [1]),
        ([DEFAULT, build_rule("earlier", 1, index=-1, override=True)], None, [4]),
        ([DEFAULT, build_rule("more", 2, **TABLE)], None, [3, 5]),
        ([DEFAULT, build_rule("less", 1, **TABLE)], [{"id": "table", "index": 40, "override": True}], [3, 1]),
        ([DEFAULT, build_rule("less", 1, **TABLE)], [{"id": "table", "index": -1, "override": True}], [3, 4]),
        ([DEFAULT, build_rule("tiflash", 1, "learner", **TABLE)], None, [3]),
    ],
)
def test_voters_are_counted_for_each_range(rules: list[dict], groups: list[dict] | None, counts: list[int]) -> None:
    assert [layout.count for layout in parse_placement(rules, groups, LABELS).layouts] == counts


def test_stores_hold_only_the_voters_that_their_labels_admit() -> None:
    rules = [build_rule("a", 2, zone="a"), build_rule("b", 1, zone="b"), build_rule("c", 1, "learner", zone="c")]
    placement = parse_placement(rules, None, LABELS)
    (layout,) = placement.layouts
    assert [layout.count_among(stores) for stores in (["a1", "a2"], ["b1", "b2"], ["c1"], LABELS)] == [2, 1, 0, 3]
    assert [placement.can_vote(store) for store in ("a1", "c1", "unlisted")] == [True, False, True]


@pytest.mark.parametrize("rules", [None, [], "text", [{"id": "x"}], [build_rule("a", 3, "observer")]])
def test_rules_that_are_not_understood_are_refused(rules: object) -> None:
    with pytest.raises(ResponseError):
        parse_placement(rules, None, LABELS)
