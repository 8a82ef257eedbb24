"""The codes that identify why a request was refused."""

from enum import StrEnum


class RefusalCode(StrEnum):
    """A stable code that appears in error output, JSON and the audit log."""

    # Guard rules, in evaluation order.
    READ_ONLY = "READ_ONLY"
    DISARMED = "DISARMED"
    NO_JOURNAL = "NO_JOURNAL"
    NO_TARGET = "NO_TARGET"
    ENV_PRODUCTION = "ENV_PRODUCTION"
    NOT_ALLOWED = "NOT_ALLOWED"
    WRONG_TARGET = "WRONG_TARGET"
    UNAVAILABLE = "UNAVAILABLE"
    BAD_PARAMETER = "BAD_PARAMETER"
    BAD_DURATION = "BAD_DURATION"
    STUCK = "STUCK"
    CONFLICT = "CONFLICT"
    NOT_RUNNING = "NOT_RUNNING"
    SHARED_NETWORK = "SHARED_NETWORK"
    BLAST_RADIUS = "BLAST_RADIUS"
    STALE_MONITORING = "STALE_MONITORING"
    QUORUM = "QUORUM"

    # Planning, applying and arming.
    UNKNOWN_KIND = "UNKNOWN_KIND"
    BAD_SELECTOR = "BAD_SELECTOR"
    BAD_ABORT = "BAD_ABORT"
    CANNOT_CHECK = "CANNOT_CHECK"
    NOT_HERE = "NOT_HERE"
    NOT_APPLIED = "NOT_APPLIED"
    MAY_BE_ACTIVE = "MAY_BE_ACTIVE"  # The injection failed, and its revert is not final.
    NO_REASON = "NO_REASON"

    # Preconditions of a run.
    INVALID = "INVALID"
    OWN_LAB = "OWN_LAB"
    NOT_STEADY = "NOT_STEADY"
    NO_CANARY = "NO_CANARY"
    NO_CHECK = "NO_CHECK"
    NO_LOAD = "NO_LOAD"
    APP_NOT_READY = "APP_NOT_READY"

    @property
    def was_attempted(self) -> bool:
        """Whether the platform may have been called, so that the fault may have taken effect."""
        return self in (RefusalCode.NOT_APPLIED, RefusalCode.MAY_BE_ACTIVE)
