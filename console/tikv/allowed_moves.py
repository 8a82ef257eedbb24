"""Decides which leader transfers and replica moves PD's configuration allows for a region. Performs no I/O.

PD runs a manual `transfer-peer` operator even if it violates the placement rules, so the console must check it first.
"""

from collections.abc import Sequence, Set
from itertools import combinations, islice, product

from console.model.servers.placement import Placement, ReplicaRule

MAX_ASSIGNMENTS = 2_000  # of voters to overlapping rules; a move that needs a longer search is not made


class AllowedMoves:
    """The placement rules of the region that starts at a key, applied to stores by name.

    `barred` holds the stores that PD keeps leaders away from, whatever the rules allow.
    """

    def __init__(self, placement: Placement, start: bytes, barred: Set[str]) -> None:
        self._stores = placement.stores
        self._rules = placement.find_range(start.hex()).rules
        self._barred = barred
        self._leading_role = "leader" if any(rule.role == "leader" for rule in self._rules) else "voter"

    def can_vote(self, store: str) -> bool:
        return bool(self._list_voter_rules(store))

    def can_lead(self, store: str) -> bool:
        return store not in self._barred and any(map(self._allows_leader, self._list_voter_rules(store)))

    def fits(self, voters: Set[str], witnesses: Set[str], leader: str | None) -> bool:
        """Return whether each voter can fill a place in a rule, within the rule's count and isolation level."""
        stores = sorted(voters)
        choices = []
        for store in stores:
            rules = self._list_voter_rules(store)
            if store == leader:
                rules = [rule for rule in rules if self._allows_leader(rule)]
            if store in witnesses:
                rules = [rule for rule in rules if rule.is_witness]
            choices.append(rules)
        return any(self._is_valid(stores, rules) for rules in islice(product(*choices), MAX_ASSIGNMENTS))

    def choose_source(self, voters: Set[str], witnesses: Set[str], leader: str, target: str) -> str | None:
        """Return the voter whose replica can move to `target`, or None if the rules allow no such move.

        Only the voters nearest to the target qualify. Moving another one could put two voters in one zone.
        """
        hierarchy = max((rule.location_labels for rule in self._rules), key=len)
        levels = {voter: self._count_shared_levels(voter, target, hierarchy) for voter in sorted(voters)}
        next_leader = target if self.can_lead(target) else None

        def is_movable(source: str) -> bool:
            next_witnesses = {*witnesses, target} if source in witnesses else witnesses
            is_nearest = levels[source] == max(levels.values())
            return is_nearest and self.fits({*voters, target} - {source}, next_witnesses, next_leader)

        def rank(source: str) -> tuple[int, bool]:
            shared_labels = self._stores[source].labels.items() & self._stores[target].labels.items()
            return len(shared_labels), source != leader

        return max(filter(is_movable, levels), key=rank, default=None)

    def _list_voter_rules(self, store: str) -> list[ReplicaRule]:
        """Return the rules under which a store can vote. A rule with no spare store reserves those that it matches."""
        matching = [rule for rule in self._rules if store in rule.stores]
        reserving = [rule for rule in matching if len(rule.stores) <= rule.count]
        return [rule for rule in reserving or matching if rule.role != "learner"]

    def _allows_leader(self, rule: ReplicaRule) -> bool:
        return rule.role == self._leading_role and not rule.is_witness

    def _is_valid(self, stores: Sequence[str], assigned_rules: Sequence[ReplicaRule]) -> bool:
        for rule in set(assigned_rules):
            members = [store for store, assigned in zip(stores, assigned_rules, strict=True) if assigned is rule]
            if len(members) > rule.count or not self._are_isolated(members, rule):
                return False
        return True

    def _are_isolated(self, stores: Sequence[str], rule: ReplicaRule) -> bool:
        labels = rule.location_labels
        if rule.isolation_level not in labels:
            return True
        max_shared = labels.index(rule.isolation_level)
        return all(self._count_shared_levels(*pair, labels) <= max_shared for pair in combinations(stores, 2))

    def _count_shared_levels(self, one: str, other: str, hierarchy: Sequence[str]) -> int:
        for depth, label in enumerate(hierarchy):
            if self._stores[one].labels.get(label, "").lower() != self._stores[other].labels.get(label, "").lower():
                return depth
        return len(hierarchy)
