"""Models PD's timestamp oracle (TSO) and the cluster's minimum resolved timestamp."""

from console.sim.physics.kernel.kernel import PlantedBug, SimKernel
from console.sim.physics.store.raft import Raft

from .election import Elections
from .member import PdMember

LOGICAL_BITS = 18
RESOLVED_PERIOD_S = 20.0  # resolved-ts.advance-ts-interval
FALLBACK_S = 30.0  # how far the timestamp-fallback bug goes back; longer than an election


class Timestamps:
    """Allocates timestamps. They keep increasing across leader changes, because PD persists the limit in etcd."""

    def __init__(self, kernel: SimKernel, elections: Elections, raft: Raft) -> None:
        self._kernel = kernel
        self._elections = elections
        self._raft = raft
        self._highest = 0
        self._lag_s = 0.0
        elections.on_leader.append(self._handle_new_leader)

    def allocate(self, member: PdMember) -> int | None:
        """Return a new timestamp, or None if the member is not the leader."""
        if self._elections.serving_leader is not member:
            return None
        self._highest = max(self._highest + 1, self._convert(self._kernel.now - self._lag_s))
        return self._highest

    def find_resolved(self) -> int:
        """Return the minimum resolved timestamp, which stops advancing while any region cannot commit."""
        loss_times = (region.lost_at for region in self._raft.regions.values() if not region.healthy)
        until = min(loss_times, default=self._kernel.now)
        return self._convert(until - until % RESOLVED_PERIOD_S)

    def _convert(self, t: float) -> int:
        wall = self._kernel.get_wall_time() - (self._kernel.now - t)
        return round(wall * 1000) << LOGICAL_BITS

    def _handle_new_leader(self, _member: PdMember) -> None:
        if self._kernel.spec.bug is PlantedBug.TIMESTAMP_FALLBACK and self._highest:
            self._highest = 0
            self._lag_s += FALLBACK_S
