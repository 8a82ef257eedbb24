"""Measures how long a load tool's SQL requests have been waiting, from the kernel's TCP statistics.

A rate-limited tool can keep its throughput with half of its threads stuck, so its reports do not show a hung
connection. The socket does: the client has sent data, and received none since.
"""

from __future__ import annotations

from collections.abc import Collection

from .tcp_connections import Connection, list_connections, list_tree_sockets

MAX_BUSY_SILENCE_MS = 2000  # A connection that is silent for longer on a healthy cluster is idle.


class PendingRequests:
    """Tracks the unanswered requests on a process tree's connections to the given ports."""

    def __init__(self, ports: Collection[int]) -> None:
        self._ports = ports
        self._is_always_busy = False
        # By inode and received bytes. Retransmissions and keepalives overwrite the kernel's own times.
        self._sent_at: dict[tuple[int, int], float] = {}

    def measure_baseline(self, pid: int) -> None:
        """Record whether the tool keeps all its connections busy on a healthy cluster. Blocks, and raises OSError.

        If a request and a response fall within one tick of the kernel's clock, their order can be unknown. Such a
        connection counts as waiting only for a tool that has no idle connections.
        """
        silences_ms = [connection.received_ms_ago for connection in self._list_own(pid)]
        self._is_always_busy = bool(silences_ms) and max(silences_ms) < MAX_BUSY_SILENCE_MS

    def list_waits(self, pid: int, now: float) -> list[float]:
        """Return the seconds that each connection has been waiting, or 0 if it is idle. Call this every second.

        Connections in a container or on another host are not visible. Blocks, and raises OSError.
        """
        sent_at = {}
        waits = []
        for connection in self._list_own(pid):
            key = (connection.inode, connection.received_bytes)
            is_order_unknown = connection.sent_ms_ago == connection.received_ms_ago
            if key in self._sent_at or connection.is_waiting or (is_order_unknown and self._is_always_busy):
                sent_at[key] = self._sent_at.get(key, now - connection.sent_ms_ago / 1000)
            waits.append(now - sent_at.get(key, now))
        self._sent_at = sent_at
        return waits

    def _list_own(self, pid: int) -> list[Connection]:
        inodes = list_tree_sockets(pid)
        return [each for each in list_connections() if each.inode in inodes and each.remote_port in self._ports]
