"""What the clients have done: their traffic samples, errors and outages, in total and for each SQL app."""

import math
from collections.abc import Mapping

from msgspec import Struct

from console.model.sql.app_traffic import MAX_ROUND_AGE_S, AppRound
from console.model.sql.error_codes import ErrorCodes, sum_error_codes
from console.model.vocabulary import ClientErrorKind


class SqlSessions(Struct, frozen=True):
    """What the sessions of all TiDB servers did during a sample. Numbers of sessions are means."""

    connected: float = 0.0
    in_flight: float = 0.0
    unfinished: float = 0.0  # in flight, and not accounted for by the statements that finished
    waiting: float = 0.0  # unfinished, and neither reading from the stores nor throttled
    failed_logins: float = 0.0  # a count
    waited_s: float = 0.0  # the longest wait so far; only for a single app


class TrafficSample(Struct, frozen=True):
    """One sample of client traffic, from any source. It covers the `seconds` that end at `t`."""

    t: float
    seconds: float
    count: int
    ops: float  # count / seconds
    mean_us: float | None  # derived from Count x Avg deltas; spans several intervals at low throughput
    errors: int
    p99_us: int | None  # as reported by go-ycsb, cumulative over its whole run
    spent_us: int = 0  # sum of this interval's latencies; inexact, because go-ycsb rounds Avg
    # For server-side counters, the mean scrape time, which is earlier than `t`. None if a store is missing.
    scraped_at: float | None = None
    idle_s: float = 0.0  # initial part of the interval with no completions; go-tpc only
    # Load tools print error codes separately from their reports, so the sum can differ from `errors`.
    error_codes: ErrorCodes = ()
    percentile: tuple[int, float] | None = None  # rank and milliseconds; sysbench reports this in place of a mean
    hung: int = 0  # requests that had waited for about `MIN_HUNG_S` at time `t`; built-in SQL workload only
    sessions: SqlSessions = SqlSessions()  # TiDB only
    average_ops: float = 0.0  # since the client started, which may be long before the session; go-ycsb only


class Outage(Struct, frozen=True):
    """A time in which clients kept trying and nothing succeeded, as found by `monitor/impact/floor.py`."""

    began: float
    tried_at: float  # the end of the latest interval with an attempt
    ended: float  # later than `tried_at` while clients may be backing off, and earlier if some requests succeeded
    min_waiting: float  # the number of waiting sessions that counts as an attempt
    usual_logins_per_s: float  # the failed logins of health checks
    is_confirmed: bool = False  # it has lasted long enough
    is_ongoing: bool = True
    monitoring_errors_per_s: float = 0.0  # how many a failing monitoring query can explain; 0 once there were more
    excess_errors: float = 0.0  # the latest ones beyond that rate
    is_in_doubt: bool = False  # it has lasted long enough, but no client is known to be trying
    attempts: float = 0.0  # failed requests, plus the seconds that sessions have waited
    backoff_s: float = 0.0  # the longest time between two attempts
    tolerated_successes: float = 0.0  # how many more can be attributed to monitoring queries
    inspection_queries: float = 0.0  # how many of the next successes may be the console's inspection queries
    proven_until: float = 0.0  # no app is served, so until then no success in TiDB's totals ends it


class OutageState(Struct, frozen=True):
    """The outages in a workload's intervals until time `t`, and what is needed to tell them from idle time."""

    t: float = 0.0
    current: Outage | None = None  # the one that another failed attempt would continue
    earlier: tuple[Outage, ...] = ()  # the latest confirmed ones
    unconfirmed: tuple[Outage, ...] = ()  # the latest ones of a SQL app that ended too soon, but are stalls
    served: tuple[TrafficSample, ...] = ()  # the latest intervals with successes
    standing_sessions: float = 0.0  # those that wait even while clients are served, such as standby workers
    waiting_since: float = math.inf  # since when more have waited without any success, but too few for an outage
    healthy_s: float = 0.0
    healthy_failed_logins: float = 0.0  # during `healthy_s`
    healthy_errors: float = 0.0  # during `healthy_s`
    tolerated_logins: float = 0.0  # how many more can fail because of health checks

    @property
    def usual_logins_per_s(self) -> float:
        """The failed logins of health checks."""
        return self.healthy_failed_logins / max(1.0, self.healthy_s)

    @property
    def ongoing(self) -> Outage | None:
        """The current outage, if it is confirmed and clients are still trying."""
        outage = self.current
        return outage if outage is not None and outage.is_confirmed and outage.is_ongoing else None


class AppLoad(Struct, frozen=True):
    """The traffic of one SQL app. The time between two intervals was not measured."""

    intervals: tuple[TrafficSample, ...] = ()
    outages: OutageState = OutageState()
    active_at: float = 0.0  # the end of the latest interval with a success, an error or a waiting session

    def is_current(self, t: float) -> bool:
        return t - self.outages.t <= MAX_ROUND_AGE_S

    def count_outage_errors(self) -> ErrorCodes:
        """Return the errors of the ongoing outage."""
        outage = self.outages.ongoing
        return sum_error_codes(each.error_codes for each in self.intervals if outage and each.t > outage.began)


class AppLoads(Struct, frozen=True):
    """The traffic of each SQL app, which needs a login."""

    loads: Mapping[str, AppLoad] = frozendict()
    latest: AppRound = AppRound()  # even if it measured nothing
    counted_at: float = -math.inf
    counted_since: float = 0.0  # without a gap
    served_at: float = -math.inf  # the end of the latest round in which any client got a quick response

    def is_counted(self, t: float) -> bool:
        return t - self.counted_at <= MAX_ROUND_AGE_S

    @property
    def has_unserved(self) -> bool:
        """Whether an app is down, or will be if its attempts keep failing."""
        return any(load.outages.current and load.outages.current.is_ongoing for load in self.loads.values())

    def list_down(self) -> list[str]:
        """Return the apps that were down when they were last measured."""
        return sorted(name for name, load in self.loads.items() if load.outages.ongoing is not None)


class ClientErrorBurst(Struct, frozen=True):
    """Workload log errors of one type for one address. `at` is the time of the latest error."""

    at: float
    first: float
    kind: ClientErrorKind
    address: str
    count: int = 1


class YcsbRow(Struct, frozen=True):
    """Cumulative go-ycsb statistics for one operation type. Latencies are in microseconds."""

    takes_s: float
    count: int
    avg_us: int
    p99_us: int | None


class SummaryCounters(Struct, frozen=True):
    """The cumulative counters from the latest go-ycsb summary, and the rows of the summary being parsed."""

    count: int | None = None  # None before the first summary
    takes_s: float = 0.0
    spent_us: int = 0  # Count x Avg
    errors: int = 0
    error_counts: Mapping[str, int] = frozendict()  # op_ERROR -> cumulative count
    restarts: int = 0  # detected when the counters decrease
    rows: Mapping[str, YcsbRow] = frozendict()  # by operation, until the summary is complete
    operations: frozenset[str] = frozenset()  # from the previous summary; used to detect the end of this one
    has_total_lines: bool = False
    is_loading: bool = False  # the latest operation was INSERT


MAX_UNREAD_LINES = 20  # consecutive lines without a summary before the output counts as unrecognized


class Workload(Struct, frozen=True):
    """Client traffic, parsed from load generator output. Falls back to server-side counters if there is no client."""

    intervals: tuple[TrafficSample, ...] = ()
    outages: OutageState = OutageState()
    earlier_outages: OutageState = OutageState()  # before the latest interval, to which a load tool can still add rows
    counters: SummaryCounters = SummaryCounters()
    last_line: float | None = None  # time of the latest line of any kind
    last_summary: float | None = None  # time of the latest complete summary
    complaints: Mapping[tuple[str, ClientErrorKind], ClientErrorBurst] = frozendict()  # (service, kind)
    pending_errors: ErrorCodes = ()  # printed since the latest interval; added to the next one
    is_exiting: bool = False  # the client was told to exit, and has not printed its last report yet
    malformed: int = 0
    not_understood: int = 0  # lines that are not a summary, log message or property
    suppressed: int = 0
    secret_lines: int = 0  # lines from which a secret was redacted
    properties: Mapping[str, str] = frozendict()
    finished: bool = False
    skips_empty_reports: bool = False  # the tool prints nothing while no operation completes, as go-tpc does
    by_stores: bool = False  # intervals come from server-side request counters
    by_sql: bool = False  # those counters are TiDB statement counts
    by_check: bool = False  # intervals come from the consistency check's clients
    by_application: bool = False  # intervals come from app probes

    @property
    def counted_by(self) -> str:
        """The source of the intervals: `application`, `client`, `check`, `tidb` or `stores`."""
        if self.by_application:
            return "application"
        if self.by_stores:
            return "tidb" if self.by_sql else "stores"
        return "check" if self.by_check else "client"
