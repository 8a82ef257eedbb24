"""Test that a run waits for steady throughput, and gives no verdict if monitoring was insufficient.

`run_experiment` measures a 12s baseline on a mock cluster, then kills a store for 40s. The fault costs the fraction
`loss` of the throughput, and the hypothesis allows 50%. FAILED means inconclusive.
"""

from dataclasses import dataclass

import pytest

from console.model.cluster import Cluster
from console.model.experiment import Status
from console.model.observation import Reach
from console.model.servers.state import Probe
from console.monitor.impact.reference_rates import measure_run_baseline
from console.util.structs import replace

from .fake_world import FakeWorld, run_experiment


@dataclass
class CatchingUpWorld(FakeWorld):
    """A client that runs at 10,000 ops/s at first, then at 3,000. `target` is its go-ycsb rate limit."""

    catch_up_s: float = 0.0
    target: str = ""

    def cluster(self) -> Cluster:
        self.ops = 10_000.0 if self.t < self.catch_up_s else 3_000.0
        cluster = super().cluster()
        return replace(cluster, workload=replace(cluster.workload, properties={"target": self.target}))


@pytest.mark.parametrize(
    ("catch_up_s", "target"),
    [(7, ""), (90, "3000")],
    ids=["rate drops during the baseline", "rate is steady but above the limit"],
)
async def test_catch_up_does_not_count_as_baseline(catch_up_s: float, target: str) -> None:
    """After a stall, go-ycsb runs unthrottled until it has caught up."""
    run = await run_experiment(CatchingUpWorld(catch_up_s=catch_up_s, target=target))
    assert run.status is Status.CONFIRMED
    assert measure_run_baseline(run.samples) == 3_000
    assert "settling" in [mark.what for mark in run.marks]


class GrowingLoadWorld(FakeWorld):
    def cluster(self) -> Cluster:
        self.ops = 100 * 1.05**self.t
        return super().cluster()


async def test_unsettled_throughput_prevents_the_injection() -> None:
    world = GrowingLoadWorld()
    run = await run_experiment(world)
    assert "throughput went from" in run.why
    assert world.injected is None


@dataclass
class LaggingConsoleWorld(FakeWorld):
    """The console lags for `seconds`, starting 5s after the injection."""

    seconds: float = 0.0

    def cluster(self) -> Cluster:
        cluster = super().cluster()
        if self.injected is None or not 0 < self.t - self.injected - 5 < self.seconds:
            return cluster
        return replace(cluster, observer=replace(cluster.observer, sick_until=self.t + 3, late_ms=2500))


@pytest.mark.parametrize("loss", [0.1, 0.9], ids=["would confirm", "would reject"])
async def test_poor_monitoring_neither_confirms_nor_rejects(loss: float) -> None:
    run = await run_experiment(LaggingConsoleWorld(seconds=15, loss=loss))
    assert run.status is Status.FAILED
    assert "monitoring was degraded" in run.why
    assert "console lag 2.5s" in run.why


async def test_brief_console_starvation_does_not_fail_the_run() -> None:
    run = await run_experiment(LaggingConsoleWorld(seconds=3))  # Less than 5s of degraded monitoring is tolerated.
    assert run.status is Status.CONFIRMED


class PdLostAfterRevertWorld(FakeWorld):
    def cluster(self) -> Cluster:
        cluster = super().cluster()
        lost = {name: {"status": Probe(reach=Reach.REFUSED, misses=5)} for name in cluster.members}
        return cluster if self.reverted_at is None else replace(cluster, probes={**cluster.probes, **lost})


async def test_cluster_without_its_majority_has_not_recovered() -> None:
    run = await run_experiment(PdLostAfterRevertWorld())
    assert "only 0 of 3 PD members are healthy" in run.why
