"""Test that a client is not blamed for missing output while its container engine is unresponsive."""

import pytest

from console.model.clients.workload import Workload
from console.model.cluster import Cluster, SourceHealth
from console.model.component import Role
from console.model.servers.state import Instance
from console.monitor.detect.detectors.clients import ClientLogDetector
from console.monitor.detect.ledger import Ledger
from tests.monitor.detect.builders import run_detector
from tests.support.builders import build_traffic


@pytest.mark.parametrize(
    ("engine_answered_at", "is_blamed"),
    [(19.0, False), (28.0, True)],
    ids=["engine silent too", "engine still responds"],
)
def test_missing_client_output_counts_only_if_engine_responds(engine_answered_at: float, is_blamed: bool) -> None:
    """The client reports every second until 20s, and it is now 30s. Its output comes through host b's engine."""
    intervals = tuple(build_traffic(t=t, ops=100.0) for t in range(1, 21))
    cluster = Cluster(
        t=30.0,
        instances={"ycsb": Instance("ycsb", "ycsb", Role.LOAD, "running", host="b")},
        sources={
            "docker@b": SourceHealth("docker@b", ok=True, since=0.0, at=engine_answered_at, last_ok=engine_answered_at)
        },
        workload=Workload(intervals, last_summary=20.0),
    )
    ledger = Ledger()
    run_detector(ClientLogDetector(), ledger, cluster)
    assert bool(ledger.active) is is_blamed
