"""The oracles as data: promises of a cluster, beyond the history of its clients, that a consistency check can test."""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct, field


class Oracle(StrEnum):
    """A promise that is tested, by the name of the criterion that counts its violations."""

    REPLICAS = "unequal_replicas"
    SETTLED = "unsettled"
    TIMESTAMPS = "falling_timestamps"
    FOLLOWER_READS = "stale_follower_reads"

    @property
    def needs_raw_keys(self) -> bool:
        """Whether it writes by the raw API, which a cluster with a TiDB does not allow."""
        return self in (Oracle.REPLICAS, Oracle.FOLLOWER_READS)


class OracleResult(Struct, frozen=True):
    """What one oracle has found."""

    oracle: Oracle
    violations: int | None = field(name="breaches")  # None if it could test nothing
    message: str  # the first violation, or what was tested, or why nothing was
