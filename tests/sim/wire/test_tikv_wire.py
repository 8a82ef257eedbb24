"""Test a simulated store's status port: metrics, configuration and region state.

`sim` is a running simulator with three stores under load. `sim.call` runs a function on its cluster model.
"""

import re

import httpx
import pytest

from console.sim.server import SimServer
from tests.sim.wires import call_engine, create_client, wait_until

TIKV1_STORE_ID = 4  # In metric labels, tikv0 is store 1 and tikv2 is store 5.


def _read_metrics(sim: SimServer, store: str = "tikv1") -> dict[str, float]:
    """Return the value of each series, keyed by its name and labels."""
    text = create_client().get(sim.addresses.status[store] + "/metrics").text
    return {m[1]: float(m[2]) for m in re.finditer(r"^([a-z_]\S*) (\S+)$", text, re.MULTILINE)}


def test_metrics_page_has_the_documented_names(sim: SimServer) -> None:
    """These are the metrics in docs/facts/tikv.md 3.2 that the simulator models."""
    series = set(_read_metrics(sim))
    names = {n.split("{")[0] for n in series}
    for name in (
        "tikv_raftstore_region_count",
        "tikv_raftstore_leader_missing",
        "tikv_raftstore_hibernated_peer_state",
        "tikv_raftstore_inspect_network_duration_seconds_bucket",
        "tikv_raftstore_slow_score",
        "tikv_grpc_msg_duration_seconds_count",
        "tikv_raftstore_append_log_duration_seconds_sum",
        "tikv_raftstore_commit_log_duration_seconds_sum",
        "tikv_raftstore_apply_log_duration_seconds_sum",
        "tikv_raftstore_request_wait_time_duration_secs_count",
        "raft_engine_write_duration_seconds_count",
        "tikv_thread_cpu_seconds_total",
        "process_cpu_seconds_total",
        "tikv_server_cpu_cores_quota",
        "process_resident_memory_bytes",
        "process_start_time_seconds",
        "tikv_store_size_bytes",
        "tikv_pd_request_duration_seconds_count",
        "tikv_server_info",
    ):
        assert name in names, name
    assert 'tikv_raftstore_region_count{type="leader"}' in series
    assert 'tikv_raftstore_inspect_network_duration_seconds_count{source="4",target="1"}' in series


def test_histograms_are_cumulative_and_complete(sim: SimServer) -> None:
    """Buckets never fall, and the last one is the count."""
    text = create_client().get(sim.addresses.status["tikv1"] + "/metrics").text
    buckets = re.findall(r'^tikv_grpc_msg_duration_seconds_bucket\{type="raw_get".*?le="(\S+?)"\} (\d+)$', text, re.M)
    counts = [int(n) for _, n in buckets]
    assert counts == sorted(counts)
    assert buckets[-1][0] == "+Inf"

    total = re.search(r'^tikv_grpc_msg_duration_seconds_count\{type="raw_get".*?\} (\d+)$', text, re.M)
    assert total
    assert int(total[1]) == counts[-1] > 1000  # The workload ran during the warm-up.


@pytest.mark.thorough
def test_metrics_update_and_counters_reset_on_restart(sim: SimServer) -> None:
    """An eviction empties the leader gauge. A restart resets the counters and sets a new start time."""
    put_count = 'tikv_grpc_msg_duration_seconds_count{type="raw_put",priority="medium"}'
    before = _read_metrics(sim)
    wait_until(lambda: _read_metrics(sim)[put_count] > before[put_count] + 500, "work")

    sim.call(lambda w: w.pd.schedule.evict_leaders(TIKV1_STORE_ID))
    wait_until(lambda: sim.call(lambda w: w.raft.leaders[TIKV1_STORE_ID]) == 0, "eviction")
    wait_until(lambda: _read_metrics(sim)['tikv_raftstore_region_count{type="leader"}'] == 0, "the gauge")

    call_engine(sim, "restart", "tikv1")

    def has_restarted() -> bool:
        try:
            metrics = _read_metrics(sim)
        except httpx.HTTPError:
            return False
        return (
            metrics[put_count] < before[put_count]
            and metrics["process_start_time_seconds"] > before["process_start_time_seconds"]
        )

    wait_until(has_restarted, "a fresh process")


def test_partition_appears_in_network_inspection_metrics(sim: SimServer) -> None:
    """Only late inspections are counted, so the count stays 0 between healthy stores."""
    metric = "tikv_raftstore_inspect_network_duration_seconds"
    count_to_tikv1 = metric + '_count{source="1",target="4"}'
    sum_to_tikv1 = metric + '_sum{source="1",target="4"}'
    count_to_tikv2 = metric + '_count{source="1",target="5"}'
    assert _read_metrics(sim, "tikv0")[count_to_tikv2] == 0

    call_engine(sim, "cut", "tikv1")  # Disconnect it from the network.
    wait_until(lambda: _read_metrics(sim, "tikv0")[count_to_tikv1] > 20, "late inspections")

    metrics = _read_metrics(sim, "tikv0")
    mean_duration_s = metrics[sum_to_tikv1] / metrics[count_to_tikv1]
    assert mean_duration_s > 1
    assert metrics[count_to_tikv2] == 0


def test_status_port_serves_configuration_and_regions(sim: SimServer) -> None:
    """Posted values show, a region names its leader, and unknown paths answer `path not found`."""
    url = sim.addresses.status["tikv1"]
    with create_client(base_url=url) as http:
        assert http.get("/config").json()["raftstore"]["pd-store-heartbeat-tick-interval"] == "10s"
        assert http.post("/config?persist=false", json={"raftstore.x": "y"}).status_code == 200
        assert http.get("/config").json()["raftstore"]["x"] == "y"
        assert http.post("/config", content=b"{").status_code == 500

        region_id = sim.call(lambda w: next(r for r in w.raft.regions.values() if r.leader == TIKV1_STORE_ID).id)
        region = http.get(f"/region/{region_id}").json()
        assert region["raft_status"]["soft_state"]["raft_state"] == "Leader"

        for path in ("/region/99999", "/region/x", "/fail/anything", "/nothing"):
            missing = http.get(path)
            assert (missing.status_code, missing.text) == (404, "path not found\n")
