"""Test detection on short streams: each signal in isolation, one incident per cause, and none in steady state."""

from __future__ import annotations

from collections.abc import Iterable
from importlib import import_module

import pytest

from console.detect import Detection, reduce_to_data_plane
from console.detect.detectors.clients import ThroughputDetector
from console.detect.ledger import Ledger
from console.model.cluster import Cluster
from console.model.incident import Incident
from console.model.observation import Observation
from console.model.vocabulary import Symptom

from .builders import MEMBERS, REFUSED_ANSWER, SILENT_ANSWER, STORES, Stream, build_event


def feed_all(detection: Detection, observations: Iterable[Observation]) -> tuple[Incident, ...]:
    for obs in observations:
        detection.feed(obs)
    return detection.incidents


@pytest.fixture
def warmed_up() -> tuple[Detection, Stream]:
    """Detection and stream after thirty quiet seconds."""
    detection, stream = Detection(), Stream()
    assert feed_all(detection, stream.run(0, 30)) == ()
    return detection, stream


def get_only(incidents: tuple[Incident, ...]) -> Incident:
    assert len(incidents) == 1, [(i.component, [f.text for f in i.findings]) for i in incidents]
    return incidents[0]


@pytest.mark.thorough
def test_steady_state_raises_nothing(warmed_up: tuple[Detection, Stream]) -> None:
    detection, stream = warmed_up
    assert feed_all(detection, stream.run(30, 200)) == ()


def test_probe_detects_refused_status_port_immediately(warmed_up: tuple[Detection, Stream]) -> None:
    detection, stream = warmed_up
    stream.broken["tikv1", "status"] = REFUSED_ANSWER
    incident = get_only(feed_all(detection, stream.run(30, 31)))
    assert incident.components == ("tikv1",)
    assert incident.find_detection_times() == {"probe": 30.0}


def test_incident_requires_more_than_one_timeout(warmed_up: tuple[Detection, Stream]) -> None:
    detection, stream = warmed_up
    stream.broken["tikv1", "status"] = SILENT_ANSWER
    assert feed_all(detection, stream.observe_at(30)) == ()
    incident = get_only(feed_all(detection, stream.run(30.25, 33)))
    assert incident.find_detection_times()["probe"] <= 31.5
    assert incident.began == pytest.approx(29.5)  # when the first 500ms probe was sent


def test_timeouts_on_all_components_open_no_incident(warmed_up: tuple[Detection, Stream]) -> None:
    detection, stream = warmed_up
    for name in STORES:
        stream.broken[name, "status"] = SILENT_ANSWER
    for name in MEMBERS:
        stream.broken[name, "ping"] = SILENT_ANSWER
    assert feed_all(detection, stream.run(30, 36)) == ()


def test_late_observer_blames_no_component_for_silence(warmed_up: tuple[Detection, Stream]) -> None:
    detection, stream = warmed_up
    stream.broken["tikv1", "status"] = SILENT_ANSWER
    for obs in stream.run(30, 34):
        late = Observation(obs.t, "console", "tick", {"lag_ms": 900.0}) if obs.kind == "tick" else obs
        detection.feed(late)
    assert detection.incidents == ()


def test_docker_event_reports_exit_with_code(warmed_up: tuple[Detection, Stream]) -> None:
    detection, stream = warmed_up
    stream.states["tikv2"] = "exited"
    incident = get_only(
        feed_all(detection, [build_event(30.1, "die", "tikv2", exitCode="137"), *stream.run(30.25, 32)])
    )
    assert incident.components == ("tikv2",)
    assert incident.find_detection_times() == {"docker": 30.1}
    assert "137" in incident.findings[0].text


def test_pd_sees_a_late_heartbeat_before_it_says_disconnected(warmed_up: tuple[Detection, Stream]) -> None:
    detection, stream = warmed_up
    stream.stopped_beats["tikv0"] = 30.0
    incident = get_only(feed_all(detection, stream.run(30, 60)))
    first = {f.symptom: f.seen for f in incident.findings}
    assert first[Symptom.HEARTBEAT_LATE] < first[Symptom.DISCONNECTED]
    assert 42 <= first[Symptom.HEARTBEAT_LATE] <= 44
    assert 50 <= first[Symptom.DISCONNECTED] <= 52  # PD reports Disconnected after 20s.


def test_stores_are_not_blamed_for_a_new_pd_leader(warmed_up: tuple[Detection, Stream]) -> None:
    detection, stream = warmed_up
    for name in STORES:
        stream.stopped_beats[name] = 5.0
    stream.leader = "pd2"
    incidents = feed_all(detection, stream.run(30, 34))
    assert not [f for i in incidents for f in i.findings if f.symptom in ("disconnected", "heartbeat-late")]


@pytest.mark.thorough
def test_pd_leader_loss_is_one_incident_and_blames_no_store(warmed_up: tuple[Detection, Stream]) -> None:
    detection, stream = warmed_up
    stream.states["pd0"] = "exited"
    for kind in ("stores", "members", "health", "ping"):
        stream.broken["pd0", kind] = REFUSED_ANSWER
        for name in ("pd1", "pd2"):
            if kind in ("stores", "members"):
                stream.broken[name, kind] = {"status": 500, "body": "redirect failed"}
    for name in ("pd1", "pd2"):
        stream.broken[name, "health"] = {"status": 200, "body": {"pd0": False, "pd1": True, "pd2": True}}
    feed_all(detection, stream.run(30, 41))
    for name in STORES:
        stream.stopped_beats[name] = 5.0
    for name in ("pd1", "pd2"):
        del stream.broken[name, "stores"], stream.broken[name, "members"]
    stream.leader = "pd2"
    feed_all(detection, stream.run(41, 44))
    stream.stopped_beats.clear()
    incident = get_only(feed_all(detection, stream.run(44, 90)))
    assert incident.components == ("pd0",)
    assert {"docker", "pd", "probe"} <= set(incident.find_detection_times())


def test_zero_throughput_is_an_incident_without_a_component(warmed_up: tuple[Detection, Stream]) -> None:
    detection, stream = warmed_up
    stream.ops = 0
    incident = get_only(feed_all(detection, stream.run(30, 34)))
    assert incident.components == ()
    assert set(incident.find_detection_times()) == {"workload"}


def test_component_found_later_joins_the_same_incident(warmed_up: tuple[Detection, Stream]) -> None:
    detection, stream = warmed_up
    stream.ops = 0
    feed_all(detection, stream.run(30, 34))
    stream.broken["tikv1", "status"] = SILENT_ANSWER
    incident = get_only(feed_all(detection, stream.run(34, 38)))
    assert incident.components == ("tikv1",)
    assert set(incident.find_detection_times()) == {"workload", "probe"}


def test_missing_client_output_is_blamed_on_the_client(warmed_up: tuple[Detection, Stream]) -> None:
    detection, stream = warmed_up
    stream.broken["ycsb", "line"] = None
    incident = get_only(feed_all(detection, stream.run(30, 38)))
    assert incident.components == ("ycsb",)
    assert [f.symptom for f in incident.findings] == ["no-lines"]


def test_graceful_workload_stop_opens_no_incident(warmed_up: tuple[Detection, Stream]) -> None:
    detection, stream = warmed_up
    stream.broken["ycsb", "line"] = None
    stream.states["ycsb"] = "exited"
    assert feed_all(detection, [build_event(30.1, "die", "ycsb", exitCode="143"), *stream.run(30.25, 45)]) == ()


def test_simultaneous_store_failures_are_one_incident(warmed_up: tuple[Detection, Stream]) -> None:
    detection, stream = warmed_up
    exits = [build_event(30.0, "die", "tikv0", exitCode="137"), build_event(30.3, "die", "tikv2", exitCode="137")]
    stream.states["tikv0"] = stream.states["tikv2"] = "exited"
    incident = get_only(feed_all(detection, [*exits, *stream.run(30.5, 33)]))
    assert incident.components == ("tikv0", "tikv2")


def test_separate_store_failures_are_two_incidents(warmed_up: tuple[Detection, Stream]) -> None:
    detection, stream = warmed_up
    feed_all(detection, [build_event(30.0, "die", "tikv0", exitCode="137")])
    stream.states["tikv0"] = "exited"
    feed_all(detection, stream.run(30.25, 50))
    stream.states["tikv2"] = "exited"
    incidents = feed_all(detection, [build_event(50.0, "die", "tikv2", exitCode="137"), *stream.run(50.25, 53)])
    assert [i.components for i in incidents] == [("tikv0",), ("tikv2",)]


@pytest.mark.thorough
def test_incident_ends_when_its_component_is_healthy_again(warmed_up: tuple[Detection, Stream]) -> None:
    detection, stream = warmed_up
    stream.broken["tikv1", "status"] = REFUSED_ANSWER
    feed_all(detection, stream.run(30, 40))
    del stream.broken["tikv1", "status"]
    incident = get_only(feed_all(detection, stream.run(40, 50)))
    assert incident.ended == pytest.approx(40.0)
    assert feed_all(detection, stream.run(50, 80)) == detection.incidents


def test_a_lost_source_is_not_a_dead_cluster(warmed_up: tuple[Detection, Stream]) -> None:
    detection, stream = warmed_up
    for key in ("containers", "event"):
        stream.broken["docker", key] = None
    stream.broken["ycsb", "line"] = None
    lost = {"ok": False, "error": "the engine did not answer"}
    extra = [Observation(30.0, "console", "source/docker", lost), Observation(30.0, "console", "source/ycsb", lost)]
    assert feed_all(detection, [*extra, *stream.run(30, 60)]) == ()


def test_injector_observations_do_not_affect_detection(warmed_up: tuple[Detection, Stream]) -> None:
    detection, stream = warmed_up
    other = Detection()
    feed_all(other, Stream().run(0, 30))
    stream.broken["tikv1", "status"] = REFUSED_ANSWER
    reported = [Observation(29.9, "lab", "inject", "docker kill lab-tikv1-1"), *stream.run(30, 34)]
    feed_all(detection, reported)
    feed_all(other, [o for o in reported if o.src != "lab"])
    assert detection.incidents == other.incidents


def test_data_plane_mode_hides_engine_commands_and_flags() -> None:
    assert reduce_to_data_plane(build_event(1, "pause", "tikv0")) is None
    assert reduce_to_data_plane(build_event(1, "kill", "tikv0", signal="9")) is None
    assert reduce_to_data_plane(Observation(1, "docker", "stats/x", {})) is None
    assert reduce_to_data_plane(Observation(1, "lab", "inject", "x")) is None
    died = reduce_to_data_plane(build_event(1, "die", "tikv0", exitCode="137", image="x"))
    assert died is not None
    assert died.data["Actor"]["Attributes"] == {"name": "lab-tikv0-1", "exitCode": "137"}
    rows = [{"name": "lab-tikv0-1", "state": "paused", "networks": [], "limits": {"CpuQuota": 1000}, "oom": True}]
    seen = reduce_to_data_plane(Observation(1, "docker", "containers", rows))
    assert seen is not None
    assert seen.data == [{"name": "lab-tikv0-1", "state": "running"}]


@pytest.mark.thorough
def test_falling_slow_score_does_not_keep_incident_open(warmed_up: tuple[Detection, Stream]) -> None:
    """The slow score doubles every 3 s of a slow disk and takes minutes to fall (docs/facts/tikv.md 2.5)."""
    detection, stream = warmed_up
    for t, score in ((30, 8), (33, 16), (36, 32)):
        stream.scores["tikv1"] = score
        incidents = feed_all(detection, stream.run(t, t + 3))
    assert get_only(incidents).ended is None
    for n in range(14):
        stream.scores["tikv1"] = 31 - n
        incidents = feed_all(detection, stream.run(39 + 3 * n, 42 + 3 * n))
    assert get_only(incidents).ended is not None


def test_failing_detector_is_reported_and_the_others_continue(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(self: ThroughputDetector, cluster: Cluster, ledger: Ledger) -> None:
        if cluster.t >= 30:
            raise OverflowError("int too large")

    monkeypatch.setattr(ThroughputDetector, "update_findings", fail)
    detection, stream = Detection(), Stream()
    feed_all(detection, stream.run(0, 30))
    stream.broken["tikv1", "status"] = REFUSED_ANSWER
    assert get_only(feed_all(detection, stream.run(30, 40))).component == "tikv1"
    lost = detection.cluster.sources["ThroughputDetector"]
    assert not lost.ok
    assert "it failed and was disabled (OverflowError: int too large)" in lost.error


def test_fold_error_is_reported_and_the_next_observation_is_folded(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(cluster: Cluster, obs: Observation) -> Cluster:
        raise ZeroDivisionError

    monkeypatch.setitem(import_module("console.cluster.fold")._FOLDERS_OF_MEMBERS, "metrics", fail)
    detection = Detection()
    feed_all(
        detection, [Observation(1.0, "tikv0", "metrics", {}), Observation(2.0, "tikv0", "status", {"status": 200})]
    )
    assert "ZeroDivisionError" in detection.cluster.sources["fold of metrics"].error
    assert detection.cluster.get_port_probe("tikv0").at == 2


@pytest.mark.thorough
def test_gap_of_years_is_processed_quickly() -> None:
    detection = Detection(sparse=True)
    feed_all(detection, Stream().run(0, 30))
    detection.advance(9e7)
    assert detection.cluster.t == 9e7


@pytest.mark.thorough
def test_gradual_leader_loss_is_counted_from_initial_count(
    warmed_up: tuple[Detection, Stream],
) -> None:
    """Three members report the same count each second; the other stores have taken over the missing leaders."""
    detection, stream = warmed_up
    stream.broken[("tikv0", "status")] = REFUSED_ANSWER
    for n, remaining in enumerate((3, 1, 0)):
        stream.leaders = {"tikv0": remaining, "tikv1": 8 - remaining, "tikv2": 4}
        incidents = feed_all(detection, stream.run(30 + 4 * n, 34 + 4 * n))
    texts = [f.text for f in get_only(incidents).findings]
    assert [f.value for f in incidents[0].findings if f.symptom is Symptom.LEADERS_LEFT] == [4]
    assert "tikv0's leaders moved to other stores" in texts, texts


@pytest.mark.thorough
def test_slow_polling_in_recording_causes_no_late_heartbeats() -> None:
    """The recording notes that PD was polled every 8s. A store that stops sending heartbeats is still detected."""
    detection, stream = Detection(sparse=True), Stream()

    def thin_observations(start: int, end: int) -> Iterable[Observation]:
        for obs in stream.run(start, end):
            if obs.kind != "stores" or obs.t % 8 == 5:
                yield obs
            if obs.kind == "stores" and obs.t % 8 == 5:
                yield Observation(obs.t, "console", f"source/{obs.src}", {"ok": True, "period_s": 8.0})

    assert feed_all(detection, thin_observations(0, 120)) == ()
    stream.stopped_beats["tikv1"] = 120.0
    assert "no heartbeat from tikv1" in get_only(feed_all(detection, thin_observations(120, 150))).findings[0].text


@pytest.mark.thorough
def test_leaders_that_pd_moved_before_a_failure_are_not_counted(warmed_up: tuple[Detection, Stream]) -> None:
    detection, stream = warmed_up
    stream.leaders = {"tikv0": 3, "tikv1": 5, "tikv2": 4}
    feed_all(detection, stream.run(30, 34))
    stream.broken[("tikv0", "status")] = REFUSED_ANSWER
    feed_all(detection, stream.run(34, 44))
    stream.leaders = {"tikv0": 0, "tikv1": 8, "tikv2": 4}
    incident = get_only(feed_all(detection, stream.run(44, 48)))
    assert [f.value for f in incident.findings if f.symptom is Symptom.LEADERS_LEFT] == [3]
