"""Test discovery and health of TiDB, TiFlash, TiCDC and TiProxy, and workload metrics from TiDB counters."""

import base64
from typing import Any

import pytest

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.health.cluster_level import list_reasons
from console.model.health.component_health import evaluate_components
from console.model.health.health_problems import list_notes
from console.model.observation import DOCKER, YCSB, Observation, build_instance_event
from console.model.results.measures import measure_cluster
from console.model.servers.state import SqlServer
from console.monitor.diagnose.pipeline import DiagnosisPipeline
from console.monitor.observe.tidb_metrics import reduce_sql_metrics
from console.monitor.state.client_metrics.builtin_load import is_serving_load
from console.monitor.state.fold import fold, fold_all
from console.platforms.kubernetes.pods import COMPONENT_LABEL, parse_pod
from console.tikv.command_line import find_bound_port, find_program_role
from console.tikv.pd_responses import reduce_sql_servers

OK, REFUSED = {"status": 200}, {"error": "ConnectError", "msg": "Connection refused"}
# TiDB's /metrics page. The bucket, the internal statements and the pings must be ignored.
PAGE = """process_start_time_seconds 1.79e+09
tidb_server_handle_query_duration_seconds_bucket{{sql_type="Select",le="+Inf"}} 77
tidb_server_handle_query_duration_seconds_sum{{db="a",sql_type="Select"}} {spent}
tidb_server_handle_query_duration_seconds_count{{db="a",sql_type="Select"}} {done}
tidb_server_handle_query_duration_seconds_sum{{sql_type="internal"}} {done}
tidb_server_query_total{{resource_group="a",result="OK",type="Query"}} {done}
tidb_server_query_total{{resource_group="b",result="OK",type="StmtExecute"}} {done}
tidb_server_query_total{{result="OK",type="Ping"}} {done}
tidb_server_query_total{{result="Error",type="Query"}} {failed}
"""


@pytest.mark.parametrize(
    ("image", "command", "role"),
    [
        ("own", "/tidb-server -P 4000", Role.TIDB),
        ("pingcap/tidb:v8.5.5", "", Role.TIDB),
        ("own", "/tiflash/tiflash server --config-file=a", Role.TIFLASH),
        ("own", "/cdc server", Role.TICDC),
        ("pingcap/tiproxy", "", Role.TIPROXY),
        pytest.param("pingcap/ticdc", "/cdc cli changefeed list", Role.OTHER, id="client instead of server"),
        pytest.param("postgres", "postgres -D /cdc", Role.OTHER, id="name only in an argument"),
        ("pingcap/tidb-dashboard", "", Role.OTHER),
    ],
)
def test_role_is_detected_from_binary_or_image(image: str, command: str, role: Role) -> None:
    assert find_program_role(image, command.split()) is role


@pytest.mark.parametrize(("args", "port"), [(["--status=10081"], 10081), (["-status", "9"], 9)])
def test_tidb_status_flag_is_parsed_as_port_number(args: list[str], port: int) -> None:
    assert find_bound_port(args, "--status") == port


@pytest.mark.parametrize(("labels", "role"), [({COMPONENT_LABEL: "tidb"}, Role.TIDB), ({}, Role.OTHER)])
def test_tidb_pod_is_identified_by_label_not_port(labels: dict[str, str], role: Role) -> None:
    spec = {"containers": [{"name": "tidb", "image": "own", "ports": [{"containerPort": 4000}]}]}
    pod = parse_pod({"metadata": {"name": "a", "labels": labels}, "spec": spec}, {})
    assert pod.role is role


def _list_container(role: Role) -> Observation:
    """Build a container list with one running server, named `a`."""
    return Observation(0, DOCKER, "containers", [{"name": "a", "service": "a", "role": role.value, "state": "running"}])


@pytest.mark.parametrize("role", [Role.TIDB, Role.TIFLASH, Role.TICDC, Role.TIPROXY])
def test_server_exit_opens_incident_without_status_port(role: Role) -> None:
    pipeline = DiagnosisPipeline()  # It turns observations into diagnosed incidents. A tick only advances time.
    for obs in (_list_container(role), Observation(5, "console", "tick", {})):
        pipeline.feed(obs)
    assert [health.well for health in evaluate_components(pipeline.cluster, role)] == [True]

    pipeline.feed(
        Observation(6, DOCKER, "event", build_instance_event("die", container_id="", name="a", exit_code=137))
    )
    pipeline.feed(Observation(8, "console", "tick", {}))
    assert [(j.incident.component, j.diagnosis.fault) for j in pipeline.diagnosed] == [("a", "kill")]  # 137 is SIGKILL.


def test_guessed_port_is_ignored_until_first_response() -> None:
    """The status port may be wrong, so a refusal counts as a failure only after that port has responded once."""
    cluster = fold(Cluster(), _list_container(Role.TIFLASH))
    is_healthy = []
    for t, response in enumerate((REFUSED, OK, REFUSED)):
        cluster = fold(cluster, Observation(t, "a", "status", response))
        is_healthy += [health.well for health in evaluate_components(cluster, Role.TIFLASH)]
    assert is_healthy == [True, True, False]


def _list_in_etcd(t: float, **leases: bool) -> Observation:
    """Build PD's list of TiDB servers. Each keyword is a host, and says whether it still holds its lease."""
    pairs = {f"{host}:4000/info": '{"version":"8.0.11","status_port":10080}' for host in leases}
    pairs |= {f"{host}:4000/ttl": "1" for host, has_lease in leases.items() if has_lease}
    rows: list[dict[str, Any]] = [
        {
            "key": base64.b64encode(f"/topology/tidb/{k}".encode()).decode(),
            "value": base64.b64encode(v.encode()).decode(),
        }
        for k, v in pairs.items()
    ]
    return Observation(t, "pd0", "sql-servers", {**OK, "body": reduce_sql_servers({"kvs": rows})})


def test_pd_lease_shows_tidb_liveness_without_a_platform() -> None:
    """tidb1 never had a lease while others do, so it counts as scaled in. A generic host name keeps its port."""
    cluster = fold(Cluster(), _list_in_etcd(t=1, tidb0=True, tidb1=False, node=True))
    assert cluster.sql_servers["tidb0"].status_address == "tidb0:10080"
    assert [(h.name, h.well) for h in evaluate_components(cluster, Role.TIDB)] == [("node:4000", True), ("tidb0", True)]
    assert list_notes(cluster) == ["PD still lists SQL server tidb1, which is not running"]


def test_tidb_is_down_when_its_lease_expires() -> None:
    cluster = fold(Cluster(), _list_in_etcd(t=1, tidb0=True, tidb1=False, node=True))
    cluster = fold(cluster, _list_in_etcd(t=2, tidb0=False, tidb1=False, node=True))
    assert list_reasons(cluster, []) == ["tidb0 is down: its PD lease expired"]


def test_only_tidb_is_down_if_it_has_no_lease() -> None:
    """With no other server running, the entry is not assumed to be left over from a scale-in."""
    cluster = fold(Cluster(), _list_in_etcd(t=1, tidb0=False))
    assert list_reasons(cluster, []) == [
        "every TiDB server is down, so SQL is unavailable",
        "tidb0 is down: its PD lease expired",
    ]


def _scrape(cluster: Cluster, rounds: range, per_round: int | None) -> Cluster:
    """Fold a store scrape and a TiDB scrape every 5s. The store always serves 7 requests/s.

    In each round, PAGE's `done` grows by `per_round` statements of 4ms each. With None, TiDB is not scraped.
    """
    for n in rounds:
        if per_round is not None:
            page = PAGE.format(done=per_round * n, spent=per_round * n * 0.004, failed=per_round * n // 2)
            cluster = fold(cluster, Observation(5.0 * n, "a", "sql-metrics", reduce_sql_metrics(page)))
        cluster = fold(cluster, Observation(5.0 * n + 1, "tikv0", "metrics", {"grpc_n": 35.0 * n, "grpc_s": 0.0}))
    return cluster


def _build_tidb_cluster() -> Cluster:
    return fold(Cluster(), _list_container(Role.TIDB))


def test_workload_is_measured_from_tidb_counters() -> None:
    cluster = _scrape(_build_tidb_cluster(), range(6), per_round=500)

    # Every 5s, 500 queries and 500 prepared statements succeed, and 250 queries fail.
    assert cluster.workload.counted_by == "tidb"
    assert measure_cluster("throughput", cluster) == pytest.approx(200)
    assert measure_cluster("latency", cluster) == pytest.approx(4)  # ms
    assert measure_cluster("errors", cluster) == pytest.approx(20)  # percent


def test_tidb_remains_workload_source_after_it_goes_down() -> None:
    cluster = _scrape(_build_tidb_cluster(), range(6), per_round=500)

    cluster = fold_all([Observation(t, "a", "status", REFUSED) for t in range(27, 45)], cluster)
    assert cluster.workload.counted_by == "tidb"
    assert measure_cluster("throughput", cluster) == 0

    cluster = _scrape(cluster, range(9, 150), per_round=None)
    assert cluster.workload.counted_by == "tidb", "the store's 7 requests/s are only background traffic"


def test_store_counters_are_used_while_tidb_is_idle() -> None:
    cluster = _scrape(_build_tidb_cluster(), range(6), per_round=0)
    assert cluster.workload.counted_by == "stores"


def test_client_output_takes_precedence_over_tidb_counters() -> None:
    line = "[ 10s ] thds: 4 tps: 50.00 qps: 900.00 (r/w/o: 1/1/1) lat (ms,95%): 9.00 err/s: 0.00 reconn/s: 0.00"
    cluster = _scrape(_build_tidb_cluster(), range(6), per_round=500)

    cluster = fold_all([Observation(26, YCSB, "line", line)], cluster)
    cluster = _scrape(cluster, range(6, 9), per_round=500)

    assert cluster.workload.counted_by == "client"


def test_idle_tidb_background_requests_are_not_client_load() -> None:
    idle = _scrape(_build_tidb_cluster(), range(8), per_round=0)
    assert measure_cluster("throughput", idle) is None
    assert is_serving_load(idle) is False


def test_store_requests_without_tidb_are_client_load() -> None:
    cluster = _scrape(Cluster(), range(8), per_round=None)
    assert is_serving_load(cluster)


def test_hung_tidb_contributes_no_throughput_until_it_recovers() -> None:
    cluster = Cluster(sql_servers=dict.fromkeys("ab", SqlServer()))
    for t in range(1, 41):
        is_hung = 10 < t <= 30
        cluster = fold(cluster, Observation(t, "a", "sql-metrics", {"sql_n": 50.0 * t}))
        cluster = fold(cluster, Observation(t, "b", "status", REFUSED if is_hung else OK))
        if not is_hung:
            served_s = t - 20 if t > 30 else t
            cluster = fold(cluster, Observation(t + 0.3, "b", "sql-metrics", {"sql_n": 50.0 * served_s}))

    rates = {round(each.t): round(each.ops) for each in cluster.workload.intervals}
    assert rates[8] == rates[35] == 100, "both servers count before and after the hang"
    assert rates[15] == rates[29] == 50, "only `a` counts during the hang"
    # At 50 statements/s, `a` serves for 39s and `b` for 19s.
    assert sum(each.count for each in cluster.workload.intervals) == pytest.approx(50 * 39 + 50 * 19, abs=40)
