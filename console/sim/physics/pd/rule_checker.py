"""PD's rule checker: moves voters so that regions satisfy the placement rules and are spread by location labels.

It runs when a rule, a label or the replication config changes. Unlike in a real cluster, the moves take no time. Rules
for a key range, learners, witnesses and isolation levels are not modeled.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from console.sim.physics.store.region import Region

from .cluster import PdCluster
from .config import Json
from .stores import StoreMeta


def apply_placement_rules(pd: PdCluster) -> None:
    """Move the voters of every healthy region whose rules can be satisfied."""
    metas = pd.stores.metas.values()
    rules = [
        (rule, [meta for meta in metas if matches_constraints(meta, rule)]) for rule in pd.config.list_voter_rules()
    ]
    rules.sort(key=lambda pair: len(pair[1]))  # The rule with the fewest stores chooses first.
    for region in pd.raft.regions.values():
        voters = _choose_voters(pd, region, rules)
        if region.healthy and voters and voters != region.peers.keys():
            pd.repair.set_voters(region, voters)


def matches_constraints(meta: StoreMeta, rule: Json) -> bool:
    """Return whether a store satisfies every label constraint of a rule."""
    for constraint in (c for c in rule.get("label_constraints") or () if isinstance(c, dict)):
        value = _get_label(meta.labels, str(constraint.get("key")))
        wanted_values = constraint.get("values")
        is_listed = bool(value) and isinstance(wanted_values, list) and value in wanted_values
        result_by_operator = {"in": is_listed, "notIn": not is_listed, "exists": bool(value), "notExists": not value}
        if not result_by_operator.get(str(constraint.get("op")), False):
            return False
    return True


def _choose_voters(pd: PdCluster, region: Region, rules: Sequence[tuple[Json, Sequence[StoreMeta]]]) -> set[int]:
    """Return the best stores for the region, preferring its current ones; empty if there are too few."""
    voters: set[int] = set()
    for rule, matching_stores in rules:
        location_labels = [str(key) for key in rule.get("location_labels") or ()]
        placed: list[StoreMeta] = []
        for _ in range(rule["count"]):
            ranking = [
                (
                    -sum(_score_distance(meta.labels, other.labels, location_labels) for other in placed),
                    meta.id != region.leader,
                    meta.id not in region.peers,
                    pd.stores.region_counts[meta.id],
                    meta.id,
                )
                for meta in matching_stores
                if meta.id not in voters and (meta.id in region.peers or pd.stores.is_available(meta))
            ]
            if not ranking:
                return set()
            best_store = min(ranking)[-1]
            voters.add(best_store)
            placed.append(pd.stores.metas[best_store])
    return voters


def _get_label(labels: Mapping[str, str], wanted_key: str) -> str:
    return next((value for key, value in labels.items() if key.lower() == wanted_key.lower()), "")


def _score_distance(one: Mapping[str, str], other: Mapping[str, str], location_labels: Sequence[str]) -> int:
    """Return PD's isolation score for two stores. Different zones score higher than different hosts in one zone."""
    for depth, key in enumerate(location_labels):
        values = {_get_label(one, key).lower(), _get_label(other, key).lower()}
        if len(values) == 2 and "" not in values:
            return int(100 ** (len(location_labels) - depth - 1))
    return 0
