"""Regions as PD reports them."""

from collections.abc import Mapping

from msgspec import Struct

REGION_LIST_KIND = "region-list"  # observation kind


class RegionChange(Struct, frozen=True):
    """The latest move of a region's leader or replica. The source and destination store IDs are optional."""

    t: float
    of_leader: bool  # False for a replica move
    left: int | None  # source store ID
    reached: int | None  # destination store ID


class PdRegion(Struct, frozen=True):
    """One region, as reported by PD.

    Keys are hexadecimal, and empty at the ends of the key space. `leader` is the last leader reported to PD, even if
    that store is down (docs/facts/tikv.md 1.3).
    """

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
    operator: str = ""  # description of the running PD operator
    change: RegionChange | None = None


class RegionList(Struct, frozen=True):
    """The latest region list fetched from PD."""

    at: float | None = None  # fetch time; None before the first fetch
    total: int = 0
    regions: tuple[PdRegion, ...] = ()
    is_whole: bool = True  # False if truncated to the unhealthy regions plus the first ones by key
    error: str = ""  # why the latest request failed


class Regions(Struct, frozen=True):
    """Region counts from PD's health checks. Values are None until PD first responds."""

    total: int | None = None
    counts: Mapping[str, int] = frozendict()  # miss-peer, down-peer, pending-peer, ...
    at: float | None = None
    leaderless: int = 0  # regions with no leader known to PD
    leaders: Mapping[str, int] = frozendict()  # store name -> number of regions it leads
