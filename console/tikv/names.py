"""Derives component names and roles, and defines the syntax of target selectors."""

import re

from console.model.cluster import Cluster
from console.model.component import ROLE_BY_FAMILY, SERVER_ROLES, Role

HOTTEST_STORE = "hottest-store"
WHOLE_PD = "pd"  # selects the PD cluster, for faults that can only target PD
ROLES_BY_GROUP = {
    "all": SERVER_ROLES,
    "all-stores": (Role.STORE,),
    **{f"all-{role}": (role,) for role in SERVER_ROLES if role is not Role.STORE},
}
# Dynamic selectors, which are resolved to services at injection time.
ROLES_BY_SELECTOR: dict[str, tuple[Role, ...]] = {
    "pd-leader": (Role.PD,),
    "pd-follower": (Role.PD,),
    "store-with-most-leaders": (Role.STORE,),
    HOTTEST_STORE: (Role.STORE,),
    "random": (*SERVER_ROLES, Role.LOAD),
    "n-1": (Role.STORE, Role.PD),
    "n-2": (Role.STORE, Role.PD),
    **ROLES_BY_GROUP,
    "majority": (Role.PD,),
    "load": (Role.LOAD,),
    "random:store": (Role.STORE,),
    **{f"random:{role}": (role,) for role in SERVER_ROLES if role is not Role.STORE},
}
SEED_PATTERN = r"(?:@(?P<seed>\d{1,40}))?"
RANDOM_PATTERN = re.compile(rf"random(?::(?P<role>{'|'.join(SERVER_ROLES)}))?(?::(?P<n>\d{{1,9}}))?{SEED_PATTERN}")
ALL_BUT_PATTERN = re.compile(rf"[nN]-(?P<n>\d{{1,9}}){SEED_PATTERN}")
SHARE_PATTERN = re.compile(rf"(?P<share>\d{{1,9}}(?:\.\d+)?)\s*%{SEED_PATTERN}")
REGION_PATTERN = re.compile(r"(?P<which>stores?)-of-region:(?P<id>.*)")
PLACE_PATTERN = re.compile(r"(?P<kind>host|zone):(?P<place>\S+)")
ANY_PLACE = "any"  # `host:any` selects everything on one random host
NAMES_PATTERN = re.compile(r"(?=.*[*?,])[\w.*?,\s-]+")  # `tikv*`, `tikv0,tikv1`
SIDES_PATTERN = re.compile(r"(?P<near>[^~]+)~(?P<far>[^~]+)")  # the two sides of a partition
LABEL_PATTERN = re.compile(r"(?P<key>[^=\s]+)\s*=\s*(?P<value>.*)")


def is_open_selector(text: str) -> bool:
    """Return whether a target selector is one whose syntax does not imply a role, such as PD member or store.

    This covers random, percentage, label, region, host, zone, name pattern and two-sided selectors.
    """
    return any(
        form.fullmatch(text.strip())
        for form in (
            RANDOM_PATTERN,
            ALL_BUT_PATTERN,
            SHARE_PATTERN,
            REGION_PATTERN,
            PLACE_PATTERN,
            LABEL_PATTERN,
            NAMES_PATTERN,
            SIDES_PATTERN,
        )
    )


_SEPARATOR_PATTERN = re.compile(r"[-_]")
_NUMBERED_SERVICE = re.compile(rf"^({'|'.join(ROLE_BY_FAMILY)})\d+$")
_FAMILY_SERVICE = re.compile(rf"^({'|'.join(ROLE_BY_FAMILY)})[-_]?\d*$")
_LOAD_SERVICE = re.compile(r"^(go)?ycsb\d*$")


def extract_service_name(instance: str) -> str:
    """Extract the service name from a container name.

    `operator-tikv-tikv0-1`, `tikvlab_tikv0_1` and `tikv0` all give `tikv0`. The last matching part wins. A bare `tikv`
    does not match, because server names have a number. If nothing matches, the name is returned without its leading
    slash.
    """
    name = instance.lstrip("/")
    parts = _SEPARATOR_PATTERN.split(name)
    for part in reversed(parts):
        if _NUMBERED_SERVICE.match(part) or _LOAD_SERVICE.match(part):
            return part
    # A server type followed by a separate number, as in pd-0 or tikv_1.
    for family, ordinal in zip(reversed(parts[:-1]), reversed(parts[1:]), strict=True):
        if family in ROLE_BY_FAMILY and ordinal.isdecimal():
            return family + ordinal
    return name


def guess_role(service: str) -> Role:
    """Return the role that a service name suggests."""
    if _LOAD_SERVICE.match(service) or service == "go-ycsb":
        return Role.LOAD
    match = _FAMILY_SERVICE.match(service)
    return ROLE_BY_FAMILY[match[1]] if match else Role.OTHER


def find_role(cluster: Cluster, component: str) -> Role:
    """Return a component's role.

    The role reported by the platform takes precedence, followed by PD's lists of members, TiDB servers and stores. As a
    last resort, the role is guessed from the name.
    """
    instance = cluster.instances.get(component)
    if instance is not None and instance.role is not Role.OTHER:
        return instance.role
    if component in cluster.members:
        return Role.PD
    if component in cluster.sql_servers:
        return Role.TIDB
    store = cluster.stores.get(component)
    if store is not None and store.pd is not None:
        return Role.STORE
    if cluster.load_tool is not None and component == cluster.load_tool.name:
        return Role.LOAD
    return guess_role(component)


def guess_target_roles(target: str) -> set[Role]:
    """Return the roles that a target selector can match, based only on its text."""
    target = target.strip().partition("@")[0]
    if ALL_BUT_PATTERN.fullmatch(target) or SHARE_PATTERN.fullmatch(target):
        return {Role.STORE}  # unless the fault cannot target stores
    if target in ROLES_BY_SELECTOR:
        return set(ROLES_BY_SELECTOR[target])
    if sides := SIDES_PATTERN.fullmatch(target):
        return guess_target_roles(sides["near"]) | guess_target_roles(sides["far"])
    if (chosen := RANDOM_PATTERN.fullmatch(target)) and chosen["role"]:
        return {Role(chosen["role"])}
    if REGION_PATTERN.fullmatch(target):
        return {Role.STORE}
    roles = {guess_role(name.strip().rstrip("*?")) for name in target.split(",")}
    return set(SERVER_ROLES) if Role.OTHER in roles else roles
