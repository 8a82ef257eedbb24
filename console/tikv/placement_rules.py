"""Determines the voters that PD assigns to a region, from its placement rules or from `max-replicas`.

Rule selection follows `pkg/schedule/placement` in tikv/pd. Rules are sorted by group and index. A rule with `override`
disables the earlier rules in its group, and a group with `override` disables all earlier groups.
"""

from collections.abc import Collection, Mapping, Sequence
from functools import cache
from itertools import groupby
from typing import Any, Literal

import msgspec

from console.model.servers.placement import (
    DEFAULT_REPLICAS,
    DEFAULT_RULE,
    PlacedStore,
    Placement,
    ReplicaRule,
    RuleRange,
    VoterLayout,
    VoterRule,
)
from console.util.safe_output import clean_line

from .pd_responses import ResponseError

MAX_RULES = 20_000  # TiDB creates a few per table or partition with a placement policy
MAX_RULES_PER_RANGE = 100
MAX_LOCATION_LABELS = 20
MAX_NAME_CHARS = 100
_EXCLUSIVE_LABELS = ("engine", "exclusive")  # and every label that starts with `$`


class _Constraint(msgspec.Struct, frozen=True):
    key: str
    op: Literal["in", "notIn", "exists", "notExists"]
    values: tuple[str, ...] | None = None

    def is_met_by(self, labels: Mapping[str, str]) -> bool:
        value = labels.get(self.key.lower(), "")
        if self.op == "exists":
            return bool(value)
        if self.op == "notExists":
            return not value
        is_listed = bool(value) and value in (self.values or ())
        return is_listed if self.op == "in" else not is_listed


class _Rule(msgspec.Struct, frozen=True):
    group_id: str
    id: str
    role: Literal["voter", "leader", "follower", "learner"]
    count: int
    index: int = 0
    override: bool = False
    start_key: str = ""  # both keys are hex; empty means unbounded
    end_key: str = ""
    label_constraints: tuple[_Constraint, ...] | None = None
    location_labels: tuple[str, ...] | None = None
    isolation_level: str = ""
    is_witness: bool = False


class _Group(msgspec.Struct, frozen=True):
    id: str
    index: int = 0
    override: bool = False


def parse_replication_config(config: Mapping[str, Any], stores: Mapping[str, PlacedStore]) -> Placement:
    """Return the placement in PD's `/config/replicate`, which applies if placement rules are disabled."""
    max_replicas = config.get("max-replicas")
    replicas = max_replicas if isinstance(max_replicas, int) and max_replicas > 0 else DEFAULT_REPLICAS
    labels = _normalize_labels(parse_location_labels(config))
    isolation_level = str(config.get("isolation-level") or "").lower()
    only_layout = (VoterRule(replicas, frozenset(), labels, isolation_level),)
    only_rule = ReplicaRule(DEFAULT_RULE, "voter", replicas, frozenset(stores), labels, isolation_level)
    return Placement((only_layout,), stores, labels, ranges=(RuleRange("", (only_rule,), only_layout),))


def parse_location_labels(config: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the `location-labels` in PD's `/config/replicate`, preserving their case."""
    labels = config.get("location-labels")
    names = labels if isinstance(labels, list) else str(labels or "").split(",")
    stripped_names = [str(name).strip() for name in names]
    return tuple(name for name in stripped_names if name)


def list_layouts(ranges: Sequence[RuleRange]) -> tuple[VoterLayout, ...]:
    """Return the distinct sets of voter rules that apply to any key range."""
    return tuple(dict.fromkeys(each.layout for each in ranges if each.layout))


def parse_ranges(rules_body: Any, groups_body: Any, stores: Mapping[str, PlacedStore]) -> tuple[RuleRange, ...]:
    """Return the rules in effect for each key range. Raises ResponseError.

    The bodies are PD's responses to `/config/rules` and `/config/rule_groups`.
    """
    try:
        rules = msgspec.convert(rules_body, list[_Rule])
        groups = {group.id: group for group in msgspec.convert(groups_body or [], list[_Group])}
    except msgspec.ValidationError as error:
        raise ResponseError(str(error)) from error
    if len(rules) > MAX_RULES:
        raise ResponseError(f"more than {MAX_RULES:,} rules")
    default_groups = {rule.group_id: _Group(rule.group_id) for rule in rules}
    groups = default_groups | groups
    rules_by_range = {start: _select_rules(covering, groups) for start, covering in _map_ranges(rules).items()}

    # A store is *rejected* by a rule if its labels do not match, and *misplaced* if it holds data although every rule
    # rejects it. A rule *excludes* the rejected stores that are not misplaced.
    @cache
    def list_rejected(constraints: tuple[_Constraint, ...] | None) -> frozenset[str]:
        return frozenset(name for name, store in stores.items() if not _matches(store.labels, constraints or ()))

    # A store that matches no rule keeps its old replicas until PD has moved them, so it may hold any voter.
    all_constraints: set[tuple[_Constraint, ...] | None] = set()
    for range_rules in rules_by_range.values():
        all_constraints.update(rule.label_constraints for rule in range_rules)
    misplaced = {name for name, store in stores.items() if not store.is_empty}
    for constraints in all_constraints:
        misplaced &= list_rejected(constraints)

    @cache
    def list_excluded(constraints: tuple[_Constraint, ...] | None) -> frozenset[str]:
        return list_rejected(constraints) - misplaced

    @cache
    def list_matching(constraints: tuple[_Constraint, ...] | None) -> frozenset[str]:
        return frozenset(stores) - list_rejected(constraints)

    ranges = []
    for start, range_rules in rules_by_range.items():
        voter_rules = [rule for rule in range_rules if _has_voters(rule)]
        layout = tuple(_build_rule(rule, list_excluded(rule.label_constraints)) for rule in voter_rules)
        replica_rules = tuple(_build_replica_rule(rule, list_matching(rule.label_constraints)) for rule in range_rules)
        ranges.append(RuleRange(start, replica_rules, layout))
    if not any(each.layout for each in ranges):
        raise ResponseError("no rule specifies a voter")
    return tuple(ranges)


def _map_ranges(rules: Sequence[_Rule]) -> dict[str, frozenset[_Rule]]:
    """Split the key space at rule boundaries, and return the rules that cover each range, by its first key.

    The keys are not decoded, because hexadecimal strings sort in the same order as the bytes that they encode.
    """
    rules_by_start: dict[str, list[_Rule]] = {}
    rules_by_end: dict[str, list[_Rule]] = {}
    for rule in rules:
        rules_by_start.setdefault(rule.start_key.lower(), []).append(rule)
        if rule.end_key:
            rules_by_end.setdefault(rule.end_key.lower(), []).append(rule)
    covering_rules: set[_Rule] = set()
    ranges = {}
    for key in sorted(rules_by_start.keys() | rules_by_end.keys()):
        covering_rules.update(rules_by_start.get(key, ()))
        covering_rules.difference_update(rules_by_end.get(key, ()))
        if len(covering_rules) > MAX_RULES_PER_RANGE:
            raise ResponseError(f"more than {MAX_RULES_PER_RANGE} rules for one key range")
        ranges[key] = frozenset(covering_rules)
    return ranges


def _select_rules(covering: Collection[_Rule], groups: Mapping[str, _Group]) -> list[_Rule]:
    """Return the rules of one range that are not overridden."""
    ordered_rules = sorted(covering, key=lambda rule: (groups[rule.group_id].index, rule.group_id, rule.index, rule.id))
    selected: list[_Rule] = []
    for group_id, members in groupby(ordered_rules, key=lambda rule: rule.group_id):
        group_rules: list[_Rule] = []
        for rule in members:
            if rule.override:
                group_rules.clear()
            group_rules.append(rule)
        if groups[group_id].override:
            selected.clear()
        selected += group_rules
    return selected


def _matches(labels: Mapping[str, str], constraints: Sequence[_Constraint]) -> bool:
    """Return whether a store's labels satisfy the constraints.

    A store with an exclusive label, such as `engine`, matches only if a constraint names that label.
    """
    named_keys = {constraint.key.lower() for constraint in constraints}
    for key in labels:
        is_exclusive = key.startswith("$") or key in _EXCLUSIVE_LABELS
        if is_exclusive and key not in named_keys:
            return False
    return all(constraint.is_met_by(labels) for constraint in constraints)


def _has_voters(rule: _Rule) -> bool:
    return rule.role != "learner" and rule.count > 0


def _build_rule(rule: _Rule, excluded: frozenset[str]) -> VoterRule:
    labels = _normalize_labels(rule.location_labels or ())
    return VoterRule(rule.count, excluded, labels, rule.isolation_level.lower(), rule.is_witness)


def _build_replica_rule(rule: _Rule, stores: frozenset[str]) -> ReplicaRule:
    name = clean_line(f"{rule.group_id}/{rule.id}"[:MAX_NAME_CHARS])
    labels = _normalize_labels(rule.location_labels or ())
    return ReplicaRule(name, rule.role, rule.count, stores, labels, rule.isolation_level.lower(), rule.is_witness)


def _normalize_labels(labels: Sequence[str]) -> tuple[str, ...]:
    return tuple(label.lower() for label in labels[:MAX_LOCATION_LABELS])
