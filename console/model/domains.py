"""Zones and hosts as groups of servers that fail together, whatever their role."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from enum import StrEnum

from msgspec import Struct

ZONE_LABELS = ("zone", "az", "dc", "datacenter", "site")  # the store labels that can name a zone, by precedence


class DomainType(StrEnum):
    """The levels at which servers fail together, widest first."""

    ZONE = "zone"
    HOST = "host"


class Domain(Struct, frozen=True):
    """One zone or host, with the names of the servers in it."""

    type: DomainType
    name: str
    servers: frozenset[str]
    label: str = ""  # set if another store label defines it, such as `dc`; the selector then only names it

    @property
    def selector(self) -> str:
        """The selector that targets it, such as `zone:b`."""
        return f"{self.type}:{self.name}"

    @property
    def title(self) -> str:
        """The display name, such as `zone b`."""
        return f"{self.label or self.type} {self.name}"


def format_domain(selector: str) -> str:
    """Return `zone b` for the selector `zone:b`."""
    return selector.replace(":", " ", 1)


def normalize_domain_name(domain_type: DomainType, name: str) -> str:
    """Drop a redundant prefix, so that `zone:b` and `zone:zone-b` both select the zone labeled `zone-b`."""
    if domain_type is DomainType.ZONE:
        return name.removeprefix("zone-") or name
    return name


def normalize_selector(selector: str) -> str:
    """Return a selector with the zone name normalized. Other selectors are unchanged."""
    prefix, _, name = selector.partition(":")
    if prefix == DomainType.ZONE and name:
        return f"{prefix}:{normalize_domain_name(DomainType.ZONE, name)}"
    return selector


def find_failed_domain(domains: Iterable[Domain], failed: Collection[str]) -> Domain | None:
    """Return the smallest domain that contains all failed servers, if they are more than half of its servers.

    A zone that consists of one host is reported as the zone.
    """
    if len(failed) < 2:
        return None
    candidates = [each for each in domains if each.servers.issuperset(failed) and 2 * len(failed) > len(each.servers)]
    return min(candidates, key=lambda each: len(each.servers), default=None)
