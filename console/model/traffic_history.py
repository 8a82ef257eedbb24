"""The client traffic of a whole session, as the chart shows it."""

from __future__ import annotations

import math

from msgspec import Struct

from .cluster import TrafficSample
from .impact_periods import ImpactPeriod, Source


class TrafficHistory(Struct, frozen=True):
    """The samples and impact periods of consecutive workloads until time `t`.

    Each workload was measured against its own baseline. `source` and `baseline_ops` are those of the latest one.
    """

    t: float = -math.inf
    source: Source = Source.CLIENT
    baseline_ops: float | None = None
    samples: tuple[TrafficSample, ...] = ()
    periods: tuple[ImpactPeriod, ...] = ()
