"""The record of what clients got during a session, which `monitor/impact/measurement.py` keeps and every view reads."""

from collections.abc import Mapping

from msgspec import Struct

from console.model.application import Period
from console.model.clients.workload import TrafficSample
from console.model.impact_periods import ImpactPeriod, ImpactType, Source


class Measurement(Struct, frozen=True):
    """The recent samples of one source, and the periods of impact that they show on their own."""

    source: Source
    samples: tuple[TrafficSample, ...]  # for read probes, the rate is the percentage of available regions
    periods: tuple[ImpactPeriod, ...]
    span: Period  # from the first baseline or outage to the last sample with either
    baseline_ops: float | None = None  # None if there is none yet, or the servers have no clients
    share: float = 1.0  # the latest throughput, as a fraction of the baseline
    is_in_fault: bool = False  # the latest sample is

    @property
    def latest(self) -> TrafficSample:
        return self.samples[-1]


class TrafficHistory(Struct, frozen=True):
    """Consecutive workloads, for charts. The source and the baseline are those of the latest one."""

    source: Source = Source.CLIENT
    baseline_ops: float | None = None
    samples: tuple[TrafficSample, ...] = ()
    periods: tuple[ImpactPeriod, ...] = ()


class ClientImpact(Struct, frozen=True):
    """The client impact from the start of the session until time `t`. Periods of one type never overlap."""

    t: float = 0.0
    periods: tuple[ImpactPeriod, ...] = ()  # from the best source at each time, oldest first
    traffic: Measurement | None = None
    probes: Measurement | None = None
    shows_probes: bool = False  # they say more about the current state than the traffic does
    is_traffic_live: bool = False  # a client is running, and its samples are fresh
    has_tidb: bool = False
    has_client_reacted: bool = False  # a fault has disrupted a client whose requests the servers did not show
    is_client_unproven: bool = False  # a test found no sign that the measured client uses this cluster
    load_changes: tuple[float, ...] = ()  # when the data check added load of its own
    history: TrafficHistory = TrafficHistory()
    apps: Mapping[str, ClientImpact] = frozendict()  # the same record for each SQL app, if there is a login

    @property
    def shown(self) -> Measurement | None:
        """The measurement that views display as the current state."""
        return self.probes if self.shows_probes else self.traffic

    @property
    def baseline_ops(self) -> float | None:
        """The normal throughput of the clients, or None if it is unknown."""
        return None if self.traffic is None else self.traffic.baseline_ops

    def find_ongoing(self, impact_type: ImpactType) -> ImpactPeriod | None:
        """Return the ongoing period of a type, if there is one."""
        for period in reversed(self.periods):
            if period.is_ongoing and period.type is impact_type:
                return period
        return None
