"""The periods in which clients were affected, read from the series that the chart and the header show."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from enum import Enum, auto

from msgspec import Struct

from console.util.structs import replace

from .application import Period
from .application_stats import is_failing
from .client_stats import MIN_STALL_S, RECENT_INTERVALS, ClientStats, Stall, measure_timestamp_stall
from .cluster import Cluster
from .throughput_series import Loss, ThroughputSeries

APP_SUBJECT = "app"


class ImpactType(Enum):
    """The way in which clients were affected."""

    STALL = auto()
    SLOWDOWN = auto()
    TSO_STALL = auto()  # transactions were blocked


class ImpactPeriod(Struct, frozen=True):
    """One period of client impact, on the session clock."""

    type: ImpactType
    subject: str  # whose requests were measured: `clients`, `read probes` or `app`
    began: float
    ended: float  # the latest measurement, if the period is ongoing
    is_ongoing: bool = False

    @property
    def seconds(self) -> float:
        """Its length so far."""
        return self.ended - self.began


def list_impact_periods(cluster: Cluster, series: ThroughputSeries) -> list[ImpactPeriod]:
    """Return all periods of client impact that the cluster's samples cover, oldest first."""
    subject = "read probes" if series.is_by_reads else "clients"
    is_last_loss_ongoing = series.present_loss is not None
    if cluster.application is not None and cluster.workload.by_application:
        subject = APP_SUBJECT
        is_last_loss_ongoing |= is_failing(cluster.application)
    tso_rounds = [result for result in cluster.reads.rounds if result.timestamp_waited_s is not None]
    periods = _list_stalls(measure_timestamp_stall(tso_rounds), ImpactType.TSO_STALL, "transactions")
    for loss in series.losses:
        stalls = _list_stalls(loss.stall, ImpactType.STALL, subject)
        if subject != APP_SUBJECT and loss.ended < series.intervals[-1].t:  # the client was restarted during the stall
            stalls = [replace(stall, is_ongoing=False) for stall in stalls]
        is_ongoing = is_last_loss_ongoing and loss is series.losses[-1]
        periods += [*stalls, *_list_slowdowns(loss, stalls, subject, is_ongoing=is_ongoing)]
    return sorted(periods, key=lambda period: period.began)


def _list_stalls(stall: Stall, impact_type: ImpactType, subject: str) -> list[ImpactPeriod]:
    stalls = [ImpactPeriod(impact_type, subject, *period) for period in stall.periods]
    if stalls and stall.present_s:
        stalls[-1] = replace(stalls[-1], ended=stalls[-1].began + stall.present_s, is_ongoing=True)
    return [each for each in stalls if each.seconds > MIN_STALL_S]


def _list_slowdowns(
    loss: Loss, stalls: Sequence[ImpactPeriod], subject: str, *, is_ongoing: bool
) -> Iterator[ImpactPeriod]:
    """Yield the parts of a loss that lie outside its stalls. A short part before a stall is only its onset."""
    edges = [loss.began, *(t for stall in stalls for t in (stall.began, stall.ended)), loss.ended]
    for part in map(Period, edges[::2], edges[1::2]):
        is_before_stall = part.ended < loss.ended or bool(loss.stall.present_s)
        if part.seconds > (RECENT_INTERVALS if is_before_stall else 0.0):
            yield ImpactPeriod(ImpactType.SLOWDOWN, subject, *part, is_ongoing=is_ongoing and part.ended == loss.ended)


def apply_periods(stats: ClientStats, periods: Sequence[ImpactPeriod], series: ThroughputSeries) -> ClientStats:
    """Return the statistics with these stalls and the baseline of the series, so that all views agree."""
    load = stats.load
    reads = stats.reads
    stalls = [period for period in periods if period.type is ImpactType.STALL]
    if reads is not None:
        tso_stalls = [period for period in periods if period.type is ImpactType.TSO_STALL]
        reads = replace(reads, timestamp_stall=_summarize_stalls(tso_stalls, reads.timestamp_stall))
    if reads is not None and series.is_by_reads:
        reads = replace(reads, stall=_summarize_stalls(stalls, reads.stall))
    elif load is not None and load.is_by_client:
        load = replace(load, stall=_summarize_stalls(stalls, load.stall))
        if series.baseline_ops and any(period.type is ImpactType.SLOWDOWN for period in periods):
            load = replace(load, baseline_ops=series.baseline_ops)
    return replace(stats, load=load, reads=reads)


def _summarize_stalls(stalls: Sequence[ImpactPeriod], measured: Stall) -> Stall:
    if not stalls:
        return Stall()
    longest_s = max(stall.seconds for stall in stalls)
    has_gaps = bool(measured.gap_words)
    return Stall(
        longest_s=longest_s,
        total_s=sum(stall.seconds for stall in stalls),
        present_s=stalls[-1].seconds if stalls[-1].is_ongoing else 0.0,
        longest_gap_s=min(measured.longest_gap_s, longest_s) if has_gaps else longest_s,
        periods=tuple(Period(stall.began, stall.ended) for stall in stalls),
    )
