"""Test the detection and diagnosis of SQL outages that the console did not inject."""

from pathlib import Path

import pytest

from console.model.cluster import Cluster, Observer
from console.model.observation import Observation
from console.model.servers.state import Store
from console.model.sql.sql_evidence import SQL_MONITOR, ConnectResult, SqlEvidence, SqlRates, SqlSample
from console.monitor.detect.cpu_saturation import find_saturated_servers
from console.monitor.diagnose.pipeline import DiagnosisPipeline
from console.monitor.impact.cluster_status import build_cluster_status
from console.monitor.observe.record import read_record
from console.monitor.observe.tidb_metrics import reduce_sql_metrics
from console.session.simulation.sql_evaluation import run_sql_outage
from console.util.virtual_time import run_in_virtual_time
from tests.monitor.detect.builders import OK_ANSWER, SILENT_ANSWER, Stream
from tests.monitor.detect.sql_metrics import (
    DUPLICATE_KEY,
    HUNG,
    IDLE,
    LOCK_NOWAIT,
    NO_SUCH_TABLE,
    NORMAL,
    READ_ONLY_MODE,
    REGION_UNAVAILABLE,
    SYNTAX_ERROR,
    UNKNOWN_CODE,
    TidbFeed,
    failing,
)

LOGIN_HANGS = "does not complete logins"


def diagnose_change(
    before: dict, after: dict, *, probe: dict | None = None, seconds: int = 10, store_answer: dict | None = OK_ANSWER
) -> list[str]:
    """Feed 30s of `before` metrics, then `seconds` of `after`, and return the diagnoses. Both override NORMAL.

    During `after`, the SQL endpoint probe returns `probe`, and tikv1's status port returns `store_answer` (None for
    a pending request). Stores are observed only if `store_answer` is given.
    """
    pipeline = DiagnosisPipeline()
    tidb = TidbFeed(pipeline)
    stream = Stream()
    for t in range(1, 45):
        has_changed = 30 < t <= 30 + seconds
        if store_answer is not OK_ANSWER:
            stream.broken["tikv1", "status"] = store_answer if has_changed else OK_ANSWER
            for observation in stream.observe_at(t):
                pipeline.feed(observation)
        tidb.add_second(t, after if has_changed else before)
        result = probe if probe and has_changed else {"result": "accepts connections"}
        pipeline.feed(Observation(t + 0.5, SQL_MONITOR, "probe", {"endpoint": "lb:3390", **result}))
    return [f"{each.diagnosis.fault} on {each.diagnosis.component}" for each in pipeline.diagnosed]


@pytest.mark.parametrize(
    ("after", "diagnosis"),
    [
        pytest.param(failing(READ_ONLY_MODE, percent=5), "read-only on tidb", id="read-only errors are never normal"),
        pytest.param(failing(NO_SUCH_TABLE, percent=20), "schema-mismatch on tidb", id="missing table"),
        pytest.param(failing(REGION_UNAVAILABLE, percent=20), "sql-errors on stores", id="region errors"),
        pytest.param(failing(SYNTAX_ERROR, percent=50), "sql-errors on client", id="syntax errors"),
        pytest.param(failing(UNKNOWN_CODE, percent=50), "sql-errors on tidb", id="unknown code"),
        pytest.param(
            failing(DUPLICATE_KEY, percent=100), "sql-errors on tidb", id="routine error replaces all successes"
        ),
        pytest.param(
            failing(DUPLICATE_KEY, percent=99) | {f"sql_error/{NO_SUCH_TABLE}": 1},
            "sql-errors on tidb",
            id="rare error does not decide the cause",
        ),
        pytest.param(IDLE | {"sql_failed_logins": 20}, "failed-logins on client", id="failed logins replace traffic"),
        pytest.param(HUNG | {"sql_lock_waits": 8}, "lock-wait on transactions", id="all wait for locks"),
        pytest.param({"sql_in_flight": 6, "sql_lock_waits": 5}, "lock-wait on transactions", id="some wait for locks"),
        pytest.param(
            HUNG | {"sql_throttled_s/batch": 8, "sql_store_s": 8},
            "throttling on tidb",
            id="throttling explains store time",
        ),
        pytest.param(HUNG | {"sql_store_s": 8}, "unknown on stores", id="time is spent in store requests"),
        pytest.param(HUNG | {"sql_timestamps": 0}, "unknown on pd", id="no timestamps from PD"),
        pytest.param(HUNG, "unknown on tidb", id="TiDB by elimination"),
        pytest.param(HUNG | {"sql_tiflash_in_flight": 8}, "unknown on cluster", id="MPP queries are running"),
        pytest.param(HUNG | {"sql_tiflash_in_flight": 1, "sql_tiflash_leaked": 1}, "unknown on tidb", id="MPP leak"),
        pytest.param(HUNG | {"sql_tiflash_s": 0.01}, "unknown on cluster", id="TiFlash receives requests"),
        pytest.param(failing(9012, percent=5), "sql-errors on stores", id="TiFlash timeout"),
        pytest.param(failing(DUPLICATE_KEY, percent=30), "sql-errors on tidb", id="routine error replaces a part"),
        pytest.param(HUNG | {"sql_store_s": 0}, "unknown on cluster", id="0.8.0 did not record all waits"),
        pytest.param(
            {"sql_n": 150, "sql_in_flight": 30, "sql_s": 30, "sql_lock_s": 28},
            "lock-wait on transactions",
            id="QPS rises while statements queue",
        ),
    ],
)
def test_metrics_locate_the_layer(after: dict, diagnosis: str) -> None:
    assert diagnose_change(NORMAL, after) == [diagnosis]


@pytest.mark.parametrize(
    ("before", "after"),
    [
        pytest.param(NORMAL, IDLE, id="client finishes"),
        pytest.param(NORMAL, failing(DUPLICATE_KEY, percent=50) | {"sql_n": 150}, id="new client with duplicate keys"),
        pytest.param(failing(NO_SUCH_TABLE, percent=20), failing(NO_SUCH_TABLE, percent=30), id="normal errors"),
        pytest.param(NORMAL, {"sql_n": 800, "sql_in_flight": 9, "sql_s": 9}, id="more traffic at the same latency"),
        pytest.param({"sql_in_flight": 4}, IDLE | {"sql_in_flight": 3}, id="long reports outlast the client"),
        pytest.param({"sql_lock_waits": 3}, {"sql_lock_waits": 3, "sql_in_flight": 4}, id="reports beside hot rows"),
        pytest.param(
            failing(DUPLICATE_KEY, percent=9),
            failing(DUPLICATE_KEY, percent=9) | {"sql_n": 10},
            id="only duplicates remain",
        ),
        pytest.param(failing(LOCK_NOWAIT, percent=15), failing(LOCK_NOWAIT, percent=30), id="NOWAIT"),
        pytest.param({"sql_failed_logins": 5}, IDLE | {"sql_failed_logins": 5}, id="health checks"),
    ],
)
def test_ordinary_traffic_opens_no_incident(before: dict, after: dict) -> None:
    """Symptoms must be new. Routine errors (duplicate keys, NOWAIT) must also replace successful statements."""
    assert diagnose_change(before, after) == []


@pytest.mark.thorough
def test_store_symptom_does_not_hide_an_unrelated_cause() -> None:
    diagnoses = diagnose_change(NORMAL, failing(READ_ONLY_MODE, percent=50), store_answer=SILENT_ANSWER)
    assert "read-only on tidb" in diagnoses


@pytest.mark.thorough
def test_tidb_is_not_blamed_while_a_store_has_yet_to_answer() -> None:
    assert diagnose_change(NORMAL, HUNG, store_answer=None, seconds=20) == ["unknown on cluster"]


def test_brief_failures_open_no_incident() -> None:
    outage = failing(REGION_UNAVAILABLE, percent=100)
    assert diagnose_change(NORMAL, outage, probe={"result": "refuses connections"}, seconds=2) == []
    assert diagnose_change(failing(DUPLICATE_KEY, percent=5), outage, seconds=2) == []


@pytest.mark.parametrize(
    ("probe", "diagnosis"),
    [
        pytest.param(
            {"result": "does not respond", "servers": {"tidb0": "accepts connections"}},
            "endpoint-down on proxy",
            id="server works",
        ),
        pytest.param(
            {"result": "closes new connections", "servers": {"tidb0": "refuses connections"}},
            "unknown on tidb",
            id="server fails too",
        ),
        pytest.param({"result": "does not respond"}, "endpoint-down on cluster", id="servers cannot be probed"),
        pytest.param({"result": LOGIN_HANGS}, "unknown on cluster", id="TiProxy sends its own greeting"),
        pytest.param({"result": LOGIN_HANGS, "direct_login": LOGIN_HANGS}, "unknown on tidb", id="direct login hangs"),
        pytest.param(
            {"result": "rejects logins", "code": "1105", "direct_login": "accepts connections"},
            "endpoint-down on proxy",
            id="TiProxy has no backend",
        ),
        pytest.param(
            {"result": "rejects logins", "code": "1040"}, "connection-limit on tidb", id="too many connections"
        ),
    ],
)
def test_proxy_is_blamed_only_if_the_servers_behind_it_work(probe: dict, diagnosis: str) -> None:
    assert diagnose_change(NORMAL, IDLE, probe=probe) == [diagnosis]


@pytest.mark.parametrize(
    ("reached_s", "result", "traffic", "is_down"),
    [
        pytest.param(0, ConnectResult.UNREACHABLE, NORMAL, False, id="firewall"),
        pytest.param(0, ConnectResult.UNREACHABLE, IDLE, False, id="firewall and no clients"),
        pytest.param(0, ConnectResult.REFUSED, NORMAL, False, id="clients use another address"),
        pytest.param(10, ConnectResult.UNREACHABLE, NORMAL, False, id="only the console loses its route"),
        pytest.param(10, ConnectResult.UNREACHABLE, IDLE, True, id="clients lose their route too"),
        pytest.param(10, ConnectResult.REFUSED, NORMAL, True, id="proxy stops listening"),
        pytest.param(0, ConnectResult.REFUSED, IDLE, True, id="proxy stopped before the session"),
        pytest.param(0, ConnectResult.SILENT, IDLE, True, id="proxy froze before the session"),
    ],
)
def test_endpoint_that_may_fail_only_for_the_console_is_not_down(
    reached_s: int, result: ConnectResult, traffic: dict, is_down: bool
) -> None:
    pipeline = DiagnosisPipeline()
    tidb = TidbFeed(pipeline)
    for t in range(1, 25):
        tidb.add_second(t, traffic if t > reached_s else NORMAL)
        probe = {"endpoint": "lb:3390", "result": result if t > reached_s else ConnectResult.ACCEPTED}
        pipeline.feed(Observation(t + 0.5, SQL_MONITOR, "probe", probe))

    (diagnosis,) = (each.diagnosis for each in pipeline.diagnosed)
    assert (diagnosis.fault, diagnosis.severity) == (
        ("endpoint-down", "critical") if is_down else ("unknown", "warning")
    )
    assert diagnosis.narrative.startswith("The console cannot connect") != is_down


def test_recorded_session_id_cannot_extend_the_suggested_command() -> None:
    """The ID goes into a suggested `KILL <id>;`, so an inspection with a nonnumeric one is discarded."""
    pipeline = DiagnosisPipeline()
    for session, is_kept in (("1; DROP DATABASE shop", False), ("17", True)):
        transaction = {"session": session, "user": "app", "age_s": 9, "state": "Idle"}
        pipeline.feed(Observation(1, SQL_MONITOR, "inspection", {"transactions": [transaction]}))
        assert (pipeline.cluster.sql.inspection is not None) == is_kept


def test_session_setup_is_not_traffic() -> None:
    """Drivers send SET after each login, even if every query fails. Of these 14 statements, 7 are SETs."""
    values = reduce_sql_metrics(
        'tidb_server_execute_error_total{db="",type="schema:1146"} 7\n'
        'tidb_executor_statement_total{type="Set"} 7\n'
        'tidb_server_query_total{result="Error",type="Query"} 7\n'
        'tidb_server_query_total{result="OK",type="Query"} 7\n'
    )
    assert values["sql_n"] == 7
    assert values["sql_errors"] == 7
    assert values["sql_error/1146"] == 7


def test_ddl_and_tiflash_series_are_read() -> None:
    values = reduce_sql_metrics(
        'tidb_ddl_waiting_jobs{type="add index"} 2\n'
        'tidb_executor_mpp_coordinator_stats{type="active"} 3\n'
        'tidb_executor_mpp_coordinator_stats{type="total"} 90\n'
        'tidb_tikvclient_request_seconds_sum{store="0",type="DispatchMPPTask"} 0.5\n'
    )
    assert (values["sql_ddl_in_flight"], values["sql_tiflash_in_flight"], values["sql_tiflash_s"]) == (2, 3, 0.5)


@pytest.mark.parametrize(("store", "is_saturated"), [("10.0.0.1:20160", True), ("10.0.0.2:20160", False)])
def test_half_the_cores_saturate_tidb_only_on_a_shared_host(store: str, is_saturated: bool) -> None:
    """The load on the console's host says nothing about the cluster's hosts."""
    samples = tuple(SqlSample(t, "10.0.0.1:4000", 1, {"sql_cpu_s": 8}, 0, 0, cores=16) for t in (1, 2, 3))
    sql = SqlEvidence(samples, baseline=SqlRates(0, {"sql_cpu_s": 2}, 0, 0, 0, ()))
    cluster = Cluster(t=3, stores={store: Store(store)}, sql=sql, observer=Observer(pressure=90))
    assert bool(find_saturated_servers(cluster)) == is_saturated


def test_only_failed_prepares_are_statements() -> None:
    values = reduce_sql_metrics(
        'tidb_server_query_total{result="Error",type="StmtPrepare"} 3\n'
        'tidb_server_query_total{result="OK",type="StmtPrepare"} 7\n'
        'tidb_server_query_total{result="OK",type="StmtExecute"} 7\n'
    )
    assert (values["sql_n"], values["sql_errors"]) == (10, 3)


def test_disconnect_after_a_commit_is_not_a_second_commit() -> None:
    values = reduce_sql_metrics(
        'tidb_executor_statement_total{type="Commit"} 4\n'
        'tidb_server_handle_query_duration_seconds_count{sql_type="Commit"} 8\n'
    )
    assert values["sql_type_n/Commit"] == 4


@pytest.mark.longest
@pytest.mark.parametrize(
    ("outage", "header", "text"),
    [
        ("blocking transaction", "clients stalled", "row locks on shop.orders. Its transaction has been open for "),
        ("frozen proxy", "clients stalled", "the stores respond; PD responds; both TiDB servers accept connections."),
        ("renamed table", "clients failing", "error 1146, table does not exist"),
    ],
)
def test_replay_gives_the_live_diagnosis(tmp_path: Path, outage: str, header: str, text: str) -> None:
    session, _ = run_in_virtual_time(run_sql_outage(outage, seed=1, home=tmp_path))
    replay = DiagnosisPipeline()
    for observation in read_record(session.recording.path).observations:
        replay.feed(observation)

    (live,) = session.diagnosed
    (replayed,) = replay.diagnosed
    assert replayed.diagnosis == live.diagnosis
    assert text in live.diagnosis.narrative
    assert build_cluster_status(session.view()).state.summary.startswith(header)
