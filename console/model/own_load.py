"""The console's own load as data: what is asked of it, and what it measures each second."""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct, field

LOAD_COMPONENT = "load"
LOAD_RUN_SUFFIX = "-load"  # of its run, by which its keys are told from those of a check
READ_SHARE_BY_WORKLOAD = {"a": 0.5, "b": 0.95, "c": 1.0}  # YCSB's core workloads; the other requests are updates
MIN_RATE = 1
MAX_RATE = 10_000
RECORDS = 300
RECORD_BYTES = 1000  # as in YCSB


class LoadRequest(Struct, frozen=True):
    """The operator's wish for a load. What is None comes from the settings."""

    workload: str | None = None
    rate: int | None = None  # operations a second
    is_raw: bool = False  # the operator says that the cluster holds no transactional data


class LoadPhase(StrEnum):
    """The phases of a load."""

    STARTING = "starting"  # it writes its records
    RUNNING = "running"
    FINISHING = "finishing"  # it removes them
    ENDED = "ended"


class LoadTick(Struct, frozen=True):
    """The requests that ended in about one second."""

    seconds: float
    count: int = 0  # that were served
    errors: int = 0  # that a real client would have reported
    spent_us: int = 0  # the sum of the latencies of those that were served, with all their tries
    error_codes: dict[str, int] = {}  # the errors of SQL requests


class OwnLoadState(Struct, frozen=True):
    """One report of the load's process."""

    run: str
    phase: LoadPhase = LoadPhase.STARTING
    workload: str = ""
    rate: int = 0
    through_sql: bool = False
    number: int = 0  # of this report
    tick: LoadTick | None = None  # since the report before
    error: str = field(default="", name="trouble")  # why it could not go on, or why keys remain

    @property
    def is_running(self) -> bool:
        """Whether its process is still at work."""
        return self.phase is not LoadPhase.ENDED


def describe_workload(workload: str, rate: int) -> str:
    """Return `YCSB B (95 % reads) at 200 ops/s`."""
    return f"YCSB {workload.upper()} ({100 * READ_SHARE_BY_WORKLOAD[workload]:.0f}% reads) at {rate:,} ops/s"


def is_load_run(name: str) -> bool:
    """Return whether a run, or the id of a target, is that of the console's own load."""
    return name.endswith(LOAD_RUN_SUFFIX)


def parse_load_request(text: str) -> LoadRequest:
    """Return the request in words such as `b 500 raw`, in any order. Raises ValueError."""
    workload = None
    rate = None
    words = text.lower().split()
    for word in words:
        if word in READ_SHARE_BY_WORKLOAD:
            workload = word
        elif word.isascii() and word.isdecimal():
            rate = int(word[:20])
        elif word != "raw":
            raise ValueError(f"{word[:20]} is not a workload (a, b, c), a rate or `raw`")
    if rate is not None and not MIN_RATE <= rate <= MAX_RATE:
        raise ValueError(f"rate must be {MIN_RATE} to {MAX_RATE:,} ops/s")
    return LoadRequest(workload, rate, "raw" in words)
