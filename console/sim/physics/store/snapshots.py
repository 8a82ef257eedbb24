"""Models Raft snapshots for a store that rejoins after the log entries it needs have been compacted.

This only happens if the log limit was lowered through a store's status port, because no simulated outage is long enough
to reach TiKV's default.
"""

from functools import partial
from typing import NamedTuple

from console.sim.physics.kernel.kernel import SimKernel

from .raft import Raft
from .store import StoreNode

LIMIT_SETTING = "raftstore.raft-log-gc-count-limit"
DEFAULT_LIMIT = 196_608
SNAPSHOT_S = (1.0, 3.0)  # estimated time to create, send and apply a small region's snapshot


class _Absence(NamedTuple):
    """The cluster state at the time a store became unreachable."""

    limit: int  # the lowest log limit among the stores
    writes: float  # total writes served by the other stores


class Snapshots:
    """Tracks unreachable stores while the Raft log limit is lowered, and sends them snapshots when they rejoin."""

    def __init__(self, kernel: SimKernel, raft: Raft) -> None:
        self._kernel = kernel
        self._raft = raft
        self._absences: dict[int, _Absence] = {}  # by store

    def refresh(self) -> None:
        """Track stores that have left, and send snapshots to those that have rejoined. Called after every change."""
        stores = self._raft.stores.values()
        limit = min((int(str(node.config.get(LIMIT_SETTING, DEFAULT_LIMIT))) for node in stores), default=DEFAULT_LIMIT)
        if limit >= DEFAULT_LIMIT and not self._absences:
            return
        for node in stores:
            is_present = any(
                self._raft.is_linked(node.id, other_store.id) for other_store in stores if other_store is not node
            )
            if not is_present and limit < DEFAULT_LIMIT:
                self._absences.setdefault(node.id, _Absence(limit, self._count_writes(node)))
            elif is_present and node.id in self._absences:
                self._send_snapshots(node, self._absences.pop(node.id))

    def _count_writes(self, absent_store: StoreNode) -> float:
        return sum(node.counters.put.total for node in self._raft.stores.values() if node is not absent_store)

    def _send_snapshots(self, node: StoreNode, absence: _Absence) -> None:
        writes = self._count_writes(node) - absence.writes
        for region in self._raft.regions.values():
            is_led_by_other = region.leader not in (0, node.id)
            if node.id in region.peers and is_led_by_other and writes * region.weight > absence.limit:
                delay_s = self._kernel.chance("snapshots").uniform(*SNAPSHOT_S)
                self._kernel.call_later(delay_s, partial(_count_snapshot, self._raft.stores[region.leader], node))


def _count_snapshot(sender: StoreNode, receiver: StoreNode) -> None:
    sender.counters.snapshots_sent += 1
    receiver.counters.snapshots_applied += 1
