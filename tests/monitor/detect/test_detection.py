"""Test detection on short streams: each signal in isolation, one incident per cause, and none in steady state.

`stream.run(start, end)` yields observations of a healthy cluster between those seconds. An entry in
`stream.broken[source, endpoint]` overrides that response. The `detection` fixture has already seen seconds 0 to 30. In
the stream, pd0 is the PD leader, and each store has 4 region leaders and sends a heartbeat every 10s. Data-plane mode
hides the engine data that would reveal which fault was injected.
"""

from collections.abc import Iterable
from importlib import import_module

import pytest

from console.model.cluster import Cluster
from console.model.incidents.incident import Incident
from console.model.observation import Observation
from console.model.vocabulary import Symptom
from console.monitor.detect import Detection, reduce_to_data_plane
from console.monitor.detect.detectors.clients import ThroughputDetector
from console.monitor.detect.ledger import Ledger

from .builders import MEMBERS, REFUSED_ANSWER, SILENT_ANSWER, STORES, Stream, build_event


def feed_all(detection: Detection, observations: Iterable[Observation]) -> tuple[Incident, ...]:
    for obs in observations:
        detection.feed(obs)
    return detection.incidents


@pytest.fixture
def stream() -> Stream:
    return Stream()


@pytest.fixture
def detection(stream: Stream) -> Detection:
    detection = Detection()
    assert feed_all(detection, stream.run(0, 30)) == ()
    return detection


def get_only(incidents: tuple[Incident, ...]) -> Incident:
    assert len(incidents) == 1, [(i.component, [finding.text for finding in i.findings]) for i in incidents]
    return incidents[0]


@pytest.mark.thorough
def test_steady_state_raises_nothing(detection: Detection, stream: Stream) -> None:
    assert feed_all(detection, stream.run(30, 200)) == ()


def test_probe_detects_refused_status_port_immediately(detection: Detection, stream: Stream) -> None:
    stream.broken["tikv1", "status"] = REFUSED_ANSWER
    incident = get_only(feed_all(detection, stream.run(30, 31)))
    assert incident.components == ("tikv1",)
    assert incident.find_detection_times() == {"probe": 30.0}


def test_incident_requires_more_than_one_timeout(detection: Detection, stream: Stream) -> None:
    stream.broken["tikv1", "status"] = SILENT_ANSWER
    assert feed_all(detection, stream.observe_at(30)) == ()

    incident = get_only(feed_all(detection, stream.run(30.25, 33)))
    assert incident.find_detection_times()["probe"] <= 31.5
    assert incident.began == pytest.approx(29.5)  # when the first 500ms probe was sent


def test_timeouts_on_all_components_open_no_incident(detection: Detection, stream: Stream) -> None:
    """If most servers time out together, the likely cause is the console's own host or network."""
    for name in STORES:
        stream.broken[name, "status"] = SILENT_ANSWER
    for name in MEMBERS:
        stream.broken[name, "ping"] = SILENT_ANSWER
    assert feed_all(detection, stream.run(30, 36)) == ()


def test_late_observer_blames_no_component_for_silence(detection: Detection, stream: Stream) -> None:
    stream.broken["tikv1", "status"] = SILENT_ANSWER
    for obs in stream.run(30, 34):
        late = Observation(obs.t, "console", "tick", {"lag_ms": 900.0}) if obs.kind == "tick" else obs
        detection.feed(late)
    assert detection.incidents == ()


def test_docker_event_reports_exit_with_code(detection: Detection, stream: Stream) -> None:
    stream.states["tikv2"] = "exited"
    detection.feed(build_event(30.1, "die", "tikv2", exitCode="137"))

    incident = get_only(feed_all(detection, stream.run(30.25, 32)))

    assert incident.components == ("tikv2",)
    assert incident.find_detection_times() == {"docker": 30.1}
    assert "137" in incident.findings[0].text


def test_pd_sees_a_late_heartbeat_before_it_says_disconnected(detection: Detection, stream: Stream) -> None:
    stream.stopped_beats["tikv0"] = 30.0
    incident = get_only(feed_all(detection, stream.run(30, 60)))
    detected_at = {finding.symptom: finding.seen for finding in incident.findings}
    assert detected_at[Symptom.HEARTBEAT_LATE] < detected_at[Symptom.DISCONNECTED]
    assert 42 <= detected_at[Symptom.HEARTBEAT_LATE] <= 44  # The last one, at 30s, is overdue after 12.5s.
    assert 50 <= detected_at[Symptom.DISCONNECTED] <= 52  # PD reports Disconnected after 20s.


def test_stores_are_not_blamed_for_a_new_pd_leader(detection: Detection, stream: Stream) -> None:
    """A new PD leader starts with stale heartbeat times, so they are ignored for 25s."""
    for name in STORES:
        stream.stopped_beats[name] = 5.0
    stream.leader = "pd2"
    incidents = feed_all(detection, stream.run(30, 34))

    symptoms = {finding.symptom for incident in incidents for finding in incident.findings}
    assert Symptom.DISCONNECTED not in symptoms
    assert Symptom.HEARTBEAT_LATE not in symptoms


@pytest.mark.thorough
def test_pd_leader_loss_is_one_incident_and_blames_no_store(detection: Detection, stream: Stream) -> None:
    # The leader, pd0, exits. Its followers cannot forward requests.
    stream.states["pd0"] = "exited"
    for kind in ("stores", "members", "health", "ping"):
        stream.broken["pd0", kind] = REFUSED_ANSWER
    for name in ("pd1", "pd2"):
        for kind in ("stores", "members"):
            stream.broken[name, kind] = {"status": 500, "body": "redirect failed"}
        stream.broken[name, "health"] = {"status": 200, "body": {"pd0": False, "pd1": True, "pd2": True}}
    feed_all(detection, stream.run(30, 41))

    # pd2 takes over, but has only stale store heartbeats.
    for name in STORES:
        stream.stopped_beats[name] = 5.0
    for name in ("pd1", "pd2"):
        del stream.broken[name, "stores"], stream.broken[name, "members"]
    stream.leader = "pd2"
    feed_all(detection, stream.run(41, 44))

    # The stores send heartbeats to the new leader.
    stream.stopped_beats.clear()
    incident = get_only(feed_all(detection, stream.run(44, 90)))

    assert incident.components == ("pd0",)
    assert {"docker", "pd", "probe"} <= set(incident.find_detection_times())


def test_zero_throughput_is_an_incident_without_a_component(detection: Detection, stream: Stream) -> None:
    stream.ops = 0
    incident = get_only(feed_all(detection, stream.run(30, 34)))
    assert incident.components == ()
    assert set(incident.find_detection_times()) == {"workload"}


def test_component_found_later_joins_the_same_incident(detection: Detection, stream: Stream) -> None:
    stream.ops = 0
    feed_all(detection, stream.run(30, 34))

    stream.broken["tikv1", "status"] = SILENT_ANSWER
    incident = get_only(feed_all(detection, stream.run(34, 38)))
    assert incident.components == ("tikv1",)
    assert set(incident.find_detection_times()) == {"workload", "probe"}


def test_missing_client_output_alone_opens_no_incident(detection: Detection, stream: Stream) -> None:
    stream.broken["ycsb", "line"] = None
    assert feed_all(detection, stream.run(30, 38)) == ()
    assert [finding.symptom for finding in detection.active_findings] == ["no-lines"]


def test_graceful_workload_stop_opens_no_incident(detection: Detection, stream: Stream) -> None:
    """Exit code 143 means SIGTERM: someone stopped the client on purpose."""
    stream.broken["ycsb", "line"] = None
    stream.states["ycsb"] = "exited"
    assert feed_all(detection, [build_event(30.1, "die", "ycsb", exitCode="143"), *stream.run(30.25, 45)]) == ()


def test_simultaneous_store_failures_are_one_incident(detection: Detection, stream: Stream) -> None:
    exits = [build_event(30.0, "die", "tikv0", exitCode="137"), build_event(30.3, "die", "tikv2", exitCode="137")]
    stream.states["tikv0"] = stream.states["tikv2"] = "exited"
    incident = get_only(feed_all(detection, [*exits, *stream.run(30.5, 33)]))
    assert incident.components == ("tikv0", "tikv2")


def test_separate_store_failures_are_two_incidents(detection: Detection, stream: Stream) -> None:
    feed_all(detection, [build_event(30.0, "die", "tikv0", exitCode="137")])
    stream.states["tikv0"] = "exited"
    feed_all(detection, stream.run(30.25, 50))

    stream.states["tikv2"] = "exited"
    incidents = feed_all(detection, [build_event(50.0, "die", "tikv2", exitCode="137"), *stream.run(50.25, 53)])
    assert [i.components for i in incidents] == [("tikv0",), ("tikv2",)]


@pytest.mark.thorough
def test_incident_ends_when_its_component_is_healthy_again(detection: Detection, stream: Stream) -> None:
    stream.broken["tikv1", "status"] = REFUSED_ANSWER
    feed_all(detection, stream.run(30, 40))

    del stream.broken["tikv1", "status"]
    incident = get_only(feed_all(detection, stream.run(40, 50)))
    assert incident.ended == pytest.approx(40.0)
    assert feed_all(detection, stream.run(50, 80)) == (incident,)


def test_a_lost_source_is_not_a_dead_cluster(detection: Detection, stream: Stream) -> None:
    for key in ("containers", "event"):
        stream.broken["docker", key] = None
    stream.broken["ycsb", "line"] = None
    lost = {"ok": False, "error": "the engine did not answer"}
    extra = [Observation(30.0, "console", "source/docker", lost), Observation(30.0, "console", "source/ycsb", lost)]
    assert feed_all(detection, [*extra, *stream.run(30, 60)]) == ()


@pytest.mark.thorough
def test_injector_observations_do_not_affect_detection(detection: Detection, stream: Stream) -> None:
    without_injector = Detection()
    feed_all(without_injector, Stream().run(0, 30))
    stream.broken["tikv1", "status"] = REFUSED_ANSWER
    observations = [Observation(29.9, "lab", "inject", "docker kill lab-tikv1-1"), *stream.run(30, 34)]

    feed_all(detection, observations)
    feed_all(without_injector, [obs for obs in observations if obs.src != "lab"])

    assert detection.incidents == without_injector.incidents


@pytest.mark.parametrize(
    "observation",
    [
        pytest.param(build_event(1, "pause", "tikv0"), id="pause event"),
        pytest.param(build_event(1, "kill", "tikv0", signal="9"), id="kill event"),
        pytest.param(Observation(1, "docker", "stats/x", {}), id="container statistics"),
        pytest.param(Observation(1, "lab", "inject", "x"), id="injection"),
    ],
)
def test_data_plane_mode_hides_engine_commands(observation: Observation) -> None:
    assert reduce_to_data_plane(observation) is None


def test_data_plane_mode_keeps_only_name_and_exit_code_of_an_exit() -> None:
    died = reduce_to_data_plane(build_event(1, "die", "tikv0", exitCode="137", image="x"))
    assert died is not None
    assert died.data["Actor"]["Attributes"] == {"name": "lab-tikv0-1", "exitCode": "137"}


def test_data_plane_mode_hides_container_flags() -> None:
    rows = [{"name": "lab-tikv0-1", "state": "paused", "networks": [], "limits": {"CpuQuota": 1000}, "oom": True}]
    reduced = reduce_to_data_plane(Observation(1, "docker", "containers", rows))
    assert reduced is not None
    assert reduced.data == [{"name": "lab-tikv0-1", "state": "running"}]


@pytest.mark.thorough
def test_falling_slow_score_does_not_keep_incident_open(detection: Detection, stream: Stream) -> None:
    """The slow score doubles every 3 s of a slow disk and takes minutes to fall (docs/facts/tikv.md 2.5)."""
    for t, score in ((30, 8), (33, 16), (36, 32)):
        stream.scores["tikv1"] = score
        incidents = feed_all(detection, stream.run(t, t + 3))
    assert get_only(incidents).ended is None

    # The score falls by 1 every 3s, and is still high at the end.
    for n in range(14):
        stream.scores["tikv1"] = 31 - n
        incidents = feed_all(detection, stream.run(39 + 3 * n, 42 + 3 * n))
    assert get_only(incidents).ended is not None


def test_failing_detector_is_reported_and_the_others_continue(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(self: ThroughputDetector, cluster: Cluster, ledger: Ledger) -> None:
        if cluster.t >= 30:
            raise OverflowError("int too large")

    monkeypatch.setattr(ThroughputDetector, "update_findings", fail)
    detection = Detection()
    stream = Stream()
    feed_all(detection, stream.run(0, 30))
    stream.broken["tikv1", "status"] = REFUSED_ANSWER

    incident = get_only(feed_all(detection, stream.run(30, 40)))

    assert incident.component == "tikv1"
    detector_health = detection.cluster.sources["ThroughputDetector"]
    assert not detector_health.ok
    assert "it failed and was disabled (OverflowError: int too large)" in detector_health.error


def test_fold_error_is_reported_and_the_next_observation_is_folded(monkeypatch: pytest.MonkeyPatch) -> None:
    """Folding merges an observation into the cluster snapshot. Here it fails for metrics only."""

    def fail(cluster: Cluster, obs: Observation) -> Cluster:
        raise ZeroDivisionError

    monkeypatch.setitem(import_module("console.monitor.state.fold")._FOLDERS_OF_MEMBERS, "metrics", fail)
    detection = Detection()

    feed_all(
        detection, [Observation(1.0, "tikv0", "metrics", {}), Observation(2.0, "tikv0", "status", {"status": 200})]
    )

    assert "ZeroDivisionError" in detection.cluster.sources["fold of metrics"].error
    assert detection.cluster.get_port_probe("tikv0").at == 2


@pytest.mark.thorough
def test_gap_of_years_is_processed_quickly() -> None:
    """A recording (`sparse`) jumps ahead 3 years. Processing every tick in between would time out the test."""
    detection = Detection(sparse=True)
    feed_all(detection, Stream().run(0, 30))
    detection.advance(9e7)
    assert detection.cluster.t == 9e7


@pytest.mark.thorough
def test_gradual_leader_loss_is_counted_from_initial_count(
    detection: Detection,
    stream: Stream,
) -> None:
    """tikv0 loses its 4 leaders in three steps. The finding counts all 4, not only the last step."""
    stream.broken[("tikv0", "status")] = REFUSED_ANSWER
    for n, remaining in enumerate((3, 1, 0)):
        stream.leaders = {"tikv0": remaining, "tikv1": 8 - remaining, "tikv2": 4}
        incidents = feed_all(detection, stream.run(30 + 4 * n, 34 + 4 * n))

    texts = [finding.text for finding in get_only(incidents).findings]
    assert [finding.value for finding in incidents[0].findings if finding.symptom is Symptom.LEADERS_LEFT] == [4]
    assert "tikv0's leaders moved to other stores" in texts, texts


@pytest.mark.thorough
def test_slow_polling_in_recording_causes_no_late_heartbeats() -> None:
    """The recording notes that PD was polled every 8s. A store that stops sending heartbeats is still detected."""
    detection = Detection(sparse=True)
    stream = Stream()

    def poll_every_8s(start: int, end: int) -> Iterable[Observation]:
        for obs in stream.run(start, end):
            if obs.kind != "stores":
                yield obs
            elif obs.t % 8 == 5:
                yield obs
                yield Observation(obs.t, "console", f"source/{obs.src}", {"ok": True, "period_s": 8.0})

    assert feed_all(detection, poll_every_8s(0, 120)) == ()

    stream.stopped_beats["tikv1"] = 120.0
    incident = get_only(feed_all(detection, poll_every_8s(120, 150)))
    assert "no heartbeat from tikv1" in incident.findings[0].text


@pytest.mark.thorough
def test_leaders_that_pd_moved_before_a_failure_are_not_counted(detection: Detection, stream: Stream) -> None:
    # PD moves one of tikv0's 4 leaders.
    stream.leaders = {"tikv0": 3, "tikv1": 5, "tikv2": 4}
    feed_all(detection, stream.run(30, 34))

    # tikv0 then fails and loses the other 3.
    stream.broken[("tikv0", "status")] = REFUSED_ANSWER
    feed_all(detection, stream.run(34, 44))
    stream.leaders = {"tikv0": 0, "tikv1": 8, "tikv2": 4}
    incident = get_only(feed_all(detection, stream.run(44, 48)))

    assert [finding.value for finding in incident.findings if finding.symptom is Symptom.LEADERS_LEFT] == [3]
