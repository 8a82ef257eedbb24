"""Test detecting packet loss, latency and CPU throttling from probe connections and engine counters.

A busy host must not cause false positives. The `detection` fixture has already seen 30 healthy seconds of `stream`. The
symptom FAR means a high network RTT, and PATCHY means intermittent timeouts.
"""

from collections.abc import Callable, Iterator
from itertools import cycle
from typing import Any

import pytest

from console.model.incidents.incident import Incident
from console.model.observation import DOCKER, Observation
from console.model.vocabulary import Symptom
from console.monitor.detect import Detection
from tests.monitor.detect.builders import MEMBERS, OK_ANSWER, SILENT_ANSWER, STORES, Stream

Answer = Callable[[float], dict[str, Any]]  # returns the probe result at a given time


def build_answer(resent: int = 0, path_ms: float = 0.05, rtt_ms: float = 1.0) -> dict[str, Any]:
    """Build a probe result: TCP retransmissions, the kernel's network RTT, and the full response time."""
    return {**OK_ANSWER, "rtt_ms": rtt_ms, "resent": resent, "path_ms": path_ms}


def add_direct_answers(stream: Stream, *, start: float, end: float, **overrides: Answer) -> Iterator[Observation]:
    """Yield the stream, with a direct probe of every server twice a second. Servers without an override are healthy."""
    for obs in stream.run(start, end):
        yield obs
        if obs.kind == "tick" and obs.t % 0.5 == 0:
            for name in (*STORES, *MEMBERS):
                answer = overrides[name](obs.t) if name in overrides else build_answer()
                yield Observation(obs.t, name, "direct", answer)


def feed_all(detection: Detection, observations: Iterator[Observation]) -> tuple[Incident, ...]:
    for obs in observations:
        detection.feed(obs)
    return detection.incidents


def list_symptoms(incidents: tuple[Incident, ...], component: str) -> set[Symptom]:
    return {f.symptom for i in incidents for f in i.findings if f.component == component}


@pytest.fixture
def stream() -> Stream:
    return Stream()


@pytest.fixture
def detection(stream: Stream) -> Detection:
    detection = Detection()
    assert feed_all(detection, add_direct_answers(stream, start=0, end=30)) == ()
    return detection


@pytest.mark.thorough
def test_retransmissions_to_one_process_are_a_lossy_link(detection: Detection, stream: Stream) -> None:
    def retransmit_every_2s(t: float) -> dict[str, Any]:
        return build_answer(resent=1 if t % 2 == 0 else 0)

    incidents = feed_all(detection, add_direct_answers(stream, start=30, end=40, tikv1=retransmit_every_2s))

    assert [incident.components for incident in incidents] == [("tikv1",)]
    assert Symptom.RESENDS in list_symptoms(incidents, "tikv1")
    assert not incidents[0].is_transient, "a kernel counter is reliable evidence"


def test_network_latency_is_distinguished_from_a_slow_process(detection: Detection, stream: Stream) -> None:
    observations = add_direct_answers(stream, start=30, end=36, tikv2=lambda _: build_answer(path_ms=20.0))
    incidents = feed_all(detection, observations)
    assert Symptom.FAR in list_symptoms(incidents, "tikv2")


@pytest.mark.thorough
def test_slow_process_shows_no_network_latency(detection: Detection, stream: Stream) -> None:
    observations = add_direct_answers(stream, start=30, end=60, tikv2=lambda _: build_answer(rtt_ms=60.0))
    incidents = feed_all(detection, observations)
    assert Symptom.FAR not in list_symptoms(incidents, "tikv2")


@pytest.mark.thorough
def test_intermittent_responses_are_loss_and_not_silence(detection: Detection, stream: Stream) -> None:
    answers = cycle((build_answer(), SILENT_ANSWER, build_answer(), build_answer(), SILENT_ANSWER))
    incidents = feed_all(detection, add_direct_answers(stream, start=30, end=45, tikv0=lambda _: next(answers)))
    assert Symptom.PATCHY in list_symptoms(incidents, "tikv0")


def test_single_freeze_is_not_reported_as_intermittent(detection: Detection, stream: Stream) -> None:
    def freeze_once(t: float) -> dict[str, Any]:
        return SILENT_ANSWER if 32 < t < 36 else build_answer()

    incidents = feed_all(detection, add_direct_answers(stream, start=30, end=40, tikv0=freeze_once))

    assert Symptom.PATCHY not in list_symptoms(incidents, "tikv0")


def build_stats(t: float, name: str, throttled_ns: int, cpu_ns: int) -> Observation:
    counters = {"cpu_total_ns": cpu_ns, "throttled_ns": throttled_ns, "mem": 1}
    return Observation(t, DOCKER, f"stats/lab-{name}-1", counters)


def throttle_store(
    stream: Stream, start: float, end: float, throttled_fraction: Callable[[float], float]
) -> Iterator[Observation]:
    """Yield the stream with CPU statistics every 2s, in which tikv1 is throttled for the given fraction."""
    total = 0.0
    for obs in stream.run(start, end):
        yield obs
        if obs.kind == "tick" and obs.t % 2 == 0:
            total += 2e9 * throttled_fraction(obs.t)
            yield build_stats(obs.t, "tikv1", int(total), int(obs.t * 1e8))


def test_cpu_quota_raises_a_throttling_finding(detection: Detection, stream: Stream) -> None:
    observations = throttle_store(stream, start=30, end=44, throttled_fraction=lambda t: 0.5 if t > 34 else 0.0)
    incidents = feed_all(detection, observations)
    assert Symptom.THROTTLED in list_symptoms(incidents, "tikv1")


@pytest.mark.thorough
def test_single_throttling_burst_opens_no_incident(detection: Detection, stream: Stream) -> None:
    observations = throttle_store(stream, start=30, end=50, throttled_fraction=lambda t: 0.5 if t == 36 else 0.0)
    assert feed_all(detection, observations) == ()


DELAYED_PATH_MS = (53.3, 51.9, 50.9, 47.3, 49.3, 48.8, 48.7, 46.7, 46.0, 53.3, 48.4, 46.6, 50.9, 66.1)
QUEUED_PATH_MS = (50.3, 48.3, 39.9, 54.1, 51.6, 42.1, 153.3, 87.2, 81.6, 69.6, 44.9, 45.5, 162.9, 79.3)
FULL_QUEUE_MS = (*(19.7,) * 6, 146.3, *(137.7,) * 4, 155.7, 155.7, 86.2)
ENDING_DELAY_MS = (*DELAYED_PATH_MS[:11], 69.0, 67.0, 6.0)


@pytest.mark.parametrize(
    ("path_rtts_ms", "symptoms"),
    [
        pytest.param(DELAYED_PATH_MS, {Symptom.FAR}, id="latency"),
        pytest.param(QUEUED_PATH_MS, {Symptom.FAR, Symptom.QUEUED}, id="cap"),
        pytest.param(FULL_QUEUE_MS, {Symptom.FAR, Symptom.QUEUED}, id="low cap"),
        pytest.param(ENDING_DELAY_MS, {Symptom.FAR}, id="latency that ends"),
    ],
)
def test_queueing_is_distinguished_from_latency_by_round_trip_times(
    detection: Detection, stream: Stream, path_rtts_ms: tuple[float, ...], symptoms: set[Symptom]
) -> None:
    """Added latency is nearly constant. With queueing, at least 30% of the RTTs are over 25% off the median.

    The RTTs were measured on busy live clusters, with 50ms latency and with caps of 1,000 and 200 kbit/s.
    """
    answers = (build_answer(path_ms=rtt_ms) for rtt_ms in path_rtts_ms)
    incidents = feed_all(detection, add_direct_answers(stream, start=30, end=37, tikv2=lambda _: next(answers)))
    assert list_symptoms(incidents, "tikv2") == symptoms
