"""Models the load generator's connection to PD: log output and TSO outages during a leader change."""

from collections.abc import Callable

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.kernel.kernel import SimKernel
from console.sim.physics.pd.cluster import PdCluster

from . import log_lines as text

# Transaction stalls, from docs/facts/tikv.md 0.7: 30.0-30.5s for a killed PD leader (the client retries its address
# five times), 14s for a frozen leader, and about 1s for a graceful transfer.
KILLED_S = (30.0, 30.5)
FROZEN_S = (14.0, 14.3)
ORDERLY_S = (0.2, 1.0)
LEADER_SWITCH_S = (0.4, 1.8)  # tests/records/kill_pd_leader: "switch leader" 1.6 s after the new leader served
LOSS_NOTICED_S = (8.0, 10.0)  # same recording: first error 9.0s after the kill, in raw mode


class PdConnection:
    """The client's connection to PD. `write_log` appends a line to the client's log."""

    def __init__(
        self, kernel: SimKernel, pd: PdCluster, client: Callable[[], SimContainer], write_log: Callable[[str], None]
    ) -> None:
        self.kernel = kernel
        self.pd = pd
        self._client = client
        self._write_log = write_log
        self.known_leader: str = ""
        self.has_timestamps = True
        self._lost_at: float | None = None
        self._was_killed = False
        self._orderly = False
        self._generation = 0
        self._finding_generation = -1  # generation for which a leader switch is already scheduled

    @property
    def uses_transactions(self) -> bool:
        """Whether the load uses transactions, which need timestamps."""
        return self.kernel.spec.mode == "txn"

    def find_leader(self) -> None:
        """Find the PD leader at the start of a run."""
        member = self.pd.find_leader_for(self._client())
        self.known_leader = member.name if member else ""
        self.has_timestamps = True
        self._lost_at = None
        self._generation += 1
        self._write_log(text.format_pd_switch(self.known_leader, ""))

    def refresh(self) -> None:
        """Detect the loss or replacement of the PD leader after the world has changed."""
        member = self.pd.find_leader_for(self._client())
        if member is None or member.name != self.known_leader:
            self._handle_loss()
        if member is not None and (self._lost_at is not None) and self._finding_generation != self._generation:
            self._plan_switch()

    def _handle_loss(self) -> None:
        if self._lost_at is not None:
            return
        self._generation += 1
        self._lost_at = self.kernel.now
        old = self.pd.members.get(self.known_leader)
        self._was_killed = old is None or not old.container.alive
        self._orderly = old is not None and old.serving
        if not self.uses_transactions:
            self._call_later(
                self._draw_delay(LOSS_NOTICED_S),
                lambda: self._write_log(text.format_pd_member_error(self.known_leader, not self._was_killed)),
            )
            return
        self.has_timestamps = False
        if self._was_killed:
            self._call_later(0.01, lambda: self._write_log(text.format_tso_error(self.known_leader)))
        else:
            self._call_later(3.0, lambda: self._write_log(text.format_tso_timeout()))

    def _plan_switch(self) -> None:
        now = self.kernel.now
        lost_at = self._lost_at or self.kernel.now
        self._finding_generation = self._generation
        wait = self._draw_delay(LEADER_SWITCH_S)
        if self.uses_transactions:
            if self._orderly:
                wait = self._draw_delay(ORDERLY_S)
            else:
                limits = KILLED_S if self._was_killed else FROZEN_S
                wait = max(0.2, lost_at + self._draw_delay(limits) - now)
        self._call_later(wait, self._switch_leader)

    def _switch_leader(self) -> None:
        member = self.pd.find_leader_for(self._client())
        self._finding_generation = -1
        if member is None:
            return
        waited_s = self.kernel.now - (self._lost_at or self.kernel.now)
        self._write_log(text.format_pd_switch(member.name, self.known_leader))
        self.known_leader = member.name
        self._lost_at = None
        self._generation += 1
        if not self.has_timestamps:
            if waited_s > 0.03:
                self._write_log(text.format_slow_tso(waited_s))
            with self.kernel.change():
                self.has_timestamps = True

    def _call_later(self, delay: float, action: Callable[[], None]) -> None:
        generation = self._generation

        def run_if_current() -> None:
            if generation == self._generation:
                action()

        self.kernel.call_later(delay, run_if_current)

    def _draw_delay(self, limits: tuple[float, float]) -> float:
        return self.kernel.chance("client-pd").uniform(*limits)
