"""The effects of a run's fault on each store and on the clients' connections."""

from __future__ import annotations

from typing import NamedTuple

from .vocabulary import Complaint

FAILED_AT_ONCE, TIMED_OUT, OTHER_ERROR = "failed at once", "timed out", "other"
# A client can try another store after an error that comes at once; a time-out first costs it its whole deadline.
ERROR_CLASSES = {
    Complaint.REFUSED: FAILED_AT_ONCE,
    Complaint.RESET: FAILED_AT_ONCE,
    Complaint.NO_SUCH_HOST: FAILED_AT_ONCE,
    Complaint.NO_CONNECTION: FAILED_AT_ONCE,
    Complaint.BUSY: FAILED_AT_ONCE,
    Complaint.TIMED_OUT: TIMED_OUT,
    Complaint.KEEPALIVE: TIMED_OUT,
    Complaint.DEADLINE: TIMED_OUT,
    Complaint.PD_ERROR: OTHER_ERROR,
}


class ConnectionErrors(NamedTuple):
    """The lines of one kind about one component in the client's log. Times are seconds since the first injection."""

    component: str
    error: Complaint
    lines: int
    first_s: float
    last_s: float


class StoreUse(NamedTuple):
    """The utilisation of a store at one moment. None: not measured."""

    leaders: int | None = None
    cpu_percent: float | None = None
    disk_percent: float | None = None


class StoreEffect(NamedTuple):
    """A store right before the fault and at its end. `spare`: it could take replicas that another store has lost."""

    store: str
    before: StoreUse
    under_fault: StoreUse
    condition: str
    spare: bool


class RunEffects(NamedTuple):
    """`secret_lines`: lines of the client's log that held a secret, None if no such log was read; `short_regions`:
    regions that lack a replica at the end of the run, None if PD did not say."""

    stores: tuple[StoreEffect, ...] = ()
    connections: tuple[ConnectionErrors, ...] = ()
    secret_lines: int | None = None
    short_regions: int | None = None
