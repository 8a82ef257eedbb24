"""Test that a diagnosis is right at every moment of a fault, and not only at its end."""

from __future__ import annotations

import pytest

from console.diagnose.pipeline import DiagnosisPipeline
from console.diagnose.rules import SURE_CONFIDENCE
from console.model.diagnosis import Diagnosis
from console.model.observation import Observation
from console.model.vocabulary import FaultType
from console.sim.evaluate.flight import WARMUP_S
from console.sim.evaluate.simulated_observer import SimObserver
from console.sim.evaluate.staged_faults import ACT_BY_NAME
from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.physics.world import World
from console.util.structs import replace

pytestmark = pytest.mark.thorough
QUIET_S = 30.0


class Stage:
    """A simulated cluster whose paths no kernel measures, as in the live simulator."""

    def __init__(self, seed: int = 1) -> None:
        self.pipeline = DiagnosisPipeline()
        self._told: list[Diagnosis] = []
        self._world = World(ClusterSpec(seed=seed, stores=3, regions=12, target=3000))
        self._world.advance(WARMUP_S)
        self._observer = SimObserver(self._world, self._feed)
        self._world.advance(self._world.now + QUIET_S)

    def _feed(self, obs: Observation) -> None:
        if obs.kind == "direct":
            obs = replace(obs, data={k: v for k, v in obs.data.items() if k not in ("resent", "path_ms")})
        if self.pipeline.feed(obs):
            self._told += [j.diagnosis for j in self.pipeline.diagnosed if not j.diagnosis.is_over]

    def play(self, act: str, target: str | None, seconds: float, severity: float = 1.0) -> list[Diagnosis]:
        """Stage a fault, and return every diagnosis of its target while it lasts."""
        self._told = []
        self._observer.note_input()
        targets = [c for c in self._world.engine.containers.values() if c.service == target]
        ACT_BY_NAME[act](self._world, targets, severity)
        self._world.advance(self._world.now + seconds)
        return [diagnosis for diagnosis in self._told if diagnosis.component == target]


@pytest.mark.parametrize("act", ["stop", "kill", "pause"])
def test_failed_pd_leader_is_never_described_as_follower(act: str) -> None:
    stage = Stage()
    reported = stage.play(act, stage.pipeline.cluster.leader, 20)
    assert not [d.narrative for d in reported if "follower" in d.narrative]
    assert f"{stage.pipeline.cluster.leader} took over" in reported[-1].narrative


def test_failover_to_previous_leader_is_described_as_takeover() -> None:
    stage = Stage(seed=3)
    first = stage.pipeline.cluster.leader
    stage.play("leader-transfer", first, 20)
    reported = stage.play("stop", stage.pipeline.cluster.leader, 12)
    assert stage.pipeline.cluster.leader == first
    assert f"{first} took over" in reported[-1].narrative


def test_member_stopped_long_after_transfer_is_described_as_follower() -> None:
    stage = Stage()
    first = stage.pipeline.cluster.leader
    stage.play("leader-transfer", first, 20)
    assert f"{first} is a follower" in stage.play("stop", first, 8)[-1].narrative


def test_crash_loop_is_diagnosed_by_its_exits_and_not_by_its_port() -> None:
    reported = [d.narrative for d in Stage().play("crash-loop", "tikv1", 20) if d.fault == FaultType.CRASH_LOOP]
    assert "That happened 5 times." in reported[-1]
    assert not [text for text in reported if "refuse" in text]


@pytest.mark.parametrize(("seed", "severity"), [(2, 1.0), (1, 0.5)])
def test_packet_loss_with_steady_rate_is_not_diagnosed_as_cap(seed: int, severity: float) -> None:
    reported = Stage(seed).play("loss", "tikv1", 30, severity)
    assert reported[-1].fault == FaultType.LOSS
    assert FaultType.BANDWIDTH not in {d.fault for d in reported}


def test_ambiguous_packet_loss_mentions_bandwidth_cap() -> None:
    last = Stage(2).play("loss", "tikv1", 30)[-1]
    assert last.confidence < SURE_CONFIDENCE
    assert last.narrative.endswith("It may also be a bandwidth cap.")
