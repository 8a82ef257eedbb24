"""The faults of the clients."""

from __future__ import annotations

from console.model.component import Role
from console.model.fault import Fault, Param
from console.model.health.component_status import FROZEN, ComponentStatus
from console.model.vocabulary import FaultWord

WORKLOAD_FAULTS = (
    Fault(
        kind=FaultWord.OVERLOAD,
        family="workload",
        title="Overload",
        signature="offered load up, latency with it, CPU high on every store alike; no store is at fault",
        help="A second client adds load; it is removed on revert.",
        targets=(Role.LOAD,),
        params=(
            Param("threads", default=128, low=1, high=2048, unit="threads", help="of the second client"),
            Param(
                "rate",
                default=0,
                low=0,
                high=1_000_000,
                unit="ops/s",
                help="of the second client, all threads together; 0: as fast as it goes",
            ),
        ),
        failure_type="resource",
        removes_target=False,
        status=ComponentStatus("overloaded"),
    ),
    Fault(
        kind=FaultWord.HOT_KEYS,
        family="workload",
        title="Hot keys",
        signature="one store far busier than the rest, one region on top of PD's query list; stops with the client",
        help="A second client hammers one key; removed on revert.",
        targets=(Role.LOAD,),
        params=(Param("threads", default=64, low=1, high=2048, unit="threads", help="of the second client"),),
        failure_type="resource",
        removes_target=False,
        status=ComponentStatus("hot region"),
    ),
    Fault(
        kind=FaultWord.CLIENT_PAUSED,
        family="workload",
        title="Client paused",
        signature="no new lines from the client while every store and PD member is well",
        help="The client is frozen; the cluster is not. Resumed on revert.",
        targets=(Role.LOAD,),
        failure_type="resource",
        removes_target=False,
        status=FROZEN,
    ),
)
