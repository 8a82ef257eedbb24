"""Test that client errors logged before the session started do not open an incident."""

from console.model.observation import Observation
from console.monitor.detect import Detection

REFUSED = (
    '[2026/01/31 12:00:00.000 +00:00] [INFO] ["[health check] check health error"] [store=tikv1:20160] '
    '[error="connection refused"]'
)


def test_client_error_counts_only_when_repeated_during_session():
    """A session starts by reading the log tail, so lines within 0.5s of the first one may be of any age."""
    detection = Detection()
    detection.feed(Observation(0.5, "ycsb", "line", REFUSED))
    assert not detection.incidents
    detection.feed(Observation(1.5, "ycsb", "line", REFUSED))
    assert [i.components for i in detection.incidents] == [("tikv1",)]
