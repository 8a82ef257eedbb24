"""Resolves target selectors to instances.

    tikv1                     a service or instance name, or an ID prefix of at least 12 characters
    tikv*, tikv0,tikv1        all instances that match a pattern or a list of names
    pd                        the PD cluster, for faults that change its settings or leadership
    pd-leader, pd-follower, store-with-most-leaders, load
    hottest-store             the store with the most requests, according to PD
    store-of-region:7         the store that leads region 7; stores-of-region:7 selects all stores with a peer
    host:b, host:any          all eligible instances on that host, or on a random host
    zone:a, zone:any          the same for a zone; zone:east/z1 if its name repeats (see `model/servers/locations.py`)
    zone=a                    all eligible instances with that label
    n-1, n-2                  one or two random stores (PD members, if the fault cannot target stores)
    40%                       that percentage of the stores, rounded down, but at least one
    random, random:2, random:2@7    one random instance, two, or two chosen with seed 7
    random:store, random:pd:2       one random store, two random PD members
    all, all-stores, all-pd   all eligible instances in that group
    majority                  a random majority of the eligible instances
    tikv0~tikv1, zone:a~zone:b      the two sides of `cut-between`

An instance is eligible if the fault can target its role. Random selection is reproducible: the same seed and cluster
give the same targets.
"""

import random
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from fnmatch import fnmatchcase

from console.model.cluster import Cluster
from console.model.component import (
    Role,
    natural_sort_key,
)
from console.model.servers.domains import DomainType, describe_ambiguity, normalize_domain_name
from console.model.servers.locations import map_locations, map_zones
from console.monitor.observe.instance_facts import InstanceFacts
from console.tikv.names import (
    ALL_BUT_PATTERN,
    ANY_PLACE,
    HOTTEST_STORE,
    LABEL_PATTERN,
    NAMES_PATTERN,
    PLACE_PATTERN,
    RANDOM_PATTERN,
    REGION_PATTERN,
    ROLES_BY_GROUP,
    SHARE_PATTERN,
    SIDES_PATTERN,
    WHOLE_PD,
)
from console.util.finite_number import MAX_DIGITS

from .pd_queries import RegionHolders

MIN_ID_LENGTH = 12
_REASON_WITHOUT_PLACES = {
    "host": "this cluster runs on a single Docker engine with no host name",
    "zone": "zones are unknown for this cluster: no node or store has a zone label",
}
Instances = Sequence[InstanceFacts]


class SelectorError(Exception):
    """The selector is well formed but has an invalid value."""


def parse_region(selector: str) -> int | None:
    """Return the region ID in a selector, or None. Raises SelectorError.

    The caller must look up the region's stores before calling `select_targets`.
    """
    match = REGION_PATTERN.fullmatch(selector.strip())
    if match is None:
        return None
    if not match["id"].isdecimal() or len(match["id"]) > MAX_DIGITS:
        raise SelectorError(f"{selector!r}: expected a region ID, as in {match['which']}-of-region:7")
    return int(match["id"])


def select_targets(
    selector: str,
    instances: Instances,
    cluster: Cluster,
    roles: tuple[Role, ...],
    rng: random.Random,
    region_holders: RegionHolders | None = None,
    hottest_store: str | None = None,
) -> list[InstanceFacts]:
    """Return the instances that a selector matches, sorted by service. An exact name matches at most one.

    Random and percentage selectors choose among the running instances that the fault can target. Matches by name, role
    or label are returned regardless of state, and the guard validates them. Raises SelectorError.

    Args:
        region_holders: The stores of the region from `parse_region`.
        hottest_store: The store that `hottest-store` selects.
    """
    text = selector.strip()
    if SIDES_PATTERN.fullmatch(text):
        raise SelectorError(f"{text}: only cut-between accepts a two-sided selector")
    if text == "majority":
        eligible = [each for each in instances if each.role in roles]
        text = f"random:{len(eligible) // 2 + 1}"

    ordered_instances = _sort_by_service(instances)
    exact_matches = [each for each in ordered_instances if _is_exact_match(text, each)]
    if exact_matches:
        return [exact_matches[0]]

    if text == WHOLE_PD and roles == (Role.PD,):
        text = "pd-leader"
    if text == HOTTEST_STORE:
        return [each for each in ordered_instances if each.service == hottest_store]
    if match := REGION_PATTERN.fullmatch(text):
        peers, leader = region_holders or RegionHolders([], None)
        holders = peers if match["which"] == "stores" else [leader]
        return [each for each in ordered_instances if each.service in holders]

    eligible = [each for each in ordered_instances if each.role in roles]
    if NAMES_PATTERN.fullmatch(text):
        return _select_names(text, ordered_instances, eligible)
    if match := PLACE_PATTERN.fullmatch(text):
        domain_type = DomainType(match["kind"])
        locations = map_locations(domain_type, instances, cluster)
        _require_in_reach(domain_type, match["place"], locations, cluster)
        return _select_domain(domain_type, match["place"], eligible, locations, rng)
    if match := LABEL_PATTERN.fullmatch(text):
        return [each for each in eligible if each.labels.get(match["key"]) == match["value"]]

    active_instances = [each for each in eligible if each.running and not each.paused]
    chosen_at_random = _choose_at_random(text, active_instances, rng)
    if chosen_at_random is not None:
        return chosen_at_random
    if text in ROLES_BY_GROUP:
        return [each for each in eligible if each.role in ROLES_BY_GROUP[text]]
    names = _find_by_role(text, cluster, ordered_instances)
    return [each for each in ordered_instances if each.service in names]


def _sort_by_service(instances: Iterable[InstanceFacts]) -> list[InstanceFacts]:
    return sorted(instances, key=lambda instance: natural_sort_key(instance.service))


def _is_exact_match(text: str, instance: InstanceFacts) -> bool:
    if text in (instance.service, instance.name):
        return True
    return len(text) >= MIN_ID_LENGTH and instance.id.startswith(text)


def select_sides(
    selector: str, instances: Instances, select: Callable[[str], list[InstanceFacts]]
) -> tuple[list[InstanceFacts], list[InstanceFacts]]:
    """Return the two sides of a partition. The far side defaults to the next store. Raises SelectorError."""
    sides = SIDES_PATTERN.fullmatch(selector.strip())
    if sides is None:
        near_side = select(selector)
        far_side = _select_next_store(near_side, instances)
    else:
        near_side = select(sides["near"])
        far_side = select(sides["far"])

    are_other_stores = all(each.role is Role.STORE and each not in near_side for each in far_side)
    is_far_side_valid = bool(far_side) and are_other_stores
    if near_side and not is_far_side_valid:
        raise SelectorError(f"{selector}: the far side must be other stores, as in tikv0~tikv1 or zone:a~zone:b")
    return near_side, far_side


def _select_next_store(near_side: Instances, instances: Instances) -> list[InstanceFacts]:
    """Return the default other side of a partition: the first running store after `near_side` in name order.

    The search wraps around, and the list is empty if there is no such store.
    """
    stores = _sort_by_service(each for each in instances if each.role is Role.STORE)
    start = 0
    if near_side and near_side[-1] in stores:
        start = stores.index(near_side[-1])
    for store in stores[start:] + stores[:start]:
        if store.running and store not in near_side:
            return [store]
    return []


def _select_names(text: str, instances: Instances, eligible: Instances) -> list[InstanceFacts]:
    """Return the instances with these names. Patterns match only instances that the fault can target."""
    selected: dict[str, InstanceFacts] = {}
    for name in filter(None, re.split(r"[,\s]+", text)):
        is_pattern = "*" in name or "?" in name
        candidates = eligible if is_pattern else instances
        named_instances = [each for each in candidates if fnmatchcase(each.service, name) or each.name == name]
        if not named_instances:
            candidate_names = ", ".join(each.service for each in eligible) or "none"
            raise SelectorError(f"{name!r} matches no target; this fault can target {candidate_names}")
        selected |= {each.id: each for each in named_instances}
    return _sort_by_service(selected.values())


def find_selected_domain(selector: str, targets: Instances, instances: Instances, cluster: Cluster) -> str:
    """Return the host or zone that a selector resolved to, such as `zone:b` for `zone:any`; empty for other forms."""
    match = PLACE_PATTERN.fullmatch(selector.strip())
    if match is None or not targets:
        return ""
    domain_type = DomainType(match["kind"])
    name = map_locations(domain_type, instances, cluster).get(targets[0].service)
    return "" if name is None else f"{domain_type}:{name}"


def _require_in_reach(domain_type: DomainType, name: str, locations: Mapping[str, str], cluster: Cluster) -> None:
    zone = normalize_domain_name(domain_type, name)
    if domain_type is DomainType.ZONE and zone not in locations.values() and zone in map_zones(cluster).values():
        raise SelectorError(f"zone:{name}: out of reach: PD lists stores there, but the console cannot control them")


def _select_domain(
    domain_type: DomainType, name: str, candidates: Instances, locations: Mapping[str, str], rng: random.Random
) -> list[InstanceFacts]:
    """Return the candidates on a host or in a zone."""
    names = sorted({locations[each.service] for each in candidates if each.service in locations})
    if not names:
        raise SelectorError(f"{domain_type}:{name}: {_REASON_WITHOUT_PLACES[domain_type]}")
    chosen = rng.choice(names) if name == ANY_PLACE else normalize_domain_name(domain_type, name)
    if chosen not in names:
        problem = describe_ambiguity(chosen, names) or f"no such {domain_type} (available: {', '.join(names)})"
        raise SelectorError(f"{domain_type}:{name}: {problem}")
    return [each for each in candidates if locations.get(each.service) == chosen]


def _choose_at_random(text: str, candidates: Instances, rng: random.Random) -> list[InstanceFacts] | None:
    """Return randomly chosen targets, or None if the selector is not random."""
    if match := RANDOM_PATTERN.fullmatch(text):
        if match["role"]:
            candidates = [each for each in candidates if each.role is Role(match["role"])]
        count = _parse_count(match)
    elif match := ALL_BUT_PATTERN.fullmatch(text):
        candidates = _prefer_stores(candidates)
        count = _parse_count(match)
    elif match := SHARE_PATTERN.fullmatch(text):
        candidates = _prefer_stores(candidates)
        count = _count_share(match, len(candidates))
    else:
        return None

    if match["seed"]:
        rng = random.Random(int(match["seed"]))
    return _sort_by_service(rng.sample(candidates, min(count, len(candidates))))


def _prefer_stores(candidates: Instances) -> Instances:
    """Return the stores among the candidates, or all candidates if none is a store."""
    return [each for each in candidates if each.role is Role.STORE] or candidates


def _count_share(match: re.Match[str], total: int) -> int:
    percent = float(match["share"])
    if not 0 < percent <= 100:
        raise SelectorError(f"{match[0]}: percentage must be above 0% and at most 100%")
    return max(1, int(total * percent / 100))


def _parse_count(match: re.Match[str]) -> int:
    count = int(match["n"] or 1)
    if count < 1:
        raise SelectorError(f"{match[0]}: must select at least one target")
    return count


def _find_by_role(text: str, cluster: Cluster, instances: Instances) -> set[str]:
    if text == "load":
        return {each.service for each in instances if each.role is Role.LOAD}
    if text == "pd-leader":
        return {cluster.leader} if cluster.leader else set()
    if text == "pd-follower":
        return _find_first_follower(cluster, instances)
    if text == "store-with-most-leaders":
        return _find_store_with_most_leaders(cluster)
    return set()


def _find_first_follower(cluster: Cluster, instances: Instances) -> set[str]:
    if not cluster.leader:
        return set()
    for instance in instances:
        if instance.role is Role.PD and instance.running and instance.service != cluster.leader:
            return {instance.service}
    return set()


def _find_store_with_most_leaders(cluster: Cluster) -> set[str]:
    leaders_by_store = {}
    for name, store in cluster.stores.items():
        if store.pd and store.pd.leaders is not None:
            leaders_by_store[name] = store.pd.leaders
    if not leaders_by_store:
        return set()
    names = sorted(leaders_by_store, key=natural_sort_key)  # Break ties by name.
    return {max(names, key=lambda name: leaders_by_store[name])}
