"""PD's rule checker: moves voters so that regions satisfy the placement rules and are spread by location labels.

It runs when a rule, a label or the replication config changes. Unlike in a real cluster, the moves take no time. Rules
for a key range, learners, witnesses and isolation levels are not modeled.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from console.sim.physics.store.region import Region

from .cluster import PdCluster
from .config import Json
from .stores import StoreMeta


class _RuleMatch(NamedTuple):
    rule: Json
    stores: list[StoreMeta]  # the stores that satisfy the rule's label constraints


def apply_placement_rules(pd: PdCluster) -> None:
    """Move the voters of every healthy region whose rules can be satisfied."""
    rules = []
    for rule in pd.config.list_voter_rules():
        matching_stores = [meta for meta in pd.stores.metas.values() if matches_constraints(meta, rule)]
        rules.append(_RuleMatch(rule, matching_stores))
    rules.sort(key=lambda match: len(match.stores))  # The rule with the fewest stores chooses first.

    pd.schedule.follower_stores = {meta.id for meta in pd.stores.metas.values() if _is_follower_only(meta, rules)}

    for region in pd.raft.regions.values():
        voters = _choose_voters(pd, region, rules)
        if region.healthy and voters and voters != region.peers.keys():
            pd.repair.set_voters(region, voters)


def _is_follower_only(meta: StoreMeta, rules: Sequence[_RuleMatch]) -> bool:
    return {rule["role"] for rule, _ in rules if matches_constraints(meta, rule)} == {"follower"}


def matches_constraints(meta: StoreMeta, rule: Json) -> bool:
    for constraint in rule.get("label_constraints") or ():
        if isinstance(constraint, dict) and not _matches_constraint(meta, constraint):
            return False
    return True


def _matches_constraint(meta: StoreMeta, constraint: Json) -> bool:
    value = _get_label(meta.labels, str(constraint.get("key")))
    listed_values = constraint.get("values")
    is_listed = bool(value) and isinstance(listed_values, list) and value in listed_values
    result_by_operator = {"in": is_listed, "notIn": not is_listed, "exists": bool(value), "notExists": not value}
    return result_by_operator.get(str(constraint.get("op")), False)


def _choose_voters(pd: PdCluster, region: Region, rules: Sequence[_RuleMatch]) -> set[int]:
    """Return the best stores for the region, preferring its current ones; empty if there are too few."""
    voters: set[int] = set()
    for rule, matching_stores in rules:
        location_labels = [str(key) for key in rule.get("location_labels") or ()]
        placed: list[StoreMeta] = []
        for _ in range(rule["count"]):
            unused_stores = [meta for meta in matching_stores if meta.id not in voters]
            best_store = _choose_store(pd, region, unused_stores, placed, location_labels)
            if best_store is None:
                return set()
            voters.add(best_store.id)
            placed.append(best_store)
    return voters


def _choose_store(
    pd: PdCluster,
    region: Region,
    stores: Sequence[StoreMeta],
    placed: Sequence[StoreMeta],
    location_labels: Sequence[str],
) -> StoreMeta | None:
    """Return the store that is most isolated from the `placed` voters.

    Ties go to the region's leader, then to its other peers, then to the store with the fewest regions.
    """

    def rank(meta: StoreMeta) -> tuple[int, bool, bool, int, int]:
        isolation = sum(_score_distance(meta.labels, other.labels, location_labels) for other in placed)
        return (
            -isolation,
            meta.id != region.leader,
            meta.id not in region.peers,
            pd.stores.region_counts[meta.id],
            meta.id,
        )

    candidates = [meta for meta in stores if meta.id in region.peers or pd.stores.is_available(meta)]
    return min(candidates, key=rank, default=None)


def _get_label(labels: Mapping[str, str], wanted_key: str) -> str:
    for key, value in labels.items():
        if key.lower() == wanted_key.lower():
            return value
    return ""


def _score_distance(one: Mapping[str, str], other: Mapping[str, str], location_labels: Sequence[str]) -> int:
    """Return PD's isolation score for two stores. Different zones score higher than different hosts in one zone."""
    for depth, key in enumerate(location_labels):
        value = _get_label(one, key).lower()
        other_value = _get_label(other, key).lower()
        if value and other_value and value != other_value:
            return int(100 ** (len(location_labels) - depth - 1))
    return 0
