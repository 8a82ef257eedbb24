"""The types for measurement sources and periods of client impact."""

import math
from collections.abc import Iterable
from enum import StrEnum

from msgspec import Struct

from console.util.structs import replace

from .application import Period
from .load_tool import ToolFailure
from .sql.error_codes import ErrorCodes


class Source(StrEnum):
    """Where operations were counted. The values appear in JSON as `counted_by` and `source`."""

    APPLICATION = "application"  # probes of the user's app
    CLIENT = "client"  # a load tool or the built-in workload
    CHECK = "check"  # the clients of the consistency check
    TIDB = "tidb"
    SQL_APP = "sql-app"  # one user or database in TiDB's system tables
    STORES = "stores"
    PROBES = "probes"  # read probes and the TSO probe

    @property
    def is_server_side(self) -> bool:
        """Whether requests are counted at the servers, where a stalled client looks like a finished one."""
        return self in (Source.TIDB, Source.SQL_APP, Source.STORES)

    @property
    def is_conclusive(self) -> bool:
        """Whether the source shows every client stall, so that read probes add no information.

        Store counters can miss a stall because they are published in bursts. The consistency check can miss one because
        it abandons requests that a real client would wait for.
        """
        return self in (Source.APPLICATION, Source.CLIENT, Source.TIDB, Source.SQL_APP)

    @property
    def subject(self) -> str:
        """The name of the measured clients, for use as the subject of a sentence."""
        if self is Source.APPLICATION:
            return "app"
        return "read probes" if self is Source.PROBES else "clients"


class ImpactType(StrEnum):
    """How clients were affected. The values appear in JSON."""

    STALLED = "stalled"
    DEGRADED = "degraded"  # reduced throughput
    HIGH_LATENCY = "high-latency"  # at normal throughput
    FAILING = "failing"  # requests returned errors
    BLOCKED = "transactions-blocked"  # PD issued no timestamps
    NO_TRAFFIC = "no-traffic"  # the client crashed or finished during a fault, or the load tool was down
    UNKNOWN = "unknown"  # not measured


class ImpactPeriod(Struct, frozen=True):
    """One period of client impact, on the session clock. Failing and blocked periods can overlap the other types."""

    type: ImpactType
    source: Source
    began: float
    ended: float  # the time of the latest measurement, if the period is ongoing
    is_ongoing: bool = False
    baseline_ops: float | None = None
    mean_ops: float = 0.0
    errors: int = 0
    baseline_ms: float | None = None
    latency_ms: float | None = None  # the median of the per-sample means
    gaps: tuple[Period, ...] = ()  # the parts of a stall in which nothing was served
    error_codes: ErrorCodes = ()  # the counts add up to `errors`, unless the source reports no codes
    tool_failure: ToolFailure | None = None  # why there was no traffic, if the console runs the load tool
    tried: Period | None = None  # when clients were seen to keep trying without success
    is_continuation: bool = False  # the later part of a period that was split at an injection
    has_hung: bool = False  # a test found that requests hung
    served: tuple[Period, ...] = ()  # the brief recoveries within a stall, which do not count toward its duration
    unmeasured: tuple[Period, ...] = ()  # the parts of a stall without samples, which make its duration an upper bound
    is_start_unknown: bool = False  # the samples or an app's attempts resumed at `began`, so it may have begun earlier
    is_end_unknown: bool = False  # the samples stopped at `ended`, so the duration is a lower bound

    @property
    def seconds(self) -> float:
        """The duration so far."""
        return self.ended - self.began - sum(measure_overlap(each, self.span) for each in self.served)

    @property
    def is_lower_bound(self) -> bool:
        return self.is_start_unknown or self.is_end_unknown

    @property
    def unmeasured_s(self) -> float:
        return sum(measure_overlap(each, self.span) for each in self.unmeasured)

    @property
    def observed(self) -> list[Period]:
        """The parts that samples cover. Only these can fail a test."""
        return subtract_periods([self.span], self.unmeasured)

    def cut_off(self) -> ImpactPeriod:
        """Return the period as it stands once its samples have stopped, which is not a recovery."""
        return replace(self, is_ongoing=False, is_end_unknown=True) if self.is_ongoing else self

    @property
    def span(self) -> Period:
        return Period(self.began, self.ended)

    @property
    def longest_gap_s(self) -> float:
        """The duration of the longest gap, which is a part of the stall in which nothing was served."""
        return max((gap.seconds for gap in self.gaps), default=0.0)

    @property
    def missed_operations(self) -> float:
        """The operations that would have completed at the baseline rate, but did not."""
        if self.type not in (ImpactType.STALLED, ImpactType.DEGRADED):
            return 0.0
        return max(0.0, (self.baseline_ops or 0.0) - self.mean_ops) * (self.seconds - self.unmeasured_s)

    def to_data(self, zero: float = 0.0) -> dict[str, object]:
        """Return the JSON representation (docs/reference/workloads.md), with times relative to `zero`."""
        baseline_ops = None
        mean_ops = None
        if self.source not in (Source.PROBES, Source.APPLICATION) and self.baseline_ops is not None:
            baseline_ops = round(self.baseline_ops or 0.0, 1)
            mean_ops = round(self.mean_ops, 1)

        tool_failure = None
        if self.tool_failure is not None:
            tool_failure = {"summary": self.tool_failure.summary, "output": list(self.tool_failure.output)}

        return {
            "type": self.type.value,
            "source": self.source.value,
            "began_s": round(self.began - zero, 1),
            "ended_s": round(self.ended - zero, 1),
            "duration_s": round(self.seconds, 1),
            "ongoing": self.is_ongoing,
            "end_unknown": self.is_end_unknown,
            "unmeasured_s": round(self.unmeasured_s, 1),
            "baseline_ops": baseline_ops,
            "mean_ops": mean_ops,
            "errors": self.errors,
            "errors_by_code": dict(self.error_codes),
            "latency_ms": None if self.latency_ms is None else round(self.latency_ms, 1),
            "tool_failure": tool_failure,
        }


def measure_overlap(first: Period, second: Period) -> float:
    """Return the overlap of two periods in seconds."""
    return max(0.0, min(first.ended, second.ended) - max(first.began, second.began))


def clip_periods(periods: Iterable[Period], limits: Period) -> list[Period]:
    """Return the parts of these periods that lie within the limits."""
    parts = (Period(max(period.began, limits.began), min(period.ended, limits.ended)) for period in periods)
    return [part for part in parts if part.seconds > 0]


def subtract_periods(periods: Iterable[Period], holes: Iterable[Period]) -> list[Period]:
    """Return the parts of these periods that lie outside all holes, oldest first."""
    parts = list(periods)
    for hole in holes:
        parts = clip_periods(parts, Period(-math.inf, hole.began)) + clip_periods(parts, Period(hole.ended, math.inf))
    return sorted(parts)


def measure_slow_tail(stall: ImpactPeriod | None, periods: Iterable[ImpactPeriod], until: float = math.inf) -> float:
    """Return the duration of the slowdown that directly follows a stall, or 0 if there is none."""
    for period in periods:
        if stall is not None and period.type is ImpactType.DEGRADED and period.began == stall.ended:
            return measure_overlap(period.span, Period(stall.ended, until))
    return 0.0


def merge_periods(periods: Iterable[Period], max_gap_s: float = 0.0) -> list[Period]:
    """Merge periods that overlap or are at most `max_gap_s` apart, and return the result oldest first."""
    merged = list[Period]()
    for period in sorted(periods):
        if merged and period.began <= merged[-1].ended + max_gap_s:
            merged[-1] = Period(merged[-1].began, max(merged[-1].ended, period.ended))
        else:
            merged.append(period)
    return merged
