"""Models PD's leader balancing and eviction schedulers, and the operators that they create."""

from collections import deque
from collections.abc import Callable, Iterable
from datetime import UTC, datetime

from msgspec import Struct

from console.sim.physics.kernel.event_queue import SimTimer
from console.sim.physics.kernel.kernel import PlantedBug, SimKernel
from console.sim.physics.store.raft import Raft
from console.sim.physics.store.region import Region

from .config import PdConfig
from .stores import SLOW_STORE_SCHEDULER, PdStores, SlowStoreHold, StoreMeta

KIND_BITS = {"leader": 8, "region": 16, "admin": 2, "replica": 4, "split": 32}
STATUS_STARTED = 1  # values of PD's `OpStatus`
STATUS_SUCCESS = 2
NOT_PAUSED = 0.0  # a pause deadline that has always passed


class PdOperator(Struct):
    """A scheduling operation on one region.

    `brief` is the summary that PD prints in braces, and `step` describes the change. Timestamps are Unix seconds.
    """

    desc: str
    kind: str
    brief: str
    step: str
    region: int
    version: int
    conf_ver: int
    size: int
    created: float
    uptime: float  # PD leader uptime in seconds
    finished: float | None = None
    ok: bool = True
    leader_target: int | None = None  # for a leader transfer, the store that gets the leader

    def format_text(self) -> str:
        """Format the operator as in the default `/operators` response (tests/records/pd-api-samples)."""
        moment = format_go_time(self.created) + f" m=+{self.uptime:.9f}"
        return (
            f"{self.desc} {{{self.brief}}} (kind:{self.kind}, region:{self.region}({self.version}, {self.conf_ver}), "
            f"createAt:{moment}, startAt:{moment}, currentStep:0, size:{self.size}, "
            f"steps:[0:{{{self.step}}}], timeout:[1m0s])"
        )

    def format_record(self) -> str:
        """Format a finished operator as `/operators/records` does."""
        status = "SUCCESS" if self.ok else "CANCEL"
        moment = format_go_time(self.finished or self.created)
        return (
            f"{moment} (duration:{(self.finished or self.created) - self.created:.1f}s), {self.format_text()}, {status}"
        )

    def build_object(self) -> dict[str, object]:
        """Build the operator's JSON object for `/operators?object=true`."""
        return {
            "desc": self.desc,
            "brief": self.brief,
            "region_id": self.region,
            "region_epoch": {"conf_ver": self.conf_ver, "version": self.version},
            "kind": KIND_BITS.get(self.kind.split(",")[0], 0),
            "timeout": "1m0s",
            "status": STATUS_STARTED if self.finished is None else STATUS_SUCCESS,
        }


def format_go_time(wall: float) -> str:
    """Format a time as Go does by default."""
    moment = datetime.fromtimestamp(wall, UTC)
    return moment.strftime("%Y-%m-%d %H:%M:%S.%f").rstrip("0") + " +0000 UTC"


# The schedulers of a new v8.5.5 cluster (docs/facts/tikv.md 1.3).
DEFAULT_SCHEDULERS = (
    "balance-region-scheduler",
    "balance-leader-scheduler",
    "balance-hot-region-scheduler",
    SLOW_STORE_SCHEDULER,
    "evict-stopping-store-scheduler",
)
KNOWN_SCHEDULERS = frozenset(
    {
        *DEFAULT_SCHEDULERS,
        "evict-leader-scheduler",
        "grant-leader-scheduler",
        "shuffle-leader-scheduler",
        "shuffle-region-scheduler",
        "random-merge-scheduler",
        "scatter-range",
        "label-scheduler",
        "evict-slow-trend-scheduler",
        "grant-hot-region-scheduler",
    }
)
CHECKER_NAMES = ("replica", "rule", "merge", "split", "learner", "joint-state")
BUSY_PERIOD_S = 0.25  # interval between rounds while there are leaders to move
IDLE_PERIOD_S = 2.0
EVICTION_BATCH = 3  # batch size of evict-leader-scheduler (docs/facts/tikv.md 1.3)


class Scheduling:
    """Runs the schedulers in periodic rounds while PD has a leader, and tracks their operators."""

    def __init__(
        self,
        kernel: SimKernel,
        raft: Raft,
        stores: PdStores,
        config: PdConfig,
        get_leader_uptime: Callable[[], float | None],
    ) -> None:
        self.kernel = kernel
        self.raft = raft
        self.stores = stores
        self.config = config
        self.get_leader_uptime = get_leader_uptime  # uptime of the serving PD leader in s, or None
        # Each existing scheduler and checker, with the time until which it is paused.
        self.schedulers: dict[str, float] = dict.fromkeys(DEFAULT_SCHEDULERS, NOT_PAUSED)
        self._checkers: dict[str, float] = dict.fromkeys(CHECKER_NAMES, NOT_PAUSED)
        self.evicted_stores: set[int] = set()
        self.follower_stores: set[int] = set()  # the stores that only follower rules match
        self.slow_hold = SlowStoreHold()
        self.operators: dict[int, PdOperator] = {}  # running operators by region ID
        self.finished_operators: deque[PdOperator] = deque(maxlen=200)
        self.event_counts: dict[tuple[str, str], int] = {}  # (type, event) -> pd_schedule_operators_count
        self._timer: SimTimer = kernel.call_later(IDLE_PERIOD_S, self._run_round)

    # -- pauses and names ------------------------------------------------------------------------------------------

    def is_paused(self, name: str) -> bool:
        """Return whether a scheduler or checker is paused."""
        paused_until = self.schedulers.get(name, self._checkers.get(name, NOT_PAUSED))
        return paused_until > self.kernel.now

    def pause_scheduler(self, name: str, seconds: float) -> bool:
        """Pause a scheduler or checker for `seconds`, or resume it if `seconds` is 0.

        The name `all` selects every scheduler. Returns False if the name is unknown.
        """
        paused_until = self._checkers if name in self._checkers else self.schedulers
        names = list(self.schedulers) if name == "all" else [name]
        if any(selected not in paused_until for selected in names):
            return False
        for selected in names:
            paused_until[selected] = self.kernel.now + seconds if seconds > 0 else NOT_PAUSED
        return True

    def evict_leaders(self, store: int) -> None:
        """Add a store to evict-leader-scheduler and trigger a scheduling round."""
        self.schedulers.setdefault("evict-leader-scheduler", NOT_PAUSED)
        self.evicted_stores.add(store)
        self.wake()

    def stop_eviction(self, store: int) -> bool:
        """Remove a store from evict-leader-scheduler, and remove the scheduler if no stores remain."""
        if store not in self.evicted_stores:
            return False
        self.evicted_stores.discard(store)
        if not self.evicted_stores:
            self.schedulers.pop("evict-leader-scheduler", None)
        self.wake()
        return True

    def wake(self) -> None:
        """Run the next round soon instead of at the end of the idle period."""
        self._timer.cancel()
        self._timer = self.kernel.call_later(0.05, self._run_round)

    # -- rounds ----------------------------------------------------------------------------------------------------

    def _is_running(self, name: str) -> bool:
        return name in self.schedulers and not self.is_paused(name)

    def _run_round(self) -> None:
        moved_count = 0
        if self.get_leader_uptime() is not None and self.kernel.now >= self.stores.ready_at:
            moved_count = self._run_schedulers()
        self._timer = self.kernel.call_later(BUSY_PERIOD_S if moved_count else IDLE_PERIOD_S, self._run_round)

    def _run_schedulers(self) -> int:
        """Update the slow store detection, and return how many leader transfers were started.

        The schedulers run in order of priority, and the first one that starts a transfer ends the round.
        """
        now = self.kernel.now
        if self.config.is_enabled("halt-scheduling", now):
            return 0
        if self._is_running(SLOW_STORE_SCHEDULER):
            self.slow_hold.follow_scores(self.stores.metas, now)

        limit = int(self.config.get_number("leader-schedule-limit", now))
        free_slots = limit - sum(op.kind.startswith("leader") for op in self.operators.values())
        if free_slots <= 0:
            return 0

        for desc, store in self._list_evictions():
            started_count = self._drain_store(desc, store, min(free_slots, EVICTION_BATCH))
            if started_count:
                return started_count
        if self._is_running("shuffle-leader-scheduler") and self._shuffle_leader():
            return 1
        if self.kernel.spec.bug is PlantedBug.LEADERS_STAY_AWAY:
            return 0
        return self._balance_leaders() if self._is_running("balance-leader-scheduler") else 0

    def _shuffle_leader(self) -> bool:
        """Move the leader of a random region to a random follower."""
        region = self.kernel.chance("shuffle").choice(list(self.raft.regions.values()))
        candidates = [
            meta.id
            for meta in self._list_targets()
            if meta.id in region.peers and meta.id not in (region.reported_leader, *region.pending)
        ]
        if not candidates or region.id in self.operators:
            return False
        self.transfer_leader(region, self.kernel.chance("shuffle").choice(candidates), "shuffle-leader")
        return True

    def _list_evictions(self) -> Iterable[tuple[str, int]]:
        """Yield the operator description and store ID for each store that must give up its leaders."""
        yield from (("fix-follower-role", store_id) for store_id in sorted(self.follower_stores))
        if self._is_running("evict-stopping-store-scheduler"):
            yield from (("evict-stopping-store", meta.id) for meta in self.stores.metas.values() if meta.stopping)
        if self._is_running("evict-leader-scheduler"):
            yield from (("evict-leader", store_id) for store_id in sorted(self.evicted_stores))
        if self._is_running(SLOW_STORE_SCHEDULER) and self.slow_hold.store is not None:
            yield "evict-slow-store", self.slow_hold.store

    def _list_targets(self) -> list[StoreMeta]:
        """Return the stores that may receive leaders."""
        evicted_ids = {*self.evicted_stores, *self.follower_stores, self.slow_hold.store}
        weighted_stores = (meta for meta in self.stores.metas.values() if meta.leader_weight)
        return [meta for meta in weighted_stores if self.stores.is_available(meta) and meta.id not in evicted_ids]

    def _drain_store(self, desc: str, store: int, limit: int) -> int:
        """Move up to `limit` leaders away from a store."""
        started_count = 0
        target_ids = {meta.id for meta in self._list_targets()} - {store}
        for region in self.raft.regions.values():
            if started_count >= limit:
                break
            if region.reported_leader != store or region.id in self.operators:
                continue
            candidates = [
                store_id for store_id in region.peers if store_id in target_ids and store_id not in region.pending
            ]
            if candidates:
                least_loaded = min(candidates, key=lambda store_id: (self._count_leaders(store_id), store_id))
                self.transfer_leader(region, least_loaded, desc)
                started_count += 1
        return started_count

    def _count_leaders(self, store: int) -> int:
        """Return how many leaders a store has, including those that are being moved to it."""
        incoming_count = sum(1 for op in self.operators.values() if op.leader_target == store)
        return self.stores.leader_counts[store] + incoming_count

    def _balance_leaders(self) -> int:
        """Move one leader from the store with the most to the store with the fewest, if they differ by 2 or more."""
        targets = sorted(self._list_targets(), key=lambda meta: (self._count_leaders(meta.id), meta.id))
        if len(targets) < 2 or self._count_leaders(targets[-1].id) - self._count_leaders(targets[0].id) < 2:
            return 0
        source = targets[-1].id
        target = targets[0].id
        for region in self.raft.regions.values():
            can_move = region.reported_leader == source and target in region.peers and target not in region.pending
            if can_move and region.id not in self.operators:
                self.transfer_leader(region, target, "balance-leader")
                return 1
        return 0

    # -- operators -------------------------------------------------------------------------------------------------

    def transfer_leader(self, region: Region, target_id: int, desc: str) -> PdOperator:
        """Start an operator that moves the region's leader."""
        source = region.reported_leader
        op = self.open_operator(
            region,
            desc,
            "leader" if desc != "admin-transfer-leader" else "leader,admin",
            f"transfer leader: store {source} to {target_id}",
            f"transfer leader from store {source} to store {target_id}",
        )
        op.leader_target = target_id
        self.raft.transfer_leader(region, target_id, lambda ok: self.close_operator(op, ok))
        return op

    def open_operator(self, region: Region, desc: str, kind: str, brief: str, step: str) -> PdOperator:
        """Create and register an operator. The caller must call `close_operator` when it ends."""
        op = PdOperator(
            desc=desc,
            kind=kind,
            brief=brief,
            step=step,
            region=region.id,
            version=region.version,
            conf_ver=region.conf_ver,
            size=region.size,
            created=self.kernel.get_wall_time(),
            uptime=self.get_leader_uptime() or 0.0,
        )
        self.operators[region.id] = op
        self._count_event(op, "create")
        return op

    def close_operator(self, op: PdOperator, ok: bool) -> None:
        """Mark an operator as finished or canceled, and move it to the history."""
        if self.operators.get(op.region) is op:
            del self.operators[op.region]
        op.finished = self.kernel.get_wall_time()
        op.ok = ok
        self.finished_operators.append(op)
        self._count_event(op, "finish" if ok else "cancel")

    def _count_event(self, op: PdOperator, event: str) -> None:
        key = (op.desc, event)
        self.event_counts[key] = self.event_counts.get(key, 0) + 1
