"""Test the diagnosed fault, component and times for recordings of a real cluster.

A source is a source of observations. Data-plane mode (`blind`) hides the engine's command events, paused states,
networks and statistics. `reveal` adds the injected fault and a score. See docs/internals/recording-format.md.
"""

from dataclasses import dataclass
from typing import Any

import pytest

from console.monitor.observe.record import read_record
from console.session.replay.json_report import ALL_SOURCES, build_report
from tests.conftest import RECORDS
from tests.support.marks import parametrize_first_quick


@dataclass(frozen=True)
class ExpectedDetection:
    """The injected fault, and each source's detection deadline in seconds after the injection."""

    fault: str
    component: str
    began: float
    ended: float
    within: dict[str, float]


RECORDINGS = {
    "kill_store_leader": ExpectedDetection(
        "kill", "tikv2", began=15.24, ended=76.26, within={"docker": 0.5, "probe": 0.8, "workload": 0.5, "pd": 12}
    ),
    "pause_store_leader": ExpectedDetection(
        "pause", "tikv1", began=15.17, ended=60.41, within={"docker": 0.5, "probe": 2.5, "workload": 1.5, "pd": 14}
    ),
    "partition_store_leader": ExpectedDetection(
        "partition", "tikv0", began=15.19, ended=66.0, within={"docker": 1, "probe": 0.6, "workload": 2, "pd": 14}
    ),
    "kill_pd_leader": ExpectedDetection("kill", "pd0", began=15.15, ended=46.65, within={"docker": 0.3, "pd": 0.5}),
}
ONSET_TOLERANCE_S = 0.8  # the time that the engine took to disconnect a network
END_TOLERANCE_S = 6.0


def replay_recording(name: str, **options: Any) -> dict[str, Any]:
    return build_report(read_record(RECORDS / f"{name}.jsonl.gz"), reveal=True, **options)


@parametrize_first_quick("blind", [False, True], ids=["host-aware", "data-plane"])
@parametrize_first_quick("name", RECORDINGS)
def test_record_gives_fault_component_and_times(name: str, blind: bool) -> None:
    expected = RECORDINGS[name]
    report = replay_recording(name, blind=blind)

    (incident,) = report["incidents"]
    assert incident["fault"] == expected.fault
    assert incident["component"] == expected.component
    assert incident["began_s"] == pytest.approx(expected.began, abs=ONSET_TOLERANCE_S)
    assert incident["over_s"] == pytest.approx(expected.ended, abs=END_TOLERANCE_S)
    assert incident["confidence"] > 0.9
    for source, seconds in expected.within.items():
        if blind and source == "docker" and expected.fault in ("pause", "partition"):
            assert source not in incident["detected_s"], "in data-plane mode, the engine reports only exits"
        else:
            assert expected.began <= incident["detected_s"][source] <= expected.began + seconds
    assert report["score"]["right"] is True


@pytest.mark.thorough
@pytest.mark.parametrize("blind", [False, True], ids=["host-aware", "data-plane"])
@pytest.mark.parametrize("name", ["steady", "steady_with_stats"])
def test_steady_state_raises_nothing(name: str, blind: bool) -> None:
    report = replay_recording(name, blind=blind)
    assert report["incidents"] == []
    assert report["throughput"]["median_ops"] > 5000  # The recording does contain client load.


@pytest.mark.thorough
def test_cpu_starvation_is_diagnosed_by_throttling() -> None:
    (incident,) = replay_recording("cpu_quota_leader")["incidents"]
    assert incident["fault"] == "cpu"
    assert incident["component"] == "tikv1"


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("name", "fault", "component"),
    [
        ("evict_leaders", "eviction", "tikv0"),  # found by PD's operators, since the record has no list of schedulers
        ("bandwidth_store_leader", "bandwidth", "tikv0"),  # 2 Mbit/s, at the store that sends everything
        ("overload", "overload", "ycsb"),  # a second client with 64 threads, in a container that is not recorded
    ],
)
def test_faults_seen_only_in_operators_or_traffic_are_diagnosed(name: str, fault: str, component: str) -> None:
    report = replay_recording(name)
    (incident,) = report["incidents"]
    assert incident["fault"] == fault
    assert incident["component"] == component
    assert incident["began_s"] == pytest.approx(report["truth"]["began_s"], abs=2.5)


@pytest.mark.thorough
@pytest.mark.parametrize("name", RECORDINGS)
@pytest.mark.parametrize("source", ALL_SOURCES)
@pytest.mark.sampled(every=3)
def test_hidden_signal_has_no_detection_time(name: str, source: str) -> None:
    report = replay_recording(name, without=(source,))
    assert all(source not in i["detected_s"] for i in report["incidents"])
    assert len(report["incidents"]) <= 1


@pytest.mark.thorough
@pytest.mark.parametrize("name", ["kill_store_leader", "pause_store_leader"])
def test_each_signal_finds_the_component_independently(name: str) -> None:
    expected = RECORDINGS[name]
    for source in expected.within:
        other_sources = [other for other in ALL_SOURCES if other != source]
        (incident,) = replay_recording(name, without=other_sources)["incidents"]
        assert incident["component"] == expected.component


@pytest.mark.thorough
@pytest.mark.parametrize("name", ["pause_store_leader", "partition_store_leader"])
def test_client_only_diagnosis_has_low_confidence(name: str) -> None:
    (incident,) = replay_recording(name, blind=True, without=("docker", "probe", "pd"))["incidents"]
    assert incident["confidence"] < 0.6
    assert RECORDINGS[name].fault in [h["fault"] for h in incident["hypotheses"]]


@pytest.mark.longest
def test_diagnosis_does_not_depend_on_injector_lines() -> None:
    record = read_record(RECORDS / "kill_store_leader.jsonl.gz")
    with_lines = build_report(record)
    record.observations = [o for o in record.observations if o.src != "lab"]
    assert build_report(record) == with_lines


@pytest.mark.longest
def test_ground_truth_is_reported_only_on_request() -> None:
    record = read_record(RECORDS / "kill_store_leader.jsonl.gz")
    assert "truth" not in build_report(record)
    truth = build_report(record, reveal=True)["truth"]
    assert truth["fault"] == "kill"
    assert truth["target"] == "tikv2"


@pytest.mark.thorough
def test_narrative_lists_the_symptoms_if_no_signature_fits() -> None:
    """Without the engine's throttling counters, the CPU quota shows only as reduced throughput."""
    incident = replay_recording("cpu_quota_leader", blind=True)["incidents"][0]
    assert incident["confidence"] < 0.5
    assert "ops/s (baseline " in incident["narrative"]
    assert incident["component"] == "cluster"
