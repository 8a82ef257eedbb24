"""Replica placement as PD reports it: stores and their labels, placement rules, and the voters of each region.

This module has only data types. `model/health/quorum.py` evaluates them. Stores are named by component, and label keys
are lowercase because PD compares them case-insensitively.
"""

from bisect import bisect_right
from collections.abc import Mapping

from msgspec import Struct

DEFAULT_REPLICAS = 3
DEFAULT_RULE = "pd/default"


class PlacedStore(Struct, frozen=True):
    """A store that can hold voters. Excludes TiFlash and tombstones."""

    labels: Mapping[str, str] = frozendict()
    is_up: bool = True  # PD's state; false for Disconnected, Down and Offline
    is_leaving: bool = False
    is_empty: bool = False  # PD reports no regions on it


class VoterRule(Struct, frozen=True):
    """A placement rule with the role voter, leader or follower. All three vote."""

    count: int
    excluded: frozenset[str] = frozenset()  # the stores that its label constraints reject
    location_labels: tuple[str, ...] = ()  # the hierarchy over which PD spreads its voters, widest first
    isolation_level: str = ""  # no two voters may share a value of this label
    is_witness: bool = False  # its voters hold no data


VoterLayout = tuple[VoterRule, ...]  # the rules that apply to one key range


class ReplicaRule(Struct, frozen=True):
    """Where a rule of any role lets new replicas go. `VoterRule` says where existing voters may be."""

    name: str  # `group/id`
    role: str  # voter, leader, follower or learner
    count: int
    stores: frozenset[str]  # the stores that match its label constraints
    location_labels: tuple[str, ...] = ()
    isolation_level: str = ""
    is_witness: bool = False


class RuleRange(Struct, frozen=True):
    """The rules in effect from one key to the start of the next range."""

    start: str = ""  # lowercase hex
    rules: tuple[ReplicaRule, ...] = ()
    layout: VoterLayout = ()

    @property
    def voter_rule_names(self) -> tuple[str, ...]:
        """The rules that place its voters; empty if that is only PD's default rule."""
        names = tuple(rule.name for rule in self.rules if rule.role != "learner")
        return () if names == (DEFAULT_RULE,) else names


class RegionVoters(Struct, frozen=True):
    """The stores that hold a region's voters. A region in joint consensus has two entries, and needs quorum in both."""

    id: int
    voters: frozenset[str]
    lagging: frozenset[str] = frozenset()  # down or pending peers
    witnesses: frozenset[str] = frozenset()
    start: str = ""  # its first key, in lowercase hex
    table_id: int | None = None  # the TiDB table or partition of that key


class RegionPeers(Struct, frozen=True):
    """The regions that were read from PD: all of them, or else only the under-replicated ones."""

    regions: tuple[RegionVoters, ...] = ()
    is_complete: bool = False
    unread: str = ""  # why under-replicated regions may be missing from an incomplete list
    table_names: Mapping[int, str] = frozendict()  # by table ID, for those that were looked up


class Placement(Struct, frozen=True):
    """PD's placement configuration, and the stores to which it applies."""

    layouts: tuple[VoterLayout, ...] = ((VoterRule(DEFAULT_REPLICAS),),)
    stores: Mapping[str, PlacedStore] = frozendict()  # empty if PD did not list them
    location_labels: tuple[str, ...] = ()  # `replication.location-labels`; each rule has its own
    doubt: str = ""  # why the layouts may be wrong
    is_stale: bool = False  # the doubt is that PD did not respond
    ranges: tuple[RuleRange, ...] = ()  # in key order; empty if the rules are unknown

    def find_range(self, key: str) -> RuleRange:
        """Return the range that contains a key in lowercase hex. It has no rules if none is known."""
        index = bisect_right(self.ranges, key, key=lambda each: each.start)
        return self.ranges[index - 1] if index else RuleRange()

    @staticmethod
    def from_count(replicas: int, doubt: str = "") -> Placement:
        """Return a placement of `replicas` voters on any stores."""
        layout = (VoterRule(replicas),)
        return Placement(layouts=(layout,), doubt=doubt)

    @property
    def fewest_voters(self) -> int:
        """The smallest number of voters that the rules request for a region."""
        return min(_count_voters(layout) for layout in self.layouts)

    @property
    def most_voters(self) -> int:
        """The largest number of voters that the rules request for a region."""
        return max(_count_voters(layout) for layout in self.layouts)


def _count_voters(layout: VoterLayout) -> int:
    return sum(rule.count for rule in layout)
