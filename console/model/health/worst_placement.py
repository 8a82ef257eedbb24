"""Computes the maximum number of one region's voters that PD's placement rules allow on a set of stores.

Only `quorum.py` uses this. The bounds follow tikv/pd (`pkg/schedule/placement/fit.go`): a store holds at most one peer
of a region, and each rule spreads its peers as evenly as possible, starting with its top-level location label.
"""

from collections.abc import Collection, Mapping, Sequence, Set
from itertools import chain

from console.model.servers.placement import PlacedStore, VoterLayout, VoterRule

# A position for one voter: its label values from widest to narrowest, and whether it is on a lost store.
_Slot = tuple[tuple[str, ...], bool]


class AllowedPlacements:
    """All placements of one region that satisfy a layout.

    Args:
        is_spread: Whether PD has spread the voters by their location labels. That is best effort, unlike the
            isolation level, which always applies.
    """

    def __init__(self, layout: VoterLayout, stores: Mapping[str, PlacedStore], *, is_spread: bool) -> None:
        self._rules = [_RulePlacements(rule, stores, is_spread=is_spread) for rule in layout]
        self.stores = frozenset(chain.from_iterable(rule.stores for rule in self._rules))
        # Fewer than the rules request if stores or isolation domains are missing.
        self.voter_count = _count_assignable([(rule.voter_count, rule.stores) for rule in self._rules])

    def count_voters_on(self, stores: Set[str]) -> int:
        """Return an upper bound for the number of the region's voters on these stores."""
        return _count_assignable([(rule.count_voters_on(stores), rule.stores & stores) for rule in self._rules])


class _RulePlacements:
    def __init__(self, rule: VoterRule, stores: Mapping[str, PlacedStore], *, is_spread: bool) -> None:
        self.stores = frozenset(stores.keys() - rule.excluded)
        self._is_spread = is_spread
        self._is_isolated = rule.isolation_level in rule.location_labels
        keys = rule.location_labels
        if self._is_isolated:
            keys = keys[: keys.index(rule.isolation_level) + 1]
        self._paths: dict[str, tuple[str, ...]] = {}
        for name in sorted(self.stores):
            self._paths[name] = tuple(stores[name].labels.get(key, "").lower() for key in keys)
        self.voter_count = min(rule.count, len(self._list_slots(frozenset())))

    def count_voters_on(self, stores: Set[str]) -> int:
        lost_count = len(self.stores & stores)
        if lost_count <= 1:
            return lost_count
        slots = self._list_slots(stores)
        if self._is_spread:
            return _count_lost_when_spread(slots, self.voter_count)
        return _count_lost_anywhere(slots, self.voter_count)

    def _list_slots(self, lost_stores: Set[str]) -> list[_Slot]:
        """Return one slot per store, or one per isolation domain if the rule has an isolation level."""
        if not self._is_isolated:
            return [(path, name in lost_stores) for name, path in self._paths.items()]
        lost_paths = {self._paths[name] for name in self.stores & lost_stores}
        return [(path, path in lost_paths) for path in set(self._paths.values())]


def _count_lost_anywhere(slots: Sequence[_Slot], voters: int) -> int:
    return min(voters, sum(is_lost for _, is_lost in slots))


def _count_lost_when_spread(slots: Sequence[_Slot], voters: int) -> int:
    """Return the maximum number of voters that can be on the failed stores.

    This assumes that PD spreads the voters evenly at each level of the location label hierarchy.
    """
    # Each level of the recursion consumes one label. All slots have the same number of labels left.
    if voters <= 1 or not slots[0][0]:
        return _count_lost_anywhere(slots, voters)
    domains: dict[str, list[_Slot]] = {}
    for path, is_lost in slots:
        domains.setdefault(path[0], []).append((path[1:], is_lost))
    # PD treats a store without the label as being in every domain. It avoids that store if there are enough domains,
    # and otherwise no even spread can be assumed.
    unlabeled_slots = domains.pop("", None)
    if unlabeled_slots and len(domains) < voters:
        return _count_lost_anywhere(slots, voters)

    # Find the most voters that every domain can get. A domain with fewer slots than that is filled completely.
    share = 0
    while share < voters and sum(min(len(domain), share + 1) for domain in domains.values()) <= voters:
        share += 1
    remainder = voters
    lost_count = 0
    gains = []  # how many more voters each domain would lose if it held one more
    for domain in domains.values():
        placed = min(len(domain), share)
        lost_here = _count_lost_when_spread(domain, placed)
        remainder -= placed
        lost_count += lost_here
        if len(domain) > share:
            gains.append(_count_lost_when_spread(domain, share + 1) - lost_here)
    # Each remaining voter goes to a different domain. Choose the domains that lose the most voters.
    return lost_count + sum(sorted(gains, reverse=True)[:remainder])


def _count_assignable(demands: Sequence[tuple[int, Collection[str]]]) -> int:
    """Return how many voters fit on distinct stores, given a count and the allowed stores for each rule.

    This is a maximum bipartite matching, because the stores of different rules can overlap.
    """
    if len(demands) == 1:
        return min(demands[0][0], len(demands[0][1]))
    rule_by_store: dict[str, int] = {}

    def assign(rule: int, visited_rules: set[int]) -> bool:
        visited_rules.add(rule)
        stores = demands[rule][1]
        for store in stores:
            if store not in rule_by_store:
                rule_by_store[store] = rule
                return True
        # Every allowed store is taken, so try to move another rule's voter elsewhere.
        for store in stores:
            if rule_by_store[store] not in visited_rules and assign(rule_by_store[store], visited_rules):
                rule_by_store[store] = rule
                return True
        return False

    for rule, (count, stores) in enumerate(demands):
        for _ in range(min(count, len(stores))):
            assign(rule, set())
    return len(rule_by_store)
