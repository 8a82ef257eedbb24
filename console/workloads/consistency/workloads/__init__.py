"""The workloads of the consistency check. See "Add a consistency workload" in `docs/internals/extending.md`."""

from console.model.consistency import Model

from .bank import BankWorkload
from .base import Workload
from .grow_only_set import SetWorkload
from .register import RegisterWorkload

WORKLOADS: dict[Model, Workload] = {
    workload.model: workload for workload in (RegisterWorkload(), SetWorkload(), BankWorkload())
}


def _map_write_functions() -> dict[str, Workload]:
    workload_by_function = {}
    for workload in WORKLOADS.values():
        for function in workload.writes:
            workload_by_function[function] = workload
    return workload_by_function


WORKLOAD_BY_WRITE_FUNCTION = _map_write_functions()


def list_workloads(*, through_sql: bool) -> list[Workload]:
    """Return the workloads that a check can run with a SQL client or with a RawKV client."""
    return [workload for workload in WORKLOADS.values() if through_sql or not workload.needs_sql]
