"""The voters that PD gives a region, by its placement rules or else by `max-replicas`.

Which rules hold for a key follows tikv/pd, `pkg/schedule/placement`: rules are sorted by group and index, a rule with
`override` disables the earlier ones of its group, and a group with `override` disables all earlier groups.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from itertools import groupby
from typing import Any, Literal

import msgspec
from msgspec import Struct

from console.model.health.cluster_level import DEFAULT_REPLICAS

from .pd_responses import ResponseError

MAX_RULES = 20_000  # TiDB makes a few for each table or partition with a policy


class VoterRule(Struct, frozen=True):
    """So many voters of a region, on any stores but the excluded ones."""

    count: int
    excluded: frozenset[str] = frozenset()

    def count_among(self, stores: Collection[str]) -> int:
        """Return how many of its voters these stores can hold."""
        return min(self.count, len(set(stores) - self.excluded))


class VoterLayout(Struct, frozen=True):
    """The voters of all regions for which the same rules hold."""

    rules: tuple[VoterRule, ...]

    @property
    def count(self) -> int:
        """The number of voters that the rules ask for."""
        return sum(rule.count for rule in self.rules)

    def count_among(self, stores: Collection[str]) -> int:
        """Return how many voters of one region these stores hold at most; a store holds one."""
        holders = [store for store in stores if any(store not in rule.excluded for rule in self.rules)]
        return min(len(holders), sum(rule.count_among(holders) for rule in self.rules))


class Placement(Struct, frozen=True):
    """The layouts of the voters of all regions."""

    layouts: tuple[VoterLayout, ...] = (VoterLayout((VoterRule(DEFAULT_REPLICAS),)),)
    doubt: str = ""  # why the layouts may be wrong; empty if PD has told them

    @staticmethod
    def from_count(replicas: int, doubt: str = "") -> Placement:
        """Return the placement of so many voters on any stores."""
        return Placement((VoterLayout((VoterRule(replicas),)),), doubt)

    @property
    def fewest_voters(self) -> int:
        """The number of voters of the regions that have fewest."""
        return min(layout.count for layout in self.layouts)

    @property
    def most_voters(self) -> int:
        """The number of voters of the regions that have most."""
        return max(layout.count for layout in self.layouts)

    def can_vote(self, store: str) -> bool:
        """Return whether a store may hold a voter of any region."""
        return any(layout.count_among([store]) for layout in self.layouts)


class _Constraint(msgspec.Struct, frozen=True):
    key: str
    op: Literal["in", "notIn", "exists", "notExists"]
    values: tuple[str, ...] | None = None

    def is_met_by(self, labels: Mapping[str, str]) -> bool:
        value = next((value for key, value in labels.items() if key.lower() == self.key.lower()), "")
        if self.op in ("exists", "notExists"):
            return bool(value) == (self.op == "exists")
        return (bool(value) and value in (self.values or ())) == (self.op == "in")


class _Rule(msgspec.Struct, frozen=True):
    group_id: str
    id: str
    role: Literal["voter", "leader", "follower", "learner"]
    count: int
    index: int = 0
    override: bool = False
    start_key: str = ""  # hexadecimal, as the end is; empty at the ends of the key space
    end_key: str = ""
    label_constraints: tuple[_Constraint, ...] | None = None

    def admits(self, labels: Mapping[str, str]) -> bool:
        """Return whether a store with these labels fits the rule."""
        return all(constraint.is_met_by(labels) for constraint in self.label_constraints or ())


class _Group(msgspec.Struct, frozen=True):
    id: str
    index: int = 0
    override: bool = False


def parse_placement(rules_body: Any, groups_body: Any, labels: Mapping[str, Mapping[str, str]]) -> Placement:
    """Return the placement in PD's `/config/rules` and `/config/rule_groups`. Raises AnswerError.

    A store that it lacks may hold any voter.

    Args:
        labels: Those of each store by its name.
    """
    try:
        rules = msgspec.convert(rules_body, list[_Rule])
        groups = {group.id: group for group in msgspec.convert(groups_body or [], list[_Group])}
    except msgspec.ValidationError as error:
        raise ResponseError(str(error)) from error
    if len(rules) > MAX_RULES:
        raise ResponseError(f"more than {MAX_RULES:,} rules")
    groups = {rule.group_id: _Group(rule.group_id) for rule in rules} | groups
    layouts = dict.fromkeys(_build_layout(_select_rules(found, groups), labels) for found in _list_ranges(rules))
    with_voters = tuple(layout for layout in layouts if layout.count > 0)
    if not with_voters:
        raise ResponseError("no rule specifies a voter")
    return Placement(with_voters)


def _list_ranges(rules: Sequence[_Rule]) -> list[frozenset[_Rule]]:
    """Return the rules that cover each range of keys between two ends of rules. Keys sort as their hex digits do."""
    rules_by_start: dict[str, list[_Rule]] = {}
    ending: dict[str, list[_Rule]] = {}
    for rule in rules:
        rules_by_start.setdefault(rule.start_key.lower(), []).append(rule)
        if rule.end_key:
            ending.setdefault(rule.end_key.lower(), []).append(rule)
    covering_rules: set[_Rule] = set()
    ranges = []
    for key in sorted(rules_by_start.keys() | ending.keys()):
        covering_rules.update(rules_by_start.get(key, ()))
        covering_rules.difference_update(ending.get(key, ()))
        ranges.append(frozenset(covering_rules))
    return ranges


def _select_rules(covering: Collection[_Rule], groups: Mapping[str, _Group]) -> list[_Rule]:
    """Return those of the rules of one range that no other overrides."""
    ordered_rules = sorted(covering, key=lambda rule: (groups[rule.group_id].index, rule.group_id, rule.index, rule.id))
    selected: list[_Rule] = []
    for group_id, members in groupby(ordered_rules, key=lambda rule: rule.group_id):
        of_group: list[_Rule] = []
        for rule in members:
            of_group = [rule] if rule.override else [*of_group, rule]
        selected = of_group if groups[group_id].override else [*selected, *of_group]
    return selected


def _build_layout(rules: Sequence[_Rule], labels: Mapping[str, Mapping[str, str]]) -> VoterLayout:
    voter_rules = []
    for rule in rules:
        if rule.role != "learner":
            excluded_stores = frozenset(store for store, own_labels in labels.items() if not rule.admits(own_labels))
            voter_rules.append(VoterRule(rule.count, excluded_stores))
    return VoterLayout(tuple(voter_rules))
