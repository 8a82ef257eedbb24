"""Test each rule of `sql_rules.py` just below and just above its thresholds."""

from collections import Counter
from unittest.mock import Mock

import pytest

from console.model.clients.workload import AppLoads
from console.model.cluster import Cluster
from console.model.sql.sql_evidence import ConnectResult, SqlEvidence, SqlProbeRound, SqlSample
from console.monitor.detect.detectors.sql import SqlTrafficDetector
from console.monitor.detect.sql_rules import is_endpoint_failing
from tests.monitor.detect.busy_tidb import count_statements
from tests.monitor.detect.sql_metrics import DUPLICATE_KEY, NO_SUCH_TABLE, READ_ONLY_MODE, failing


def build_second(quick=1000, late=0, *, latency_s=1.0, hung=0.0, inserts=0, connections=40, **metrics) -> dict:
    """Return one second with `quick` reads, `late` reads that take `latency_s`, and `hung` statements."""
    second = Counter(metrics, sql_connections=connections)
    for arguments in (("Select", quick, 1e-5), ("Select", late, latency_s), ("Insert", inserts, 1e-5)):
        second.update(count_statements(*arguments))
    return {**second, "sql_in_flight": second["sql_s"] + hung}


def list_symptoms(seconds: list[dict], *, are_apps_counted: bool = False) -> list[set[str]]:
    """Return the active symptoms after each second."""
    active = set()
    ledger = Mock(
        report=lambda symptom, *_, **__: active.add(symptom),
        clear=lambda symptom, *_: active.remove(symptom),
        find=lambda *_: None,
    )
    detector = SqlTrafficDetector()
    samples, history = [], []
    for t, second in enumerate(seconds, start=1):
        samples.append(SqlSample(t, "tidb0", 1.0, second, second["sql_in_flight"], second["sql_connections"]))
        apps = AppLoads(counted_at=t) if are_apps_counted else AppLoads()
        detector.update_findings(Cluster(t=t, apps=apps, sql=SqlEvidence(tuple(samples[-12:]))), ledger)
        history.append(set(active))
    return history


def errors(code: int, count: float, **options) -> dict:
    return build_second(**options) | failing(code, count)


def logins(count: float, **options) -> dict:
    return build_second(sql_failed_logins=count, **options)


def throttled(sessions: float, quick: float, **options) -> dict:
    return build_second(quick, hung=sessions, **options) | {"sql_throttled_s/batch": sessions}


HEALTHY = build_second()
SMALL = build_second(10)
FEW_INSERTS = build_second(inserts=10)
ERRORS, LOGINS, SLOW = "sql-errors", "sql-logins-fail", "sql-stuck"
# The symptom, the baseline, a function that builds the next seconds, and its harmless and harmful arguments.
THRESHOLDS = {
    "cluster errors: share": (ERRORS, None, lambda n: errors(READ_ONLY_MODE, n), 19, 20),
    "cluster errors: one type": (ERRORS, None, lambda n: errors(READ_ONLY_MODE, n, inserts=10), 3.9, 4),
    "cluster errors: rate": (ERRORS, None, lambda n: errors(READ_ONLY_MODE, n, quick=10), 0.45, 0.5),
    "mostly errors": (ERRORS, None, lambda n: errors(NO_SUCH_TABLE, n), 790, 800),
    "rising errors: rate": (ERRORS, HEALTHY, lambda n: errors(NO_SUCH_TABLE, n), 0.45, 0.6),
    "new errors: ratio": (ERRORS, errors(NO_SUCH_TABLE, 50), lambda n: errors(NO_SUCH_TABLE, n), 150, 151),
    "new errors: points": (ERRORS, errors(NO_SUCH_TABLE, 300), lambda n: errors(NO_SUCH_TABLE, n), 700, 701),
    "routine errors: share": (ERRORS, HEALTHY, lambda n: errors(DUPLICATE_KEY, n), 99, 100),
    "routine errors: one type": (ERRORS, FEW_INSERTS, lambda n: errors(DUPLICATE_KEY, n, inserts=10), 3.9, 4),
    "routine errors: added traffic": (ERRORS, HEALTHY, lambda n: errors(DUPLICATE_KEY, 200, quick=n), 1105, 1095),
    "routine errors: fast retries": (ERRORS, HEALTHY, lambda n: errors(DUPLICATE_KEY, 3000, quick=n), 3610, 3590),
    "logins: lost traffic": (LOGINS, HEALTHY, lambda n: logins(2, quick=n), 750, 740),
    "logins: lost connections": (LOGINS, HEALTHY, lambda n: logins(2, connections=n), 30, 29),
    "logins: rate": (LOGINS, HEALTHY, lambda n: logins(n, quick=0), 0.45, 0.5),
    "logins: ratio": (LOGINS, logins(2), lambda n: logins(n, quick=0), 6.4, 6.5),
    "logins: beside other apps": (LOGINS, HEALTHY, logins, 10, 10.5),
    "late statements: sessions": (SLOW, HEALTHY, lambda n: build_second(500, n), 1.45, 1.55),
    "late statements: share": (SLOW, HEALTHY, lambda n: build_second(n, 4), 750, 740),
    "late statements: new job": (SLOW, HEALTHY, lambda n: build_second(500, 4.5, connections=n), 44, 43),
    "late statements: new quota": (
        SLOW,
        SMALL,
        lambda n: throttled(4.5, 2, late=2, latency_s=0.05, connections=n),
        44,
        43,
    ),
    "general slowdown: share": (SLOW, HEALTHY, lambda n: build_second(1000 - n, n, latency_s=0.01), 790, 810),
    "general slowdown: traffic": (SLOW, HEALTHY, lambda n: build_second(0, n, latency_s=0.01), 2000, 1990),
    "lock queue": (SLOW, HEALTHY, lambda n: build_second(hung=4, sql_lock_s=n), 1.45, 1.5),
    "lock queue: no baseline": (SLOW, None, lambda n: build_second(hung=n, sql_lock_s=4), 1.45, 1.55),
    "backlog: sessions": (SLOW, HEALTHY, lambda n: build_second(hung=n), 9.9, 10.1),
    "backlog: latency": (SLOW, HEALTHY, lambda n: build_second(1000, 100, latency_s=n), 1.35, 1.45),
    "backlog: quota": (SLOW, HEALTHY, lambda n: build_second(hung=30) | {"sql_throttled_s/batch": n}, 20.1, 19.9),
    "quota queue: sessions": (SLOW, None, lambda n: throttled(n, 1), 2.9, 3),
    "quota queue: latency": (SLOW, None, lambda n: throttled(8, n), 4.1, 4),
}


@pytest.mark.parametrize("name", THRESHOLDS)
def test_threshold(name: str) -> None:
    symptom, baseline, build, harmless, harmful = THRESHOLDS[name]
    before = [baseline] * 20 if baseline else []
    assert not any(list_symptoms(before + [build(harmless)] * 24))
    assert list_symptoms(before + [build(harmful)] * 24)[-1] == {symptom}


@pytest.mark.parametrize(
    ("baseline", "inserts", "harmless", "harmful"), [(HEALTHY, 0, 19, 20), (FEW_INSERTS, 10, 3.9, 4)]
)
def test_new_errors_need_a_share_where_apps_are_counted(baseline, inserts, harmless, harmful) -> None:
    def list_last(count: float) -> set[str]:
        failing_seconds = [errors(NO_SUCH_TABLE, count, inserts=inserts)] * 24
        return list_symptoms([baseline] * 20 + failing_seconds, are_apps_counted=True)[-1]

    assert (list_last(harmless), list_last(harmful)) == (set(), {ERRORS})


def test_small_share_of_errors_must_last() -> None:
    def is_detected(seconds: int) -> bool:
        return any(list_symptoms([HEALTHY] * 20 + [errors(NO_SUCH_TABLE, 2)] * seconds + [HEALTHY] * 12))

    assert not is_detected(3)
    assert is_detected(7)


def test_slowdown_must_last_unless_statements_have_stalled() -> None:
    def is_detected(second: dict, seconds: int) -> bool:
        return any(list_symptoms([HEALTHY] * 20 + [second] * seconds + [HEALTHY] * 6))

    assert not is_detected(build_second(500, hung=4), 8)
    assert is_detected(build_second(500, hung=4), 9)
    assert not is_detected(build_second(8.2, hung=4), 4)
    assert is_detected(build_second(7.8, hung=4), 4)


def test_slowdown_ends_only_once_the_usual_rate_returns() -> None:
    outage = [HEALTHY] * 20 + [build_second(500, 4)] * 12
    assert list_symptoms(outage + [build_second(990, 4)] * 12)[-1] == {SLOW}
    assert list_symptoms(outage + [build_second(1000, 4)] * 12)[-1] == set()


def test_routine_errors_stay_open_when_traffic_changes() -> None:
    seconds = [HEALTHY] * 20 + [errors(DUPLICATE_KEY, 300)] * 10 + [errors(DUPLICATE_KEY, 600, quick=2000)] * 20
    assert list_symptoms(seconds)[-1] == {ERRORS}


def test_logins_that_fail_as_the_pool_drains_are_detected() -> None:
    draining = [logins(t / 60, quick=1000 - 3 * t) for t in range(200)]
    assert list_symptoms([HEALTHY] * 60 + draining)[-1] == {LOGINS}


@pytest.mark.parametrize(("pause_s", "is_remembered"), [(110, True), (135, False)])
def test_job_that_resumes_as_traffic_falls_is_remembered(pause_s: int, is_remembered: bool) -> None:
    seconds = [HEALTHY] * 20 + [build_second(hung=4)] * 10 + [HEALTHY] * pause_s + [build_second(500, hung=4)] * 12
    assert any(list_symptoms(seconds)) != is_remembered


def test_slower_workload_after_an_idle_time_is_learned() -> None:
    assert not any(list_symptoms([HEALTHY] * 20 + [build_second(0)] * 20 + [build_second(0, 20)] * 40))


@pytest.mark.parametrize(
    ("failures", "seconds", "is_failing"),
    [(2, 0.1, False), (3, 0.1, True), (2, 1.9, False), (2, 2, True), (1, 5, False)],
)
def test_endpoint_threshold(failures: int, seconds: float, is_failing: bool) -> None:
    rounds = [SqlProbeRound("lb:3390", ConnectResult.ACCEPTED)] * 3
    rounds += [SqlProbeRound("lb:3390", ConnectResult.SILENT, seconds)] * failures
    assert is_endpoint_failing(rounds) == is_failing
