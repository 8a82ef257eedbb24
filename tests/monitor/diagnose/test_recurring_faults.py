"""Test that a diagnosis is right at every moment of a fault, and not only at its end."""

import pytest

from console.model.incidents.diagnosis import Diagnosis
from console.model.observation import Observation
from console.model.vocabulary import FaultType
from console.monitor.diagnose.confidence import SURE_CONFIDENCE
from console.monitor.diagnose.pipeline import DiagnosisPipeline
from console.sim.evaluate.flight import WARMUP_S
from console.sim.evaluate.simulated_observer import SimObserver
from console.sim.evaluate.staged_faults import ACT_BY_NAME
from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.physics.world import World
from console.util.structs import replace

pytestmark = pytest.mark.thorough
QUIET_S = 30.0


class Simulation:
    def __init__(self, seed: int = 1, *, has_tcp_statistics: bool = True, blind: bool = False) -> None:
        self._has_tcp_statistics = has_tcp_statistics
        self.pipeline = DiagnosisPipeline(blind=blind)
        self._diagnoses: list[Diagnosis] = []
        self._world = World(ClusterSpec(seed=seed, stores=3, regions=12, target=3000))
        self._world.advance(WARMUP_S)
        self._observer = SimObserver(self._world, self._feed)
        self._world.advance(self._world.now + QUIET_S)

    def _feed(self, obs: Observation) -> None:
        if obs.kind == "direct" and not self._has_tcp_statistics:
            obs = replace(obs, data={k: v for k, v in obs.data.items() if k not in ("resent", "path_ms")})
        if self.pipeline.feed(obs):
            self._diagnoses += [j.diagnosis for j in self.pipeline.diagnosed if not j.diagnosis.is_over]

    def inject(self, fault: str, target: str | None, seconds: float, severity: float = 1.0) -> list[Diagnosis]:
        """Stage a fault, and return every diagnosis of its target while it lasts."""
        self._diagnoses = []
        self._observer.note_input()
        targets = [c for c in self._world.engine.containers.values() if c.service == target]
        ACT_BY_NAME[fault](self._world, targets, severity)
        self._world.advance(self._world.now + seconds)
        return [diagnosis for diagnosis in self._diagnoses if diagnosis.component == target]


@pytest.mark.parametrize("fault", ["stop", "kill", "pause"])
def test_failed_pd_leader_is_never_described_as_follower(fault: str) -> None:
    simulation = Simulation()
    diagnoses = simulation.inject(fault, simulation.pipeline.cluster.leader, seconds=20)
    assert not [diagnosis.narrative for diagnosis in diagnoses if "follower" in diagnosis.narrative]
    assert f"{simulation.pipeline.cluster.leader} took over" in diagnoses[-1].narrative


def test_failover_to_previous_leader_is_described_as_takeover() -> None:
    """With this seed, the first leader wins the election after its successor stops."""
    simulation = Simulation(seed=3)
    first_leader = simulation.pipeline.cluster.leader
    simulation.inject("leader-transfer", first_leader, seconds=20)
    diagnoses = simulation.inject("stop", simulation.pipeline.cluster.leader, seconds=12)
    assert simulation.pipeline.cluster.leader == first_leader
    assert f"{first_leader} took over" in diagnoses[-1].narrative


def test_member_stopped_long_after_transfer_is_described_as_follower() -> None:
    simulation = Simulation()
    first_leader = simulation.pipeline.cluster.leader
    simulation.inject("leader-transfer", first_leader, seconds=20)
    diagnoses = simulation.inject("stop", first_leader, seconds=8)
    assert f"{first_leader} is a follower" in diagnoses[-1].narrative


def test_crash_loop_is_diagnosed_by_its_exits_and_not_by_its_port() -> None:
    """The simulated crash loop kills the store 5 times, 4s apart."""
    diagnoses = Simulation().inject("crash-loop", "tikv1", seconds=20)

    narratives = [diagnosis.narrative for diagnosis in diagnoses if diagnosis.fault == FaultType.CRASH_LOOP]
    assert "That happened 5 times." in narratives[-1]
    assert not [text for text in narratives if "refuse" in text]


@pytest.mark.parametrize(("seed", "severity"), [(2, 1.0), (1, 0.5)])
def test_packet_loss_with_steady_rate_is_not_diagnosed_as_cap(seed: int, severity: float) -> None:
    diagnoses = Simulation(seed).inject("loss", "tikv1", seconds=30, severity=severity)
    assert diagnoses[-1].fault == FaultType.LOSS
    assert FaultType.BANDWIDTH not in {diagnosis.fault for diagnosis in diagnoses}


@pytest.mark.parametrize(("fault", "noun"), [("loss", "packet loss"), ("latency", "added latency")])
def test_network_fault_is_only_a_possibility_without_tcp_statistics(fault: str, noun: str) -> None:
    diagnoses = Simulation(seed=2, has_tcp_statistics=False).inject(fault, "tikv1", seconds=30)
    assert {diagnosis.fault for diagnosis in diagnoses} == {FaultType.UNKNOWN}
    assert "; cause unknown." in diagnoses[-1].narrative
    assert f"It may be {noun}" in diagnoses[-1].narrative


@pytest.mark.parametrize(("fault", "after_s"), [("latency", 5), ("loss", 8), ("disk-slow", 14)])
def test_second_fault_keeps_the_first_diagnosis(fault: str, after_s: float) -> None:
    simulation = Simulation()
    first = simulation.inject(fault, "tikv1", seconds=after_s)[-1]
    assert (first.fault, first.confidence < SURE_CONFIDENCE) == (fault, True)

    simulation.inject("kill", "tikv0", seconds=12)
    assert [each.diagnosis.fault for each in simulation.pipeline.diagnosed] == [fault, FaultType.KILL]


def test_pause_long_before_the_session_is_one_incident() -> None:
    world = World(ClusterSpec(seed=1))
    world.advance(WARMUP_S)
    ACT_BY_NAME["pause"](world, [c for c in world.engine.containers.values() if c.service == "tikv1"], 1.0)
    world.advance(world.now + 60)

    pipeline = DiagnosisPipeline()
    SimObserver(world, pipeline.feed)
    world.advance(world.now + 10)
    assert [each.diagnosis.fault for each in pipeline.diagnosed] == [FaultType.PAUSE]


def test_silent_client_is_diagnosed_once_the_stores_get_fewer_requests() -> None:
    assert Simulation(blind=True).inject("pause", "ycsb", seconds=15)[-1].fault == FaultType.CLIENT_PAUSED
