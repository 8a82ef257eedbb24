"""Folds the state of the user's load tool. `workload.py` folds its output.

The intervals of all its processes form one series, so the baseline survives a restart.
"""

import msgspec

from console.model.clients.workload import SummaryCounters, Workload
from console.model.cluster import Cluster
from console.model.load_tool import LoadToolState, ToolDowntime, ToolPhase, ToolReport
from console.model.observation import Observation
from console.model.sql.error_codes import ErrorCodes, sum_error_codes
from console.util.structs import replace

from .workload import ThroughputSource, switch_source

MAX_DOWNTIMES = 200


def fold_state(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply a status report from the load tool's supervisor."""
    report = msgspec.convert(obs.data, ToolReport)
    load = cluster.workload
    if cluster.load_tool is None and load.counted_by == "client":
        load = replace(switch_source(load, ThroughputSource.CLIENT), properties={})  # drop the old client's data
    downtimes = () if cluster.load_tool is None else cluster.load_tool.downtimes
    downtimes = _update_downtimes(downtimes, report, load.pending_errors, obs.t)
    tool = LoadToolState(report.name, report.phase, report.failure, downtimes)
    return replace(cluster, load_tool=tool, workload=_update_workload(load, tool))


def _update_downtimes(
    downtimes: tuple[ToolDowntime, ...], report: ToolReport, errors: ErrorCodes, t: float
) -> tuple[ToolDowntime, ...]:
    is_down = report.phase is ToolPhase.RESTARTING
    if downtimes and downtimes[-1].ended is None:
        error_codes = sum_error_codes([downtimes[-1].error_codes, errors])
        return (*downtimes[:-1], replace(downtimes[-1], ended=None if is_down else t, error_codes=error_codes))
    if is_down and report.failure is not None:
        return (*downtimes, ToolDowntime(t, report.failure, error_codes=errors))[-MAX_DOWNTIMES:]
    return downtimes


def _update_workload(load: Workload, tool: LoadToolState) -> Workload:
    load = replace(load, pending_errors=(), skips_empty_reports=False, not_understood=0)
    if tool.phase is ToolPhase.RUNNING:
        # A new process is about to report, and its counters start at zero.
        return replace(load, last_summary=None, counters=SummaryCounters(count=0, restarts=load.counters.restarts))
    if not tool.is_on and load.counted_by == "client":
        return replace(load, finished=True)
    return load
