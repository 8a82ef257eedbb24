"""The faults that change PD's leader, its scheduling or its list of stores."""

from __future__ import annotations

from console.model.component import Role
from console.model.fault import Fault, Param, SameAs
from console.model.health.component_status import ComponentStatus
from console.model.vocabulary import FaultWord

CONTROL_PLANE_FAULTS = (
    Fault(
        kind=FaultWord.LEADER_TRANSFER,
        family="control plane",
        title="PD leader transfer",
        signature="a new leader within a second; every store reads Disconnected for a moment; clients notice nothing",
        help="PD's leader hands over to another member; the leadership goes back on revert.",
        targets=(Role.PD,),
        failure_type="error",
        removes_target=False,
        status=ComponentStatus("resigned"),
    ),
    Fault(
        kind=FaultWord.EVICTION,
        family="control plane",
        title="Leader eviction",
        signature="a scheduler in the list, the store's leader count to zero in seconds, its process healthy",
        help="All leaders leave the store; the scheduler is removed on revert.",
        targets=(Role.STORE,),
        failure_type="resource",
        removes_target=False,
        status=ComponentStatus("drained"),
    ),
    Fault(
        kind=FaultWord.SCHEDULING_STOPPED,
        family="control plane",
        title="Scheduling stopped",
        signature="no operators while scores differ; no other sign until a replica must be repaired",
        help="PD stops moving leaders and replicas. The zero limits expire; a revert removes them at once.",
        targets=(Role.PD,),
        failure_type="resource",
        removes_target=False,
        is_pd_wide=True,
    ),
    Fault(
        kind=FaultWord.STORE_LIMIT,
        family="control plane",
        title="Store limit",
        signature="replicas move to and from this store very slowly; no other sign",
        help="PD moves replicas very slowly; on revert the rates go back to exactly what they were.",
        targets=(Role.STORE,),
        params=(Param("rate", default=0.1, low=0.01, high=1000, unit="peers/min", help="for adding and for removing"),),
        failure_type="resource",
        removes_target=False,
        status=ComponentStatus("limited"),
    ),
    *(
        Fault(
            kind=word,
            family="control plane",
            title=title,
            signature=f"a scheduler in the list; {signs}",
            help=f"{about} It may run beneath other faults. The scheduler is removed on revert.",
            targets=(Role.PD,),
            is_background=True,
            is_pd_wide=True,
            failure_type="error",
            removes_target=False,
            default_duration_s=60,
        )
        for word, title, signs, about in (
            (
                FaultWord.SHUFFLE_LEADER,
                "Shuffle leaders",
                "leaders move all the time; clients are sent on and hardly slower",
                "PD moves leaders at random.",
            ),
            (
                FaultWord.SHUFFLE_REGION,
                "Shuffle regions",
                "replicas are copied between stores, if a store has none of a region",
                "PD moves replicas at random.",
            ),
            (
                FaultWord.RANDOM_MERGE,
                "Random merges",
                "the number of regions falls, and stays lower after the revert",
                "PD merges neighbouring regions at random. They stay merged until they are large enough to split.",
            ),
        )
    ),
    Fault(
        kind=FaultWord.PLACEMENT_CONFLICT,
        family="control plane",
        title="Placement conflict",
        signature="PD counts regions that miss a peer while every store is up; clients notice nothing",
        help="A placement rule cannot be met. Refused where a store could take the replica: "
        "PD would copy data. The rule is removed on revert.",
        targets=(Role.PD,),
        failure_type="error",
        removes_target=False,
        is_pd_wide=True,
    ),
    Fault(
        kind=FaultWord.MISSING_LABEL,
        family="control plane",
        title="Missing label",
        signature="the label is gone from PD's list of stores; no other sign until a rule asks for it",
        help="A store loses a label. Refused where a rule asks for that label and "
        "another store could take the replicas. Restored on revert.",
        targets=(Role.STORE,),
        failure_type="error",
        removes_target=False,
        same_as=SameAs(
            FaultWord.PLACEMENT_CONFLICT,
            "PD uses the other labels; only a placement rule that needs the label finds no store for a replica",
            "the store's labels in PD's list of stores are not those it was started with",
            unseen=True,
        ),
    ),
    Fault(
        kind=FaultWord.SCALE_OUT,
        family="control plane",
        title="Scale out and in",
        signature="PD lists one store more and copies replicas to it; on revert it is Offline until it is empty",
        help="A new store like the target joins, and leaves again on revert. PD gives it replicas, and few leaders. "
        "It runs until PD has moved every replica away; then its data and its tombstone are removed.",
        targets=(Role.STORE,),
        failure_type="resource",
        removes_target=False,
        default_duration_s=60,
        same_as=SameAs(
            FaultWord.PLANNED,
            "a store that joins or leaves in order is no trouble, so it gets a word on the map and opens no incident",
            "PD lists one store more, and later calls it Offline while its replicas move away",
            unseen=True,
        ),
    ),
)
