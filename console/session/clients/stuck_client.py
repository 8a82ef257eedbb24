"""Restarts a load generator that stays stuck after a fault.

In some go-ycsb builds, the client library never reconnects to a store that was killed and restarted. Its threads then
wait forever although the cluster is healthy.
"""

from collections.abc import Callable
from statistics import fmean

from console.faults.load_generator import MIN_STUCK_S
from console.model.cluster import Cluster
from console.model.component import SERVER_ROLES
from console.model.health.component_health import evaluate_components, is_load_running
from console.model.session.session_events import FaultRemoved, Injected, Noted, SessionEvent
from console.model.vocabulary import ClientErrorKind
from console.monitor.impact.reference_rates import limit_to_average, measure_baseline_before
from console.monitor.impact.thresholds import MAX_STUCK_SHARE
from console.session.operations import Operations
from console.session.resources import SessionResources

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
        # While a test measures the rejoin, a restart would hide an outage. Only the known client bug justifies it.
        self.is_measuring_rejoin = False
        # Both are None while there is no fault to follow up on. Only `_ended` is None while a fault is active.
        self._began: float | None = None
        self._ended: float | None = None

    def take(self, event: SessionEvent) -> None:
        """Record the start and end times of faults."""
        if isinstance(event, Injected):
            # Faults in quick succession count as one, because the client had no time to return to its baseline.
            follows_pause = self._ended is not None and event.began - self._ended > MIN_STUCK_S
            if self._began is None or follows_pause:
                self._began = event.began
            self._ended = None
        elif isinstance(event, FaultRemoved):
            self._ended = event.t

    async def run(self) -> None:
        """Check the client after each fault and restart it if it is stuck, until canceled."""
        clock = self._resources.clock
        pipeline = self._resources.pipeline
        while True:
            await clock.sleep(CHECK_PERIOD_S)
            if self._began is None or self._ended is None or not self._may_restart():
                continue
            if self.is_measuring_rejoin and not lacks_connection(pipeline.cluster):
                continue
            wait_s = MIN_UNCONNECTED_S if lacks_connection(pipeline.cluster) else MIN_STUCK_S
            if clock.now() - self._ended < wait_s:
                continue

            if is_client_stuck(pipeline.cluster, self._began, self._ended):
                text = "clients still stalled after the cluster recovered; restarting the workload"
                self._emit(Noted(clock.now(), "console", text, "warn"))
                await self._operations.set_load(on=False)
                await self._operations.set_load(on=True)
            elif clock.now() - self._ended < WATCHED_S:
                continue
            self._began = None
            self._ended = None

    def _may_restart(self) -> bool:
        """Return whether the console controls the cluster, and no fault or experiment is in progress."""
        actor = self._resources.actor
        if actor is None or actor.live:
            return False
        experiments = self._resources.experiments
        return experiments is None or experiments.run is None or not experiments.run.running


def lacks_connection(cluster: Cluster) -> bool:
    """Return whether the client recently logged that it has no usable connection to a component."""
    for (_, kind), complaint in cluster.workload.complaints.items():
        if kind is ClientErrorKind.NO_CONNECTION and cluster.t - complaint.at < CHECK_PERIOD_S:
            return True
    return False


def is_client_stuck(cluster: Cluster, began: float, ended: float) -> bool:
    """Return whether a running load generator is still stalled after a fault although all components are healthy."""
    if not is_load_running(cluster):  # A restart would start a workload that nobody requested.
        return False
    if cluster.workload.by_application:  # app probe counts say nothing about the load generator
        return False

    intervals = cluster.workload.intervals
    window_start = max(ended, cluster.t - EVALUATED_S)
    baseline = measure_baseline_before(cluster.workload, began)
    after = [interval.ops for interval in intervals if interval.t - interval.seconds >= window_start]
    if not baseline or not after:
        return False
    for role in SERVER_ROLES:
        if not all(health.well for health in evaluate_components(cluster, role)):
            return False

    return fmean(after) < MAX_STUCK_SHARE * limit_to_average(baseline, cluster.workload)
