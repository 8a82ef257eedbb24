"""Test `fold`, which applies one observation to the cluster state, and `fold_all`, which applies a sequence."""

import random
from collections.abc import Sequence
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from console.model.clients.workload import Workload
from console.model.cluster import Cluster
from console.model.observation import HttpResponse, Observation, Reach
from console.monitor.observe.record import read_record
from console.monitor.state import fold, fold_all
from tests.conftest import RECORDS
from tests.support.marks import parametrize_first_quick


def observe(t: float, src: str, kind: str, data: Any) -> Observation:
    """Build an observation that the source `src` made at `t` seconds."""
    return Observation(t, src, kind, data)


def observe_stores(stores: list[Any], t: float = 1) -> Observation:
    return observe(t, "pd0", "stores", {"status": 200, "body": stores})


def build_store(id_: int, name: str, heartbeat_s: float, state: str = "Up", leaders: int = 4) -> dict[str, Any]:
    return {
        "id": id_,
        "addr": f"{name}:20160",
        "state": state,
        "last_heartbeat": int(heartbeat_s * 1e9),
        "leaders": leaders,
        "regions": 12,
        "slow_score": 1,
    }


json_values = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=True) | st.text(max_size=20),
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(st.text(max_size=10), inner, max_size=4),
    max_leaves=12,
)
kinds = st.sampled_from(
    [
        "stores",
        "members",
        "health",
        "leader",
        "etcd",
        "ping",
        "check/down-peer",
        "regions",
        "operators",
        "schedulers",
        "config/schedule",
        "status",
        "tcp",
        "metrics",
        "event",
        "containers",
        "stats/x_tikv0_1",
        "line",
        "suppressed",
        "tick",
        "source/docker",
        "check",
        "stats",
        "nonsense",
    ]
)
sources = st.sampled_from(["pd0", "tikv0", "docker", "ycsb", "console", "lab", "", "x"])


@pytest.mark.thorough
@settings(max_examples=150)
@given(st.lists(st.tuples(st.floats(0, 1000), sources, kinds, json_values), max_size=12))
def test_fold_accepts_arbitrary_observations(rows: list[tuple[float, str, str, Any]]) -> None:
    cluster = fold_all([observe(*row) for row in rows])
    # The cluster's time is that of its latest observation. The source "lab" is the fault injector, which is ignored.
    assert cluster.t == max([0.0, *(t for t, src, *_ in rows if src != "lab")])


def test_injector_observations_do_not_change_the_cluster() -> None:
    """Detection must work from symptoms alone, without knowing what was injected."""
    before = fold_all([observe(1, "tikv0", "status", {"status": 200, "body": ""})])
    assert fold(before, observe(2, "lab", "inject", "docker kill x_tikv0_1")) is before


def test_pd_lists_stores_in_random_order() -> None:
    rows = [
        build_store(1, "tikv0", heartbeat_s=100),
        build_store(4, "tikv1", heartbeat_s=101),
        build_store(5, "tikv2", heartbeat_s=102),
    ]
    results = []
    for seed in range(5):
        random.Random(seed).shuffle(rows)
        results.append(fold_all([observe_stores(list(rows))]).stores)

    assert all(stores == results[0] for stores in results)


def test_store_is_joined_by_address() -> None:
    cluster = fold_all(
        [
            observe_stores([build_store(4, "tikv1", heartbeat_s=100)]),
            observe(2, "tikv1", "status", {"status": 200, "body": "", "rtt_ms": 1.0}),
        ]
    )
    assert cluster.stores["tikv1"].pd is not None
    assert cluster.stores["tikv1"].pd.id == 4
    assert cluster.get_port_probe("tikv1").reach is Reach.OK


def test_heartbeat_age_is_correct_after_pd_clock_jumps_forward() -> None:
    """The heartbeat first appears in the same response as another store's heartbeat from after the jump."""
    # Each row is a poll time, then the heartbeats of tikv0 and tikv1 on PD's clock.
    rows = [(10, 1008, 1008), (20, 1018, 1018), (30, 1027, 1629)]  # PD's clock jumps 600 s ahead at 28
    cluster = Cluster()
    for t, first, second in rows:
        stores = [build_store(1, "tikv0", first), build_store(2, "tikv1", second)]
        cluster = fold(cluster, observe_stores(stores, t))

    # `beat_at` is on the console's clock. tikv0's last heartbeat must not look 600s old.
    heartbeat_ages = [cluster.t - store.pd.beat_at for store in cluster.stores.values() if store.pd is not None]
    assert all(0 <= age <= 10 for age in heartbeat_ages)


def test_heartbeat_age_is_correct_after_pd_clock_jumps_back() -> None:
    """The store sends a heartbeat every 10s and PD is polled every 2s, so the age is at most 12s."""
    responses = []
    for t in range(0, 160, 2):
        pd_clock_offset = 1000 if t < 40 else 960
        heartbeat_s = t - t % 10 + pd_clock_offset
        responses.append(observe_stores([build_store(1, "tikv0", heartbeat_s)], t))

    cluster = fold_all(responses)

    reported = cluster.stores["tikv0"].pd
    assert reported is not None
    assert reported.beat_at is not None
    assert cluster.t - reported.beat_at <= 12


def test_bad_store_row_does_not_affect_the_others() -> None:
    body = [
        build_store(1, "tikv0", heartbeat_s=100),
        {"id": "four"},
        None,
        {"addr": 3},
        build_store(5, "tikv2", heartbeat_s=100),
    ]
    cluster = fold_all([observe_stores(body)])
    assert set(cluster.stores) == {"tikv0", "tikv2"}


@pytest.mark.parametrize(
    ("data", "reach"),
    [
        ({"status": 200, "body": ""}, Reach.OK),
        ({"status": 500, "body": "[PD:apiutil:ErrRedirect]redirect failed"}, Reach.ERROR),
        ({"error": "ConnectError", "msg": "All connection attempts failed"}, Reach.REFUSED),
        pytest.param(
            {"error": "ConnectError", "msg": "[Errno 113] No route to host"}, Reach.UNREACHABLE, id="no route"
        ),
        pytest.param({"error": "ConnectTimeout", "msg": ""}, Reach.UNREACHABLE, id="no connection"),
        pytest.param({"error": "ReadTimeout", "msg": ""}, Reach.SILENT, id="connected but no response"),
        ({"error": "RemoteProtocolError", "msg": "Server disconnected"}, Reach.RESET),
        ({"error": "BadAnswer", "msg": "x"}, Reach.UNKNOWN),
        ("text", Reach.UNKNOWN),
        ({}, Reach.UNKNOWN),
        (None, Reach.UNKNOWN),
    ],
)
def test_request_outcome_maps_to_probe_result(data: Any, reach: Reach) -> None:
    assert HttpResponse.parse(data).reach is reach


def test_downtime_starts_when_timed_out_request_was_sent() -> None:
    cluster = fold_all(
        [
            observe(10, "tikv0", "status", {"status": 200, "body": ""}),
            observe(12.4, "tikv0", "status", {"error": "ReadTimeout", "msg": ""}),
        ]
    )
    assert cluster.get_port_probe("tikv0").down_since == pytest.approx(10.4)  # Without an RTT, 2s is assumed.


def test_downtime_start_uses_the_measured_rtt() -> None:
    cluster = fold_all([observe(12.4, "tikv0", "status", {"error": "ReadTimeout", "msg": "", "rtt_ms": 500})])
    assert cluster.get_port_probe("tikv0").down_since == pytest.approx(11.9)


def test_an_election_does_not_erase_the_leader() -> None:
    cluster = fold_all(
        [
            observe(1, "pd0", "members", {"status": 200, "body": {"leader": "pd0", "etcd_leader": "pd0", "n": 3}}),
            observe(2, "pd1", "members", {"status": 200, "body": {"leader": None, "etcd_leader": None, "n": 3}}),
            observe(3, "pd1", "members", {"status": 503, "body": "no leader"}),
        ]
    )
    assert cluster.leader == "pd0"
    assert cluster.leader_changed is None

    after = fold(cluster, observe(9, "pd1", "members", {"status": 200, "body": {"leader": "pd2", "n": 3}}))
    assert after.leader == "pd2"
    assert after.previous_leader == "pd0"
    assert after.leader_changed == 9


def test_resumed_pd_leader_is_not_taken_for_the_leader() -> None:
    """After a pause, pd0 still claims to be the leader. A new name is accepted only if all members agree."""
    cluster = fold_all(
        [
            observe(1, "pd1", "leader", {"status": 200, "body": {"name": "pd2"}}),
            observe(1, "pd2", "leader", {"status": 200, "body": {"name": "pd2"}}),
            observe(2, "pd0", "leader", {"status": 200, "body": {"name": "pd0"}}),
        ]
    )
    assert cluster.leader == "pd2"


SUMMARY_LINE = (
    "TOTAL  - Takes(s): {takes}, Count: {count}, OPS: 1.0, Avg(us): {avg}, Min(us): 1, Max(us): 9, 50th(us): 1, "
    "90th(us): 1, 95th(us): 1, 99th(us): 77, 99.9th(us): 1, 99.99th(us): 1"
)


def build_summary(t: float, takes: float, count: int, avg: int = 1000) -> Observation:
    """Build a go-ycsb summary line. `takes` (seconds), `count` and `avg` (microseconds) cover the whole run."""
    return observe(t, "ycsb", "line", SUMMARY_LINE.format(takes=takes, count=count, avg=avg))


def test_throughput_is_computed_per_interval() -> None:
    load = fold_all(
        [build_summary(t=1, takes=100.0, count=100_000), build_summary(t=2, takes=101.0, count=100_300)]
    ).workload
    assert [round(interval.ops) for interval in load.intervals] == [300]
    assert load.intervals[0].p99_us == 77  # from SUMMARY_LINE


def test_unchanged_count_gives_zero_throughput() -> None:
    load = fold_all(
        [
            build_summary(t=1, takes=1.0, count=500),
            build_summary(t=2, takes=2.0, count=500),
            build_summary(t=3, takes=3.0, count=500),
        ]
    ).workload
    assert [interval.ops for interval in load.intervals] == [0.0, 0.0]


def test_unchanged_count_gives_no_latency() -> None:
    served = fold_all(
        [
            build_summary(t=1, takes=1.0, count=1000),
            build_summary(t=2, takes=2.0, count=2000),
            build_summary(t=3, takes=3.0, count=2000),
        ]
    ).workload
    assert [i.mean_us for i in served.intervals] == [pytest.approx(1000), None], "no completions, so no latency"


def test_interval_latency_comes_from_the_differences() -> None:
    load = fold_all(
        [build_summary(t=1, takes=1.0, count=1000, avg=1000), build_summary(t=2, takes=2.0, count=2000, avg=1500)]
    ).workload
    assert load.intervals[0].mean_us == pytest.approx(2000)  # (2000 * 1500 - 1000 * 1000) / 1000 new operations


def fold_long_run(hours: float, ops: int, mean_us: float, then: Sequence[tuple[int, float]]) -> Workload:
    """Fold the output of a client that has run for hours: one steady minute, then one (ops, mean_us) per second."""
    elapsed_s = 3600 * hours
    count = int(elapsed_s * ops)
    total_us = elapsed_s * ops * mean_us
    steady_minute = [(ops, mean_us)] * 60
    lines = []
    for second, (completed, latency_us) in enumerate([*steady_minute, *then], start=1):
        count += completed
        total_us += completed * latency_us
        lines.append(build_summary(float(second), takes=elapsed_s + second, count=count, avg=round(total_us / count)))
    return fold_all(lines).workload


@pytest.mark.parametrize("hours", [0.2, 1, 7])
def test_latency_stays_accurate_in_long_run(hours: float) -> None:
    """The printed average covers the whole run and is rounded to 1 us: one interval is too short, several suffice."""
    last = fold_long_run(hours=hours, ops=3000, mean_us=880.4, then=[]).intervals[-1]
    assert last.mean_us == pytest.approx(880.4, abs=500)


def test_latency_increase_late_in_long_run_is_measured() -> None:
    load = fold_long_run(hours=1, ops=3000, mean_us=900, then=[(160, 50_000)] * 12)
    assert load.intervals[-1].mean_us == pytest.approx(50_000, rel=0.25)


def test_counter_reset_counts_as_restart() -> None:
    load = fold_all(
        [
            build_summary(t=1, takes=9.0, count=9000),
            build_summary(t=2, takes=1.0, count=100),
            build_summary(t=3, takes=2.0, count=200),
        ]
    ).workload
    assert load.counters.restarts == 1
    assert [round(interval.ops) for interval in load.intervals] == [100]  # No interval spans the reset.


def test_errors_are_counted_per_interval() -> None:
    error = (
        "READ_ERROR - Takes(s): 0.4, Count: {n}, OPS: 4.5, Avg(us): 1, Min(us): 1, Max(us): 1, 50th(us): 1, 99th(us): 1"
    )
    load = fold_all(
        [
            observe(1, "ycsb", "line", error.format(n=2)), build_summary(t=1, takes=1.0, count=10),
            observe(2, "ycsb", "line", error.format(n=5)), build_summary(t=2, takes=2.0, count=20),
        ]
    ).workload  # fmt: skip
    assert load.intervals[-1].errors == 3


REFUSED_LINE = (
    '[2026/11/20 12:35:39.747 +00:00] [INFO] [region_cache.go:2524] ["[health check] check health error"] '
    '[store=tikv2:20160] [error="... dial tcp 172.23.0.5:20160: connect: connection refused"]'
)


def test_client_log_names_the_store() -> None:
    cluster = fold_all([observe(1, "ycsb", "line", REFUSED_LINE)])
    assert set(cluster.workload.complaints) == {("tikv2", "refused")}


def test_store_response_clears_the_client_error() -> None:
    """This error comes from a store without a gRPC health service, so it proves that the store responded."""
    response_line = REFUSED_LINE.replace(
        "connect: connection refused", "code = Unimplemented unknown service grpc.health.v1.Health"
    )
    cluster = fold_all([observe(1, "ycsb", "line", REFUSED_LINE), observe(2, "ycsb", "line", response_line)])
    assert not cluster.workload.complaints


CONTAINER_ID = "abcdef0123456789"
RUNNING_STORE = observe(
    1, "docker", "containers", [{"name": "p-tikv0-1", "state": "running", "networks": ["lab"], "id": CONTAINER_ID}]
)


def observe_event(kind: str, action: str, t: float, **attributes: str) -> Observation:
    return observe(t, "docker", "event", {"Type": kind, "Action": action, "Actor": {"Attributes": attributes}})


def test_network_disconnect_removes_the_network() -> None:
    disconnect = observe_event("network", "disconnect", t=2, container=CONTAINER_ID, name="lab")
    store = fold_all([RUNNING_STORE, disconnect]).instances["tikv0"]
    assert store.networks == ()


def test_network_disconnect_after_exit_is_not_a_partition() -> None:
    """Docker disconnects every container that exits."""
    die = observe_event("container", "die", t=2, name="p-tikv0-1", exitCode="137")
    disconnect = observe_event("network", "disconnect", t=3, container=CONTAINER_ID, name="lab")

    store = fold_all([RUNNING_STORE, die, disconnect]).instances["tikv0"]

    assert store.state == "exited"
    assert store.exit_code == 137
    assert store.networks == ("lab",)


def test_statistics_become_rates() -> None:
    observations = [observe(0, "docker", "containers", [{"name": "p_tikv0_1", "state": "running", "networks": ["n"]}])]
    sample = {"cpu_total_ns": 10**9, "throttled_ns": 0, "mem": 5, "tx_bytes": 1000}
    later = {"cpu_total_ns": 2 * 10**9, "throttled_ns": 10**9, "mem": 6, "tx_bytes": 5000}
    kind = "stats/p_tikv0_1"

    cluster = fold_all([*observations, observe(1, "docker", kind, sample), observe(3, "docker", kind, later)])

    # In 2s, the store used 1s of CPU, was throttled for 1s and sent 4,000 bytes.
    stats = cluster.instances["tikv0"].stats
    assert stats is not None
    assert stats.cpu_pct == 50.0
    assert stats.throttled_pct == 50.0
    assert stats.tx_rate == 2000.0


@parametrize_first_quick("name", sorted(path.name for path in RECORDS.glob("*.jsonl.gz")))
def test_recordings_fold_to_healthy_cluster(name: str) -> None:
    """Each recording is of three stores and three PD members under load. `sparse`: it omits repeated responses."""
    cluster = fold_all(read_record(RECORDS / name).observations, Cluster(sparse=True))
    assert len(cluster.stores) == 3, "one component for each store of PD"
    assert len(cluster.members) == 3
    assert len(cluster.workload.intervals) > 50
    # Stores send a heartbeat every 10s. Measure from PD's last response, which can predate the end of the recording.
    ages = [s.pd.at - s.pd.beat_at for s in cluster.stores.values() if s.pd and s.pd.beat_at is not None]
    assert all(-0.5 <= age <= 12 for age in ages), "every recording ends with recent heartbeats"
