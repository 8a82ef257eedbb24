"""Test the evidence bundle sent to models: relative times, a pre-incident baseline, and defined terms."""

from __future__ import annotations

from console.model.cluster import Cluster, Instance, InstanceStats, Probe, SourceHealth, Store
from console.model.component import Role
from console.model.fault_types import DIAGNOSIS_WORDS, FAULTS
from console.model.incidents.incident import Incident
from console.model.observation import Reach
from console.monitor.diagnose.llm.bundle import BaselineHistory, build_bundle
from console.monitor.diagnose.llm.prompt import build_answer_schema, build_system_prompt

INCIDENT = Incident("i1", began=100.0, opened=103.0, findings=(), components=("tikv2",))


def build_cluster(t: float, probe: Probe) -> Cluster:
    return Cluster(t, stores={"tikv1": Store("tikv1"), "tikv2": Store("tikv2")}, probes={"tikv2": {"status": probe}})


def test_baseline_latency_predates_incident() -> None:
    """The probe's own rolling baseline has drifted to 88.7ms, so it is not used, even if there is no history."""
    history = BaselineHistory()
    for t in range(90, 130):
        history.add_sample(build_cluster(t, Probe(Reach.OK, rtt_ms=4.0 if t < INCIDENT.began else 90.0)))
    now = build_cluster(130, Probe(Reach.OK, rtt_ms=90.0, baseline_rtt_ms=88.7))

    assert "tikv2 status port: ok in 90.0 ms (usual 4.0)\n" in build_bundle(INCIDENT, now, calm=history).text
    assert "tikv2 status port: ok in 90.0 ms\n" in build_bundle(INCIDENT, now).text


def test_times_are_relative_and_invalid_metrics_are_omitted() -> None:
    stats = InstanceStats(120, cpu_pct=10, throttled_pct=188)
    cluster = Cluster(
        120,
        stores={"tikv2": Store("tikv2")},
        probes={"tikv2": {"status": Probe(Reach.SILENT, rtt_ms=1.4, down_since=101)}},
        instances={n: Instance(n, n, Role.STORE, s, stats=stats) for n, s in (("a", "running"), ("b", "exited"))},
        sources={"docker": SourceHealth("docker", ok=False, last_ok=112)},
    )

    text = build_bundle(INCIDENT, cluster).text
    for part in ("Now is +20.0", "silent since +1.0", "docker: nothing since +12.0", "held back by its CPU quota"):
        assert part in text
    assert "188" not in text, "throttled time is summed over threads, so it is not a real percentage"
    assert "1.4" not in text, "the RTT of a silent port is stale"
    assert "b: CPU" not in text, "the statistics of an exited container are stale"


def test_component_order_does_not_reveal_suspect() -> None:
    bundle = build_bundle(INCIDENT, build_cluster(120, Probe()))
    assert bundle.text.endswith("tikv1, tikv2")
    assert build_answer_schema(bundle)["properties"]["component"]["enum"][-2:] == ["tikv1", "tikv2"]


def test_system_prompt_defines_every_diagnosis() -> None:
    prompt = build_system_prompt(FAULTS)
    assert all(f"\n- {word}: " in prompt for word in DIAGNOSIS_WORDS)
    assert FAULTS["bandwidth"].signature in prompt
