"""Run the SQL evaluation beside background work, at 20 and 6,000 QPS.

The simulator cannot run 6,000 statements per second, so each of the client's statements counts 300 times. The
background work is added to the metrics of one TiDB server.
"""

import random
from collections import Counter

import pytest

from console.session.simulation import sql_evaluation
from console.sim.evaluate.sql_outages import SQL_OUTAGES
from console.sim.wire.tidb import TidbStatusPort
from tests.monitor.detect.busy_tidb import JOBS, LATENCY_S, draw_poisson
from tests.monitor.detect.sql_metrics import GAUGES

CLIENT_QPS = 20
SERIES = {
    "sql_n": 'tidb_server_query_total{result="OK",type="Query"}',
    "sql_s": "tidb_server_handle_query_duration_seconds_sum",
    "sql_in_flight": "tidb_server_tokens",
    "sql_ddl_in_flight": 'tidb_ddl_waiting_jobs{type="add index"}',
    "sql_connections": "tidb_server_connections",
    "sql_throttled_s/batch": 'resource_manager_client_request_success_sum{name="batch"}',
    "sql_read_s/2": 'tidb_tikvclient_request_seconds_sum{store="2",type="Cop"}',
}


def add_load(monkeypatch: pytest.MonkeyPatch, job: str, qps: int) -> None:
    render = TidbStatusPort._render_metrics
    rng = random.Random(1)
    copies = qps // CLIENT_QPS - 1
    last_counts = Counter()

    def render_with_load(port: TidbStatusPort) -> str:
        name, counters = port._server.name, port._server.counters
        count = copies * (counters.summary.total() + counters.errors.total())
        failed = copies * counters.errors.total()
        in_flight = draw_poisson(rng, (count - last_counts[name]) * LATENCY_S)
        last_counts[name] = count
        metrics = Counter(sql_n=count - failed, sql_s=count * LATENCY_S, sql_in_flight=in_flight)
        if name == "tidb0":
            *earlier, current = map(JOBS[job], range(int(port._kernel.now) + 1))
            metrics.update(current)
            metrics.update({key: value for key, value in sum(earlier, Counter()).items() if key not in GAUGES})
        lines = [f"{series} {metrics[key]}" for key, series in SERIES.items()]
        lines.append(f'tidb_server_query_total{{result="Error",type="Query"}} {failed}')
        for code, errors in counters.errors.items():
            lines.append(f'tidb_server_execute_error_total{{type="copy:{code.number}"}} {copies * errors}')
        return render(port) + "\n".join(lines) + "\n"

    monkeypatch.setattr(TidbStatusPort, "_render_metrics", render_with_load)


@pytest.mark.longest
@pytest.mark.parametrize("qps", [20, 6000])
@pytest.mark.parametrize("job", ["throttled job", "long deletes", "DDL"])
@pytest.mark.parametrize("case", SQL_OUTAGES)
def test_case_keeps_its_result(monkeypatch: pytest.MonkeyPatch, case: str, job: str, qps: int) -> None:
    add_load(monkeypatch, job, qps)
    monkeypatch.setattr(sql_evaluation, "MAX_DETECTION_S", sql_evaluation.OUTAGE_S)  # The noise delays detection.
    score = sql_evaluation.score_sql_outage(case, seed=1)
    assert score["is_correct"], (score["diagnosis"], score["detected_s"])
