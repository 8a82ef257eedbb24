"""Zones and hosts as groups of servers that fail together, whatever their role."""

from collections.abc import Collection, Iterable, Mapping
from enum import StrEnum

from msgspec import Struct

from console.util.safe_output import clean_line

ZONE_LABELS = ("zone", "az", "dc", "datacenter", "site")  # the store labels that can name a zone, by precedence
PATH_SEPARATOR = "/"  # joins the label values of a location whose own name is not unique, as in `east/z1`
_MAX_SITE_LABELS = 16
LabelPairs = tuple[tuple[str, str], ...]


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
        parents, separator, zone = name.rpartition(PATH_SEPARATOR)
        return parents + separator + (zone.removeprefix("zone-") or zone)
    return name


def read_zone_label(labels: Mapping[str, object]) -> str:
    """Return the value of the label that names a server's zone, or an empty string."""
    for key in ZONE_LABELS:
        if labels.get(key):
            return clean_line(labels[key], 100)
    return ""


def select_site_labels(labels: Mapping[str, object]) -> LabelPairs:
    """Return the labels that may be part of a server's zone path. A single label has no parent, so it is omitted."""
    pairs = sorted((clean_line(key, 100).lower(), clean_line(value, 100)) for key, value in labels.items() if value)
    site_pairs = [(key, value) for key, value in pairs if key not in ("host", "engine")]
    return tuple(site_pairs[:_MAX_SITE_LABELS]) if len(site_pairs) > 1 else ()


def describe_ambiguity(name: str, known_names: Iterable[str]) -> str:
    """Return an error that lists the full paths ending in `name`, or an empty string if there are none."""
    suffix = PATH_SEPARATOR + name.lower()
    paths = sorted({each for each in known_names if each.lower().endswith(suffix)})
    return f"ambiguous name; use the full path ({', '.join(paths)})" if paths else ""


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
