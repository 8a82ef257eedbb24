"""The faults that damage what a store holds, or its identity."""

from __future__ import annotations

from console.model.component import Role
from console.model.fault import Fault, Param, SameAs
from console.model.vocabulary import FaultWord

_ONLY_IN_SCRATCH = "Only in a scratch lab; the revert replaces it by a fresh one."

DATA_FAULTS = (
    Fault(
        kind=FaultWord.DUPLICATE_STORE,
        family="data",
        title="Duplicate store",
        signature="PD refuses it and its process ends; the first store and the clients notice nothing",
        help="A second store claims the same address. This happens when a configuration is copied. "
        "If PD accepts the store after all, the revert removes it "
        "from PD.",
        targets=(Role.STORE,),
        failure_type="error",
        removes_target=False,
        same_as=SameAs(
            FaultWord.CRASH_LOOP,
            "PD rejects it at once and its process exits, like any store that cannot start; the first one is healthy",
            'its last line says "duplicated store address"',
            unseen=True,
        ),
    ),
    Fault(
        kind=FaultWord.CORRUPT_RECORD,
        family="data",
        title="Corrupt record",
        signature="its checksum does not match; no vantage point reads records",
        help="A canary record is damaged; no other data is. They are written anew, read back and removed on revert.",
        targets=(Role.LOAD,),
        failure_type="error",
        removes_target=False,
        same_as=SameAs(
            FaultWord.DISK_SLOW,
            "only its writer knows the correct content of a record; a damaged record points to the disk of its store",
            "the record does not match the checksum that its writer stored",
            unseen=True,
        ),
    ),
    Fault(
        kind=FaultWord.LYING_DISK,
        family="data",
        title="Lying disk",
        signature="the store dies and starts again; alone it may panic, and a majority loses acknowledged writes",
        help=f"The store loses its power, and its disk the last seconds of synced writes. {_ONLY_IN_SCRATCH}",
        targets=(Role.STORE,),
        params=(
            Param("seconds", default=5, low=0, high=30, unit="s", help="of writes that are lost; 0: an honest disk"),
        ),
        destroys_data=True,
        needs_scratch=True,
        same_as=SameAs(
            FaultWord.KILL,
            "the store dies and starts again; what it has forgotten shows only to a client that knows what it wrote",
            "the consistency check finds lost writes, or the store panics over a commit index beyond its log",
        ),
    ),
    Fault(
        kind=FaultWord.SNAPSHOTS_FULL,
        family="data",
        title="Snapshots full",
        signature="nothing until a replica needs a snapshot; then it is not made or not received, and TiKV may panic",
        help=f"The store's folder of snapshots is full, and the rest of its disk is not. {_ONLY_IN_SCRATCH}",
        targets=(Role.STORE,),
        failure_type="resource",
        removes_target=False,
        destroys_data=True,
        needs_scratch=True,
        same_as=SameAs(
            FaultWord.CRASH,
            "nothing shows until a replica needs a snapshot; the store that fails to make one panics",
            'its log says "No space left on device", although PD reports free space',
            unseen=True,
        ),
    ),
    Fault(
        kind=FaultWord.DAMAGED_FILE,
        family="data",
        title="Damaged file",
        signature="the store dies and starts again, and ends itself when it reads the damage",
        help=f"The store is killed, and starts with a damaged file. {_ONLY_IN_SCRATCH}",
        targets=(Role.STORE,),
        params=(
            Param(
                "table",
                default=0,
                low=0,
                high=1,
                unit="",
                help="0: the newest file of Raft's log; 1: RocksDB's largest table",
            ),
        ),
        failure_type="error",
        destroys_data=True,
        needs_scratch=True,
        same_as=SameAs(
            FaultWord.CRASH,
            "the store ends itself when it reads the damage, or finds its log shorter than its data",
            "its log names a checksum or a corruption before its last words",
        ),
    ),
)
