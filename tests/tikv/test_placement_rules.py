"""Test which voters PD's placement rules give a region."""

import pytest

from console.model.servers.placement import PlacedStore, VoterRule
from console.tikv.pd_responses import ResponseError
from console.tikv.placement_rules import list_layouts, parse_ranges, parse_replication_config

STORES = {name: PlacedStore({"zone": name[0]}) for name in ("a1", "a2", "b1", "b2", "c1")}  # a1 is in zone a.


def parse_layouts(rules, groups_body, stores):
    return list_layouts(parse_ranges(rules, groups_body, stores))


def build_rule(name: str, count: int, role: str = "voter", zone: str = "", **more: object) -> dict:
    constraints = [{"key": "zone", "op": "in", "values": [zone]}] if zone else None
    return {"group_id": "pd", "id": name, "role": role, "count": count, "label_constraints": constraints, **more}


DEFAULT_RULE = build_rule("default", count=3)
TABLE_RANGE = {"group_id": "table", "start_key": "7480", "end_key": "7481"}


@pytest.mark.parametrize(
    ("rules", "groups", "voters_per_range"),
    [
        ([DEFAULT_RULE], None, [3]),
        ([build_rule("main", count=2), build_rule("copy", count=1, role="learner")], None, [2]),
        (
            [
                build_rule("a", count=1, role="leader"),
                build_rule("b", count=2),
                build_rule("c", count=2, role="follower"),
            ],
            None,
            [5],
        ),
        ([DEFAULT_RULE, build_rule("one", count=1, index=1, override=True)], None, [1]),
        ([DEFAULT_RULE, build_rule("earlier", count=1, index=-1, override=True)], None, [4]),
        ([DEFAULT_RULE, build_rule("more", count=2, **TABLE_RANGE)], None, [3, 5]),
        (
            [DEFAULT_RULE, build_rule("less", count=1, **TABLE_RANGE)],
            [{"id": "table", "index": 40, "override": True}],
            [3, 1],
        ),
        (
            [DEFAULT_RULE, build_rule("less", count=1, **TABLE_RANGE)],
            [{"id": "table", "index": -1, "override": True}],
            [3, 4],
        ),
        ([DEFAULT_RULE, build_rule("tiflash", count=1, role="learner", **TABLE_RANGE)], None, [3]),
    ],
    ids=[
        "default",
        "learner does not vote",
        "all voting roles",
        "later rule overrides",
        "earlier rule cannot override",
        "table adds voters",
        "later group overrides",
        "earlier group cannot override",
        "table adds only a learner",
    ],
)
def test_voters_are_counted_for_each_range(
    rules: list[dict], groups: list[dict] | None, voters_per_range: list[int]
) -> None:
    """Rules apply in index order and add up, but `override` drops earlier ones. Two counts are [other keys, table]."""
    layouts = parse_layouts(rules, groups, STORES)
    assert [sum(rule.count for rule in layout) for layout in layouts] == voters_per_range


def test_stores_hold_only_the_voters_that_their_labels_admit() -> None:
    rules = [
        build_rule("a", count=2, zone="a"),
        build_rule("b", count=1, zone="b"),
        build_rule("c", count=1, role="learner", zone="c"),
    ]
    (layout,) = parse_layouts(rules, groups_body=None, stores=STORES)
    assert [STORES.keys() - rule.excluded for rule in layout] == [{"a1", "a2"}, {"b1", "b2"}]


@pytest.mark.parametrize("key", ["engine", "exclusive", "$group"])
def test_exclusive_label_must_be_named_by_the_rule(key: str) -> None:
    """PD reserves a store with such a label, as it does TiFlash stores, for rules that ask for it."""
    own_rule = build_rule("own", count=1, label_constraints=[{"key": key, "op": "exists"}])
    (layout,) = parse_layouts(
        [DEFAULT_RULE, own_rule], groups_body=None, stores={**STORES, "x": PlacedStore({key: "y"})}
    )
    default, own = layout
    assert "x" in default.excluded
    assert "x" not in own.excluded


@pytest.mark.parametrize("is_empty", [False, True])
def test_store_that_matches_no_rule_may_vote_until_it_is_empty(is_empty: bool) -> None:
    """The store keeps its old replicas until PD has moved them."""
    stores = {"a1": STORES["a1"], "b1": PlacedStore({"zone": "b"}, is_empty=is_empty)}
    ((rule,),) = parse_layouts([build_rule("a", count=3, zone="a")], groups_body=None, stores=stores)
    assert ("b1" in rule.excluded) == is_empty


def test_label_keys_are_case_insensitive() -> None:
    constraints = [{"key": "ZONE", "op": "notIn", "values": ["c"]}]
    rule = build_rule("a", count=3, label_constraints=constraints, location_labels=["Zone"], isolation_level="Zone")
    # The witness rule admits c1. A store that matched no rule would not be excluded; see the previous test.
    (layout,) = parse_layouts([rule, build_rule("w", count=1, is_witness=True)], groups_body=None, stores=STORES)
    assert layout == (
        VoterRule(count=3, excluded=frozenset({"c1"}), location_labels=("zone",), isolation_level="zone"),
        VoterRule(count=1, is_witness=True),
    )


def test_replication_config_is_one_rule() -> None:
    config = {"max-replicas": 5, "location-labels": "Zone, host", "isolation-level": "Zone"}
    assert parse_replication_config(config, STORES).layouts == (
        (VoterRule(count=5, excluded=frozenset(), location_labels=("zone", "host"), isolation_level="zone"),),
    )


@pytest.mark.parametrize(
    "rules",
    [
        None,
        [],
        "text",
        [{"id": "x"}],
        [build_rule("a", count=3, role="observer")],
        [build_rule(str(n), count=1) for n in range(101)],
    ],
    ids=["null", "empty", "text", "missing fields", "unknown role", "over 100 rules for one range"],
)
def test_rules_that_are_not_understood_are_refused(rules: object) -> None:
    with pytest.raises(ResponseError):
        parse_layouts(rules, groups_body=None, stores=STORES)
