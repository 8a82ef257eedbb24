"""Data types for the built-in workload: its options and its per-second measurements."""

from enum import StrEnum

from msgspec import Struct, field

LOAD_COMPONENT = "load"
LOAD_RUN_SUFFIX = "-load"  # run ID suffix that distinguishes workload keys from check keys
READ_SHARE_BY_WORKLOAD = {"a": 0.5, "b": 0.95, "c": 1.0}  # YCSB's core workloads; the other requests are updates
MIN_RATE = 1
MAX_RATE = 10_000
DEFAULT_RATE = 200
SHARED_SQL_RATE_PER_CORE = 10  # An idle lab with TiDB already uses a quarter of two cores.
RECORDS = 300
RECORD_BYTES = 1000  # as in YCSB


class LoadRequest(Struct, frozen=True):
    """Options for the built-in workload. Fields that are None default to the settings."""

    workload: str | None = None
    rate: int | None = None  # ops/s
    is_raw: bool = False  # the user confirmed that the cluster holds no transactional data
    sql_timeout_s: float | None = None  # limits each SQL request, including its login
    min_threads: int = 1


class LoadPhase(StrEnum):
    STARTING = "starting"  # writing the initial records
    RUNNING = "running"
    FINISHING = "finishing"  # deleting the records
    ENDED = "ended"


class LoadTick(Struct, frozen=True):
    """The requests that completed in about one second."""

    seconds: float
    count: int = 0  # successful requests
    errors: int = 0  # errors that a real client would have reported
    spent_us: int = 0  # total latency of successful requests, including retries
    error_codes: dict[str, int] = {}  # SQL errors by code
    waits_s: tuple[float, ...] = ()  # how long each SQL thread has waited for a response, or 0


class BuiltinLoadState(Struct, frozen=True):
    run: str
    phase: LoadPhase = LoadPhase.STARTING
    workload: str = ""
    rate: int = 0
    through_sql: bool = False
    number: int = 0  # report sequence number
    tick: LoadTick | None = None  # requests since the previous report
    error: str = field(default="", name="trouble")  # why the workload stopped, or why cleanup failed
    waiting: str = ""  # the latest transient failure that delayed the start

    @property
    def is_running(self) -> bool:
        return self.phase is not LoadPhase.ENDED


def describe_workload(workload: str, rate: int) -> str:
    """Return text such as `YCSB B (95% reads) at 200 ops/s`."""
    return f"YCSB {workload.upper()} ({100 * READ_SHARE_BY_WORKLOAD[workload]:.0f}% reads) at {rate:,} ops/s"


def choose_default_rate(shared_cores: int | None) -> int:
    """Return the rate in ops/s. `shared_cores` is set if TiDB and its stores run on the console's host."""
    return DEFAULT_RATE if shared_cores is None else min(DEFAULT_RATE, SHARED_SQL_RATE_PER_CORE * shared_cores)


def is_load_run(name: str) -> bool:
    """Return whether a run ID or target ID belongs to the built-in workload."""
    return name.endswith(LOAD_RUN_SUFFIX)


def parse_load_request(text: str) -> LoadRequest:
    """Parse options such as `b 500 raw`, in any order. Raises ValueError if they are invalid."""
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
