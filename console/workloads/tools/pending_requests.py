"""Measures how long a load tool's SQL requests have been waiting, from the kernel's TCP statistics.

A rate-limited tool can keep its throughput with half of its threads stuck, so its reports do not show a hung
connection. The socket does: the client has sent data, and received none since.

A slow query looks the same, and so does an idle connection whose last command has no response, such as closing a
prepared statement. The order of a request and a response within one tick of the kernel's clock can also be unknown.
Long waits that could be any of these are reported separately, as unclear.
"""

from collections.abc import Collection, Iterable
from typing import NamedTuple

from console.monitor.impact.thresholds import MIN_HUNG_S

from .tcp_connections import Connection, list_connections, list_tree_sockets

MAX_BUSY_SILENCE_MS = 2000  # A connection that is silent for longer on a healthy cluster is idle, or has a slow query.
MAX_ONSET_S = 10.0  # A fault catches a busy connection within this time. A later wait may be a rare slow query.
USUAL_SILENCE_RATIO = 2.0
MAX_USUAL_SILENCE_S = 20.0  # Less than the shortest fault of a test, so that a hang always exceeds it.


class Waits(NamedTuple):
    """The seconds that a tool's connections have been waiting."""

    certain_s: list[float]  # One for each connection: 0 if it is idle or unclear.
    unclear_s: list[float]  # Those that are unusually long, but may not be hung.


class _Request(NamedTuple):
    sent_at: float
    is_unanswered: bool  # False if the response may have come last.


class PendingRequests:
    """Tracks the unanswered requests on a process tree's connections to the given ports.

    Call `measure_baseline` every second for a while on a healthy cluster, and `sample` every second during a fault.
    Both block, and raise OSError. Connections in a container or on another host are not visible.
    """

    def __init__(self, ports: Collection[int]) -> None:
        self._ports = ports
        self._baseline: dict[int, Connection] = {}  # The latest sample, by inode.
        self._has_silent_connections = False
        self._has_long_waits = False
        self._usual_silence_s = 0.0  # The longest that was seen to end, which excludes spare connections.
        # By inode and received bytes. Retransmissions and keepalives overwrite the kernel's own times.
        self._requests: dict[tuple[int, int], _Request] = {}

    def measure_baseline(self, pid: int) -> None:
        """Learn how the tool uses its connections when nothing hangs."""
        connections = self._list_own(pid)
        for each in connections:
            self._has_silent_connections |= each.received_ms_ago >= MAX_BUSY_SILENCE_MS
            self._has_long_waits |= each.is_waiting and each.sent_ms_ago >= MAX_BUSY_SILENCE_MS
            earlier = self._baseline.get(each.inode)
            if earlier is not None and earlier.received_bytes != each.received_bytes:
                self._usual_silence_s = max(self._usual_silence_s, earlier.received_ms_ago / 1000)
        self._baseline = {each.inode: each for each in connections}

    def sample(self, pid: int, now: float, fault_began: float) -> Waits:
        """Return the current waits.

        A long wait is a hang if the server has not acknowledged the request or sent its greeting. Otherwise, it must
        have begun with the fault, have cost the tool an active connection, and be unlike anything in the baseline.
        """
        connections = self._list_own(pid)
        self._track_requests(connections, now)
        has_all_workers = 0 < self._count_active(self._baseline.values()) <= self._count_active(connections)
        is_wait_unusual = bool(self._baseline) and not self._has_long_waits and not has_all_workers

        waits = Waits([], [])
        for each in connections:
            request = self._requests.get((each.inode, each.received_bytes), _Request(now, is_unanswered=False))
            wait_s = now - request.sent_at
            is_undelivered = not each.received_bytes or each.unacked_segments
            is_caused = is_wait_unusual and request.sent_at <= fault_began + MAX_ONSET_S
            is_certain = request.is_unanswered and (wait_s < MIN_HUNG_S or is_undelivered or is_caused)
            waits.certain_s.append(wait_s if is_certain else 0.0)
            is_spare = not request.is_unanswered and has_all_workers
            if not is_certain and not is_spare and wait_s >= self._max_silence_s:
                waits.unclear_s.append(wait_s)
        return waits

    @property
    def _max_silence_s(self) -> float:
        return min(max(MIN_HUNG_S, USUAL_SILENCE_RATIO * self._usual_silence_s), MAX_USUAL_SILENCE_S)

    def _count_active(self, connections: Iterable[Connection]) -> int:
        return sum(
            bool(each.received_bytes) and each.received_ms_ago / 1000 < self._max_silence_s for each in connections
        )

    def _track_requests(self, connections: Iterable[Connection], now: float) -> None:
        """Remember each possible request. If the order is unknown, a tool that was never idle is waiting."""
        is_always_busy = bool(self._baseline) and not self._has_silent_connections
        requests = {}
        for each in connections:
            key = (each.inode, each.received_bytes)
            earlier = self._requests.get(key)
            is_order_unknown = each.sent_ms_ago == each.received_ms_ago
            is_unanswered = each.is_waiting or (is_order_unknown and is_always_busy)
            if earlier is not None:
                requests[key] = _Request(earlier.sent_at, earlier.is_unanswered or is_unanswered)
            elif is_unanswered or is_order_unknown:
                requests[key] = _Request(now - each.sent_ms_ago / 1000, is_unanswered)
        self._requests = requests

    def _list_own(self, pid: int) -> list[Connection]:
        inodes = list_tree_sockets(pid)
        return [each for each in list_connections() if each.inode in inodes and each.remote_port in self._ports]
