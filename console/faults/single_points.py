"""Single points of failure: components and places whose loss alone makes a service unavailable. No I/O."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Mapping, Sequence

from msgspec import Struct, field

from console.model.component import natural_sort_key

LOCATION_LABELS = ("host", "rack", "zone", "dc", "region")  # store labels that name places whose stores fail together
MAX_NAMES = 5  # in one message


class ClusterRedundancy(Struct, frozen=True):
    """The redundancy of a cluster at one moment, in which single points are looked for."""

    members: int  # the number of PD members
    answering_members: tuple[str, ...]
    stores: Mapping[str, Mapping[str, str]]  # the serving ones, with PD's labels
    replicas: int  # peers per region
    # For each region that lacks a replica, the components with an up-to-date one.
    holders_by_region: Mapping[int, frozenset[str]] = field(default_factory=dict)
    location_labels: tuple[str, ...] = ()  # by which PD keeps replicas apart
    unread: str = ""  # why there may be more single points than are found
    lost: tuple[str, ...] = ()  # the stores that do not serve, and whose replicas have not been replaced
    hosts: Mapping[str, str] = field(default_factory=dict)  # the machine of each component, if there are several
    zones: Mapping[str, str] = field(default_factory=dict)  # the zone of each component


class SinglePoint(Struct, frozen=True):
    """A component or a place whose loss alone makes a service unavailable."""

    what: str  # a component, or a place as in `zone=a`
    takes: str  # what is lost with it
    remedy: str  # how to add redundancy


def find_single_points(cluster: ClusterRedundancy) -> list[SinglePoint]:
    """Return all single points that can be found, PD first."""
    return [
        *_find_pd_points(cluster),
        *_find_store_points(cluster),
        *_find_location_points(cluster),
        *_find_place_points(cluster, "host", cluster.hosts),
        *_find_place_points(cluster, "zone", cluster.zones),
    ]


def _count_majority(number: int) -> int:
    return number // 2 + 1


def _find_pd_points(cluster: ClusterRedundancy) -> list[SinglePoint]:
    if not cluster.answering_members or len(cluster.answering_members) - 1 >= _count_majority(cluster.members):
        return []
    down_count = cluster.members - len(cluster.answering_members)
    remedy = f"restore {down_count} member(s)" if down_count else "run three or five members"
    takes = f"PD quorum: {len(cluster.answering_members)} of {cluster.members} members respond"
    return [SinglePoint(name, takes, remedy) for name in sorted(cluster.answering_members, key=natural_sort_key)]


def _find_store_points(cluster: ClusterRedundancy) -> list[SinglePoint]:
    majority = _count_majority(cluster.replicas)
    if cluster.replicas - 1 < majority:
        takes = f"every region it holds: regions have {cluster.replicas} replica(s)"
        return [
            SinglePoint(n, takes, "use three replicas per region") for n in sorted(cluster.stores, key=natural_sort_key)
        ]
    # A region may have one replica on a lost store already, so the next loss is its second.
    if cluster.lost and cluster.replicas - 2 < majority:
        takes = f"every region it shares with {_format_names(cluster.lost)} (unavailable)"
        return [
            SinglePoint(n, takes, f"restore {_format_names(cluster.lost)}")
            for n in sorted(cluster.stores, key=natural_sort_key)
        ]
    thin_regions = Counter(
        name for names in cluster.holders_by_region.values() if len(names) - 1 < majority for name in names
    )
    return [
        SinglePoint(
            name,
            f"{thin_regions[name]:,} region(s) with a bare quorum",
            "wait until PD has created the missing replicas",
        )
        for name in sorted(thin_regions, key=natural_sort_key)
    ]


def _find_location_points(cluster: ClusterRedundancy) -> list[SinglePoint]:
    """Return the places that may hold so many replicas of a region that the rest is no majority."""
    points = []
    for key in LOCATION_LABELS:
        stores_by_location: dict[str, list[str]] = {}
        for name, labels in cluster.stores.items():
            if labels.get(key):
                stores_by_location.setdefault(labels[key], []).append(name)
        for value, names in sorted(stores_by_location.items()):
            replica_count = min(len(names), cluster.replicas)
            if key in cluster.location_labels:
                # PD spreads replicas evenly over these places, so none has more than its share, rounded up.
                replica_count = min(replica_count, math.ceil(cluster.replicas / len(stores_by_location)))
            if len(names) > 1 and cluster.replicas - replica_count < _count_majority(cluster.replicas):
                if key in cluster.location_labels:
                    remedy = "add another so that no location holds a quorum"
                else:
                    remedy = f"add {key} to PD location-labels to spread replicas by it"
                takes = f"up to {replica_count} of {cluster.replicas} replicas of a region ({_format_names(names)})"
                points.append(SinglePoint(f"{key}={value}", takes, remedy))
    return points


def _find_place_points(cluster: ClusterRedundancy, kind: str, place_by_name: Mapping[str, str]) -> list[SinglePoint]:
    """Return the hosts or zones with whose loss PD or a region may lose its majority."""
    points = []
    for place in sorted(set(place_by_name.values()), key=natural_sort_key):
        members = [n for n in cluster.answering_members if place_by_name.get(n) == place]
        stores = [n for n in cluster.stores if place_by_name.get(n) == place]
        remaining_count = len(cluster.answering_members) - len(members)
        if members and remaining_count < _count_majority(cluster.members):
            takes = f"PD quorum: {_format_names(members)} run there"
            points.append(SinglePoint(f"{kind}:{place}", takes, f"spread the members over three {kind}s"))
        replica_count = min(len(stores), cluster.replicas)
        shared_labels = {cluster.stores[n].get(kind) for n in stores}
        if len(shared_labels) == 1 and None not in shared_labels:
            continue  # PD knows the place by this label, so it is evaluated as a location
        if len(stores) > 1 and cluster.replicas - replica_count < _count_majority(cluster.replicas):
            takes = f"up to {replica_count} of {cluster.replicas} replicas of a region ({_format_names(stores)})"
            points.append(
                SinglePoint(
                    f"{kind}:{place}", takes, f"label the stores by {kind} and add the label to PD location-labels"
                )
            )
    return points


def _format_names(names: Sequence[str]) -> str:
    ordered_names = sorted(names, key=natural_sort_key)
    listed_names = ", ".join(ordered_names[:MAX_NAMES])
    return (
        f"{listed_names} and {len(ordered_names) - MAX_NAMES} more" if len(ordered_names) > MAX_NAMES else listed_names
    )
