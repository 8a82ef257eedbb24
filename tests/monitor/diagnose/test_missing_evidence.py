"""Test that missing or late evidence never makes a healthy cluster look faulty."""

from functools import cache
from pathlib import Path
from random import Random

import pytest

from console.model.application import Period
from console.monitor.diagnose.pipeline import DiagnosisPipeline
from console.monitor.observe.record import read_record
from console.sim.evaluate.flight import WARMUP_S
from console.sim.evaluate.simulated_observer import SimObserver
from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.physics.world import World
from console.util.structs import replace
from tests.support.gaps import add_gap

pytestmark = pytest.mark.thorough
RECORDS = Path(__file__).parents[2] / "records" / "link"
HEALTHY_RUNS = ("RawKV", "TiDB", "healthy_link_down", "healthy_tls_tiup")


@cache
def observe(run):
    if run.startswith("healthy"):
        return list(read_record(RECORDS / f"{run}.jsonl.gz").observations)
    world = World(ClusterSpec(seed=1, tidb=2 if run == "TiDB" else 0))
    world.advance(WARMUP_S)
    observations = []
    SimObserver(world, observations.append)
    world.advance(world.now + 80)
    return observations


def list_diagnoses(observations):
    """Return every diagnosis that a confirmed incident had at any time."""
    pipeline = DiagnosisPipeline()
    diagnoses = []
    for obs in observations:
        if pipeline.feed(obs):
            diagnoses += [each.diagnosis for each in pipeline.diagnosed if each.incident.is_confirmed]
    return diagnoses


def block(observations, prefixes, error):
    """Fail the console's requests to some servers from 30s to 60s. There are no read probes, as with `--pd`."""
    for obs in observations:
        if obs.src.startswith(prefixes) and 30 < obs.t < 60:
            if obs.kind != "metrics":
                yield replace(obs, data={"error": error, "msg": "Connection refused", "rtt_ms": 100.0})
        elif obs.src not in ("docker", "reading client"):
            yield obs


@pytest.mark.parametrize("run", HEALTHY_RUNS)
def test_healthy_cluster_has_no_incident(run):
    assert list_diagnoses(observe(run)) == []


@pytest.mark.longest
@pytest.mark.parametrize("run", HEALTHY_RUNS)
def test_gap_never_diagnoses_a_fault(run):
    random = Random(run)
    sources = sorted({obs.src for obs in observe(run)})
    for affected in (None, set(sources) - {"console"}, *({source} for source in sources)):
        began = random.uniform(15, 45)
        gap = Period(began, began + random.choice((4, 12, 30)))
        diagnoses = list_diagnoses(add_gap(observe(run), gap, affected, is_delay=random.random() < 0.5))
        assert {diagnosis.fault for diagnosis in diagnoses} <= {"unknown"}, (affected, gap)


@pytest.mark.parametrize("error", ["ConnectTimeout", "ConnectError"], ids=["VPN down", "tunnel closed"])
def test_cut_link_opens_no_incident(error):
    assert list_diagnoses(block(observe("RawKV"), ("pd", "tikv"), error)) == []


@pytest.mark.parametrize("stores", [("tikv1",), ("tikv0", "tikv1")])
def test_stores_that_only_the_console_cannot_reach(stores):
    diagnoses = list_diagnoses(block(observe("RawKV"), stores, "ConnectTimeout"))
    assert "quorum-loss" not in {diagnosis.fault for diagnosis in diagnoses}
    assert diagnoses[-1].fault == "unknown"
    assert "unreachable from this host" in diagnoses[-1].narrative


def test_read_probes_over_a_cut_link_measure_no_outage():
    pipeline = DiagnosisPipeline()
    for obs in observe("healthy_link_down_with_reads"):
        pipeline.feed(obs)
    assert pipeline.cluster.contact.resumed_at > 0
    assert pipeline.diagnosed == ()
    assert [period.type for period in pipeline.measure_impact().periods] == ["unknown"]
