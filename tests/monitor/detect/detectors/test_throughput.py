"""Test detecting client stalls and recovery, including a client that hung before the session started.

`Stream` simulates a client that started 100s before the session, with `count` operations so far and `ops` per second.
Its lifetime average is the initial baseline, and a drop back to that average is not a problem.
"""

import pytest

from console.model.vocabulary import Symptom
from console.monitor.detect import Detection
from tests.monitor.detect.builders import BASELINE_OPS, Stream


def observe_hung_client(seconds: float) -> tuple[Detection, Stream]:
    """Observe a client that averaged 500 ops/s before the session, and now does nothing."""
    detection = Detection()
    stream = Stream()
    stream.count = 50_000
    stream.ops = 0
    for obs in stream.run(0, seconds):
        detection.feed(obs)
    return detection, stream


def test_client_hung_at_session_start_is_detected_within_10s() -> None:
    detection, stream = observe_hung_client(seconds=10)
    assert [i.findings[0].symptom for i in detection.incidents] == [Symptom.STALLED]

    stream.ops = 20  # A stall continues below 30% of the baseline.
    for obs in stream.run(10, 13):
        detection.feed(obs)
    assert detection.incidents[0].ended is None


def test_stall_ends_when_throughput_recovers() -> None:
    detection, stream = observe_hung_client(seconds=10)
    stream.ops = 600
    for obs in stream.run(10, 20):
        detection.feed(obs)
    assert detection.incidents[0].ended is not None


@pytest.mark.thorough
def test_lower_client_target_ends_the_incident() -> None:
    """The rate drops to a third and stays there. The incident ends once the lifetime average approaches that rate."""
    detection = Detection()
    stream = Stream()
    for ops, start, end in ((3 * BASELINE_OPS, 0, 60), (BASELINE_OPS, 60, 160)):
        stream.ops = ops
        for obs in stream.run(start, end):
            detection.feed(obs)

    (incident,) = detection.incidents
    assert incident.findings[0].symptom is Symptom.FALLEN
    assert incident.ended is not None


@pytest.mark.thorough
def test_throughput_drop_after_catch_up_opens_no_incident() -> None:
    """40s at triple speed makes up the backlog exactly, so the later rate equals the lifetime average."""
    detection = Detection()
    stream = Stream()
    stream.count = 20 * BASELINE_OPS  # in the 100 s before the session, so that it is 80 s behind
    for ops, start, end in ((3 * BASELINE_OPS, 0, 40), (BASELINE_OPS, 40, 140)):
        stream.ops = ops
        for obs in stream.run(start, end):
            detection.feed(obs)

    assert detection.incidents == ()
