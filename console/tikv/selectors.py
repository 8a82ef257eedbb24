"""The forms of target selectors, for resolving them and for checking user input."""

from __future__ import annotations

import re

from console.model.component import SERVER_ROLES, Role

HOTTEST_STORE = "hottest-store"
WHOLE_PD = "pd"  # for faults that change PD as a whole, which are those that can target nothing else
ROLES_BY_GROUP = {
    "all": SERVER_ROLES,
    "all-stores": (Role.STORE,),
    **{f"all-{role}": (role,) for role in SERVER_ROLES if role is not Role.STORE},
}
# Selectors by property; the service is determined at the moment of injection.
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
SEED_PATTERN = r"(?:@(?P<seed>\d+))?"
RANDOM_PATTERN = re.compile(rf"random(?::(?P<role>{'|'.join(SERVER_ROLES)}))?(?::(?P<n>\d+))?{SEED_PATTERN}")
ALL_BUT_PATTERN = re.compile(rf"[nN]-(?P<n>\d+){SEED_PATTERN}")
SHARE_PATTERN = re.compile(rf"(?P<share>\d+(?:\.\d+)?)\s*%{SEED_PATTERN}")
REGION_PATTERN = re.compile(r"(?P<which>stores?)-of-region:(?P<id>.*)")
PLACE_PATTERN = re.compile(r"(?P<kind>host|zone):(?P<place>\S+)")
ANY_PLACE = "any"  # `host:any`: all that runs on one host, chosen at random
NAMES_PATTERN = re.compile(r"(?=.*[*?,])[\w.*?,\s-]+")  # `tikv*`, `tikv0,tikv1`
LABEL_PATTERN = re.compile(r"(?P<key>[^=\s]+)\s*=\s*(?P<value>.*)")


def is_open_selector(text: str) -> bool:
    """Return whether it is a selector for any kind of target: random, a share, a label, a region, a host or
    zone, a pattern."""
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
        )
    )
