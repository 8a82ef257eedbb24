"""Records the monitored time, store disk usage and client performance once a minute.

Uptime is later computed as a fraction of the monitored time, and store growth as a linear fit of the sizes.
"""

import asyncio
import logging
import uuid

from console.model.cluster import Cluster
from console.model.component import natural_sort_key
from console.model.health.cluster_level import is_unobservable
from console.session.resources import SessionResources
from console.storage import StorageError, watch_log
from console.storage.watch_log import (
    MINUTE_S,
    PD_SERVICE,
    ClientMinute,
    ResponseTime,
    WatchedTime,
    record_answer_time,
    record_minute,
    record_watched_time,
)
from console.util.quantity import parse_size

LOG = logging.getLogger(__name__)
WRITE_PERIOD_S = 60.0  # shorter sessions leave no entry


class WatchLog:
    """Stores the periods in which the cluster was monitored, along with client performance.

    Args:
        lab: The lab name under which tickets are stored.
    """

    def __init__(self, resources: SessionResources, lab: str) -> None:
        self._resources = resources
        self._lab = lab
        self._session = uuid.uuid4().hex
        self._began = resources.clock.wall()
        self._saw = True

    async def run(self) -> None:
        """Write one entry per minute until canceled."""
        while True:
            await asyncio.sleep(WRITE_PERIOD_S)
            await self.write_entry()

    async def write_entry(self) -> None:
        """Extend the monitored period to now. If the cluster was unobservable, a new period starts afterward."""
        cluster = self._resources.pipeline.cluster
        now = self._resources.clock.wall()
        seen_components = tuple(sorted({*cluster.stores, *cluster.members}, key=natural_sort_key))
        saw = self._saw
        self._saw = bool(seen_components) and not is_unobservable(cluster)
        if not self._saw:
            return
        if not saw:
            self._session = uuid.uuid4().hex
            self._began = now
        mode = self._resources.mode.value
        try:
            await record_watched_time(
                self._resources.database,
                WatchedTime(
                    session=self._session,
                    lab=self._lab,
                    mode=mode,
                    components=seen_components,
                    began_wall=self._began,
                    until_wall=now,
                ),
            )
            await watch_log.record_sizes(self._resources.database, self._lab, now, _read_sizes(cluster))
            if minute := _sum_up_minute(cluster, self._lab, now):
                await record_minute(self._resources.database, mode, minute)
            if (slowest_ms := _find_slowest_pd_answer(cluster)) is not None:
                answer = ResponseTime(now, self._lab, PD_SERVICE, slowest_ms)
                await record_answer_time(self._resources.database, mode, answer)
        except StorageError as error:
            LOG.warning("failed to write the watch log: %s", error)


def _sum_up_minute(cluster: Cluster, lab: str, now: float) -> ClientMinute | None:
    """Summarize client traffic in the last minute, or return None if there were no requests."""
    intervals = [i for i in cluster.workload.intervals if cluster.t - i.t < MINUTE_S]
    weighted_latencies = [(i.mean_us, i.count) for i in intervals if i.mean_us is not None]
    operation_count = sum(i.count for i in intervals)
    failed = sum(i.errors for i in intervals)
    if not (operation_count or failed):
        return None
    mean_us = sum(us * count for us, count in weighted_latencies) / max(
        1, sum(count for _, count in weighted_latencies)
    )
    return ClientMinute(lab, int(now // MINUTE_S), mean_us / 1000, operation_count, failed)


def _find_slowest_pd_answer(cluster: Cluster) -> float | None:
    """Return the slowest current PD response time in milliseconds. Timeouts count against uptime instead."""
    response_times = []
    for name in cluster.members:
        for probe in cluster.get_probes(name).values():
            if probe.rtt_ms is not None and not probe.misses:
                response_times.append(probe.rtt_ms)
    return max(response_times, default=None)


def _read_sizes(cluster: Cluster) -> dict[str, tuple[float, float]]:
    """Return the capacity and available space of each store, in bytes. Stores that lack either value are omitted."""
    sizes = {
        n: (parse_size(s.pd.capacity), parse_size(s.pd.available))
        for n, s in cluster.stores.items()
        if s.pd is not None
    }
    return {name: (whole, left) for name, (whole, left) in sizes.items() if whole and left is not None}
