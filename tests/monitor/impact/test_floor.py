"""Test that clients which keep trying without success are a critical outage, and that nothing harmless is.

A phase is a list of TiDB's metrics for each second. The app has a pool of four connections.
"""

import random
from collections import Counter

import pytest

from console.model.impact_periods import ImpactType
from console.monitor.diagnose.pipeline import DiagnosisPipeline
from tests.monitor.detect.busy_tidb import count_statements
from tests.monitor.detect.sql_metrics import DUPLICATE_KEY, IDLE, NO_SUCH_TABLE, TidbFeed, failing

POOL = 4


def app(rate: float = 20, pool: int = POOL) -> Counter:
    return count_statements("Insert", rate, 0.002) + Counter(sql_connections=pool)


def waiting(sessions: int, **metrics: float) -> Counter:
    return Counter(sql_in_flight=sessions, sql_connections=sessions, **metrics)


def fail(count: float, code: int = DUPLICATE_KEY) -> Counter:
    return app(count) + Counter(failing(code, count))


def back_off(*pauses_s: int) -> list[Counter]:
    return [second for pause_s in pauses_s for second in [fail(POOL)] + [app(0)] * (pause_s - 1)] + [fail(POOL)]


def hang_one_at_a_time(pool: int, step_s: int) -> list[Counter]:
    return [app(5 * (pool - hung), pool - hung) + waiting(hung) for hung in range(1, pool) for _ in range(step_s)]


def check_health(count: int, period_s: int, phase: list[Counter]) -> list[Counter]:
    return [second + Counter(sql_failed_logins=count * (t % period_s == 0)) for t, second in enumerate(phase)]


STEADY = [app()] * 30
QUIET = [app(0)] * 70
EXPORT = waiting(4) + Counter({"sql_read_s/1": 3.6})
JOB = count_statements("Update", 8, 1.0) + waiting(8)
# What comes before the outage, and the outage.
OUTAGES = {
    "routine error": (STEADY, [fail(20)] * 30),
    "error rate below the usual one": ([app(5000) + Counter(failing(DUPLICATE_KEY, 50))] * 30, [fail(POOL)] * 30),
    "long backoff": (STEADY, back_off(20, 20, 20)),
    "exponential backoff": (STEADY, back_off(1, 2, 4, 8, 16, 32)),
    "errors before the session": ([], [fail(1)] * 30),
    "errors at the prepare step": (STEADY, [Counter(failing(NO_SUCH_TABLE, 4))] * 30),
    "transactions that roll back": (STEADY, [fail(POOL) + Counter(sql_n=8, sql_control_n=8)] * 30),
    "errors beside monitoring queries": (QUIET, [fail(POOL) + Counter(sql_n=4 * (t % 10 == 5)) for t in range(30)]),
    "gradual errors": ([app() + Counter(failing(DUPLICATE_KEY, t // 4)) for t in range(80)], [fail(20)] * 30),
    "hang before the session": ([], [waiting(POOL)] * 30),
    "hang beside standby workers": ([app() + waiting(4)] * 30, [waiting(4 + POOL)] * 30),
    "hang of a single connection": ([app(pool=1)] * 30, [waiting(1)] * 30),
    "pool hangs one connection at a time": (STEADY + hang_one_at_a_time(POOL, 40), [waiting(POOL)] * 30),
    "pool hangs beside monitoring queries": (
        [waiting(hung, sql_n=1) for hung in (1, 2, 2, 2, 2)],
        [waiting(POOL, sql_n=4 * (t % 10 == 4)) for t in range(30)],
    ),
    "logins before the session": ([], [Counter(sql_failed_logins=50)] * 30),
    "logins": (STEADY, [Counter(sql_failed_logins=POOL)] * 30),
}
HARMLESS = {
    "idle client": STEADY + QUIET,
    "two typos": [fail(1), *QUIET[:20], fail(1), *QUIET],
    "short burst of errors": [fail(POOL)] * 3 + QUIET,
    "slow client with duplicates": [app(t % 2) + Counter(failing(DUPLICATE_KEY, t % 6 == 1)) for t in range(90)],
    "health checks": check_health(4, 2, STEADY + QUIET),
    "rare health checks": check_health(2, 25, STEADY + QUIET),
    "health checks of an idle cluster": check_health(8, 1, QUIET),
    "long export": STEADY + [app(0) + EXPORT] * 70,
    "export to a slow reader": STEADY + [app(0) + waiting(1)] * 70,
    "one long statement": [app(1, pool=1)] + [waiting(1)] * 70,
    "standby workers of an idle app": STEADY + [app() + waiting(4)] * 20 + [app(0) + waiting(4)] * 70,
    "standby workers of a stopped app": [app() + waiting(4)] * 30 + [waiting(4)] * 70,
}


def run(seconds: list[Counter]) -> DiagnosisPipeline:
    pipeline = DiagnosisPipeline()
    tidb = TidbFeed(pipeline)
    for t, second in enumerate([Counter(), *seconds]):
        tidb.add_second(t + 1, IDLE | second)
    return pipeline


def check_outage(before: list[Counter], outage: list[Counter]) -> None:
    pipeline = run(before + outage)
    (open_incident,) = [each for each in pipeline.diagnosed if each.incident.ended is None]
    stall = pipeline.measure_impact().find_ongoing(ImpactType.STALLED)

    assert open_incident.diagnosis.severity == "critical"
    assert stall.seconds == pytest.approx(len(outage), abs=2)
    assert open_incident.diagnosis.stalled_s == pytest.approx(len(outage), abs=2)
    errors = sum(second["sql_errors"] + second["sql_failed_logins"] for second in outage)
    assert stall.errors == pytest.approx(errors, rel=0.05)


@pytest.mark.parametrize("name", OUTAGES)
def test_outage_is_critical_and_has_the_figures_of_the_clients(name: str) -> None:
    check_outage(*OUTAGES[name])


@pytest.mark.thorough
@pytest.mark.parametrize("period_s", [5, 15])
@pytest.mark.parametrize("before", [[], STEADY * 2], ids=["idle cluster", "client leaves"])
def test_failing_monitoring_query_is_a_warning_until_a_client_fails(before: list[Counter], period_s: int) -> None:
    error = Counter(failing(NO_SUCH_TABLE, 1), sql_n=1)
    seconds = [second + error if t % period_s == 0 else second for t, second in enumerate(before + QUIET)]
    pipeline = run(seconds)
    assert [each.diagnosis.severity for each in pipeline.diagnosed] == ["warning"]
    assert pipeline.measure_impact().find_ongoing(ImpactType.STALLED) is None

    pipeline = run(seconds + [fail(POOL)] * 12)
    assert pipeline.diagnosed[-1].diagnosis.severity == "critical"
    assert pipeline.measure_impact().find_ongoing(ImpactType.STALLED).tried.seconds == pytest.approx(12, abs=2)


@pytest.mark.parametrize("name", HARMLESS)
def test_harmless_traffic_opens_nothing(name: str) -> None:
    pipeline = run(HARMLESS[name])
    assert [each.diagnosis.narrative for each in pipeline.diagnosed] == []
    assert {period.type for period in pipeline.measure_impact().periods} <= {ImpactType.FAILING}


@pytest.mark.parametrize(("seconds", "is_outage"), [(9, False), (11, True)])
def test_outage_takes_ten_seconds(seconds: int, is_outage: bool) -> None:
    assert bool(run([fail(1)] * seconds).diagnosed) == is_outage


@pytest.mark.thorough
@pytest.mark.parametrize("after", [STEADY, QUIET], ids=["recovers", "gives up"])
@pytest.mark.parametrize("before", [[], STEADY], ids=["from the start", "after traffic"])
def test_outage_ends_with_the_last_attempt(before: list[Counter], after: list[Counter]) -> None:
    (diagnosed,) = run(before + [fail(POOL)] * 40 + after).diagnosed
    assert diagnosed.incident.ended is not None
    assert diagnosed.impact.stalled_s == pytest.approx(40, abs=2)
    assert diagnosed.impact.error_codes == ((str(DUPLICATE_KEY), 160),)


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(30))
def test_no_history_hides_an_outage(seed: int) -> None:
    rng = random.Random(seed)
    phases = [
        [app() + JOB] * 30,
        [app(rng.choice((8, 32))) for _ in range(40)],
        [app() + Counter(failing(DUPLICATE_KEY, 1))] * 30,
        QUIET + STEADY,
        [EXPORT] * 40 + STEADY,
    ]
    history = STEADY + [second for phase in rng.choices(phases, k=3) for second in phase]
    outages = [[waiting(POOL)] * 30, [fail(rng.choice((1, 4, 20)))] * 30, back_off(5, 10, 20)]
    check_outage(history, rng.choice(outages))


def test_backoff_neither_delays_an_outage_nor_splits_its_errors() -> None:
    outage = back_off(1, 2, 4, 8, 8, 8)
    assert run(STEADY + outage[:11]).cluster.workload.outages.ongoing is not None
    periods = run(STEADY + outage).measure_impact().periods
    assert [period.errors for period in periods if period.type is ImpactType.FAILING] == [7 * POOL]


def test_outage_begins_with_errors_that_share_an_interval_with_the_last_successes() -> None:
    rest = [app(0)] * 5 + back_off(6, 6, 6)
    mixed = run([*STEADY, app(10) + fail(POOL), *rest]).cluster.workload.outages.ongoing
    separate = run([*STEADY, fail(POOL), *rest]).cluster.workload.outages.ongoing
    assert mixed.began == pytest.approx(separate.began, abs=1)
