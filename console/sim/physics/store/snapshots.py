"""Snapshots for a store that returns after the leaders have dropped the entries that it lacks.

Only a limit that was set at a store's status port counts: no simulated absence reaches TiKV's default.
"""

from __future__ import annotations

from functools import partial
from typing import NamedTuple

from console.sim.physics.kernel.kernel import SimKernel

from .raft import Raft
from .store import StoreNode

LIMIT_SETTING = "raftstore.raft-log-gc-count-limit"
DEFAULT_LIMIT = 196_608
SNAPSHOT_S = (1.0, 3.0)  # to make, send and apply one of a small region [inference]


class _Absence(NamedTuple):
    """The beginning of a store's absence."""

    limit: int  # the lowest of the other stores
    writes: float  # that they had served by then


class Snapshots:
    """Follows the absences of stores while the logs are short."""

    def __init__(self, kernel: SimKernel, raft: Raft) -> None:
        self._kernel = kernel
        self._raft = raft
        self._absences: dict[int, _Absence] = {}  # by store

    def refresh(self) -> None:
        """Note who has left, and send snapshots to those that are back. The kernel calls this after every change."""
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
