"""Test rule-based diagnosis: scores are monotonic in evidence and independent of names and unavailable signals.

A fault's signature scores its prior, plus a weight for each clue present, minus a penalty for each overdue clue whose
signal is available. `Stream` yields observations of a healthy cluster, and `stream.broken` overrides responses.
"""

from collections.abc import Iterable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from console.model.cluster import Cluster, Observer
from console.model.component import Role
from console.model.health.cluster_level import Level, evaluate_level
from console.model.incidents.diagnosis import Hypothesis
from console.model.incidents.incident import DetectionSource, Finding, Incident
from console.model.observation import Observation
from console.model.vocabulary import FaultType, Symptom
from console.monitor.detect.symptoms import Signal
from console.monitor.diagnose.evidence import Evidence
from console.monitor.diagnose.narrative import diagnose
from console.monitor.diagnose.pipeline import DiagnosisPipeline
from console.monitor.diagnose.rules import CONTRADICTION_WEIGHT, REASSURING_CLUES, rank_hypotheses, score_signature
from console.monitor.diagnose.signatures import Signature, load_signatures
from tests.monitor.detect.builders import REFUSED_ANSWER, SILENT_ANSWER, Stream, build_event

SIGNATURES = list(load_signatures().values())
CLUES = sorted({clue for s in SIGNATURES for clue in s.weights})


def score_clues(signature: Signature, present: set[str], elapsed: float = 60.0, *, has_signals: bool = True) -> float:
    signals = set(Signal) if has_signals else set()
    evidence = Evidence("tikv1", Role.STORE, elapsed, {clue: clue for clue in present}, signals=signals)
    return score_signature(signature, evidence).score


@pytest.mark.thorough
@given(st.sampled_from(SIGNATURES), st.sets(st.sampled_from(CLUES)))
def test_supporting_evidence_never_lowers_a_score(signature: Signature, present: set[str]) -> None:
    for clue, weight in signature.weights.items():
        if weight > 0:
            assert score_clues(signature, present | {clue}) >= score_clues(signature, present)


@pytest.mark.thorough
@given(st.sampled_from(SIGNATURES), st.sets(st.sampled_from(CLUES)))
def test_missing_signal_does_not_change_the_score(signature: Signature, present: set[str]) -> None:
    found = {clue: weight for clue, weight in signature.weights.items() if clue in present}
    found |= dict.fromkeys(present.intersection(signature.contradicted_by), CONTRADICTION_WEIGHT)
    score = signature.prior + sum(found.values())
    if not any(weight > 0 and clue not in REASSURING_CLUES for clue, weight in found.items()):
        score = min(score, 0.0)  # a healthy signal is not evidence of a fault
    assert score_clues(signature, present, has_signals=False) == pytest.approx(score)


@pytest.mark.parametrize("signature", [s for s in SIGNATURES if s.expected_within_s], ids=lambda s: s.fault)
def test_clue_is_not_missing_before_it_can_appear(signature: Signature) -> None:
    assert score_clues(signature, set(), elapsed=0.0) > score_clues(signature, set(), elapsed=120.0)


def feed_all(pipeline: DiagnosisPipeline, observations: Iterable[Observation]) -> None:
    for obs in observations:
        pipeline.feed(obs)


def exit_store(pipeline: DiagnosisPipeline, stream: Stream, name: str, *, at: float, code: str) -> None:
    """Report the exit of a store, and make its status port refuse connections."""
    stream.states[name] = "exited"
    stream.broken[name, "status"] = REFUSED_ANSWER
    pipeline.feed(build_event(at, "die", name, exitCode=code))


def freeze_store(name: str, other: str) -> DiagnosisPipeline:
    """Freeze the store `name`, check that `other` is not blamed, and return the pipeline."""
    pipeline = DiagnosisPipeline(blind=True)
    stream = Stream()
    feed_all(pipeline, stream.run(0, 30))
    stream.broken[name, "status"] = SILENT_ANSWER
    stream.stopped_beats[name] = 30.0
    stream.ops = 0
    feed_all(pipeline, stream.run(30, 50))
    assert not [entry for entry in pipeline.diagnosed if entry.incident.component == other]
    return pipeline


@pytest.mark.thorough
def test_diagnosis_does_not_depend_on_component_names() -> None:
    (first,) = freeze_store("tikv0", other="tikv1").diagnosed
    (second,) = freeze_store("tikv1", other="tikv0").diagnosed
    assert first.diagnosis.fault == second.diagnosis.fault == "pause"
    assert first.diagnosis.confidence == pytest.approx(second.diagnosis.confidence, abs=0.01)


def start_pipeline(blind: bool = False) -> DiagnosisPipeline:
    """Return a pipeline that has observed 30 healthy seconds."""
    pipeline = DiagnosisPipeline(blind=blind)
    stream = Stream()
    feed_all(pipeline, stream.run(0, 30))
    return pipeline


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("code", "fault"),
    [
        pytest.param("137", "kill", id="SIGKILL"),
        pytest.param("0", "stop", id="clean exit"),
        pytest.param("143", "stop", id="SIGTERM"),
    ],
)
def test_exit_code_distinguishes_a_kill_from_a_stop(code: str, fault: str) -> None:
    pipeline = start_pipeline()
    stream = Stream()

    exit_store(pipeline, stream, "tikv1", at=30.0, code=code)
    feed_all(pipeline, stream.run(30.25, 40))

    (diagnosed,) = pipeline.diagnosed
    assert diagnosed.diagnosis.fault == fault


@pytest.mark.thorough
def test_exit_and_return_is_diagnosed_as_restart() -> None:
    pipeline = start_pipeline()
    stream = Stream()

    exit_store(pipeline, stream, "tikv1", at=30.0, code="0")
    feed_all(pipeline, stream.run(30.25, 31))

    pipeline.feed(build_event(31.0, "start", "tikv1"))
    stream.states["tikv1"] = "running"
    stream.broken.clear()
    feed_all(pipeline, stream.run(31.25, 45))

    (diagnosed,) = pipeline.diagnosed
    assert diagnosed.diagnosis.fault == "restart"
    assert diagnosed.incident.ended is not None


@pytest.mark.thorough
def test_refusing_store_is_diagnosed_as_partition_in_data_plane_mode() -> None:
    """The engine's network data is hidden, but the container still runs, so an exit cannot explain the refusals."""
    pipeline = start_pipeline(blind=True)
    stream = Stream()

    stream.broken["tikv1", "status"] = REFUSED_ANSWER
    stream.stopped_beats["tikv1"] = 30.0
    feed_all(pipeline, stream.run(30, 50))

    (diagnosed,) = pipeline.diagnosed
    assert (diagnosed.diagnosis.fault, diagnosed.diagnosis.component) == ("partition", "tikv1")


@pytest.mark.thorough
def test_two_lost_stores_of_three_are_a_quorum_loss() -> None:
    pipeline = start_pipeline()
    stream = Stream()

    for name in ("tikv0", "tikv2"):
        exit_store(pipeline, stream, name, at=30.0, code="137")
    feed_all(pipeline, stream.run(30.25, 36))

    (diagnosed,) = pipeline.diagnosed
    assert (diagnosed.diagnosis.fault, diagnosed.diagnosis.component) == ("quorum-loss", "tikv")


@pytest.mark.thorough
def test_a_narrative_is_short_and_says_what_to_do() -> None:
    pipeline = start_pipeline()
    stream = Stream()

    exit_store(pipeline, stream, "tikv1", at=30.0, code="137")
    feed_all(pipeline, stream.run(30.25, 36))

    (diagnosed,) = pipeline.diagnosed
    assert len(diagnosed.diagnosis.narrative.split()) <= 90
    assert diagnosed.diagnosis.narrative.startswith("tikv1 was killed")
    assert diagnosed.diagnosis.commands == ("docker start lab-tikv1-1",)


@pytest.mark.thorough
def test_process_that_exits_is_not_described_as_killed() -> None:
    """Exit code 2 indicates a panic."""
    pipeline = start_pipeline()
    stream = Stream()

    exit_store(pipeline, stream, "tikv1", at=30.0, code="2")
    feed_all(pipeline, stream.run(30.25, 40))

    (diagnosed,) = pipeline.diagnosed
    assert diagnosed.diagnosis.fault == "crash"
    assert diagnosed.diagnosis.narrative.startswith("tikv1 crashed")
    assert diagnosed.diagnosis.commands[0].startswith("docker logs")


@pytest.mark.thorough
def test_a_later_incident_mentions_the_ongoing_stall() -> None:
    """A store is partitioned, reconnects, and exits before any operation succeeds, so clients never recover."""
    pipeline = DiagnosisPipeline()
    stream = Stream()
    feed_all(pipeline, stream.run(0, 30))

    stream.broken["tikv1", "status"] = SILENT_ANSWER
    stream.ops = 0
    feed_all(pipeline, stream.run(30, 50))

    stream.broken.clear()
    feed_all(pipeline, stream.run(50, 56))

    exit_store(pipeline, stream, "tikv1", at=56.0, code="137")
    feed_all(pipeline, stream.run(56.25, 66))

    first, second = pipeline.diagnosed
    assert first.incident.ended is not None
    assert second.incident.ended is None
    assert second.incident.began == pytest.approx(56, abs=1)
    assert "Clients are still stalled" in second.diagnosis.narrative
    assert evaluate_level(pipeline.cluster, [entry.incident for entry in pipeline.diagnosed]) is Level.ORANGE


@pytest.mark.thorough
def test_leader_transfer_and_return_are_one_incident() -> None:
    pipeline = start_pipeline()
    stream = Stream()

    for leader, start, end in (("pd1", 30, 42), ("pd0", 42, 60)):
        stream.leader = leader
        feed_all(pipeline, stream.run(start, end))

    (diagnosed,) = pipeline.diagnosed
    assert (diagnosed.diagnosis.fault, diagnosed.diagnosis.component) == ("leader-transfer", "pd0")
    assert diagnosed.diagnosis.confidence > 0.9


@pytest.mark.thorough
def test_hypotheses_include_components_without_direct_evidence() -> None:
    """This happens when all of a lab's servers are replaced while one has an open incident."""
    death = Finding(
        DetectionSource.DOCKER, Symptom.EXITED, "tikv0", onset=1.0, seen=1.0, text="exited", fault=FaultType.KILL
    )
    refusal = Finding(DetectionSource.PROBE, Symptom.REFUSED, "tikv1", onset=1.0, seen=1.0, text="refused")
    incident = Incident("i1", began=1.0, opened=1.0, findings=(death, refusal), components=("tikv0", "tikv1"))
    hypotheses = rank_hypotheses(incident, start_pipeline().cluster)
    assert {"tikv0", "tikv1"} <= {hypothesis.component for hypothesis in hypotheses}


@pytest.mark.parametrize(
    ("pressure", "symptom", "value", "is_capped"),
    [
        pytest.param(90.0, Symptom.SLOW, 120.0, True, id="small delay on a busy host"),
        pytest.param(0.0, Symptom.SLOW, 120.0, False, id="small delay on an idle host"),
        pytest.param(90.0, Symptom.SLOW, 3000.0, False, id="large delay on a busy host"),
        pytest.param(90.0, Symptom.RESENDS, None, False, id="retransmissions on a busy host"),
    ],
)
def test_small_delays_on_an_overloaded_host_count_as_one_source(
    pressure: float, symptom: Symptom, value: float | None, is_capped: bool
) -> None:
    """Host load can cause delays under 1s in both the probes and PD. With one source, confidence is capped at 0.8."""
    findings = (
        Finding(DetectionSource.PROBE, symptom, "tikv1", onset=10.0, seen=11.0, text="", value=value),
        Finding(DetectionSource.PROBE, Symptom.RESENDS, "tikv1", onset=10.0, seen=11.0, text="", is_strong=False),
        Finding(DetectionSource.PD, Symptom.NETWORK_SCORE, "tikv1", onset=10.0, seen=12.0, text=""),
    )
    cluster = Cluster(t=40.0, observer=Observer(pressure=pressure))
    incident = Incident("i1", began=10.0, opened=11.0, findings=findings, components=("tikv1",))

    best = rank_hypotheses(incident, cluster)[0]

    assert best.fault is FaultType.LOSS
    assert (best.confidence <= 0.8) is is_capped


@pytest.mark.parametrize(
    ("pressure", "symptom", "delay_ms", "impact", "fault"),
    [
        pytest.param(0.0, Symptom.DISK_WAITS, 14.0, Symptom.STALLED, "unknown", id="14ms cannot explain a stall"),
        pytest.param(0.0, Symptom.DISK_WAITS, 14.0, Symptom.FALLEN, "disk-slow", id="14ms explains a slowdown"),
        pytest.param(0.0, Symptom.DISK_WAITS, 2000.0, Symptom.STALLED, "disk-slow", id="2s explains a stall"),
        pytest.param(90.0, Symptom.SLOW, 50.0, None, "unknown", id="busy host without client impact"),
        pytest.param(90.0, Symptom.SLOW, 50.0, Symptom.STALLED, "unknown", id="busy host with a stall"),
        pytest.param(90.0, Symptom.SLOW, 50.0, Symptom.FALLEN, "loss", id="busy host with a slowdown"),
        pytest.param(0.0, Symptom.SLOW, 50.0, None, "loss", id="idle host"),
    ],
)
def test_delay_is_a_cause_only_if_it_matches_the_client_impact(
    pressure: float, symptom: Symptom, delay_ms: float, impact: Symptom | None, fault: str
) -> None:
    """A stall needs a delay of at least 200ms. On a busy host, a delay without client impact is only noise."""
    findings = [Finding(DetectionSource.PROBE, symptom, "tikv1", onset=10.0, seen=11.0, text="", value=delay_ms)]
    if symptom is Symptom.SLOW:  # Slow responses indicate packet loss if there are a few retransmissions.
        findings.append(
            Finding(DetectionSource.PROBE, Symptom.RESENDS, "tikv1", onset=10.0, seen=11.0, text="", is_strong=False)
        )
    if impact is not None:
        findings.append(Finding(DetectionSource.WORKLOAD, impact, component=None, onset=10.0, seen=11.0, text=""))
    incident = Incident("i1", began=10.0, opened=11.0, findings=tuple(findings), components=("tikv1",))
    cluster = Cluster(t=40.0, observer=Observer(pressure=pressure))

    assert diagnose(incident, cluster, rank_hypotheses(incident, cluster)).fault == fault


@pytest.mark.thorough
def test_low_confidence_hypothesis_is_only_listed_as_a_possibility() -> None:
    """Below 50% confidence, a hypothesis is more likely wrong than right."""
    cluster = start_pipeline().cluster
    incident = Incident(
        "i1",
        began=10.0,
        opened=11.0,
        findings=(Finding(DetectionSource.WORKLOAD, Symptom.STALLED, component=None, onset=10.0, seen=11.0, text=""),),
    )

    guess = diagnose(incident, cluster, (Hypothesis("disk-slow", "tikv0", confidence=0.13),))
    assert guess.fault == "unknown"
    assert guess.component == "cluster"
    assert guess.commands == ()
    assert "tikv0" not in guess.headline + guess.action
    assert guess.narrative.endswith("It may be a slow disk on tikv0.")

    confident = diagnose(incident, cluster, (Hypothesis("disk-slow", "tikv0", confidence=0.8),))
    assert confident.headline.startswith("The disk on tikv0")
    assert "evict-leader" in confident.commands[0]
