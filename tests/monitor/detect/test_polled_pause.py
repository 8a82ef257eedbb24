"""Test the start time of a pause that a host reports late, as over a slow SSH link."""

import pytest

from console.model.observation import Observation
from console.model.vocabulary import Symptom
from console.monitor.detect.detection import Detection


@pytest.mark.parametrize(
    ("source", "reported_at", "onset"),
    [("platform@h1", 24, 20), ("platform@h1", 35, 35), ("docker@h1", 24, 24)],
    ids=["polled host", "silent long before", "engine event"],
)
def test_polled_pause_begins_with_the_first_timeout(source, reported_at, onset):
    detection = Detection()
    for t in range(1, 40):
        state = "paused" if t >= reported_at else "running"
        row = {"name": "tikv0", "service": "tikv0", "role": "store", "host": "h1", "state": state}
        response = {"error": "ReadTimeout", "rtt_ms": 1000} if t > 20 else {"status": 200, "rtt_ms": 300}
        detection.feed(Observation(t, "console", f"source/{source}", {"ok": True}))
        detection.feed(Observation(t, "platform", "containers", [row]))
        detection.feed(Observation(t, "tikv0", "status", response))

    assert [each.onset for each in detection.active_findings if each.symptom is Symptom.PAUSED] == [onset]
