"""Measures each SQL app with the same track and classifier as all clients together."""

import math
from collections.abc import Mapping, Sequence

from console.model.application import Period
from console.model.clients.client_impact import ClientImpact, Measurement
from console.model.clients.workload import AppLoad, AppLoads
from console.model.impact_periods import ImpactPeriod, ImpactType, Source, measure_overlap, merge_periods
from console.monitor.impact.baseline import is_in_any
from console.monitor.impact.merging import interpret_server_periods
from console.monitor.impact.thresholds import (
    BASELINE_S,
    GAP_SHARE,
    MAX_DETECTION_LAG_S,
    MAX_RETURN_S,
    MIN_UNEXPLAINED_ERRORS,
    REVISION_S,
)
from console.monitor.impact.tracks import TrafficTrack
from console.util.structs import replace

_LOSS_TYPES = (ImpactType.STALLED, ImpactType.DEGRADED)


class AppImpactLog:
    """Keeps a track per app. While all is well, it updates them only every `REVISION_S`, because no view needs them."""

    def __init__(self) -> None:
        self._tracks: dict[str, TrafficTrack] = {}
        self._latest: Mapping[str, ClientImpact] = {}
        self._inputs: object = None
        self._updated_at = -math.inf

    def update(
        self, apps: AppLoads, t: float, faults: Sequence[Period], shared: Sequence[ImpactPeriod]
    ) -> Mapping[str, ClientImpact]:
        """Return the impact on each app.

        Args:
            shared: The periods of all clients together.
        """
        is_counted = apps.is_counted(t)
        inputs = apps.counted_at, is_counted, faults
        is_calm = not any(t < fault.ended + MAX_RETURN_S for fault in faults[-1:]) and not apps.has_unserved
        has_same_apps = apps.loads.keys() == self._latest.keys()
        if inputs == self._inputs or (is_calm and has_same_apps and t - self._updated_at < REVISION_S):
            return self._latest
        self._inputs = inputs
        self._updated_at = t
        self._tracks = {name: self._tracks.get(name) or TrafficTrack(Source.SQL_APP) for name in apps.loads}
        losses = [period for period in shared if period.type in (*_LOSS_TYPES, ImpactType.BLOCKED)]
        losses = [period for period in losses if not _begins_during_outage(period, apps)]
        self._latest = {
            name: _build_impact(track.update(load.intervals, faults, load.outages), load, t, faults, losses)
            for (name, track), load in zip(self._tracks.items(), apps.loads.values(), strict=True)
        }
        return self._latest


def _begins_during_outage(loss: ImpactPeriod, apps: AppLoads) -> bool:
    """Beside the attempts of an app that is already down, the totals also stall when the only other job ends."""
    outages = (each for load in apps.loads.values() for each in (*load.outages.earlier, load.outages.ongoing) if each)
    return any(outage.began + MAX_DETECTION_LAG_S < loss.began < outage.ended for outage in outages)


def _build_impact(
    traffic: Measurement | None, load: AppLoad, t: float, faults: Sequence[Period], losses: Sequence[ImpactPeriod]
) -> ClientImpact:
    if traffic is None:
        return ClientImpact(t, has_tidb=True)
    is_live = load.is_current(t)
    periods = [period if is_live else period.cut_off() for period in traffic.periods]
    periods = [_confirm_loss(period, traffic, losses) for period in interpret_server_periods(periods, faults, ())]
    periods = [period for period in periods if not _is_routine(period, traffic, faults)]
    periods += _list_short_stalls(load, faults, periods)
    holes = merge_periods(period.span for period in periods if period.type is ImpactType.UNKNOWN)
    periods = [period for period in periods if period.type is not ImpactType.UNKNOWN]
    periods = sorted(
        [*periods, *(ImpactPeriod(ImpactType.UNKNOWN, traffic.source, *hole) for hole in holes)],
        key=lambda period: period.began,
    )
    # A small app has no baseline, but the floor needs none, so all of its samples count as measured.
    began = traffic.samples[0].t - traffic.samples[0].seconds
    traffic = replace(traffic, span=Period(min(began, traffic.span.began), traffic.latest.t))
    return ClientImpact(t, tuple(periods), traffic, is_traffic_live=is_live, has_tidb=True)


def _list_short_stalls(load: AppLoad, faults: Sequence[Period], known: Sequence[ImpactPeriod]) -> list[ImpactPeriod]:
    """Return the stalls during faults that only the floor has seen, because the app is small or pauses."""
    spans = (Period(outage.began, outage.tried_at) for outage in load.outages.unconfirmed)
    return [
        ImpactPeriod(ImpactType.STALLED, Source.SQL_APP, *span, gaps=(span,), is_start_unknown=True)
        for span in spans
        if any(measure_overlap(span, fault) for fault in faults)
        and not any(measure_overlap(span, each.span) for each in known if each.type in _LOSS_TYPES)
    ]


def _is_routine(period: ImpactPeriod, traffic: Measurement, faults: Sequence[Period]) -> bool:
    """Return whether a period has only a few more of the errors that the app also gets without a fault."""
    if period.type is not ImpactType.FAILING or period.errors > max(
        MIN_UNEXPLAINED_ERRORS, GAP_SHARE * period.mean_ops * period.seconds
    ):
        return False
    if period.errors < MIN_UNEXPLAINED_ERRORS and period.began - traffic.span.began < BASELINE_S:
        return True  # There has been no time to learn its usual errors.
    healthy = (
        each for each in traffic.samples if each.errors and each.t < period.began and not is_in_any(each, faults)
    )
    return {code for code, _ in period.error_codes} <= {code for each in healthy for code, _ in each.error_codes}


def _confirm_loss(period: ImpactPeriod, traffic: Measurement, losses: Sequence[ImpactPeriod]) -> ImpactPeriod:
    """Mark a drop as unknown unless the app was trying, or all traffic dropped with it. A job may just have ended."""
    if period.type is ImpactType.NO_TRAFFIC:
        return ImpactPeriod(ImpactType.UNKNOWN, period.source, *period.span)
    if period.type not in _LOSS_TYPES or period.tried is not None:
        return period
    samples = (each for each in traffic.samples if period.began < each.t < period.ended + each.seconds)
    is_shared = any(
        measure_overlap(loss.span, period.span) and period.ended <= loss.ended + MAX_DETECTION_LAG_S for loss in losses
    )
    if is_shared or any(each.sessions.waiting for each in samples):
        return period
    return ImpactPeriod(ImpactType.UNKNOWN, period.source, *period.span)
