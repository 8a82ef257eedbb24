"""Provides a workload for a run on an idle cluster, because a baseline cannot be measured without one."""

from collections.abc import Awaitable, Callable

from console.experiments.phases.baseline_phase import MAX_WARM_UP_S
from console.faults.cross_platform.builtin_load import BUILTIN_LOAD_KINDS, read_builtin_load
from console.model.clients.builtin_load import LoadRequest
from console.model.cluster import Cluster
from console.model.experiment import Experiment
from console.model.fault import Refusal
from console.model.injections.refusal_code import RefusalCode
from console.model.session.session_api import RefusedError
from console.monitor.impact.thresholds import STEADY_S
from console.monitor.state.client_metrics.builtin_load import has_client, is_serving_load
from console.session.clients.load_tool_controller import LoadToolError
from console.session.live import Session

from .client_use import start_load_tool
from .harness import RunHarness


async def needs_builtin_load(harness: RunHarness, experiment: Experiment) -> bool:
    """Return whether to start the built-in workload: a fault targets it, or the cluster has no other traffic."""
    session = harness.session
    if not experiment.breaks or experiment.runtime.dry:
        return False
    await session.wait_until(lambda: bool(session.view().cluster.instances), MAX_WARM_UP_S)
    if has_client(session.view().cluster) or read_builtin_load(harness.actor.lab) is not None:
        return False
    if any(step.injects and step.kind in BUILTIN_LOAD_KINDS for step in experiment.method):
        return True
    if experiment.consistency:  # The check's clients provide the load.
        return False
    await session.wait_until(lambda: _has_seen_traffic(session.view().cluster), MAX_WARM_UP_S)
    return not is_serving_load(session.view().cluster)


def _has_seen_traffic(cluster: Cluster) -> bool:
    """Return whether the servers' counters cover enough time to distinguish a client from a burst of queries."""
    workload = cluster.workload
    min_seconds = STEADY_S / 2 if workload.by_sql else 0.0
    return sum(interval.seconds for interval in workload.intervals) > min_seconds


async def run_with_load_tool(
    harness: RunHarness,
    experiment: Experiment,
    run: Callable[[], Awaitable[object]],
    emit: Callable[[str, str], None],
) -> Refusal | None:
    """Call `run` while keeping the user's load tool running. Return a refusal if the run cannot start."""
    tool = harness.session.load_tool
    assert tool is not None
    for step in experiment.method:
        if step.injects and step.kind in BUILTIN_LOAD_KINDS:
            return Refusal(RefusalCode.NO_LOAD, f"{step.kind} cannot control {tool.command.name}; run without --load")
    tool.repeats = True
    try:
        try:
            await start_load_tool(harness, emit)
        except LoadToolError as error:
            return Refusal(RefusalCode.NO_LOAD, str(error))
        emit("load", tool.command.shareable)
        await run()
    finally:
        tool.repeats = False
    return None


async def start_builtin_load(session: Session, emit: Callable[[str, str], None]) -> Refusal | None:
    """Start the built-in workload and wait for its first report. Return a refusal if it fails to start."""
    try:
        emit("load", await session.builtin_load.start(LoadRequest()))
    except RefusedError as error:
        return Refusal(
            RefusalCode.NO_LOAD, (f"the run requires a workload, and the built-in workload failed to start: {error}")
        )
    await session.wait_until(lambda: session.view().cluster.workload.last_summary is not None, MAX_WARM_UP_S)
    return None
