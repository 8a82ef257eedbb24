"""Test that an inferred cause is stated with confidence only once the conditions in its signature hold."""

import pytest

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.incidents.diagnosis import Hypothesis
from console.model.incidents.incident import Incident
from console.model.observation import Observation
from console.model.servers.state import Instance, Probe, Store
from console.monitor.diagnose.confidence import is_established
from console.monitor.diagnose.evidence import Evidence, gather_evidence
from console.monitor.diagnose.pipeline import DiagnosisPipeline
from console.monitor.diagnose.rules import MAX_UNVERIFIED_CONFIDENCE
from console.monitor.diagnose.signatures import Clue, load_signatures
from tests.monitor.detect.builders import MEMBERS, OK_ANSWER, REFUSED_ANSWER, SILENT_ANSWER, STORES, Stream


def diagnose(pipeline: DiagnosisPipeline, stream: Stream, start: float, end: float) -> Hypothesis | None:
    for obs in stream.run(start, end):
        pipeline.feed(obs)
    return pipeline.diagnosed[-1].diagnosis.hypotheses[0] if pipeline.diagnosed else None


@pytest.mark.thorough
def test_closed_port_is_no_partition_until_the_platform_lists_the_server_again() -> None:
    pipeline, stream = DiagnosisPipeline(), Stream()
    diagnose(pipeline, stream, 0, 15)
    stream.broken = {("tikv1", "status"): REFUSED_ANSWER, ("docker", "containers"): None}
    stream.stopped_beats["tikv1"] = 15
    stream.leaders["tikv1"] = 0

    assert diagnose(pipeline, stream, 15, 40).confidence <= MAX_UNVERIFIED_CONFIDENCE

    del stream.broken["docker", "containers"]
    assert diagnose(pipeline, stream, 40, 43).confidence > MAX_UNVERIFIED_CONFIDENCE


def test_port_that_was_never_open_may_belong_to_a_starting_server() -> None:
    pipeline, stream = DiagnosisPipeline(), Stream()
    stream.broken["tikv1", "status"] = REFUSED_ANSWER
    assert diagnose(pipeline, stream, 0, 2).confidence <= MAX_UNVERIFIED_CONFIDENCE

    stream.broken = {}
    assert diagnose(pipeline, stream, 2, 8).confidence <= MAX_UNVERIFIED_CONFIDENCE


@pytest.mark.thorough
def test_silent_port_is_no_pause_until_the_direct_probe_has_failed() -> None:
    pipeline, stream = DiagnosisPipeline(), Stream()
    confidences = {}
    for t in range(40):
        direct_probes = dict.fromkeys((*STORES, *MEMBERS), OK_ANSWER)
        if t >= 15:
            stream.broken["tikv1", "status"] = SILENT_ANSWER
            stream.stopped_beats["tikv1"] = 15
            del direct_probes["tikv1"]
        if t >= 35:
            direct_probes["tikv1"] = SILENT_ANSWER
        for name, response in direct_probes.items():
            pipeline.feed(Observation(t, name, "direct", response))
        if top := diagnose(pipeline, stream, t, t + 1):
            confidences[t] = top.confidence

    assert confidences[34] <= MAX_UNVERIFIED_CONFIDENCE < confidences[39]


@pytest.mark.thorough
def test_port_that_was_always_silent_is_no_pause_without_a_direct_result() -> None:
    pipeline, stream = DiagnosisPipeline(blind=True), Stream()
    stream.broken["tikv1", "status"] = SILENT_ANSWER
    stream.stopped_beats["tikv1"] = 0
    for t in range(35):
        pipeline.feed(Observation(t, "tikv0", "direct", OK_ANSWER))
        top = diagnose(pipeline, stream, t, t + 1)

    assert (top.fault, top.confidence) == ("pause", MAX_UNVERIFIED_CONFIDENCE)

    stream.broken = {}
    assert diagnose(pipeline, stream, 35, 37).confidence <= MAX_UNVERIFIED_CONFIDENCE


def test_store_that_exited_before_the_session_is_not_described_as_running() -> None:
    cluster = Cluster(t=4, instances={"tikv0": Instance("lab-tikv0-1", "tikv0", Role.STORE, "exited", since=0)})
    incident = Incident("1", began=0, opened=1, components=("tikv0",), findings=())

    evidence = gather_evidence(incident, cluster, "tikv0", blind=False)
    evidence.add_clue("refused")

    assert not is_established(load_signatures()["kill"], evidence, incident, cluster)
    assert Clue.RUNNING not in evidence.clues


@pytest.mark.thorough
def test_lagging_replicas_alone_do_not_prove_a_partition() -> None:
    pipeline, stream = DiagnosisPipeline(), Stream()
    diagnose(pipeline, stream, 0, 30)
    stream.leaders = {"tikv0": 3, "tikv2": 5}
    for t in range(30, 42):
        pipeline.feed(Observation(t, "pd0", "check/pending-peer", {"status": 200, "body": 4}))
        top = diagnose(pipeline, stream, t, t + 1)

    assert (top.fault, top.confidence) == ("isolate-peers", MAX_UNVERIFIED_CONFIDENCE)


@pytest.mark.parametrize(
    ("fault", "clues", "lasted_s", "missed_at", "changes", "is_confident"),
    [
        pytest.param("isolate-peers", "peers-lost", 20, {}, {}, True, id="established"),
        pytest.param("isolate-peers", "peers-lost", 9, {}, {}, False, id="too short"),
        pytest.param("isolate-peers", "peers-lost heartbeat-late", 20, {}, {}, False, id="contradicted"),
        pytest.param("isolate-peers", "leaders-left", 20, {}, {}, False, id="no direct evidence"),
        pytest.param("isolate-peers", "peers-lost", 40, {"tikv1": 135}, {}, False, id="the store flaps"),
        pytest.param("isolate-peers", "peers-lost", 40, {"tikv2": 135}, {}, False, id="a peer has failed"),
        pytest.param("isolate-peers", "peers-lost", 40, {"tikv1": 105}, {}, True, id="healthy for long enough"),
        pytest.param("isolate-pd", "pd-lost", 30, {}, {"leader_changed": 50}, True, id="old PD failover"),
        pytest.param("isolate-pd", "pd-lost", 30, {}, {"leader_changed": 110}, False, id="recent PD failover"),
    ],
)
def test_confidence_rule(fault, clues, lasted_s, missed_at, changes, is_confident) -> None:
    probes = {name: {"status": Probe(missed_at=t)} for name, t in missed_at.items()}
    cluster = Cluster(t=100 + lasted_s, stores={name: Store(name) for name in STORES}, probes=probes, **changes)
    incident = Incident("1", began=100, opened=101, components=("tikv1",), findings=())
    evidence = Evidence("tikv1", Role.STORE, lasted_s, dict.fromkeys(clues.split(), ""))

    assert is_established(load_signatures()[fault], evidence, incident, cluster) is is_confident


def test_every_inferred_cause_declares_its_direct_evidence() -> None:
    assert [name for name, each in load_signatures().items() if each.weights and not each.proven_by] == []


@pytest.mark.parametrize(
    ("platform", "fault", "clues", "is_confident"),
    [
        ("docker", "partition", "alive-but-refused out-of-reach", False),
        ("kubernetes", "partition", "alive-but-refused out-of-reach", True),
        ("docker", "latency", "far", True),
    ],
)
def test_old_listing_matters_only_for_a_closed_port_on_a_polled_platform(platform, fault, clues, is_confident) -> None:
    instances = {"tikv1": Instance("lab-tikv1-1", "tikv1", Role.STORE, "running")}
    cluster = Cluster(t=120, instances=instances, listed_at=50, platform=platform)
    incident = Incident("1", began=100, opened=101, components=("tikv1",), findings=())
    evidence = Evidence("tikv1", Role.STORE, 20, dict.fromkeys(clues.split(), ""))

    assert is_established(load_signatures()[fault], evidence, incident, cluster) is is_confident
