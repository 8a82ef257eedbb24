"""Simulates TiKV and PD panics, with realistic log output and exit codes."""

import json
from collections.abc import Sequence

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.engine.engine import SimEngine
from console.sim.physics.store.raft import Raft
from console.sim.physics.store.store import StoreNode

TIKV_PANIC_CODE = 1
GO_PANIC_CODE = 2
BACKTRACE_FRAMES = 42
SNAPSHOT_RETRIES_S = 2.0  # time from a store rejoining until the leader gives up on creating a snapshot
_SNAPSHOT_ERROR = (
    'unexpected error: Store(Other("[components/raftstore/src/store/peer_storage.rs:564]: '
    'failed to get snapshot after 5 times")), raft_id: 56, region_id: 54'
)
DAMAGED_LOG_ERROR = "[region 54] 56 log at recorded commit index [6] 912 doesn't exist, may lose data"
SYNC_ERROR = 'called `Result::unwrap()` on an `Err` value: Custom { kind: Uncategorized, error: "fdatasync" }'
_GO_PANIC = (
    "panic: runtime error: invalid memory address or nil pointer dereference",
    "[signal SIGSEGV: segmentation violation code=0x1 addr=0x18 pc=0x1f3a2c4]",
    "",
    "goroutine 412 [running]:",
    "github.com/tikv/pd/server/cluster.(*RaftCluster).checkStores(0xc000a3e000)",
    "\t/workspace/pd/server/cluster/cluster.go:1712 +0x64",
)


def panic(engine: SimEngine, container: SimContainer, message: str = _SNAPSHOT_ERROR) -> None:
    """Make a running server panic and exit. The container's restart policy applies."""
    if not container.running:
        return
    if isinstance(container.process, StoreNode):
        backtrace = "".join(f"{frame:4}: <unknown>\n" for frame in range(BACKTRACE_FRAMES))
        container.process.write_log(
            "FATAL",
            "lib.rs:481",
            message,
            backtrace=json.dumps(backtrace),
            location="raft-rs/src/raft.rs:701",
            thread_name="raftstore-1-0",
        )
        engine.end_process(container, TIKV_PANIC_CODE)
        return
    for line in _GO_PANIC:
        container.log.write(engine.kernel.get_wall_time_ns(), line, stream=2)
    engine.end_process(container, GO_PANIC_CODE)


def plant_snapshot_panic(engine: SimEngine, raft: Raft, stores: Sequence[StoreNode]) -> None:
    """Make the store with the most leaders panic whenever another store rejoins.

    A store that rejoins after such a panic does not trigger another one.
    """
    panicked_stores: set[int] = set()

    def fail_snapshot(returned_store: StoreNode) -> None:
        if returned_store.id in panicked_stores:
            panicked_stores.remove(returned_store.id)
            return
        senders = [store for store in stores if store is not returned_store and store.container.running]
        if senders and returned_store.container.running:
            sender = max(senders, key=lambda store: raft.leaders[store.id])
            panicked_stores.add(sender.id)
            panic(engine, sender.container)

    def request_snapshot(returned_store: StoreNode) -> None:
        engine.kernel.call_later(SNAPSHOT_RETRIES_S, lambda: fail_snapshot(returned_store))

    for store in stores:
        store.on_join.append(request_snapshot)
