"""Failure domains from store labels: the zones, racks, hosts or other locations whose stores fail together."""

from collections import Counter
from collections.abc import Iterator
from itertools import chain

from msgspec import Struct

from .domains import LabelPairs
from .placement import Placement

# These labels name a location even if `location-labels` omits them. Their order varies between clusters.
SITE_LABELS = ("region", "dc", "datacenter", "site", "az", "zone")
_CONVENTIONAL_PARENTS = {**dict.fromkeys(SITE_LABELS, ()), "rack": SITE_LABELS, "host": (*SITE_LABELS, "rack")}


class FailureDomain(Struct, frozen=True):
    """The stores at one location."""

    name: str  # `rack=r1`, or `zone=east,rack=r1` if other locations use the same value
    label: str
    stores: frozenset[str]
    path: LabelPairs  # its own label and those of its parents, in lowercase


def list_failure_domains(placement: Placement) -> list[FailureDomain]:
    """Return every location that store labels define, at every level of the hierarchy.

    As in PD, any label in `location-labels` is a level, values are case-insensitive, and equal values below different
    parents are different locations. A store that lacks a label belongs to no location at that level.
    """
    domains: list[FailureDomain] = []
    for label, parents in _map_parent_labels(placement).items():
        domains.extend(_list_domains_at(placement, label, parents))
    return domains


def list_location_labels(placement: Placement) -> list[str]:
    """Return the labels that the configuration or a placement rule declares as locations."""
    labels = chain.from_iterable(list_hierarchies(placement))
    return list(dict.fromkeys(labels))


def list_hierarchies(placement: Placement) -> list[tuple[str, ...]]:
    """Return the configured label hierarchy, followed by those of the placement rules, deepest first."""
    rule_hierarchies = {rule.location_labels for rule in chain.from_iterable(placement.layouts)}
    deepest_first = sorted(rule_hierarchies, key=lambda labels: (-len(labels), labels))
    return [placement.location_labels, *deepest_first]


def _map_parent_labels(placement: Placement) -> dict[str, tuple[str, ...]]:
    """Map each location label to its parent labels. If several hierarchies have a label, the first one is used."""
    parents: dict[str, tuple[str, ...]] = {}
    for hierarchy in list_hierarchies(placement):
        for depth, label in enumerate(hierarchy):
            undeclared = (parent for parent in _CONVENTIONAL_PARENTS.get(label, ()) if parent not in hierarchy)
            parents.setdefault(label, (*undeclared, *hierarchy[:depth]))
    for label, conventional in _CONVENTIONAL_PARENTS.items():
        parents.setdefault(label, conventional)
    return parents


def _list_domains_at(placement: Placement, label: str, parents: tuple[str, ...]) -> Iterator[FailureDomain]:
    stores_by_path: dict[tuple[str, ...], list[str]] = {}
    for name, store in sorted(placement.stores.items()):
        if store.labels.get(label):
            path = tuple(store.labels.get(key, "").lower() for key in (*parents, label))
            stores_by_path.setdefault(path, []).append(name)
    uses_by_value = Counter(path[-1] for path in stores_by_path)
    for path, names in sorted(stores_by_path.items()):
        labels = placement.stores[names[0]].labels
        is_ambiguous = uses_by_value[path[-1]] > 1
        keys = (*parents, label) if is_ambiguous else (label,)
        domain_name = ",".join(f"{key}={labels[key]}" for key in keys if labels.get(key))
        pairs = tuple((key, value) for key, value in zip((*parents, label), path, strict=True) if value)
        yield FailureDomain(domain_name, label, frozenset(names), pairs)
