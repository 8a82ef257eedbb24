"""Control plane faults, which change the PD leader, scheduling or store membership."""

from console.model.component import Role
from console.model.fault import Fault, Param, SameAs
from console.model.health.component_status import ComponentStatus
from console.model.vocabulary import FaultType

CONTROL_PLANE_FAULTS = (
    Fault(
        kind=FaultType.LEADER_TRANSFER,
        family="control plane",
        title="PD leader transfer",
        signature="new leader within 1s; all stores briefly show Disconnected; no client impact",
        help="Transfers PD leadership to another member; revert transfers it back.",
        targets=(Role.PD,),
        failure_type="error",
        removes_target=False,
        status=ComponentStatus("resigned"),
    ),
    Fault(
        kind=FaultType.EVICTION,
        family="control plane",
        title="Leader eviction",
        signature="new scheduler listed; the store's leader count drops to 0 in seconds; process healthy",
        help="Evicts all region leaders from the store; revert removes the scheduler.",
        targets=(Role.STORE,),
        failure_type="resource",
        removes_target=False,
        status=ComponentStatus("drained"),
    ),
    Fault(
        kind=FaultType.SCHEDULING_STOPPED,
        family="control plane",
        title="Scheduling stopped",
        signature="no operators despite uneven scores; no other symptom until a replica needs repair",
        help=(
            "PD stops moving leaders and replicas. Its scheduling limits are set to 0 with a TTL; revert restores"
            " them immediately."
        ),
        targets=(Role.PD,),
        failure_type="resource",
        removes_target=False,
        is_pd_wide=True,
    ),
    Fault(
        kind=FaultType.STORE_LIMIT,
        family="control plane",
        title="Store limit",
        signature="very slow replica movement on this store; no other symptom",
        help="Throttles replica movement; revert restores the original limits.",
        targets=(Role.STORE,),
        params=(
            Param(
                "rate", default=0.1, low=0.01, high=1000, unit="peers/min", help="add-peer and remove-peer rate limit"
            ),
        ),
        failure_type="resource",
        removes_target=False,
        status=ComponentStatus("limited"),
        is_latent=True,
    ),
    *(
        Fault(
            kind=word,
            family="control plane",
            title=title,
            signature=f"new scheduler listed; {signs}",
            help=f"{about} Can run alongside other faults. Revert removes the scheduler.",
            targets=(Role.PD,),
            is_background=True,
            is_pd_wide=True,
            failure_type="error",
            removes_target=False,
            default_duration_s=60,
        )
        for word, title, signs, about in (
            (
                FaultType.SHUFFLE_LEADER,
                "Shuffle leaders",
                "constant leader transfers; clients are redirected, which raises latency",
                "PD moves leaders at random.",
            ),
            (
                FaultType.SHUFFLE_REGION,
                "Shuffle regions",
                "replicas move, if there are more stores than replicas",
                "PD moves replicas at random.",
            ),
            (
                FaultType.RANDOM_MERGE,
                "Random merges",
                "region count drops and stays lower after revert; PD skips hot regions",
                "PD merges adjacent regions at random. They stay merged until they are large enough to split.",
            ),
        )
    ),
    Fault(
        kind=FaultType.PLACEMENT_CONFLICT,
        family="control plane",
        title="Placement conflict",
        signature="PD reports miss-peer regions while all stores are up; no client impact",
        help=(
            "Adds an unsatisfiable placement rule. Refused if a store could take the replica, because PD would "
            "copy data. Revert removes the rule."
        ),
        targets=(Role.PD,),
        failure_type="error",
        removes_target=False,
        is_pd_wide=True,
    ),
    Fault(
        kind=FaultType.MISSING_LABEL,
        family="control plane",
        title="Missing label",
        signature="label missing from the PD store list; no other symptom until a rule requires it",
        help=(
            "Removes a store label. Refused if a rule requires the label and another store could take the "
            "replicas. Restored on revert."
        ),
        targets=(Role.STORE,),
        failure_type="error",
        removes_target=False,
        same_as=SameAs(
            FaultType.PLACEMENT_CONFLICT,
            "PD uses the remaining labels; only placement rules that require this label are affected",
            "the store's labels in PD differ from its startup labels",
            unseen=True,
        ),
    ),
    Fault(
        kind=FaultType.SCALE_OUT,
        family="control plane",
        title="Scale out and in",
        signature="PD lists a new store and copies replicas to it; on revert it is Offline until drained",
        help=(
            "Adds a new store and removes it on revert. PD assigns it replicas but few leaders. Revert drains the"
            " store, then removes its data and tombstone."
        ),
        targets=(Role.STORE,),
        failure_type="resource",
        removes_target=False,
        default_duration_s=60,
        same_as=SameAs(
            FaultType.PLANNED,
            "a graceful scale-out or scale-in appears on the map but opens no incident",
            "PD lists a new store and later reports it as Offline while it drains",
            unseen=True,
        ),
    ),
)
