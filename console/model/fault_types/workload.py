"""Workload faults, which add client load or pause the client."""

from console.model.component import Role
from console.model.fault import Fault, Param
from console.model.health.component_status import FROZEN, ComponentStatus
from console.model.vocabulary import FaultType

WORKLOAD_FAULTS = (
    Fault(
        kind=FaultType.OVERLOAD,
        family="workload",
        title="Overload",
        signature="load and latency rise; high CPU on all stores; no single store is at fault",
        help="A second client adds load; it is removed on revert.",
        targets=(Role.LOAD,),
        params=(
            Param("threads", default=128, low=1, high=2048, unit="threads", help="extra client threads"),
            Param(
                "rate",
                default=0,
                low=0,
                high=1_000_000,
                unit="ops/s",
                help="total rate of the extra client; 0: unlimited",
            ),
        ),
        failure_type="resource",
        removes_target=False,
        status=ComponentStatus("overloaded"),
        adds_load=True,
    ),
    Fault(
        kind=FaultType.HOT_KEYS,
        family="workload",
        title="Hot keys",
        signature="one store far busier than the rest; higher latency for other clients",
        help="A second client sends all its requests to one key; revert removes it.",
        targets=(Role.LOAD,),
        params=(Param("threads", default=64, low=1, high=2048, unit="threads", help="extra client threads"),),
        failure_type="resource",
        removes_target=False,
        status=ComponentStatus("hot region"),
        adds_load=True,
    ),
    Fault(
        kind=FaultType.CLIENT_PAUSED,
        family="workload",
        title="Client paused",
        signature="no client output while all stores and PD members are healthy",
        help="Pauses the client while the cluster keeps running; revert resumes it.",
        targets=(Role.LOAD,),
        failure_type="resource",
        removes_target=False,
        status=FROZEN,
        is_hard_failure=True,
        is_shown_by_state=True,
    ),
)
