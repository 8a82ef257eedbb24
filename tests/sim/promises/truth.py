"""Reads the ground truth from the simulated cluster into the history, after every change."""

import math
from collections import deque
from collections.abc import Callable
from statistics import fmean

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.pd.stores import SlowStoreHold
from console.sim.physics.sql.connection import SqlConnection
from console.sim.physics.sql.errors import SqlError
from console.sim.physics.sql.server import TidbServer
from console.sim.physics.world import World

from .history import Cause, History, QuorumLoss, Request

SLOWDOWN_S = 5  # Compaction causes shorter dips every half minute, and they must open no incident.


class Truth:
    def __init__(self, world: World, history: History) -> None:
        self.world = world
        self.history = history
        self._is_present: dict[Cause, Callable[[], bool]] = {}
        self._groups_without_quorum: set[str] = set()
        self._pd_leader = world.pd.serving_leader
        world.kernel.refreshers.append(self.update)
        self._record_pd_commands()
        self._record_slow_evictions()
        self._record_slowdowns()
        self._record_proxy_refusals()

    def _record_pd_commands(self) -> None:
        """Record leader transfers and evictions, which a game master can choose."""
        pd = self.world.pd
        transfer, evict = pd.elections.transfer_leadership, pd.schedule.evict_leaders

        def transfer_and_record(*arguments, **options) -> bool:
            if pd.serving_leader is not None:
                self.add_cause("leader-transfer", "transfer", pd.serving_leader.container, None, lambda: False)
            return transfer(*arguments, **options)

        def evict_and_record(store: int) -> None:
            evict(store)
            container = self.world.stores[store].container
            self.add_cause("eviction", "eviction", container, None, lambda: store in pd.schedule.evicted_stores)

        pd.elections.transfer_leadership, pd.schedule.evict_leaders = transfer_and_record, evict_and_record

    def _record_slow_evictions(self) -> None:
        follow_scores = SlowStoreHold.follow_scores

        def follow_and_record(hold: SlowStoreHold, *arguments) -> None:
            follow_scores(hold, *arguments)
            if hold.store is not None:
                self.history.slow_evictions.setdefault(self.world.stores[hold.store].name, self.world.now)

        SlowStoreHold.follow_scores = follow_and_record

    def _record_slowdowns(self) -> None:
        """Record when host noise halves the throughput for long. A client with a target rate has spare capacity."""
        capacity = self.world.workload.capacity
        draw_factor = capacity.draw_factor
        recent = deque([1.0] * SLOWDOWN_S, maxlen=SLOWDOWN_S)

        def draw_and_record(now: float) -> float:
            factor = draw_factor(now)
            recent.append(factor)
            if self.world.spec.target is None and min(recent) < 0.5 and fmean(recent) < 0.6:
                self.history.slowdowns.append(now)
            return factor

        capacity.draw_factor = draw_and_record

    def _record_proxy_refusals(self) -> None:
        balancer = self.world.sql.balancer
        route = balancer.route

        def route_and_record() -> SqlConnection:
            try:
                return route()
            except SqlError:
                if any(backend.server.is_serving for backend in balancer._backends):
                    self.history.proxy_refusals.append(self.world.now)
                raise

        balancer.route = route_and_record

    def add_cause(
        self, kind: str, effect: str, server: SimContainer, request: Request | None, is_present: Callable[[], bool]
    ) -> Cause:
        """Record a cause before it is applied. It ends with the first change after which `is_present` is false."""
        cause = Cause(kind, effect, server.service, self.world.now, request)
        self.history.causes.append(cause)
        self._is_present[cause] = is_present
        return cause

    def add_exit(self, kind: str, server: SimContainer, request: Request | None) -> Cause:
        started_at = server.started_at
        return self.add_cause(kind, "exit", server, request, lambda: server.started_at == started_at)

    def add_freeze(self, kind: str, server: SimContainer, request: Request | None) -> Cause:
        was_frozen = False

        def is_present() -> bool:
            nonlocal was_frozen
            was_frozen |= server.status == "paused"
            return server.status == "paused" if was_frozen else server.alive

        return self.add_cause(kind, "freeze", server, request, is_present)

    def list_active(self, server: SimContainer, effect: str) -> list[Cause]:
        causes = [cause for cause in self._is_present if cause.ended == math.inf]
        return [cause for cause in causes if (cause.server, cause.effect) == (server.service, effect)]

    def update(self) -> None:
        now = self.world.now
        exited = {cause.server for cause in self._is_present if cause.effect == "exit"}
        for store in self.world.stores.values():
            if not store.container.alive and store.name not in exited:  # A store exits when its disk hangs for long.
                self.add_exit("exit", store.container, None)
        for cause, is_present in list(self._is_present.items()):
            if cause.ended == math.inf and not is_present():
                cause.ended = now
            if cause.ended <= now and self._is_serving(cause.server):
                cause.recovered = now
                del self._is_present[cause]

        lost_groups = self._find_groups_without_quorum()
        for group, voters in lost_groups.items():
            if group not in self._groups_without_quorum:
                self.history.quorum_losses.append(QuorumLoss(now, group, voters))
        for loss in self.history.quorum_losses:
            if loss.group not in lost_groups:
                loss.ended = min(loss.ended, now)
        self._groups_without_quorum = set(lost_groups)
        if self.world.pd.serving_leader is not self._pd_leader:
            self._pd_leader = self.world.pd.serving_leader
            self.history.leader_changes.append(now)

    def _is_serving(self, name: str) -> bool:
        server = self.world.find_container(name).process
        if server is self.world.load:
            return True
        return server.is_serving if isinstance(server, TidbServer) else server.serving

    def _find_groups_without_quorum(self) -> dict[str, frozenset[str]]:
        world = self.world
        groups = {}
        if not any(map(world.pd.elections.has_quorum, world.pd.members.values())):
            groups["PD"] = frozenset(world.pd.members)
        for region in world.raft.regions.values():
            if not any(world.raft.can_commit(region, store) for store in region.peers):
                voters = sorted(world.stores[store].name for store in region.peers)
                groups[f"the regions on {', '.join(voters)}"] = frozenset(voters)
        return groups
