"""Test computing rates from store metrics."""

from console.model.cluster import Cluster
from console.model.observation import Observation
from console.monitor.state import fold


def test_new_pd_failure_counter_starts_from_zero() -> None:
    """TiKV omits this counter until the first PD connection failure. Other missing metrics may not be zero."""
    cluster = Cluster()
    page = {"process_start_time_seconds": 1.0, "append_n": 40.0}
    cluster = fold(cluster, Observation(10.0, "tikv1", "metrics", page))
    cluster = fold(cluster, Observation(15.0, "tikv1", "metrics", {**page, "pd_failures": 5.0, "grpc_n": 900.0}))
    metrics = cluster.stores["tikv1"].metrics

    assert metrics is not None
    assert metrics.rates["pd_failures"] == 1.0  # 5 failures in 5s
    assert "grpc_n" not in metrics.rates  # It is also new on the second page, but its earlier value is unknown.
