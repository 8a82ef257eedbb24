"""Models PD leader election: the etcd election, PD's lease on top of it, and each member's view of both."""

from collections.abc import Callable

from console.model.servers.election_settings import PdSettings
from console.sim.physics.kernel.event_queue import SimTimer
from console.sim.physics.kernel.kernel import SimKernel
from console.sim.physics.network.fabric import ConnectionState, Fabric

from .member import CLIENT_PORT, PEER_PORT, PdMember

# docs/facts/tikv.md 0.6, 1.4, 7.3: etcd elects a new leader 3.3s after a kill or 3.9s after a freeze. PD's lease is
# then extended, so the leader API recovers 10.7-12.9s after a kill or 10.9-12.0s after a freeze. A graceful stop takes
# 0.4-0.9s, and a resignation 0.5s.
MEASURED_SETTINGS = PdSettings()  # the times below were measured with these settings, and scale with them
ETCD_KILLED_S = (3.2, 3.6)
ETCD_FROZEN_S = (3.7, 4.0)
ETCD_QUORUM_BACK_S = (1.5, 3.9)
LEASE_KILLED_S = (10.7, 12.7)
LEASE_FROZEN_S = (10.9, 12.0)
# The successor of a leader with a hung disk can block on that member's etcd, and then has to campaign again. This
# happened in every run with TiDB (tests/sim/real_failovers.csv).
HUNG_DISK_TAKEOVER_S = 12.5
ORDERLY_CHANGE_S = (0.4, 0.9)
RESIGN_S = (0.4, 0.6)
STEP_DOWN_S = 4.9  # time until a leader without quorum steps down (docs/facts/tikv.md 2.3)
VIEW_UPDATE_S = (0.05, 0.2)  # two members briefly claim leadership after an unpause (docs/facts/tikv.md 2.3)
ETCD_LOSS_NOTICED_S = (3.0, 4.0)  # how long a member takes to notice that it has no etcd leader


class Elections:
    """Elects the etcd leader and the PD leader. The `on_leader` callbacks receive each new PD leader.

    `etcd_leader`, `leader` and `term` are the actual state. Each `PdMember` has attributes with the same names, which
    are its *view*: what it believes, which can lag behind. So `member.leader == member.name` means that a member
    considers itself the PD leader. A failed PD leader remains `leader`, with `lost_at` set, until its lease expires.
    """

    def __init__(self, kernel: SimKernel, fabric: Fabric, members: dict[str, PdMember]) -> None:
        self.kernel = kernel
        self.fabric = fabric
        self.members = members
        self.etcd_leader: str | None = None
        self.leader: str | None = None
        self.term = 2
        self.lost_at: float | None = None  # when the current PD leader became unavailable
        self.lost_while_frozen = False
        self.on_leader: list[Callable[[PdMember], None]] = []
        self._step_down_s = STEP_DOWN_S * (kernel.spec.pd.lease_s / MEASURED_SETTINGS.lease_s)
        self._etcd_generation = 0  # the etcd leader's process generation when elected, to detect a restart
        self._etcd_timer: SimTimer | None = None
        self._lease_timer: SimTimer | None = None  # the pending PD leader election
        self._view_timers: dict[str, SimTimer] = {}  # by member: it learns of the current leaders
        self._loss_timers: dict[str, SimTimer] = {}  # by member: it notices that the etcd leader is unreachable

    # -- queries -----------------------------------------------------------------------------------------------------

    def is_linked(self, a: PdMember, b: PdMember) -> bool:
        """Return whether two members are both serving and can exchange etcd messages."""
        if not a.serving or not b.serving:
            return False
        if a.hung_since is not None or b.hung_since is not None:  # a blocked write also blocks etcd's messages
            return False
        return a is b or self.fabric.is_connected_both_ways(a.container, b.container, PEER_PORT)

    def has_quorum(self, member: PdMember) -> bool:
        """Return whether the member can reach a majority, counting itself."""
        reachable_count = sum(self.is_linked(member, other_member) for other_member in self.members.values())
        return reachable_count * 2 > len(self.members)

    def list_candidates(self) -> list[PdMember]:
        """List the members that have quorum and could become the etcd leader."""
        return [member for member in self.members.values() if self.has_quorum(member)]

    @property
    def serving_leader(self) -> PdMember | None:
        if self.leader is None:
            return None
        member = self.members[self.leader]
        return member if member.serving and member.leader == member.name else None

    def _draw_delay(self, limits: tuple[float, float]) -> float:
        return self.kernel.chance("pd").uniform(*limits)

    def _draw_etcd_delay(self, limits: tuple[float, float]) -> float:
        return self._draw_delay(limits) * (self.kernel.spec.pd.election_s / MEASURED_SETTINGS.election_s)

    def _draw_failover_delay(self, limits: tuple[float, float]) -> float:
        return self._draw_delay(limits) * (self.kernel.spec.pd.min_failover_s / MEASURED_SETTINGS.min_failover_s)

    def _find_etcd_leader(self) -> PdMember | None:
        """Return the etcd leader, or None if it has restarted or lost quorum."""
        member = self.members.get(self.etcd_leader or "")
        if member is None or member.generation != self._etcd_generation or not self.has_quorum(member):
            return None
        return member

    # -- watching ----------------------------------------------------------------------------------------------------

    def refresh(self) -> None:
        """Reevaluate both leaders and each member's view of them after the world has changed."""
        self._watch_etcd_leader()
        self._watch_pd_leader()
        for member in self.members.values():
            self._watch_member_view(member)

    def _watch_etcd_leader(self) -> None:
        """Start an etcd election if there is no working leader, or cancel it if the leader has recovered."""
        if self._find_etcd_leader() is not None:
            self._etcd_timer = _cancel_timer(self._etcd_timer)
            return
        if self._etcd_timer is not None:
            return

        old_leader = self.members.get(self.etcd_leader or "")
        if old_leader is not None:
            limits = ETCD_FROZEN_S if old_leader.container.alive else ETCD_KILLED_S
        elif self.list_candidates():
            limits = ETCD_QUORUM_BACK_S
        else:
            return
        self._etcd_timer = self.kernel.call_later(self._draw_etcd_delay(limits), self._elect_etcd_leader)

    def _elect_etcd_leader(self) -> None:
        self._etcd_timer = None
        candidates = self.list_candidates()
        with self.kernel.change():
            if not candidates:
                self.etcd_leader = None
                return
            self.term += 1
            self._set_etcd_leader(self.kernel.chance("pd").choice(candidates))
            for member in candidates:
                self._update_view(member)

    def _set_etcd_leader(self, member: PdMember) -> None:
        self.etcd_leader = member.name
        self._etcd_generation = member.generation

    def _watch_pd_leader(self) -> None:
        """Schedule a PD leader election if one is needed.

        If no member holds the leader lease, the election follows shortly. If the holder has stopped serving or lost
        quorum, the election waits for its lease to expire.
        """
        if self.leader is None:
            if self._lease_timer is None and self._find_etcd_leader() is not None:
                self._lease_timer = self.kernel.call_later(self._draw_delay(ORDERLY_CHANGE_S), self._elect_pd_leader)
            return
        holder = self.members[self.leader]
        if holder.serving and self.has_quorum(holder) and holder.leader == holder.name:
            self._keep_or_resign(holder)
        elif self.lost_at is None:
            self.lost_at = self.kernel.now
            self.lost_while_frozen = holder.container.alive
            wait = self._draw_failover_delay(LEASE_FROZEN_S if self.lost_while_frozen else LEASE_KILLED_S)
            if holder.hung_since is not None and self.kernel.spec.tidb:
                wait += HUNG_DISK_TAKEOVER_S
            self._lease_timer = self.kernel.call_later(wait, self._elect_pd_leader)
            if holder.serving:
                self.kernel.call_later(self._step_down_s, lambda: self._step_down(holder))

    def _keep_or_resign(self, holder: PdMember) -> None:
        """Cancel the failover if the PD leader has recovered before its lease expired.

        The leader still resigns if another member has become the etcd leader in the meantime.
        """
        if self.lost_at is None:
            return
        self.lost_at = None
        self._lease_timer = _cancel_timer(self._lease_timer)
        if self.etcd_leader != holder.name:  # the PD leader must also be the etcd leader, so it resigns
            self._lease_timer = self.kernel.call_later(self._draw_delay(ORDERLY_CHANGE_S), self._elect_pd_leader)
            self.kernel.call_later(self._draw_delay(VIEW_UPDATE_S), lambda: self._step_down(holder, always=True))

    def _step_down(self, holder: PdMember, always: bool = False) -> None:
        if not holder.serving or holder.leader != holder.name:
            return
        if always or self._is_still_without_quorum(holder):
            with self.kernel.change():
                holder.leader = None

    def _is_still_without_quorum(self, holder: PdMember) -> bool:
        return self.lost_at is not None and not self.has_quorum(holder)

    def _elect_pd_leader(self) -> None:
        self._lease_timer = None
        etcd_leader = self._find_etcd_leader()
        if etcd_leader is not None:
            self.install_leader(etcd_leader)
            return
        with self.kernel.change():
            self.leader = None
            self.lost_at = None

    def install_leader(self, member: PdMember) -> None:
        self._lease_timer = _cancel_timer(self._lease_timer)
        with self.kernel.change():
            self._set_etcd_leader(member)
            self.leader = member.name
            self.lost_at = None
            for other_member in self.members.values():
                if self.is_linked(member, other_member):
                    self._update_view(other_member)
            for hook in self.on_leader:
                hook(member)
        member.write_log("INFO", 'server.go:1728] ["PD leader is ready to serve"] [leader-name=' + member.name)

    # -- leader transfer ---------------------------------------------------------------------------------------------

    def transfer_leadership(self, target_name: str | None = None, wait: tuple[float, float] = RESIGN_S) -> bool:
        """Transfer leadership to `target_name`, or to a random eligible member.

        Returns False if no member is eligible.
        """
        old_leader = self.leader
        candidates = [member for member in self.list_candidates() if member.name != old_leader]
        if target_name is not None:
            candidates = [member for member in candidates if member.name == target_name]
        if not candidates:
            return False
        successor = self.kernel.chance("pd").choice(candidates)
        with self.kernel.change():
            self.term += 1
            self._set_etcd_leader(successor)
            if old_leader is not None:
                self.members[old_leader].leader = None
            self.leader = None
            self.lost_at = None
            self._lease_timer = _cancel_timer(self._lease_timer)
            self._lease_timer = self.kernel.call_later(self._draw_delay(wait), self._elect_pd_leader)
        return True

    # -- member views ------------------------------------------------------------------------------------------------

    def _update_view(self, member: PdMember) -> None:
        member.term = self.term
        member.etcd_leader = self.etcd_leader
        if self.leader is not None and self.lost_at is None:
            member.leader = self.leader

    def _is_view_stale(self, member: PdMember) -> bool:
        if member.term != self.term or member.etcd_leader != self.etcd_leader:
            return True
        has_pd_leader = self.leader is not None and self.lost_at is None
        return has_pd_leader and member.leader != self.leader

    def _watch_member_view(self, member: PdMember) -> None:
        """Schedule an update of which leaders this member believes to be current.

        A member takes several seconds to notice that the etcd leader is unreachable.
        """
        if not member.serving:
            return
        etcd_leader = self._find_etcd_leader()
        if etcd_leader is not None and self.is_linked(member, etcd_leader):
            _cancel_timer(self._loss_timers.pop(member.name, None))
            if self._is_view_stale(member) and member.name not in self._view_timers:
                self._view_timers[member.name] = self.kernel.call_later(
                    self._draw_delay(VIEW_UPDATE_S), lambda: self._refresh_view(member)
                )
        elif member.etcd_leader is not None and member.name not in self._loss_timers:
            self._loss_timers[member.name] = self.kernel.call_later(
                self._draw_etcd_delay(ETCD_LOSS_NOTICED_S), lambda: self._forget_etcd_leader(member)
            )

    def _refresh_view(self, member: PdMember) -> None:
        self._view_timers.pop(member.name, None)
        etcd_leader = self._find_etcd_leader()
        if member.serving and etcd_leader is not None and self.is_linked(member, etcd_leader):
            with self.kernel.change():
                self._update_view(member)
                member.knows_regions = True

    def _forget_etcd_leader(self, member: PdMember) -> None:
        self._loss_timers.pop(member.name, None)
        # A member with a hung disk never notices that the etcd leader is gone (docs/facts/tikv.md 3.5).
        if member.serving and member.hung_since is None and not self.has_quorum(member):
            with self.kernel.change():
                member.etcd_leader = None
            self.kernel.call_later(self._step_down_s, lambda: self._forget_pd_leader(member))

    def _forget_pd_leader(self, member: PdMember) -> None:
        """Clear the PD leader on a member without quorum, so `/leader` returns null (docs/facts/tikv.md 5.2 row 36)."""
        if member.serving and member.etcd_leader is None and member.leader is not None:
            with self.kernel.change():
                member.leader = None


def check_member_connection(fabric: Fabric, a: PdMember, b: PdMember) -> ConnectionState:
    """Return the state of one member's HTTP connection to another."""
    if a is b:
        return ConnectionState.OK
    return fabric.check_connection(a.container, b.container, CLIENT_PORT)


def _cancel_timer(timer: SimTimer | None) -> SimTimer | None:
    """Cancel the timer if there is one. Returns None so that the caller can clear its reference."""
    if timer is not None:
        timer.cancel()
    return None
