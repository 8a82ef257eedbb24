"""The roles of components, and the order in which components are listed."""

from __future__ import annotations

import re
from enum import StrEnum
from functools import lru_cache

from .finite_number import parse_whole


class Role(StrEnum):
    """The role of a service in the cluster."""

    PD = "pd"
    STORE = "store"
    LOAD = "load"
    OTHER = "other"


@lru_cache(maxsize=4096)
def natural_sort_key(name: str) -> tuple[tuple[int, int | str], ...]:
    """Return a sort key that puts tikv2 before tikv10."""
    parts = ((part, parse_whole(part)) for part in re.split(r"(\d+)", name) if part)
    return tuple((1, part) if number is None else (0, number) for part, number in parts)
