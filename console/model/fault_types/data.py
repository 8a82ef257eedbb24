"""Data faults, which corrupt a store's data or duplicate its identity."""

from console.model.component import Role
from console.model.fault import Fault, Param, SameAs
from console.model.vocabulary import FaultType

_ONLY_IN_SCRATCH = "Scratch lab only; revert recreates the lab."

DATA_FAULTS = (
    Fault(
        kind=FaultType.DUPLICATE_STORE,
        family="data",
        title="Duplicate store",
        signature="PD rejects it and it exits; no impact on the original store or clients",
        help=(
            "Starts a store with a duplicate address. Simulates a copied config file. If PD accepts the store, "
            "revert removes it from PD."
        ),
        targets=(Role.STORE,),
        failure_type="error",
        removes_target=False,
        same_as=SameAs(
            FaultType.CRASH_LOOP,
            "PD rejects it and it exits, like any store that fails to start; the original store is healthy",
            'its last line says "duplicated store address"',
            unseen=True,
        ),
    ),
    Fault(
        kind=FaultType.CORRUPT_RECORD,
        family="data",
        title="Corrupt record",
        signature="checksum mismatch; not detected, because monitoring does not read stored data",
        help=("Corrupts a canary record; other data is untouched. Revert rewrites, verifies and deletes the canaries."),
        targets=(Role.LOAD,),
        failure_type="error",
        removes_target=False,
        same_as=SameAs(
            FaultType.DISK_SLOW,
            "only the writer knows a record's correct value; a corrupt record points to the store's disk",
            "the record does not match its stored checksum",
            unseen=True,
        ),
    ),
    Fault(
        kind=FaultType.LYING_DISK,
        family="data",
        title="Lying disk",
        signature=(
            "the store restarts; one targeted store may panic; if a quorum is targeted, acknowledged writes are lost"
        ),
        help=f"Simulates a power failure that loses recently synced writes. {_ONLY_IN_SCRATCH}",
        targets=(Role.STORE,),
        params=(Param("seconds", default=5, low=0, high=30, unit="s", help="window of lost writes; 0: none lost"),),
        destroys_data=True,
        needs_scratch=True,
        same_as=SameAs(
            FaultType.KILL,
            "the store restarts; only a client that tracks its writes can detect the loss",
            "the consistency check finds lost writes, or the store panics on an out-of-range commit index",
        ),
    ),
    Fault(
        kind=FaultType.SNAPSHOTS_FULL,
        family="data",
        title="Snapshots full",
        signature="none until a replica needs a snapshot; then generating or receiving it fails, and TiKV may panic",
        help=f"Fills only the store's snapshot directory. {_ONLY_IN_SCRATCH}",
        targets=(Role.STORE,),
        failure_type="resource",
        removes_target=False,
        destroys_data=True,
        needs_scratch=True,
        same_as=SameAs(
            FaultType.CRASH,
            "no symptoms until a replica needs a snapshot; the store that fails to generate it panics",
            'its log says "No space left on device", although PD reports free space',
            unseen=True,
        ),
    ),
    Fault(
        kind=FaultType.DAMAGED_FILE,
        family="data",
        title="Corrupt file",
        signature="the store restarts, then exits when it reads the corrupt data",
        help=f"Kills the store and restarts it with a corrupt file. {_ONLY_IN_SCRATCH}",
        targets=(Role.STORE,),
        params=(
            Param(
                "table",
                default=0,
                low=0,
                high=1,
                unit="",
                help="0: newest Raft log file; 1: largest RocksDB SST file",
            ),
        ),
        failure_type="error",
        destroys_data=True,
        needs_scratch=True,
        same_as=SameAs(
            FaultType.CRASH,
            "the store exits when it reads the corrupt data or finds a truncated Raft log",
            "it logs a checksum or corruption error before exiting",
        ),
    ),
)
