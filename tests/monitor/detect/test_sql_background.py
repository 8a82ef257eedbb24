"""Test that background work neither opens a SQL incident nor takes the blame for one."""

import random

import pytest

from console.model.sql.sql_evidence import RunningStatements, StatementHistory
from console.monitor.diagnose.pipeline import DiagnosisPipeline
from console.monitor.impact.sql_text import describe_lead_statement
from tests.monitor.detect.busy_tidb import JOBS, App, run_busy_tidb
from tests.monitor.detect.sql_metrics import DUPLICATE_KEY, IDLE, NO_SUCH_TABLE, READ_ONLY_MODE, TidbFeed

STOPPED = App(is_connected=False)
WRONG_PASSWORD = App(is_connected=False, failed_logins=2)
# The app's state in each second after a healthy start, and what the diagnosis must say.
CASES = {
    "steady": ([App()] * 120, None),
    "traffic drop": ([App(traffic=0.2)] * 50, None),
    "app stops": ([STOPPED] * 50, None),
    "read-only mode": ([App(error=(READ_ONLY_MODE, 0.3))] * 20, "error 1836"),
    "renamed table": ([App(error=(NO_SUCH_TABLE, 0.2))] * 20, "error 1146"),
    "duplicate keys": ([App(error=(DUPLICATE_KEY, 0.3))] * 40, "error 1062"),
    "wrong password": ([STOPPED] * 10 + [WRONG_PASSWORD] * 30, "logins fail"),
    "wrong password after a long stop": ([STOPPED] * 60 + [WRONG_PASSWORD] * 20, "logins fail"),
    "plan regression": ([App(delay_s=0.6)] * 20, "wait for reads from store 1"),
    "gradual slowdown": ([App(delay_s=0.6 * t / 200) for t in range(200)], "wait for reads from store 1"),
    "lock queue": ([App(delay_s=0.6, delay_metric="sql_lock_s")] * 20, "wait for row locks"),
    "app quota": ([App(delay_s=0.6, delay_metric="sql_throttled_s/app")] * 20, "group app is throttling"),
}


def check_case(case: str, qps: int, job: str, job_start_s: int, seed: int) -> None:
    seconds, lead = CASES[case]
    healthy_s = 60 + 7 * seed
    found = run_busy_tidb([App()] * healthy_s + seconds + [App()] * 25, qps, job, job_start_s, seed)
    headlines = [each.diagnosis.sql.headline for each in found]
    if lead is None:
        assert headlines == []
    else:
        assert [lead in each for each in headlines] == [True], headlines
        assert found[0].incident.opened > healthy_s
        assert found[0].incident.cause_ended >= healthy_s + len(seconds) - 5


@pytest.mark.thorough
@pytest.mark.parametrize("qps", [20, 6000])
@pytest.mark.parametrize("case", CASES)
def test_diagnosis_beside_all_jobs(case: str, qps: int) -> None:
    check_case(case, qps, "all", job_start_s=30, seed=0)


@pytest.mark.longest
@pytest.mark.parametrize("seed", [1, 2])
@pytest.mark.parametrize("job_start_s", [0, 30])
@pytest.mark.parametrize("job", JOBS)
@pytest.mark.parametrize("qps", [20, 6000])
@pytest.mark.parametrize("case", CASES)
def test_diagnosis_beside_each_job(request, case: str, qps: int, job: str, job_start_s: int, seed: int) -> None:
    if (case, qps, job_start_s, seed) == ("gradual slowdown", 20, 0, 2) and job in ("long deletes", "all"):
        request.applymarker(pytest.mark.xfail(reason="the incident closes while the deletes pause", strict=True))
    check_case(case, qps, job, job_start_s, seed)


@pytest.mark.parametrize("job_start_s", [0, 20])
@pytest.mark.parametrize("job", JOBS)
def test_job_on_an_idle_cluster_opens_no_incident(job: str, job_start_s: int) -> None:
    assert run_busy_tidb([STOPPED] * 60, 20, job, job_start_s) == []


@pytest.mark.parametrize("has_histograms", [True, False])
def test_scans_that_start_as_the_app_goes_quiet_open_no_incident(has_histograms: bool) -> None:
    pipeline = DiagnosisPipeline()
    tidb = TidbFeed(pipeline)
    rng = random.Random(1)
    for t in range(1, 100):
        metrics = App(traffic=1 if t < 60 else 0).count_second(200, rng)
        if t >= 60:
            metrics.update({"sql_in_flight": 3, "sql_connections": 3, "sql_read_s/2": 3})
        tidb.add_second(
            t, IDLE | {key: value for key, value in metrics.items() if has_histograms or "within" not in key}
        )
    assert list(pipeline.diagnosed) == []


def test_batch_statements_are_not_the_lead() -> None:
    throttled = RunningStatements("update jobs", "batch", 8, 1, StatementHistory(900, 600, 600, 4800, 4800.0, 2.0))
    long_delete = RunningStatements("", "batch", 4, 300)
    victim = RunningStatements("select a", "app", 3, 1, StatementHistory(900, 900, 900, 90000, 200.0, 5.0))
    regressed = RunningStatements("select b", "app", 2, 1, StatementHistory(900, 900, 8, 90000, 200.0, 5.0))

    assert describe_lead_statement([throttled, long_delete], 10) == ""
    assert describe_lead_statement([throttled, long_delete, victim], 10).startswith("select a")
    assert describe_lead_statement([throttled, long_delete, victim, regressed], 10).startswith("select b")
