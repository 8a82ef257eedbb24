"""Defines component roles and the sort order of component names."""

import re
from collections.abc import Iterable
from enum import StrEnum
from functools import lru_cache
from typing import NamedTuple

from console.util.finite_number import parse_int


class RoleTraits(NamedTuple):
    """How components of a role are recognized and probed. For TiKV and PD, see docs/facts/tikv.md 1.1 and 3.1."""

    title: str = "component"  # singular display name
    family: str = ""  # `pd` matches the names pd, pd0 and pd-0, the image, and the operator's pod label
    programs: tuple[str, ...] = ()
    port: int = 0  # HTTP port, probed at `path`; only servers have one
    path: str = "/"
    port_flag: str = ""  # command-line flag that overrides the port
    client_port: int = 0  # identifies the role of an unlabeled pod
    votes: bool = False  # the cluster needs a majority of these servers
    is_port_guessed: bool = False  # a config file may override the port, so failures count only after a response


class Role(StrEnum):
    """The role of a service in the cluster. The value is the name used in recordings and settings.

    To support a new server type, add a member with its `RoleTraits` (see docs/internals/extending.md).
    """

    traits: RoleTraits

    PD = (
        "pd",
        RoleTraits(
            "PD member",
            family="pd",
            programs=("pd-server",),
            port=2379,
            path="/pd/api/v1/ping",
            port_flag="--client-urls",
            client_port=2379,
            votes=True,
        ),
    )
    STORE = (
        "store",
        RoleTraits(
            "store",
            family="tikv",
            programs=("tikv-server",),
            port=20180,
            path="/status",
            port_flag="--status-addr",
            client_port=20160,
            votes=True,
        ),
    )
    TIDB = (
        "tidb",
        RoleTraits(
            "SQL server",
            family="tidb",
            programs=("tidb-server",),
            port=10080,
            path="/status",
            port_flag="--status",
            client_port=4000,
        ),
    )
    TIFLASH = "tiflash", RoleTraits("TiFlash", "tiflash", ("tiflash",), 20292, "/status", is_port_guessed=True)
    TICDC = (
        "ticdc",
        RoleTraits(
            "TiCDC",
            family="ticdc",
            programs=("cdc",),
            port=8300,
            path="/status",
            port_flag="--addr",
            is_port_guessed=True,
        ),
    )
    TIPROXY = (
        "tiproxy",
        RoleTraits("SQL proxy", "tiproxy", ("tiproxy",), 3080, "/api/debug/health", is_port_guessed=True),
    )
    LOAD = "load", RoleTraits("load client", programs=("go-ycsb", "ycsb", "sysbench", "go-tpc"))
    OTHER = "other"

    def __new__(cls, word: str, traits: RoleTraits | None = None) -> Role:
        role = str.__new__(cls, word)
        role._value_ = word
        role.traits = traits or RoleTraits()
        return role

    @property
    def plural(self) -> str:
        """The plural display name, such as `PD members`."""
        title = self.traits.title
        if title.lower() == self.traits.family and not title.islower():  # a product name
            return f"{title} servers"
        return f"{title[:-1]}ies" if title.endswith("xy") else f"{title}s"

    @property
    def health_port(self) -> str:
        """The probed port in Docker notation, such as `2379/tcp`. Empty for roles that are not servers."""
        return f"{self.traits.port}/tcp" if self.traits.port else ""


SERVER_ROLES = tuple(role for role in Role if role.traits.port)
VOTING_ROLES = tuple(role for role in Role if role.traits.votes)
# Servers without role-specific monitoring. Their health comes from instance state and the port probe.
PLAIN_ROLES = tuple(role for role in SERVER_ROLES if role not in (Role.PD, Role.STORE))
ROLE_BY_FAMILY = {role.traits.family: role for role in Role if role.traits.family}
ROLE_BY_CLIENT_PORT = {role.traits.client_port: role for role in Role if role.traits.client_port}


@lru_cache(maxsize=4096)
def natural_sort_key(name: str) -> tuple[tuple[int, int | str], ...]:
    """Return a sort key that puts tikv2 before tikv10."""
    key: list[tuple[int, int | str]] = []
    for part in re.split(r"(\d+)", name):
        if not part:
            continue
        number = parse_int(part)
        if number is None:
            key.append((1, part))
        else:
            key.append((0, number))
    return tuple(key)


def format_names(names: Iterable[str], limit: int = 5) -> str:
    """Return component names in natural order, as in `tikv1, tikv2 and 8 more`."""
    ordered_names = sorted(names, key=natural_sort_key)
    listed_names = ", ".join(ordered_names[:limit])
    if len(ordered_names) > limit:
        return f"{listed_names} and {len(ordered_names) - limit} more"
    return listed_names
