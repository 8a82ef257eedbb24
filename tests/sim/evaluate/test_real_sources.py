"""Test that the simulated observer and the real sources produce matching observations and diagnoses.

Both watch the same simulator: `SimObserver` reads its state directly, and a real session polls it over sockets.
"""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Iterable
from pathlib import Path

import pytest

from console.model.cluster import Cluster
from console.model.observation import CONSOLE, LAB, Observation, Reach
from console.model.servers.regions import REGION_LIST_KIND
from console.monitor.diagnose.pipeline import DiagnosisPipeline
from console.monitor.observe.record import read_record
from console.session.factory import open_session
from console.session.options import Options
from console.sim.evaluate.simulated_observer import SimObserver
from console.sim.evaluate.staged_faults import ACT_BY_NAME
from console.sim.server import SimServer

FULL_SEVERITY = 1.0
pytestmark = pytest.mark.thorough

TARGET = "tikv1"
DEADLINE_S = 120
MIN_OBSERVED_S = 20  # by then every endpoint has been polled
KERNEL_FIELDS = {"path_ms", "resent"}  # not every system measures them
ROUND_FIELDS_OF_A_STALL = {"stalled", "waited_s"}  # only in a round of read probes with an unanswered read
UNCOMPARED_KINDS = ("tcp", REGION_LIST_KIND)  # the list of regions is for the map, and no detector reads it
Shapes = dict[tuple[str, str], set[str]]


def list_shapes(stream: Iterable[Observation]) -> Shapes:
    """Return the fields of successful responses, by source type and observation kind."""
    shapes: Shapes = defaultdict(set)
    for obs in stream:
        data = obs.data[0] if isinstance(obs.data, list) and obs.data else obs.data
        is_from_cluster = obs.src not in (CONSOLE, LAB)
        is_successful = isinstance(data, dict) and "error" not in data
        if not is_from_cluster or not is_successful or obs.kind in UNCOMPARED_KINDS:
            continue

        source_type = obs.src.rstrip("0123456789")  # "tikv" for tikv1
        kind = "stats" if obs.kind.startswith("stats/") else obs.kind
        fields = set(data) - KERNEL_FIELDS
        if kind == "metrics":
            fields = set()  # A series exists only after its first event, so the names depend on timing.
        elif kind == "round":
            fields -= ROUND_FIELDS_OF_A_STALL
        shapes[source_type, kind] |= fields
    return dict(shapes)


def evaluate(stream: Iterable[Observation]) -> tuple[Reach, set[str]]:
    """Return the target's last probe result and the faults diagnosed on it."""
    pipeline = DiagnosisPipeline()
    for obs in stream:
        pipeline.feed(obs)
    faults = {j.diagnosis.fault for j in pipeline.diagnosed if j.incident.component == TARGET}
    return pipeline.cluster.get_port_probe(TARGET).reach, faults


@pytest.mark.longest
@pytest.mark.parametrize(("fault", "reach"), [("kill", Reach.REFUSED), ("pause", Reach.SILENT)])
async def test_simulated_observer_matches_real_sources(tmp_path: Path, fault: str, reach: Reach) -> None:
    simulated: list[Observation] = []
    with SimServer() as sim:
        sim.call(lambda world: SimObserver(world, simulated.append, stalls=False))
        session = await open_session(Options(home=tmp_path, address=sim.addresses.docker_host))

        async def wait_until(is_seen: Callable[[], bool]) -> None:
            async with asyncio.timeout(DEADLINE_S):
                while not is_seen():  # noqa: ASYNC110 - a stream has no event
                    await asyncio.sleep(0.5)

        def has_all_sources(cluster: Cluster) -> bool:
            has_metrics = all(s.metrics and cluster.instances[n].stats for n, s in cluster.stores.items())
            return cluster.t > MIN_OBSERVED_S and has_metrics and "rules" in cluster.config

        def both_see_the_fault() -> bool:
            simulated_reach, _ = evaluate(simulated)
            real_reach = session.view().cluster.get_port_probe(TARGET).reach
            return simulated_reach is reach and real_reach is reach

        try:
            await session.start()
            await wait_until(lambda: has_all_sources(session.view().cluster))

            sim.call(lambda world: ACT_BY_NAME[fault](world, [world.find_container(TARGET)], FULL_SEVERITY))
            await wait_until(both_see_the_fault)
        finally:
            await session.close("over")

    real = list(read_record(session.resources.recording.path).observations)
    assert list_shapes(simulated) == list_shapes(real)
    assert evaluate(simulated) == evaluate(real) == (reach, {fault})
