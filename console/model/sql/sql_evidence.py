"""What the console knows about the SQL path: recent TiDB metrics, connection probes, and inspected sessions."""

from collections import defaultdict
from collections.abc import Mapping
from enum import StrEnum
from statistics import fmean
from typing import Annotated

from msgspec import Meta, Struct

from .sql_causes import OTHER_ERRORS, ErrorGroup, find_error_group

SQL_MONITOR = "sql monitor"  # source name; the space keeps it distinct from component names
PROBE_KIND = "probe"
INSPECTION_KIND = "inspection"
LOGIN_KIND = "login"
GREETINGS_KIND = "greetings"
PROXY_ERROR_CODE = "1105"  # TiProxy gives its own errors the code for unknown errors.
WINDOW_S = 4.0  # Rates are averaged over this long.
MAX_EVIDENCE_AGE_S = 8.0
MAX_SQL_PERIOD_S = 10.0  # the scrape interval for the largest metrics pages
SCRAPE_JITTER = 0.4  # how late a scrape may finish, as a fraction of the interval
MIN_SUSTAINED_SAMPLES = 3
MIN_SUSTAINED_S = 2.5  # from the first of these samples to the last
LATENCY_LIMITS = ("0.008", "0.032", "0.128", "0.512", "2.048")  # the histogram buckets that are read, in seconds
FAST_NETWORK_LIMIT = "0.0128"
MAX_ITEMS = 16
MAX_PROBLEM_LENGTH = 400
Text = Annotated[str, Meta(max_length=400)]
Count = Annotated[int, Meta(ge=0, le=10**12)]
Amount = Annotated[float, Meta(ge=0, le=1e12)]


def scale_max_age(max_age_s: float, interval_s: float, *, scrapes: int = 1) -> float:
    """Extend an age limit so that a sample lasts until this many further scrapes have arrived.

    Large metrics pages are scraped less often, so a fixed limit would expire their samples between scrapes.
    """
    return max(max_age_s, (scrapes + SCRAPE_JITTER) * min(interval_s, MAX_SQL_PERIOD_S))


class SqlMetric(StrEnum):
    """The names of TiDB metrics in observations. A name that ends in `/` is followed by a label value."""

    STATEMENTS = "sql_n"
    ERRORS = "sql_errors"
    SECONDS = "sql_s"  # the total latency of finished statements
    TIMED = "sql_timed_n"
    BEGINS_AND_ROLLBACKS = "sql_control_n"
    LOCK_WAITS = "sql_lock_waits"  # rises about once per second for each statement that waits for a lock
    IN_FLIGHT = "sql_in_flight"
    DDL_IN_FLIGHT = "sql_ddl_in_flight"  # sessions that wait for their DDL job
    TIFLASH_IN_FLIGHT = "sql_tiflash_in_flight"  # running MPP queries, and leaked ones
    TIFLASH_LEAKED = "sql_tiflash_leaked"  # those that TiDB has cleaned up without lowering the gauge
    TIFLASH_SECONDS = "sql_tiflash_s"  # only until a result stream opens, so it shows use, but not the whole wait
    CONNECTIONS = "sql_connections"
    FAILED_LOGINS = "sql_failed_logins"
    TIMESTAMPS = "sql_timestamps"  # received from PD; even an idle server requests several per second
    PD_SECONDS = "sql_pd_s"
    STORE_SECONDS = "sql_store_s"  # all store requests and their retries; only in recordings of 0.8.0
    TOKEN_WAIT_US = "sql_token_wait_us"  # noqa: S105 - time queued at `token-limit`
    ERRORS_BY_CODE = "sql_error/"
    THROTTLED_SECONDS = "sql_throttled_s/"  # by resource group
    COUNT_BY_TYPE = "sql_type_n/"  # by statement type, such as `Select`
    SECONDS_BY_TYPE = "sql_type_s/"
    FINISHED_WITHIN = "sql_within_n/"  # by statement type and latency limit, such as `Select/0.032`
    LOCK_SECONDS = "sql_lock_s"
    BACKOFF_SECONDS = "sql_backoff_s/"  # by reason
    READ_SECONDS = "sql_read_s/"  # by store ID
    WRITE_SECONDS = "sql_write_s/"
    NETWORK_COUNT = "sql_net_n/"  # by store ID; the network time of a request excludes the time in TiKV
    NETWORK_SECONDS = "sql_net_s/"
    NETWORK_FAST = "sql_net_fast_n/"  # requests with a network time of at most `FAST_NETWORK_LIMIT`
    CPU_SECONDS = "sql_cpu_s"
    CORES = "sql_cores"


class SqlSample(Struct, frozen=True):
    """The activity of one TiDB server between two scrapes."""

    t: float
    server: str
    seconds: float
    increases: Mapping[str, float]
    in_flight: float  # without DDL statements, which wait for a background job
    connections: float
    cores: float = 0.0
    uses_tiflash: bool = False

    def is_current(self, now: float) -> bool:
        return now - self.t < scale_max_age(MAX_EVIDENCE_AGE_S, self.seconds)


class SqlRates(Struct, frozen=True):
    """The activity of all TiDB servers over the last few seconds."""

    began: float
    rates: Mapping[str, float]  # per second
    in_flight: float  # the mean
    min_in_flight: float
    connections: float
    without_timestamps: tuple[str, ...]  # the servers that received no timestamp from PD
    max_in_flight: float = 0.0

    def get(self, metric: str) -> float:
        return self.rates.get(metric, 0.0)

    def list_by_label(self, prefix: SqlMetric) -> list[tuple[str, float]]:
        """Return the nonzero rates of a labeled metric, highest first."""
        pairs = [(name.removeprefix(prefix), rate) for name, rate in self.rates.items() if name.startswith(prefix)]
        return sorted((pair for pair in pairs if pair[1]), key=lambda pair: -pair[1])

    def sum_errors(self, group: ErrorGroup) -> float:
        by_code = self.list_by_label(SqlMetric.ERRORS_BY_CODE) or [("", self.get(SqlMetric.ERRORS))]
        return sum(rate for code, rate in by_code if find_error_group(code) is group)

    @property
    def successes(self) -> float:
        return max(0.0, self.get(SqlMetric.STATEMENTS) - self.get(SqlMetric.ERRORS))

    @property
    def database_time(self) -> float:
        """The seconds spent in statements per second, including unfinished ones.

        TiDB counts a statement's whole latency when it ends, so the sampled statements in flight bound that sum.
        """
        return min(max(self.get(SqlMetric.SECONDS), self.min_in_flight), self.max_in_flight)

    @property
    def error_share(self) -> float:
        return self.get(SqlMetric.ERRORS) / max(1.0, self.get(SqlMetric.STATEMENTS))

    @property
    def unfinished(self) -> float:
        """The statements in flight that the finished ones do not account for, by Little's law."""
        return max(0.0, self.min_in_flight - self.get(SqlMetric.SECONDS))

    @property
    def throttled(self) -> float:
        """The mean number of requests that wait for a resource group's quota."""
        return sum(rate for _, rate in self.list_by_label(SqlMetric.THROTTLED_SECONDS))


class ConnectResult(StrEnum):
    """How a connection attempt ended. The value completes a sentence about the server."""

    ACCEPTED = "accepts connections"
    REFUSED = "refuses connections"
    UNREACHABLE = "is unreachable from this host"  # no TCP connection, and no refusal either
    SILENT = "does not respond"
    CLOSED = "closes new connections"
    LOGIN_HANGS = "does not complete logins"
    REJECTED = "rejects logins"  # with an error that is not about the credentials


class SqlProbeRound(Struct, frozen=True, omit_defaults=True):
    """One connection attempt through the SQL endpoint, and during an incident, one to each TiDB server."""

    endpoint: Text
    result: ConnectResult
    seconds: Annotated[float, Meta(ge=0, le=3600)] = 0.0
    code: Text = ""  # the MySQL error code of a rejected login
    servers: Annotated[dict[Text, ConnectResult], Meta(max_length=MAX_ITEMS)] = {}  # only those ever reached
    t: float = 0.0
    is_greeting_only: bool = False  # TiProxy sends its own greeting, so this does not prove that TiDB was reached
    direct_login: ConnectResult | None = None  # at a TiDB server, after a login has failed at the endpoint

    @property
    def has_failed(self) -> bool:
        return self.result is not ConnectResult.ACCEPTED

    @property
    def has_connected(self) -> bool:
        return self.result not in (ConnectResult.REFUSED, ConnectResult.UNREACHABLE)


class SqlGreetings(Struct, frozen=True, omit_defaults=True):
    """The TiDB servers whose SQL port has sent a greeting while their status port fails."""

    servers: tuple[Text, ...] = ()
    t: float = 0.0


class InspectionTopic(StrEnum):
    """What an inspection reads from TiDB's system tables."""

    STATEMENTS = "statements"
    LOCKS = "locks"
    DDL = "DDL jobs"


class OpenTransaction(Struct, frozen=True):
    """A long-running transaction."""

    session: Annotated[str, Meta(pattern=r"^[0-9]{1,20}\Z")]  # the ID for `KILL`
    user: Text
    age_s: Count
    state: Text
    waiters: Count = 0  # statements that wait for its locks
    table: Text = ""  # on which they wait


class StatementHistory(Struct, frozen=True):
    """One digest in TiDB's statement summary: in the current window, or in all if that has just opened."""

    window_s: Count  # how long the window has been open
    seen_s: Count  # how long ago it first ran in the window
    plan_s: Count  # how long ago its newest plan first ran
    executions: Count
    seconds: Amount  # their total latency
    current_per_s: Amount | None = None  # between two reads of the summary


class StatementPlan(Struct, frozen=True):
    """One execution plan of a statement, in the last hour."""

    first_s: Count  # how long ago it first ran, relative to the latest execution of any that was read
    last_s: Count
    executions: Count
    mean_s: Amount
    mean_keys: Count  # that an execution scans in the stores
    max_bytes: Count  # of memory in TiDB
    indexes: Text  # empty for a table scan, or a lookup by primary key


class RunningStatements(Struct, frozen=True):
    text: Text  # normalized by TiDB, so it has no literals; empty if the statement has never finished
    user: Text
    count: Count
    age_s: Count  # of the oldest
    history: StatementHistory | None = None
    plans: Annotated[tuple[StatementPlan, ...], Meta(max_length=MAX_ITEMS)] = ()  # newest first


class DdlJob(Struct, frozen=True):
    """A recent or running schema change."""

    type: Text
    target: Text
    state: Text
    age_s: Count


class SqlInspection(Struct, frozen=True, omit_defaults=True):
    """What TiDB's system tables showed during an incident."""

    transactions: Annotated[tuple[OpenTransaction, ...], Meta(max_length=MAX_ITEMS)] = ()  # blockers first
    statements: Annotated[tuple[RunningStatements, ...], Meta(max_length=MAX_ITEMS)] = ()
    ddl_jobs: Annotated[tuple[DdlJob, ...], Meta(max_length=MAX_ITEMS)] = ()
    problem: Text = ""  # why it is incomplete, and what to do about it
    topics: tuple[InspectionTopic, ...] | None = None  # those that were queried; None in older recordings
    t: float = 0.0

    def covers(self, topic: InspectionTopic) -> bool:
        """Return whether the topic was queried, or may have been."""
        return self.topics is None or topic in self.topics


class SqlEvidence(Struct, frozen=True):
    """The recent evidence about the SQL path, oldest first."""

    samples: tuple[SqlSample, ...] = ()
    rounds: tuple[SqlProbeRound, ...] = ()
    has_reached_endpoint: bool = False  # some probe of this session has connected to it
    greetings: SqlGreetings = SqlGreetings()
    inspection: SqlInspection | None = None
    login_problem: str = ""  # why the console monitors without a login, and what to do about it
    baseline: SqlRates | None = None  # the normal activity, which detection learns
    recent: SqlRates | None = None  # the last healthy activity, which includes background work

    def find_round(self, now: float) -> SqlProbeRound | None:
        """Return the latest probe round, or None if it is stale."""
        return self.rounds[-1] if self.rounds and now - self.rounds[-1].t <= MAX_EVIDENCE_AGE_S else None

    def is_sustained(self, metric: str) -> bool:
        """Return whether a counter has kept rising on some server, as opposed to one burst."""
        times_by_server = defaultdict[str, list[float]](list)
        for sample in self.samples:
            if sample.increases.get(metric):
                times_by_server[sample.server].append(sample.t)
        return any(
            len(times) >= MIN_SUSTAINED_SAMPLES and times[-1] - times[0] >= MIN_SUSTAINED_S
            for times in times_by_server.values()
        )

    def list_sustained_errors(self) -> list[ErrorGroup]:
        """Return the groups of the error codes that keep occurring. Older recordings have no codes."""
        if not self.is_sustained(SqlMetric.ERRORS):
            return []
        prefix = SqlMetric.ERRORS_BY_CODE
        names = sorted({name for each in self.samples for name in each.increases if name.startswith(prefix)})
        groups = [find_error_group(name.removeprefix(prefix)) for name in names if self.is_sustained(name)]
        return list(dict.fromkeys(groups)) if names else [OTHER_ERRORS]

    def measure_rates(self, now: float, window_s: float = WINDOW_S) -> SqlRates | None:
        """Sum the servers that have at least two recent samples, or return None if there are none."""
        samples_by_server = defaultdict[str, list[SqlSample]](list)
        for sample in reversed(self.samples):
            newer = samples_by_server[sample.server]
            if len(newer) < 2 or newer[0].t - sample.t < window_s - 0.5:
                newer.append(sample)
        series = [each for each in samples_by_server.values() if len(each) > 1 and each[0].is_current(now)]
        if not series:
            return None

        rates = defaultdict[str, float](float)
        for samples in series:
            seconds = sum(sample.seconds for sample in samples)
            for sample in samples:
                for name, increase in sample.increases.items():
                    rates[name] += increase / seconds
        return SqlRates(
            began=min(samples[-1].t - samples[-1].seconds for samples in series),
            rates=rates,
            in_flight=sum(fmean(sample.in_flight for sample in samples) for samples in series),
            min_in_flight=sum(min(sample.in_flight for sample in samples) for samples in series),
            max_in_flight=sum(max(sample.in_flight for sample in samples) for samples in series),
            connections=sum(samples[0].connections for samples in series),
            without_timestamps=tuple(sorted(samples[0].server for samples in series if _lacks_timestamps(samples))),
        )


def _lacks_timestamps(samples: list[SqlSample]) -> bool:
    return all(sample.increases.get(SqlMetric.TIMESTAMPS) == 0 for sample in samples)


def describe_login_problem(problem: str) -> str:
    """Return a note that says what the console cannot see without a login, and why it has none."""
    return f"no SQL login, so apps, connection limits, locks and running statements are not monitored: {problem}"
