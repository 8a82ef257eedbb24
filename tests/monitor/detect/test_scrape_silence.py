"""Test distinguishing a failed store from a status port that is blocked by the console's own metrics scrape.

TiKV's status port is single-threaded, and a scrape takes seconds on a busy host (CPU pressure above 50%). There,
timeouts are tolerated for 9s, or for 60s if the store still uses CPU or sends heartbeats.
"""

from collections.abc import Callable

import pytest

from console.model.health.component_health import evaluate_store
from console.model.incidents.incident import DetectionSource, Finding, Incident
from console.model.observation import Observation
from console.model.vocabulary import Symptom
from console.monitor.detect import Detection
from console.monitor.diagnose.evidence import gather_evidence
from console.monitor.diagnose.signatures import Clue

from .builders import OK_ANSWER, REFUSED_ANSWER, SILENT_ANSWER, Stream

CONNECT_TIMEOUT = {"error": "ConnectTimeout", "msg": "", "rtt_ms": 500.0}


def observe_minute(
    is_silent: Callable[[int], bool],
    *,
    pressure: float = 95.0,
    is_partitioned: bool = False,
    baseline_ms: float = 1.0,
    has_heartbeats: bool = False,
    cpu_share: float | None = None,
) -> Detection:
    """Observe a minute on a busy host. From 20s on, tikv1's probes time out whenever `is_silent(t)`.

    During the timeouts, PD gets its heartbeats only if `has_heartbeats`, and it uses `cpu_share` of a core.
    """
    detection = Detection()
    stream = Stream()
    cpu_ns = 0
    for t in range(60):
        missed = t >= 20 and is_silent(t)
        answer = SILENT_ANSWER if missed else {**OK_ANSWER, "rtt_ms": baseline_ms}
        stream.broken["tikv1", "status"] = answer
        detection.feed(Observation(t, "console", "host", {"pressure": pressure}))
        detection.feed(Observation(t, "tikv1", "direct", CONNECT_TIMEOUT if missed and is_partitioned else answer))
        if not missed:
            detection.feed(Observation(t, "tikv1", "metrics", {"append_n": 70.0 * t}))
            stream.stopped_beats.clear()
        elif not has_heartbeats:
            stream.stopped_beats.setdefault("tikv1", t)
        if cpu_share is not None and t % 2:
            cpu_ns += int(2e9 * (cpu_share if missed else 0.3))
            detection.feed(Observation(t, "docker", "stats/lab-tikv1-1", {"cpu_total_ns": cpu_ns}))
        for obs in stream.run(t, t + 1):
            detection.feed(obs)
    return detection


def list_symptoms(detection: Detection) -> set[Symptom]:
    return {f.symptom for incident in detection.incidents for f in incident.findings}


def is_during_scrape(t: int) -> bool:
    """A scrape blocks the status port for 2s out of every 5s."""
    return t % 5 < 2


@pytest.mark.thorough
def test_timeouts_during_scrapes_are_ignored_on_busy_host() -> None:
    detection = observe_minute(is_silent=is_during_scrape)
    assert not list_symptoms(detection)


@pytest.mark.thorough
def test_timeouts_during_scrapes_are_reported_on_idle_host() -> None:
    detection = observe_minute(is_silent=is_during_scrape, pressure=5.0)
    assert Symptom.SILENT in list_symptoms(detection)


@pytest.mark.thorough
def test_sustained_timeouts_are_reported_on_busy_host() -> None:
    assert Symptom.SILENT in list_symptoms(observe_minute(is_silent=lambda t: t > 45))


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("has_heartbeats", "cpu_share", "is_lost"),
    [(True, None, False), (False, 0.3, False), (False, 0.0, True), (False, None, True)],
    ids=["sends heartbeats", "uses CPU", "frozen", "no activity data"],
)
def test_long_scrape_is_tolerated_if_store_shows_activity(
    has_heartbeats: bool, cpu_share: float | None, is_lost: bool
) -> None:
    detection = observe_minute(is_silent=lambda t: t > 45, has_heartbeats=has_heartbeats, cpu_share=cpu_share)
    assert (Symptom.SILENT in list_symptoms(detection)) is is_lost
    assert evaluate_store(detection.cluster, "tikv1").failing is is_lost


@pytest.mark.thorough
@pytest.mark.parametrize("baseline_ms", [1.0, 300.0])
def test_flapping_link_is_detected_at_any_baseline_latency(baseline_ms: float) -> None:
    """A scrape cannot explain even brief connect timeouts, because the kernel would still accept connections."""
    detection = observe_minute(is_silent=lambda t: t % 10 < 5, is_partitioned=True, baseline_ms=baseline_ms)
    assert Symptom.SILENT in list_symptoms(detection)


@pytest.mark.thorough
@pytest.mark.parametrize(("since", "is_lost"), [(57, False), (45, True)], ids=["silent for 3s", "silent for 15s"])
def test_store_health_agrees_with_incidents(since: int, is_lost: bool) -> None:
    detection = observe_minute(is_silent=lambda t: t >= since)
    assert evaluate_store(detection.cluster, "tikv1").failing is is_lost
    assert bool(detection.incidents) is is_lost


@pytest.mark.thorough
def test_latency_ends_at_first_fast_responses_on_busy_host() -> None:
    """Every probe is slow from 60s to 95s. After that, the busy host still delays every second probe."""
    detection = Detection()
    stream = Stream()
    for step in range(4 * 130):
        t = step / 4
        delay_ms = 100.0 if 60 <= t < 95 or (t >= 95 and step % 2) else 1.0
        stream.broken["tikv1", "status"] = {**OK_ANSWER, "rtt_ms": delay_ms}
        if step % 4 == 0:
            detection.feed(Observation(t, "console", "host", {"pressure": 95.0}))
            detection.feed(Observation(t, "tikv1", "metrics", {"append_n": 70.0 * t}))
        for obs in stream.observe_at(t):
            detection.feed(obs)

    assert detection.incidents[0].cause_ended == pytest.approx(95, abs=1)


@pytest.mark.parametrize(
    ("silent", "is_lost"),
    [
        pytest.param(range(1, 5), False, id="responded once, then silent for 4s"),
        pytest.param(range(5), True, id="never responded"),
        pytest.param(range(1, 14), True, id="silent for more than 9s"),
        pytest.param(range(30, 34), True, id="grace period is over"),
    ],
)
def test_previously_responsive_store_has_grace_period_for_first_scrape(silent: range, is_lost: bool) -> None:
    """The store serves no metrics, and times out during the `silent` seconds. The grace period is the first 15s."""
    detection = Detection()
    stream = Stream()
    stream.stopped_beats["tikv1"] = silent.start
    for t in range(silent.stop):
        stream.broken["tikv1", "status"] = SILENT_ANSWER if t in silent else OK_ANSWER
        detection.feed(Observation(t, "console", "host", {"pressure": 95.0}))
        for obs in stream.run(t, t + 1):
            detection.feed(obs)

    assert evaluate_store(detection.cluster, "tikv1").failing is is_lost
    assert bool(detection.incidents) is is_lost


@pytest.mark.thorough
def test_exit_during_scrape_is_not_backdated_to_scrape_start() -> None:
    detection = observe_minute(is_silent=lambda t: t > 52, has_heartbeats=True)
    stream = Stream()
    stream.broken["tikv1", "status"] = REFUSED_ANSWER
    for obs in stream.observe_at(60.25):
        detection.feed(obs)

    (incident,) = detection.incidents
    assert incident.began == pytest.approx(60, abs=2)


@pytest.mark.parametrize(("calm_s", "is_busy"), [(40, True), (70, False)])
def test_host_counts_as_busy_for_a_minute_after_pressure_drops(calm_s: int, is_busy: bool) -> None:
    detection = Detection()
    for t in range(0, 10 + calm_s, 2):
        detection.feed(Observation(t, "console", "host", {"pressure": 95.0 if t < 10 else 30.0}))
    assert detection.cluster.observer.is_host_busy is is_busy


@pytest.mark.thorough
def test_store_counts_as_responsive_during_scrape() -> None:
    detection = observe_minute(is_silent=lambda t: t >= 57)
    late = Finding(
        DetectionSource.PD, Symptom.HEARTBEAT_LATE, "tikv1", onset=20, seen=35, text="PD has had no heartbeat of tikv1"
    )
    incident = Incident("i1", began=20, opened=35, findings=(late,), components=("tikv1",))

    assert Clue.ANSWERING in gather_evidence(incident, detection.cluster, "tikv1", blind=False).clues
