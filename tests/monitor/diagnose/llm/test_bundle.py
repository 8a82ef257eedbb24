"""Test the evidence bundle sent to models: relative times, a pre-incident baseline, and defined terms."""

from console.model.cluster import Cluster, SourceHealth
from console.model.component import Role
from console.model.fault_types import DIAGNOSIS_WORDS, FAULTS
from console.model.incidents.incident import DetectionSource, Finding, Incident
from console.model.observation import Reach
from console.model.servers.state import EngineEvent, Instance, InstanceStats, Probe, Store, StoreMetrics
from console.model.vocabulary import Symptom
from console.monitor.diagnose.llm.bundle import build_bundle
from console.monitor.diagnose.llm.history import ClusterHistory
from console.monitor.diagnose.llm.prompt import build_answer_schema, build_system_prompt
from console.monitor.diagnose.llm.servers import describe_metric_series
from console.util.structs import replace

INCIDENT = Incident("i1", began=100.0, opened=103.0, findings=(), components=("tikv2",))


def build_cluster(t: float, probe: Probe) -> Cluster:
    return Cluster(t, stores={"tikv1": Store("tikv1"), "tikv2": Store("tikv2")}, probes={"tikv2": {"status": probe}})


def test_baseline_latency_predates_incident() -> None:
    """The probe's own rolling baseline has drifted to 88.7ms, so it is not used, even if there is no history."""
    history = ClusterHistory()
    for t in range(90, 130):
        history.add(build_cluster(t, Probe(Reach.OK, rtt_ms=4.0 if t < INCIDENT.began else 90.0)), is_healthy=True)
    now = build_cluster(130, Probe(Reach.OK, rtt_ms=90.0, baseline_rtt_ms=88.7))

    assert "probe ms 90 (usual 4.0)\n" in build_bundle(INCIDENT, now, history=history).text
    assert "88" not in build_bundle(INCIDENT, now).text


def test_times_are_relative_and_invalid_metrics_are_omitted() -> None:
    stats = InstanceStats(120, cpu_pct=10, throttled_pct=188)
    cluster = Cluster(
        120,
        stores={"tikv2": Store("tikv2")},
        probes={"tikv2": {"status": Probe(Reach.SILENT, rtt_ms=1.4, down_since=101, misses=9)}},
        instances={n: Instance(n, n, Role.STORE, s, stats=stats) for n, s in (("a", "running"), ("b", "exited"))},
        sources={"docker": SourceHealth("docker", ok=False, last_ok=112)},
    )

    text = build_bundle(INCIDENT, cluster).text
    for part in ("Now is +20.0", "silent since +1.0", "docker: nothing since +12.0", "held back by its CPU quota"):
        assert part in text
    assert "188" not in text, "throttled time is summed over threads, so it is not a real percentage"
    assert "1.4" not in text, "the RTT of a silent port is stale"
    assert text.count("CPU % of a core") == 1, "the statistics of an exited container are stale"


def test_component_order_does_not_reveal_suspect() -> None:
    bundle = build_bundle(INCIDENT, build_cluster(120, Probe()))
    assert bundle.text.endswith("tikv1, tikv2")
    assert build_answer_schema(bundle)["properties"]["component"]["enum"][-2:] == ["tikv1", "tikv2"]


def test_system_prompt_defines_every_diagnosis() -> None:
    prompt = build_system_prompt(FAULTS)
    assert all(f"\n- {word}: " in prompt for word in DIAGNOSIS_WORDS)
    assert FAULTS["bandwidth"].signature in prompt


def test_one_timeout_and_an_old_response_are_not_stated_as_the_present() -> None:
    assert "timed out once" in build_bundle(INCIDENT, build_cluster(120, Probe(Reach.SILENT, misses=1))).text
    assert (
        "answered at +0.0, no later result" in build_bundle(INCIDENT, build_cluster(120, Probe(Reach.OK, at=100))).text
    )


def test_history_separates_flapping_and_crash_loops_from_one_failure() -> None:
    history = ClusterHistory()
    for t in range(100, 120):
        history.add(build_cluster(t, Probe(Reach.OK if t // 5 % 2 else Reach.REFUSED)), is_healthy=False)
    events = [(70, "die"), (71, "start"), (100, "die")]
    exits = tuple(EngineEvent(t, action, "c", "tikv2", 137) for t, action in events)
    instances = {"tikv2": Instance("c", "tikv2", Role.STORE, "running")}
    cluster = replace(build_cluster(120, Probe(Reach.OK, resent=7)), events=exits, instances=instances)

    text = build_bundle(INCIDENT, cluster, history=history).text
    assert "refused from +0, ok from +5, refused from +10, ok from +15" in text
    assert "exited at -30.0 (code 137), started at -29.0, exited at +0.0 (code 137)" in text
    assert "7 TCP retransmissions" in text


def test_any_store_timer_that_changes_is_shown_with_its_peer() -> None:
    def scrape(t: float, seconds: float) -> Cluster:
        metrics = StoreMetrics(t, {"rss": 2**30}, {"new_timer_n/5": 10, "new_timer_s/5": seconds, "rss": -9999})
        return Cluster(t, stores={"tikv2": Store("tikv2", metrics=metrics)})

    history = ClusterHistory()
    history.add(scrape(90, 0.02), is_healthy=True)
    text = build_bundle(INCIDENT, scrape(120, 3.0), history=history).text
    assert "new timer to 5 ms 300 (usual 2.0)" in text
    assert "9999" not in text, "a gauge has no meaningful rate"


def test_metrics_from_before_the_incident_are_a_gap() -> None:
    def describe(scraped_at: float) -> str:
        metrics = StoreMetrics(scraped_at, {}, {"grpc_n": 77})
        return build_bundle(INCIDENT, Cluster(102, stores={"tikv2": Store("tikv2", metrics=metrics)})).text

    assert "requests/s 77" in describe(101)
    assert "requests/s 77" not in describe(99)
    assert "no metrics of tikv2 since the incident began" in describe(99)


def test_one_scrape_is_listed_once_in_a_series() -> None:
    stores = {"tikv2": Store("tikv2", metrics=StoreMetrics(101, {}, {"grpc_n": 77}))}
    history = ClusterHistory()
    for t in (102, 104, 106):
        history.add(Cluster(t, stores=stores), is_healthy=False)
    assert "requests/s: 77 - - -" in describe_metric_series("tikv2", Cluster(108, stores=stores), history, began=100)


def test_first_rejected_reads_are_shown_with_their_reason() -> None:
    def scrape(t: float, **rates: float) -> Cluster:
        return Cluster(t, stores={"tikv2": Store("tikv2", metrics=StoreMetrics(t, {}, {"grpc_n": 50, **rates}))})

    history = ClusterHistory()
    history.add(scrape(90), is_healthy=True)
    text = build_bundle(INCIDENT, scrape(120, read_quota_full_n=12, commit_n=30), history=history).text
    assert "changed: reads rejected by the memory quota/s 12\n" in text


def test_finding_never_ends_before_it_begins() -> None:
    finding = Finding(DetectionSource.PROBE, Symptom.SLOW, "tikv2", onset=101, seen=108, text="slow", cleared=105)
    assert "+1.0 probe: slow (ended at +5.0)" in build_bundle(replace(INCIDENT, findings=(finding,)), Cluster(120)).text
