"""Restarts a load generator that stays stuck after a fault.

In some go-ycsb builds, the client library never reconnects to a store that was killed and restarted. Its threads then
wait forever although the cluster is healthy.
"""

from __future__ import annotations

from collections.abc import Callable
from statistics import fmean, median

from console.cluster.workload import BASELINE_INTERVALS, MIN_BASELINE_INTERVALS
from console.faults.load_generator import MAX_STUCK_SHARE, MIN_STUCK_S, Summary, limit_to_average
from console.model.cluster import Cluster
from console.model.component import SERVER_ROLES
from console.model.health.component_health import evaluate_components
from console.model.session_events import FaultRemoved, Injected, Noted, SessionEvent
from console.model.vocabulary import ClientErrorKind

from .operations import Operations
from .resources import SessionResources

CHECK_PERIOD_S = 5.0
EVALUATED_S = 20.0  # a client works normally until leaders return to the store that it cannot reach
MIN_UNCONNECTED_S = 10.0  # wait after the revert if the client reports having no connection
WATCHED_S = 120.0  # how long to watch the client after the revert


class ClientRestarter:
    """Restarts a stuck load generator. As a `Sink`, it tracks when the last fault began and ended."""

    def __init__(
        self, resources: SessionResources, operations: Operations, emit: Callable[[SessionEvent], None]
    ) -> None:
        self._resources = resources
        self._operations = operations
        self._emit = emit
        self._began: float | None = None
        self._ended: float | None = None

    def take(self, event: SessionEvent) -> None:
        """Record the start and end times of faults."""
        if isinstance(event, Injected):
            is_first = self._began is None or (self._ended is not None and event.began - self._ended > MIN_STUCK_S)
            self._began = event.began if is_first else self._began
            self._ended = None
        elif isinstance(event, FaultRemoved):
            self._ended = event.t

    async def run(self) -> None:
        """Check the client after each fault and restart it if it is stuck, until canceled."""
        clock = self._resources.clock
        pipeline = self._resources.pipeline
        while True:
            await clock.sleep(CHECK_PERIOD_S)
            actor = self._resources.actor
            experiments = self._resources.experiments
            is_measuring = experiments is not None and experiments.run is not None and experiments.run.running
            if self._began is None or self._ended is None or actor is None or actor.live or is_measuring:
                continue
            if clock.now() - self._ended < (MIN_UNCONNECTED_S if lacks_connection(pipeline.cluster) else MIN_STUCK_S):
                continue
            if is_client_stuck(pipeline.cluster, self._began, self._ended):
                text = "clients still stalled after the cluster recovered; restarting the workload"
                self._emit(Noted(clock.now(), "console", text, "warn"))
                await self._operations.set_load(on=False)
                await self._operations.set_load(on=True)
            elif clock.now() - self._ended < WATCHED_S:
                continue
            self._began = self._ended = None


def lacks_connection(cluster: Cluster) -> bool:
    """Return whether the client recently logged that it has no usable connection to a component."""
    complaints = cluster.workload.complaints.items()
    return any(
        kind is ClientErrorKind.NO_CONNECTION and cluster.t - c.at < CHECK_PERIOD_S for (_, kind), c in complaints
    )


def is_client_stuck(cluster: Cluster, began: float, ended: float) -> bool:
    """Return whether throughput is still near zero after a fault although all components are healthy."""
    intervals = cluster.workload.intervals
    before = [i.ops for i in intervals if i.t < began][-BASELINE_INTERVALS:]
    after = [i.ops for i in intervals if i.t - i.seconds >= max(ended, cluster.t - EVALUATED_S)]
    if cluster.workload.by_application:  # app probe counts say nothing about the load generator
        return False
    if len(before) < MIN_BASELINE_INTERVALS or not after or median(before) <= 0:
        return False
    if not all(h.well for role in SERVER_ROLES for h in evaluate_components(cluster, role)):
        return False
    counters = cluster.workload.counters
    latest = Summary(counters.takes_s, counters.count or 0)
    return fmean(after) < MAX_STUCK_SHARE * limit_to_average(median(before), latest)
