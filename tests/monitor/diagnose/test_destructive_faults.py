"""Test the diagnoses of the faults that destroy data, in the simulator."""

import pytest

from console.model.incidents.correct_diagnosis import is_correct_diagnosis
from console.model.vocabulary import FaultType
from console.monitor.diagnose.pipeline import DiagnosisPipeline
from console.sim.evaluate.flight import WARMUP_S
from console.sim.evaluate.simulated_observer import SimObserver
from console.sim.evaluate.staged_faults import ACT_BY_NAME
from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.physics.world import World

FULL_SEVERITY = 1.0


@pytest.mark.thorough
@pytest.mark.parametrize("kind", [FaultType.LYING_DISK, FaultType.SNAPSHOTS_FULL, FaultType.DAMAGED_FILE])
def test_destructive_fault_is_diagnosed_at_its_store(kind: FaultType) -> None:
    world = World(ClusterSpec(seed=1, stores=3, regions=12))
    pipeline = DiagnosisPipeline()
    world.advance(WARMUP_S)
    SimObserver(world, pipeline.feed, style="session")
    world.advance(world.now + 10)
    target = world.find_container("tikv1")

    undo = ACT_BY_NAME[kind](world, [target], FULL_SEVERITY)
    if kind is FaultType.SNAPSHOTS_FULL:
        # This fault has no effect until another store restarts.
        world.advance(world.now + 5)
        assert not pipeline.diagnosed
        ACT_BY_NAME[FaultType.RESTART](world, [world.find_container("tikv2")], FULL_SEVERITY)
    world.advance(world.now + 25)

    diagnosed_faults = [
        diagnosed.diagnosis.fault for diagnosed in pipeline.diagnosed if diagnosed.diagnosis.component == "tikv1"
    ]
    # The fault catalog also accepts an equivalent diagnosis for a fault that looks like another type.
    assert any(is_correct_diagnosis(fault, kind) for fault in diagnosed_faults), diagnosed_faults

    undo()
    world.advance(world.now + 5)
    assert target.running
