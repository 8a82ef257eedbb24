"""Data types for oracles, the cluster invariants that a consistency check can test in addition to client history."""

from enum import StrEnum

from msgspec import Struct, field


class Oracle(StrEnum):
    """A cluster invariant. The value is the name of the criterion that counts its violations."""

    REPLICAS = "unequal_replicas"
    SETTLED = "unsettled"
    TIMESTAMPS = "falling_timestamps"
    FOLLOWER_READS = "stale_follower_reads"

    @property
    def needs_raw_keys(self) -> bool:
        """Whether the oracle writes through RawKV, which is not allowed on a cluster with TiDB."""
        return self in (Oracle.REPLICAS, Oracle.FOLLOWER_READS)


class OracleResult(Struct, frozen=True):
    oracle: Oracle
    violations: int | None = field(name="breaches")  # None if nothing could be tested
    message: str  # the first violation, what was tested, or why it was skipped
