"""The client impact of one fault, as computed by `monitor/impact/attribution.py`."""

from msgspec import Struct

from console.model.impact_periods import ImpactPeriod, ImpactType, Source, measure_slow_tail
from console.model.sql.error_codes import ErrorCodes, sum_error_codes


class ImpactSummary(Struct, frozen=True):
    source: Source | None = None  # the best source that covers the fault; None if nothing was measured
    periods: tuple[ImpactPeriod, ...] = ()  # the periods assigned to this fault, oldest first
    is_complete: bool = False  # the source covers the whole fault, so having no periods means no impact
    is_shared: bool = False  # a period overlaps another injected fault, or any other fault's impact
    is_elsewhere: bool = False  # the fault has no periods but overlaps those of another fault
    is_stalled_elsewhere: bool = False  # the fault is active during an ongoing stall assigned to another fault
    recovered: float | None = None  # when the failover ended, even if another fault delayed it; impact can follow
    latest_ops: float | None = None  # the current throughput, while the fault is active
    baseline_ops: float | None = None
    has_tidb: bool = False
    unmeasured_s: float = 0.0  # the time during the fault for which the source has lost its samples
    apps: dict[str, ImpactSummary] = {}  # by SQL app, if there is a login; an idle app was not measured

    def select(self, impact_type: ImpactType) -> list[ImpactPeriod]:
        return [period for period in self.periods if period.type is impact_type]

    def find_longest(self, impact_type: ImpactType) -> ImpactPeriod | None:
        return max(self.select(impact_type), key=lambda period: period.seconds, default=None)

    @property
    def all_periods(self) -> list[ImpactPeriod]:
        """Its own periods and those of each SQL app, which can be too small to show in the totals."""
        return [period for each in (self, *self.apps.values()) for period in each.periods]

    @property
    def is_ongoing(self) -> bool:
        """Whether clients have not recovered yet, or are affected by later impact."""
        if any(period.is_ongoing for period in self.all_periods):
            return True
        return bool(self.periods) and self.recovered is None and not self.is_end_unknown

    @property
    def is_end_unknown(self) -> bool:
        """Whether the samples stopped during the impact, and no recovery has been observed since."""
        return self.recovered is None and any(period.is_end_unknown for period in self.periods)

    @property
    def slow_tail_s(self) -> float:
        """The duration of the slowdown that directly followed the longest stall."""
        return measure_slow_tail(self.find_longest(ImpactType.STALLED), self.periods)

    @property
    def stalled_s(self) -> float | None:
        """The duration of the longest stall, 0 if there was none, or None if unknown."""
        stall = self.find_longest(ImpactType.STALLED)
        if stall is not None:
            return stall.seconds
        is_known = self.is_complete and not self.select(ImpactType.NO_TRAFFIC)
        return 0.0 if is_known else None

    @property
    def blocked_s(self) -> float:
        """The duration of the longest period in which transactions were blocked."""
        return max((period.seconds for period in self.select(ImpactType.BLOCKED)), default=0.0)

    @property
    def errors(self) -> int:
        """The number of requests that failed."""
        return sum(period.errors for period in self._list_failing())

    @property
    def error_codes(self) -> ErrorCodes:
        """The failed requests by MySQL error code, most frequent first. Empty if no error had a code."""
        return sum_error_codes((period.error_codes for period in self._list_failing()), total=self.errors)

    def _list_failing(self) -> list[ImpactPeriod]:
        return [*self.select(ImpactType.FAILING), *self.tool_downtimes]

    @property
    def tool_downtimes(self) -> list[ImpactPeriod]:
        """The periods in which the user's load tool was down. These do not count as cluster outages."""
        return [period for period in self.periods if period.tool_failure is not None]

    @property
    def missed_operations(self) -> float | None:
        """The number of operations that clients could not run, or None if the source does not count operations."""
        if self.source in (None, Source.PROBES, Source.APPLICATION):
            return None
        return sum(period.missed_operations for period in self.periods if period.source is not Source.PROBES)

    def to_data(self, zero: float = 0.0) -> dict[str, object]:
        """Return the JSON representation of one SQL app's impact, with times relative to `zero`."""
        return {
            "stalled_s": None if self.stalled_s is None else round(self.stalled_s, 1),
            "periods": [period.to_data(zero) for period in self.periods],
        }


NO_MEASUREMENT = ImpactSummary()
