"""Test parsing TiKV metrics: required series are summed, and invalid values are dropped."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from console.model.component import Role
from console.monitor.observe.clock import Clock
from console.monitor.observe.pace import Pace
from console.monitor.observe.tikv_metrics import StoreMetricsSource, reduce_metrics
from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.physics.world import World
from console.sim.wire.tikv.metrics import render_tikv_metrics

METRICS_PAGE = """# HELP tikv_grpc_msg_duration_seconds Bucketed histogram
# TYPE tikv_grpc_msg_duration_seconds histogram
tikv_grpc_msg_duration_seconds_bucket{type="raw_get",le="0.5"} 9
tikv_grpc_msg_duration_seconds_sum{type="raw_get",priority="medium"} 1.5
tikv_grpc_msg_duration_seconds_sum{type="raw_put",priority="medium"} 2
tikv_raftstore_region_count{type="leader"} 4
tikv_raftstore_region_count{type="region"} 12
tikv_raftstore_inspect_network_duration_seconds_count{target="4",source="1"} 600
tikv_raftstore_inspect_network_duration_seconds_count{target="x y",source="1"} 7
process_start_time_seconds 1795180000
tikv_server_cpu_cores_quota NaN
tikv_raftstore_leader_missing nonsense
tikv_raftstore_slow_score{type="raft"} 1 1795180000000
"""


def test_only_wanted_metrics_are_kept() -> None:
    """The NaN and "nonsense" values are dropped, and so is the target "x y", which is not a store ID."""
    assert reduce_metrics(METRICS_PAGE) == {
        "grpc_le/0.5": 9.0,
        "grpc_s": 1.5 + 2,  # summed over request types
        "leaders": 4.0,  # type="region" is not needed
        "net_n/4": 600.0,  # network inspections of store 4
        "process_start_time_seconds": 1795180000.0,
        "slow_score": 1.0,  # the number after it is a timestamp
    }


def test_internal_requests_and_redirects_are_not_counted() -> None:
    page = """tikv_grpc_msg_duration_seconds_count{type="check_leader",priority="unknown"} 700
tikv_grpc_msg_duration_seconds_count{type="kv_get",priority="medium"} 40
tikv_grpc_msg_fail_total{type="kv_get"} 2
tikv_storage_engine_async_request_total{type="write",status="success"} 30
tikv_storage_engine_async_request_total{type="write",status="err_not_leader"} 5
tikv_storage_engine_async_request_total{type="write",status="err_disk_full"} 3
"""
    # check_leader is internal, and err_not_leader is a redirect. The errors are 2 gRPC failures and 3 for a full disk.
    assert reduce_metrics(page) == {"grpc_n": 40.0, "errors": 5.0, "disk_full_errors": 3.0}


def test_busy_rejections_are_counted_by_reason() -> None:
    page = """tikv_coprocessor_request_error{reason="meet_lock"} 90
tikv_coprocessor_request_error{reason="memory_quota_exceeded"} 7
tikv_scheduler_too_busy_total{type="commit"} 1
tikv_scheduler_too_busy_total{type="prewrite"} 2
"""
    assert reduce_metrics(page) == {"read_quota_full_n": 7.0, "busy_writes_n": 3.0}


def test_the_slow_score_of_versions_before_8_5_has_no_label() -> None:
    """Only the slow score may lack its label. If it has one, only type="raft" counts."""
    assert reduce_metrics("tikv_raftstore_slow_score 64\ntikv_raftstore_region_count 3") == {"slow_score": 64.0}
    assert reduce_metrics('tikv_raftstore_slow_score{type="network"} 9') == {}


def test_simulated_page_has_all_metrics_that_distinguish_faults() -> None:
    world = World(ClusterSpec())
    world.advance(30)
    world.update_counters()
    values = reduce_metrics(render_tikv_metrics(world, next(iter(world.stores.values()))))
    assert {"append_s", "commit_n", "wait_s", "cores", "available", "cpu_s", "slow_score"} <= set(values)
    assert any(name.startswith("grpc_le/") for name in values)


@given(st.text(max_size=300))
@pytest.mark.thorough
def test_arbitrary_text_does_not_raise(text: str) -> None:
    assert all(isinstance(v, float) for v in reduce_metrics(text).values())
    reduce_metrics("tikv_grpc_msg_duration_seconds_sum{" + text)


@pytest.mark.parametrize(("counts", "period_s"), [((7, 7), 5.0), ((7, 8), 1.0)], ids=["old statements", "clients"])
def test_tidb_is_scraped_every_second_only_while_it_has_clients(counts, period_s) -> None:
    clock = Clock()
    source = StoreMetricsSource("tidb0", lambda: None, clock, print, pace=Pace(lambda: 1), role=Role.TIDB)
    for count in counts:
        source._note_statements(count, in_flight=0)
        assert source._get_period() == 1.0

    clock.zero -= 60
    assert source._get_period() == period_s
