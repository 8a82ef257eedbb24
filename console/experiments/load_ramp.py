"""Measures the total throughput of load steps, and converts percentages of the measured peak to rates.

A load step adds a second client to the one that the console monitors. The second client's log is not kept, so total
throughput is derived from the stores' request counters. One operation can take several requests: go-ycsb reads before
it updates, so workload A sends three requests per two operations. The ratio is therefore calibrated first, while only
the monitored client runs. A value that cannot be measured is reported as such and never estimated.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any

from msgspec import Struct

from console.model.clients.workload import TrafficSample
from console.model.cluster import Cluster
from console.model.experiment import MeasuredLoad, Step
from console.model.health.component_health import list_serving_stores
from console.model.servers.state import StoreMetrics
from console.model.vocabulary import FaultType
from console.util.structs import replace

OVERLOAD_KIND = FaultType.OVERLOAD
PERCENT_ARGUMENT = "percent_of_peak"
MIN_RATE = 1.0  # In ops/s. A rate of 0 would mean unlimited.
SETTLE_S = 2.0  # Time for the second client to connect.
MEASURE_GRACE_S = 16.0  # Extra time after a step. Stores are scraped every 5s, and a client may report every 10s.
POLL_S = 0.5
_REQUEST_COUNT = "grpc_n"
_START_TIME = "process_start_time_seconds"


class LoadNotMeasuredError(Exception):
    def __init__(self, reason: str) -> None:
        super().__init__(f"could not be measured: {reason}")


# Validation


def read_percent(kind: str, arguments: Mapping[str, Any]) -> tuple[float | None, str]:
    """Return an injection's `percent_of_peak`, and an error message if it is invalid."""
    value = arguments.get(PERCENT_ARGUMENT)
    if value is None:
        return None, ""
    if kind != OVERLOAD_KIND:
        return None, f"applies only to {OVERLOAD_KIND}, not {kind}"
    if isinstance(value, bool) or not isinstance(value, (int, float)) or not 1 <= value <= 100:
        return None, f"{value!r} is not a percentage from 1 to 100"
    params = arguments.get("params")
    if isinstance(params, Mapping) and "rate" in params:
        return None, "the rate is derived from the peak, so params must not set one"
    return float(value), ""


def mark_peaks(steps: Sequence[Step | None]) -> tuple[list[Step | None], dict[int, str]]:
    """Mark the unthrottled load steps that measure peak throughput for later `percent_of_peak` steps.

    Returns all steps, and any errors in their order, keyed by step index.
    """
    percent_indexes = [n for n, step in enumerate(steps) if step is not None and step.percent is not None]
    if not percent_indexes:
        return list(steps), {}

    marked_steps = list(steps)
    errors: dict[int, str] = {}
    has_peak = False
    active_step_name = ""  # The latest injection since the last `revert_all`.
    for n, step in enumerate(steps):
        if step is None:
            continue
        if n < percent_indexes[-1] and _is_unthrottled(step):
            marked_steps[n] = replace(step, peak=True)
            has_peak = True

        if step.percent is not None:
            if not has_peak:
                errors[n] = f"requires a measured peak: add an earlier {OVERLOAD_KIND} step without a rate"
            elif active_step_name:
                errors[n] = f"{active_step_name!r} is still active: add a revert_all step in between"

        if step.reverted_kind:  # Reverting a single fault type may leave others active.
            continue
        if step.reverts:
            active_step_name = ""
        elif step.injects:
            active_step_name = step.name
    return marked_steps, errors


def _is_unthrottled(step: Step) -> bool:
    return step.kind == OVERLOAD_KIND and step.percent is None and not step.params.get("rate")


# Measurement


class ClientMeasures(Struct, frozen=True):
    """The monitored client's metrics, computed over complete intervals."""

    ops: float
    latency_ms: float | None
    errors_percent: float | None


class LoadMeter:
    """Measures request rates from successive cluster snapshots, starting at session time `since`."""

    def __init__(self, since: float) -> None:
        self._since = since
        self._metrics_by_store: dict[str, tuple[StoreMetrics, StoreMetrics]] = {}  # First and last scrape.

    def add_metrics(self, cluster: Cluster) -> None:
        """Record the latest metrics of every store."""
        for name, store in cluster.stores.items():
            newest = store.metrics
            if newest is None or newest.at < self._since or _REQUEST_COUNT not in newest.values:
                continue
            first, last = self._metrics_by_store.get(name, (newest, newest))
            has_restarted = first.values.get(_START_TIME) != newest.values.get(_START_TIME)
            if has_restarted or newest.values[_REQUEST_COUNT] < last.values[_REQUEST_COUNT]:
                first = newest  # A restart resets the counter.
            self._metrics_by_store[name] = (first, newest)

    def find_missing(self, cluster: Cluster) -> str:
        """Describe a missing measurement, or return an empty string if all are available."""
        serving_stores = list_serving_stores(cluster)
        without_counters = [
            name
            for name in serving_stores
            if name not in self._metrics_by_store and not _has_request_count(cluster, name)
        ]
        if without_counters or not serving_stores:
            return f"no request counters from {', '.join(without_counters) or 'any store'}"
        undersampled_stores = [name for name in serving_stores if not self._has_two_scrapes(name)]
        if undersampled_stores:
            return f"fewer than two request counter samples from {', '.join(undersampled_stores)}"
        return "" if self._list_intervals(cluster) else "the workload reported no interval"

    def _has_two_scrapes(self, store: str) -> bool:
        if store not in self._metrics_by_store:
            return False
        first, last = self._metrics_by_store[store]
        return first.at < last.at

    def measure_requests(self, cluster: Cluster) -> float:
        """Return the total requests per second of all serving stores. Requires `find_missing` to be empty."""
        rates = []
        for name in list_serving_stores(cluster):
            first, last = self._metrics_by_store[name]
            requests = last.values[_REQUEST_COUNT] - first.values[_REQUEST_COUNT]
            rates.append(requests / (last.at - first.at))
        return sum(rates)

    def measure_client(self, cluster: Cluster) -> ClientMeasures:
        """Return the monitored client's metrics for the measured period. Requires `find_missing` to be empty."""
        intervals = self._list_intervals(cluster)
        count = sum(i.count for i in intervals)
        errors = sum(i.errors for i in intervals)
        total_us = sum(i.count * i.mean_us for i in intervals if i.mean_us is not None)
        timed_count = sum(i.count for i in intervals if i.mean_us is not None)
        attempts = count + errors
        ops = count / sum(i.seconds for i in intervals)
        latency_ms = total_us / timed_count / 1000 if timed_count else None
        errors_percent = 100 * errors / attempts if attempts else None
        return ClientMeasures(ops, latency_ms, errors_percent)

    def _list_intervals(self, cluster: Cluster) -> list[TrafficSample]:
        """Return the intervals that lie entirely within the measured period."""
        return [i for i in cluster.workload.intervals if i.seconds > 0 and i.t - i.seconds >= self._since]


def _has_request_count(cluster: Cluster, name: str) -> bool:
    metrics = cluster.stores[name].metrics
    return metrics is not None and _REQUEST_COUNT in metrics.values


# Running


class LoadRamp:
    """Calibrates, sizes and measures the load steps of one run.

    Args:
        wait: Sleeps for the given seconds, and returns False if the run was stopped.
        loads: The list that results are appended to.
    """

    def __init__(
        self,
        now: Callable[[], float],
        cluster: Callable[[], Cluster],
        wait: Callable[[float], Awaitable[bool]],
        loads: list[MeasuredLoad],
    ) -> None:
        self._now = now
        self._cluster = cluster
        self._wait = wait
        self._loads = loads
        self._meter = LoadMeter(now())
        self._client_ops = 0.0  # The monitored client's ops/s with no other client running.
        self._requests_per_operation = 0.0
        self._peak = 0.0  # In ops/s.
        self._offered_ops = 0.0

    def begin(self, settle_s: float = 0.0) -> None:
        """Start a new measurement after `settle_s` seconds."""
        self._meter = LoadMeter(self._now() + settle_s)

    def add_metrics(self) -> None:
        """Record the cluster's latest metrics."""
        self._meter.add_metrics(self._cluster())

    async def calibrate(self) -> bool:
        """Measure the monitored client's throughput and the requests per operation, before adding any load.

        Returns False if the run was stopped. Raises LoadNotMeasuredError.
        """
        if not await self._wait_until_measured():
            return False
        cluster = self._cluster()
        client_ops = self._meter.measure_client(cluster).ops
        requests = self._meter.measure_requests(cluster)
        if client_ops <= 0 or requests <= 0:
            raise LoadNotMeasuredError("cannot measure requests per operation: the workload completed no operations")
        self._client_ops = client_ops
        self._requests_per_operation = requests / client_ops
        return True

    def choose_rate(self, step: Step) -> float:
        """Return the rate in ops/s at which the second client must run to reach the step's percentage of peak load."""
        target_ops = (step.percent or 0.0) / 100 * self._peak
        rate = max(MIN_RATE, float(round(target_ops - self._client_ops)))
        self._offered_ops = self._client_ops + rate
        return rate

    async def measure_step(self, step: Step) -> MeasuredLoad | None:
        """Return the load reached since `begin`, or None if the run was stopped. Raises LoadNotMeasuredError."""
        if not await self._wait_until_measured():
            return None
        cluster = self._cluster()
        reached_ops = self._meter.measure_requests(cluster) / self._requests_per_operation
        client = self._meter.measure_client(cluster)
        if step.peak:
            if reached_ops <= 0:
                raise LoadNotMeasuredError("the stores served no requests")
            self._peak = reached_ops
        offered_ops = None if step.peak else self._offered_ops
        load = MeasuredLoad(
            step=step.name,
            percent=step.percent,
            offered=offered_ops,
            reached=reached_ops,
            latency_ms=client.latency_ms,
            errors_percent=client.errors_percent,
        )
        self._loads.append(load)
        return load

    async def _wait_until_measured(self) -> bool:
        """Wait until every counter has been read twice.

        Returns False if the run was stopped. Raises LoadNotMeasuredError on timeout.
        """
        end = self._now() + MEASURE_GRACE_S
        self.add_metrics()
        while missing := self._meter.find_missing(self._cluster()):
            if self._now() >= end:
                raise LoadNotMeasuredError(missing)
            if not await self._wait(POLL_S):
                return False
            self.add_metrics()
        return True
