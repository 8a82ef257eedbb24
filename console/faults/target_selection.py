"""Resolves target selectors to instances.

    tikv1                     a service or instance name, or an ID prefix of at least 12 characters
    tikv*, tikv0,tikv1        all instances that match a pattern or a list of names
    pd                        the PD cluster, for faults that change its settings or leadership
    pd-leader, pd-follower, store-with-most-leaders, load
    hottest-store             the store with the most requests, according to PD
    store-of-region:7         the store that leads region 7; stores-of-region:7 selects all stores with a peer
    host:b, host:any          all eligible instances on that host, or on a random host
    zone:a, zone:any          the same for a zone (see `model/locations.py`)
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

from __future__ import annotations

import random
import re
from collections.abc import Callable, Mapping, Sequence
from fnmatch import fnmatchcase

from console.model.cluster import Cluster
from console.model.component import (
    Role,
    natural_sort_key,
)
from console.model.domains import DomainType, normalize_domain_name
from console.model.locations import map_locations
from console.observe.instance_facts import InstanceFacts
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
    if not match["id"].isdecimal():
        raise SelectorError(f"{selector!r}: expected a region ID, as in {match['which']}-of-region:7")
    return int(match["id"])


def select_targets(
    selector: str,
    instances: Instances,
    cluster: Cluster,
    roles: tuple[Role, ...],
    rng: random.Random,
    region_holders: RegionHolders | None = None,
) -> list[InstanceFacts]:
    """Return the instances that a selector matches, sorted by service. An exact name matches at most one.

    Random and percentage selectors choose among the running instances that the fault can target. Matches by name, role
    or label are returned regardless of state, and the guard validates them. Raises SelectorError.

    Args:
        region_holders: The stores of the region from `parse_region`. For `hottest-store`, `leader` is that store.
    """
    text = selector.strip()
    if SIDES_PATTERN.fullmatch(text):
        raise SelectorError(f"{text}: only cut-between accepts a two-sided selector")
    if text == "majority":
        fitting_instances = [c for c in instances if c.role in roles]
        text = f"random:{len(fitting_instances) // 2 + 1}"
    ordered_instances = sorted(instances, key=lambda c: natural_sort_key(c.service))
    may_be_id = len(text) >= MIN_ID_LENGTH
    exact = [c for c in ordered_instances if text in (c.service, c.name) or (may_be_id and c.id.startswith(text))]
    if exact:
        return exact[:1]
    if text == WHOLE_PD and roles == (Role.PD,):
        text = "pd-leader"
    peers, leader = region_holders or RegionHolders([], None)
    if text == HOTTEST_STORE:
        return [c for c in ordered_instances if c.service == leader]
    if match := REGION_PATTERN.fullmatch(text):
        holders = peers if match["which"] == "stores" else [leader]
        return [c for c in ordered_instances if c.service in holders]
    fitting_instances = [c for c in ordered_instances if c.role in roles]
    if NAMES_PATTERN.fullmatch(text):
        return _select_names(text, ordered_instances, fitting_instances)
    if match := PLACE_PATTERN.fullmatch(text):
        domain_type = DomainType(match["kind"])
        locations = map_locations(domain_type, instances, cluster)
        return _select_domain(domain_type, match["place"], fitting_instances, locations, rng)
    if match := LABEL_PATTERN.fullmatch(text):
        return [c for c in fitting_instances if c.labels.get(match["key"]) == match["value"]]
    chosen_at_random = _choose_at_random(text, [c for c in fitting_instances if c.running and not c.paused], rng)
    if chosen_at_random is not None:
        return chosen_at_random
    if text in ROLES_BY_GROUP:
        return [c for c in fitting_instances if c.role in ROLES_BY_GROUP[text]]
    named_instances = _find_by_role(text, cluster, ordered_instances)
    return [c for c in ordered_instances if c.service in named_instances]


def select_sides(
    selector: str, instances: Instances, select: Callable[[str], list[InstanceFacts]]
) -> tuple[list[InstanceFacts], list[InstanceFacts]]:
    """Return the two sides of a partition. The far side defaults to the next store. Raises SelectorError."""
    if (sides := SIDES_PATTERN.fullmatch(selector.strip())) is None:
        near_side = select(selector)
        stores = sorted((c for c in instances if c.role is Role.STORE), key=lambda c: natural_sort_key(c.service))
        start = stores.index(near_side[-1]) if near_side and near_side[-1] in stores else 0
        in_turn = stores[start:] + stores[:start]  # Wrap around to the first store.
        far_side = [c for c in in_turn if c.running and c not in near_side][:1]
    else:
        near_side = select(sides["near"])
        far_side = select(sides["far"])
    if near_side and (not far_side or any(c in near_side or c.role is not Role.STORE for c in far_side)):
        raise SelectorError(f"{selector}: the far side must be other stores, as in tikv0~tikv1 or zone:a~zone:b")
    return near_side, far_side


def _select_names(text: str, instances: Instances, fitting_instances: Instances) -> list[InstanceFacts]:
    """Return the instances with these names. Patterns match only instances that the fault can target."""
    selected: dict[str, InstanceFacts] = {}
    for name in filter(None, re.split(r"[,\s]+", text)):
        is_pattern = "*" in name or "?" in name
        candidates = fitting_instances if is_pattern else instances
        named_instances = [c for c in candidates if fnmatchcase(c.service, name) or c.name == name]
        if not named_instances:
            candidate_names = ", ".join(c.service for c in fitting_instances) or "none"
            raise SelectorError(f"{name!r} matches no target; this fault can target {candidate_names}")
        selected |= {c.id: c for c in named_instances}
    return sorted(selected.values(), key=lambda c: natural_sort_key(c.service))


def find_selected_domain(selector: str, targets: Instances, instances: Instances, cluster: Cluster) -> str:
    """Return the host or zone that a selector resolved to, such as `zone:b` for `zone:any`; empty for other forms."""
    match = PLACE_PATTERN.fullmatch(selector.strip())
    if match is None or not targets:
        return ""
    domain_type = DomainType(match["kind"])
    name = map_locations(domain_type, instances, cluster).get(targets[0].service)
    return "" if name is None else f"{domain_type}:{name}"


def _select_domain(
    domain_type: DomainType, name: str, candidates: Instances, locations: Mapping[str, str], rng: random.Random
) -> list[InstanceFacts]:
    """Return the candidates on a host or in a zone."""
    names = sorted({locations[each.service] for each in candidates if each.service in locations})
    if not names:
        raise SelectorError(f"{domain_type}:{name}: {_REASON_WITHOUT_PLACES[domain_type]}")
    chosen = rng.choice(names) if name == ANY_PLACE else normalize_domain_name(domain_type, name)
    if chosen not in names:
        raise SelectorError(f"{domain_type}:{name}: no such {domain_type} (available: {', '.join(names)})")
    return [each for each in candidates if locations.get(each.service) == chosen]


def _choose_at_random(text: str, candidates: Instances, rng: random.Random) -> list[InstanceFacts] | None:
    """Return randomly chosen targets, or None if the selector is not random."""
    for pattern, count in _RANDOM_SELECTORS:
        if match := pattern.fullmatch(text):
            if role := match.groupdict().get("role"):
                candidates = [c for c in candidates if c.role is Role(role)]
            elif pattern is not RANDOM_PATTERN:
                candidates = [c for c in candidates if c.role is Role.STORE] or candidates
            wanted_count = count(match, len(candidates))
            if match.groupdict().get("seed"):
                rng = random.Random(int(match["seed"]))
            return sorted(
                rng.sample(candidates, min(wanted_count, len(candidates))), key=lambda c: natural_sort_key(c.service)
            )
    return None


def _count_share(match: re.Match[str], among: int) -> int:
    percent = float(match["share"])
    if not 0 < percent <= 100:
        raise SelectorError(f"{match[0]}: percentage must be above 0% and at most 100%")
    return max(1, int(among * percent / 100))


def _parse_count(match: re.Match[str], among: int) -> int:
    del among
    wanted_count = int(match["n"] or 1)
    if wanted_count < 1:
        raise SelectorError(f"{match[0]}: must select at least one target")
    return wanted_count


_Count = Callable[[re.Match[str], int], int]
_RANDOM_SELECTORS: tuple[tuple[re.Pattern[str], _Count], ...] = (
    (RANDOM_PATTERN, _parse_count),
    (ALL_BUT_PATTERN, _parse_count),
    (SHARE_PATTERN, _count_share),
)


def _find_by_role(text: str, cluster: Cluster, instances: Instances) -> set[str]:
    if text == "load":
        return {c.service for c in instances if c.role is Role.LOAD}
    if text == "pd-leader":
        return {cluster.leader} if cluster.leader else set()
    if text == "pd-follower":
        followers = [c.service for c in instances if c.role is Role.PD and c.running and c.service != cluster.leader]
        return set(followers[:1]) if cluster.leader else set()
    if text == "store-with-most-leaders":
        leaders_by_store = {n: s.pd.leaders for n, s in cluster.stores.items() if s.pd and s.pd.leaders is not None}
        if leaders_by_store:
            by_name = sorted(leaders_by_store, key=natural_sort_key)  # Break ties by name.
            return {max(by_name, key=leaders_by_store.__getitem__)}
    return set()
