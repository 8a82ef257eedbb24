"""Test detecting packet loss, latency and CPU throttling from probe connections and engine counters.

A busy host must not cause false positives.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import cycle
from typing import Any

import pytest

from console.detect import Detection
from console.model.incident import Incident
from console.model.observation import DOCKER, Observation
from console.model.vocabulary import Symptom

from .builders import MEMBERS, OK_ANSWER, SILENT_ANSWER, STORES, Stream

Answer = Callable[[str, float], dict[str, Any]]


def build_answer(resent: int = 0, path_ms: float = 0.05, rtt_ms: float = 1.0) -> dict[str, Any]:
    """Build a probe result: TCP retransmissions, the kernel's network RTT, and the full response time."""
    return {**OK_ANSWER, "rtt_ms": rtt_ms, "resent": resent, "path_ms": path_ms}


def add_direct_answers(stream: Stream, start: float, end: float, answer: Answer) -> Iterator[Observation]:
    """Yield the stream, with a direct request to every process twice a second."""
    for obs in stream.run(start, end):
        yield obs
        if obs.kind == "tick" and obs.t * 2 == int(obs.t * 2):
            for name in (*STORES, *MEMBERS):
                yield Observation(obs.t, name, "direct", answer(name, obs.t))


def feed_all(detection: Detection, observations: Iterator[Observation]) -> tuple[Incident, ...]:
    for obs in observations:
        detection.feed(obs)
    return detection.incidents


def list_symptoms(incidents: tuple[Incident, ...], component: str) -> set[Symptom]:
    return {f.symptom for i in incidents for f in i.findings if f.component == component}


@pytest.fixture
def warmed_up() -> tuple[Detection, Stream]:
    detection, stream = Detection(), Stream()
    assert feed_all(detection, add_direct_answers(stream, 0, 30, lambda _n, _t: build_answer())) == ()
    return detection, stream


@pytest.mark.thorough
def test_retransmissions_to_one_process_are_a_lossy_link(warmed_up: tuple[Detection, Stream]) -> None:
    detection, stream = warmed_up
    lossy = feed_all(
        detection,
        add_direct_answers(stream, 30, 40, lambda n, t: build_answer(resent=int(n == "tikv1" and t % 2 == 0))),
    )
    assert [i.components for i in lossy] == [("tikv1",)]
    assert Symptom.RESENDS in list_symptoms(lossy, "tikv1")
    assert not lossy[0].is_transient, "a kernel counter is reliable evidence"


def test_network_latency_is_distinguished_from_a_slow_process(warmed_up: tuple[Detection, Stream]) -> None:
    detection, stream = warmed_up
    far = feed_all(
        detection,
        add_direct_answers(stream, 30, 36, lambda n, _t: build_answer(path_ms=20.0 if n == "tikv2" else 0.05)),
    )
    assert Symptom.FAR in list_symptoms(far, "tikv2")


@pytest.mark.thorough
def test_slow_process_shows_no_network_latency(warmed_up: tuple[Detection, Stream]) -> None:
    detection, stream = warmed_up
    slow = feed_all(
        detection, add_direct_answers(stream, 30, 60, lambda n, _t: build_answer(rtt_ms=60.0 if n == "tikv2" else 1.0))
    )
    assert Symptom.FAR not in list_symptoms(slow, "tikv2")


@pytest.mark.thorough
def test_intermittent_responses_are_loss_and_not_silence(warmed_up: tuple[Detection, Stream]) -> None:
    detection, stream = warmed_up
    is_dropped = cycle((False, True, False, False, True))
    patchy = feed_all(
        detection,
        add_direct_answers(
            stream, 30, 45, lambda n, _t: SILENT_ANSWER if n == "tikv0" and next(is_dropped) else build_answer()
        ),
    )
    assert Symptom.PATCHY in list_symptoms(patchy, "tikv0")


def test_single_freeze_is_not_reported_as_intermittent(warmed_up: tuple[Detection, Stream]) -> None:
    detection, stream = warmed_up
    frozen = feed_all(
        detection,
        add_direct_answers(
            stream, 30, 40, lambda n, t: SILENT_ANSWER if n == "tikv0" and 32 < t < 36 else build_answer()
        ),
    )
    assert Symptom.PATCHY not in list_symptoms(frozen, "tikv0")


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


def test_cpu_quota_raises_a_throttling_finding(warmed_up: tuple[Detection, Stream]) -> None:
    detection, stream = warmed_up
    found = feed_all(detection, throttle_store(stream, 30, 44, lambda t: 0.5 if t > 34 else 0.0))
    assert Symptom.THROTTLED in list_symptoms(found, "tikv1")


@pytest.mark.thorough
def test_single_throttling_burst_opens_no_incident(warmed_up: tuple[Detection, Stream]) -> None:
    detection, stream = warmed_up
    assert feed_all(detection, throttle_store(stream, 30, 50, lambda t: 0.5 if t == 36 else 0.0)) == ()


DELAYED_PATH_MS = (53.3, 51.9, 50.9, 47.3, 49.3, 48.8, 48.7, 46.7, 46.0, 53.3, 48.4, 46.6, 50.9, 66.1)
QUEUED_PATH_MS = (50.3, 48.3, 39.9, 54.1, 51.6, 42.1, 153.3, 87.2, 81.6, 69.6, 44.9, 45.5, 162.9, 79.3)
FULL_QUEUE_MS = (*(19.7,) * 6, 146.3, *(137.7,) * 4, 155.7, 155.7, 86.2)
ENDING_DELAY_MS = (*DELAYED_PATH_MS[:11], 69.0, 67.0, 6.0)


@pytest.mark.parametrize(
    ("path_rtts_ms", "is_queued"),
    [(DELAYED_PATH_MS, False), (QUEUED_PATH_MS, True), (FULL_QUEUE_MS, True), (ENDING_DELAY_MS, False)],
    ids=["latency", "a cap", "a low cap", "a latency ends"],
)
def test_queueing_is_distinguished_from_latency_by_round_trip_times(
    warmed_up: tuple[Detection, Stream], path_rtts_ms: tuple[float, ...], is_queued: bool
) -> None:
    """The RTTs were measured on busy live clusters, with 50ms latency and with caps of 1,000 and 200 kbit/s."""
    detection, stream = warmed_up
    reported = iter(path_rtts_ms)
    far = feed_all(
        detection,
        add_direct_answers(
            stream, 30, 37, lambda n, _t: build_answer(path_ms=next(reported) if n == "tikv2" else 0.05)
        ),
    )
    assert list_symptoms(far, "tikv2") == ({Symptom.FAR, Symptom.QUEUED} if is_queued else {Symptom.FAR})
