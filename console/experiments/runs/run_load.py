"""The load of a run on a cluster that has none: without one there is no baseline."""

from __future__ import annotations

from collections.abc import Callable

from console.cluster.own_load import has_client, is_serving_load
from console.experiments.protocol import MAX_WARM_UP_S
from console.faults.own_load import OWN_LOAD_KINDS, read_own_load
from console.model.experiment import Experiment
from console.model.fault import Refusal
from console.model.own_load import LoadRequest
from console.model.refusal_code import RefusalCode
from console.model.session_api import RefusedError
from console.session.live import Session

from .harness import RunHarness


async def needs_own_load(harness: RunHarness, experiment: Experiment) -> bool:
    """Return whether a run needs the console's own load: it has a fault of clients, or nothing else is served."""
    session = harness.session
    if not experiment.breaks or experiment.runtime.dry:
        return False
    await session.wait_until(lambda: bool(session.view().cluster.instances), MAX_WARM_UP_S)
    if has_client(session.view().cluster) or read_own_load(harness.actor.lab) is not None:
        return False
    if any(step.injects and step.kind in OWN_LOAD_KINDS for step in experiment.method):
        return True
    if experiment.consistency:  # The clients of the check are its load.
        return False
    await session.wait_until(lambda: bool(session.view().cluster.workload.intervals), MAX_WARM_UP_S)
    return not is_serving_load(session.view().cluster)


async def start_own_load(session: Session, emit: Callable[[str, str], None]) -> Refusal | None:
    """Start the load, and wait for its first second."""
    try:
        emit("load", await session.own_load.start(LoadRequest()))
    except RefusedError as error:
        return Refusal(
            RefusalCode.NO_LOAD, (f"the run requires a workload, and the built-in workload failed to start: {error}")
        )
    await session.wait_until(lambda: session.view().cluster.workload.last_summary is not None, MAX_WARM_UP_S)
    return None
