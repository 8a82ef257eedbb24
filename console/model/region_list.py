"""The regions as PD listed them last, with the changes between its lists. Stores are named by their ids."""

from __future__ import annotations

from msgspec import Struct

REGION_LIST_KIND = "region-list"  # of the observation


class RegionChange(Struct, frozen=True):
    """The latest change of a region: the stores that it left and reached, either of which may be missing."""

    t: float
    of_leader: bool  # otherwise of a replica
    left: int | None
    reached: int | None


class PdRegion(Struct, frozen=True):
    """One region. Keys are hexadecimal, and empty at the ends of the key space. `leader` is the last one that PD
    heard of, even if its store is dead (docs/facts/tikv.md 1.3)."""

    id: int
    start: str = ""
    end: str = ""
    leader: int | None = None
    voters: tuple[int, ...] = ()
    learners: tuple[int, ...] = ()
    pending: tuple[int, ...] = ()
    down: tuple[int, ...] = ()
    size_mb: int = 0
    is_hot: bool = False
    operator: str = ""  # PD's description of what it does to the region
    change: RegionChange | None = None


class RegionList(Struct, frozen=True):
    """The last list. `at`: its time, None before the first; `error`: why the latest request failed."""

    at: float | None = None
    total: int = 0
    regions: tuple[PdRegion, ...] = ()
    is_whole: bool = True  # False where regions are too many: then it has troubled ones, and the first by key
    error: str = ""
