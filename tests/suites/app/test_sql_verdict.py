"""Test `app test` verdicts and advice for SQL apps, using synthetic samples.

A trial has one sample per second for 120s, and tidb0 is paused from 20s to 80s. The app has SURVIVED if it was down for
at most 10s while SQL was available. Otherwise it is LATE, or AFTER_REVERT if it stayed down until 80s. NOT_JUDGED is
inconclusive.

Locks left by a failure also make SQL unavailable, for up to 24s after a TiDB failure or 34s after a store failure.
That requires sustained lock waits, clearly above their rate before the fault.
"""

from collections.abc import Container, Sequence
from random import Random

import pytest

from console.model.application import APPLICATION, REPORT_KIND, SQL_ROUND_KIND, Period, ProbeErrorKind
from console.model.clients.reads import READER, ROUND_KIND
from console.model.cluster import SQL_METRICS_KIND, Cluster
from console.model.observation import Observation
from console.model.servers.state import SqlServer
from console.monitor.observe.tidb_metrics import count_store_requests, reduce_sql_metrics
from console.monitor.state.fold import fold_all
from console.suites.app.advice import list_advice
from console.suites.app.faults import APPLICATION_FAULTS
from console.suites.app.result import FaultTrial, Survival
from console.tidb.sql_activity import SqlDriver
from console.tikv.key_encoding import encode_table_range

from .judging import evaluate_trial

PAUSE = next(fault for fault in APPLICATION_FAULTS if fault.name == "tidb-pause")
LOCK_WAIT_SURGE = [*range(121), *[*range(25, 41)] * 3]  # 1 per second throughout, but 4 from 25s to 40s
INJECTED = Period(20.0, 80.0)
PASS_AGES = [0.75, 0.5, 0.25, 0.0]  # four probes per second
LOCK_WAITS = 'tidb_tikvclient_lock_resolver_actions_total{{type="not_expired"}} {}\n'


def evaluate(
    *,
    silent: Container[int] = (),
    store_down: range = range(0),
    sql_down: Container[int] = (),
    unprobed: Container[int] = (),
    lock_waits: Sequence[int] = (),
    failed: Container[int] = range(21, 81),
    hangs: tuple[range, ...] = (),
    scrape_s: int = 1,
) -> FaultTrial:
    """Evaluate a trial. Each container lists the seconds in which a condition holds.

    silent: no app probe passes.
    store_down: the read probes stall on a region.
    sql_down: the SQL probe is refused.
    unprobed: the SQL probe reports nothing.
    lock_waits: TiDB counts one lock wait per entry. Its metrics are scraped every `scrape_s`.
    failed: tidb0 is down.
    hangs: one app request hangs for each range.
    """
    observations = []
    waits = 0
    for t in range(1, 121):
        waits += lock_waits.count(t)
        hung_s = next((t - hang.start for hang in hangs if t in hang[5:]), 0)  # reported once it is 5s old
        report = {"phase": "running", "seconds": 1, "within_s": 10, "passed": [] if t in silent else PASS_AGES}
        sql = {
            "seconds": 0.1,
            "error": "refused" if t in sql_down else "",
            "failed_servers": ["tidb0"] if t in failed else [],
        }
        stall = {"stalled": [1], "waited_s": t - store_down.start + 1} if t in store_down else {}
        observations += [
            Observation(t, READER, ROUND_KIND, {"seconds": 1, "regions": 1, **stall}),
            Observation(t, "tidb1", SQL_METRICS_KIND, reduce_sql_metrics(LOCK_WAITS.format(waits))),
            Observation(t, APPLICATION, REPORT_KIND, {**report, "hung_s": hung_s}),
            *([] if t in unprobed else [Observation(t, APPLICATION, SQL_ROUND_KIND, sql)]),
        ]
    observations = [each for each in observations if each.kind != SQL_METRICS_KIND or each.t % scrape_s == 0]
    return evaluate_trial(PAUSE, fold_all(observations, Cluster(sql_servers={"tidb1": SqlServer()})), INJECTED)


@pytest.mark.parametrize(
    ("seconds", "verdict"),
    [
        pytest.param({"silent": range(21, 36)}, Survival.LATE, id="SQL always available"),
        pytest.param({"silent": range(21, 36), "sql_down": range(21, 28)}, Survival.SURVIVED, id="proxy failover"),
        pytest.param(
            {"silent": range(21, 45), "sql_down": range(21, 28)}, Survival.LATE, id="slow after proxy failover"
        ),
        pytest.param({"silent": range(21, 45), "unprobed": range(21, 45)}, Survival.NOT_JUDGED, id="SQL not probed"),
        pytest.param(
            {"silent": range(21, 45), "sql_down": (21,), "unprobed": range(22, 45)},
            Survival.NOT_JUDGED,
            id="SQL not probed after a failure",
        ),
        pytest.param(
            {"silent": range(21, 52), "lock_waits": range(121)}, Survival.NOT_JUDGED, id="constant lock contention"
        ),
        pytest.param(
            {"silent": range(21, 62), "lock_waits": range(121)}, Survival.LATE, id="too late for any masked lock"
        ),
        pytest.param(
            {"silent": range(21, 52), "lock_waits": range(0, 121, 5)}, Survival.LATE, id="periodic lock contention"
        ),
        pytest.param(
            {"hangs": (range(21, 52),), "lock_waits": range(121)}, Survival.NOT_JUDGED, id="hang with contention"
        ),
        pytest.param(
            {"silent": range(21, 51), "store_down": range(21, 34), "lock_waits": range(121)},
            Survival.NOT_JUDGED,
            id="store down with constant contention",
        ),
        pytest.param(
            {"silent": range(21, 42), "lock_waits": LOCK_WAIT_SURGE}, Survival.SURVIVED, id="lock waits above baseline"
        ),
        pytest.param(
            {"silent": range(21, 82), "sql_down": range(21, 23)}, Survival.AFTER_REVERT, id="app waits for the revert"
        ),
        pytest.param({"silent": range(21, 42)}, Survival.LATE, id="no lock waits"),
        pytest.param({"silent": range(21, 42), "lock_waits": range(25, 41)}, Survival.SURVIVED, id="orphaned lock"),
        pytest.param(
            {"silent": range(21, 42), "lock_waits": LOCK_WAIT_SURGE, "scrape_s": 10},
            Survival.SURVIVED,
            id="lock waits above baseline, slow scrapes",
        ),
        pytest.param(
            {"silent": range(21, 42), "lock_waits": (30, 39), "scrape_s": 10},
            Survival.LATE,
            id="two lock waits, slow scrapes",
        ),
        pytest.param({"silent": range(21, 42), "lock_waits": (30, 41)}, Survival.LATE, id="background job"),
        pytest.param(
            {"silent": range(21, 42), "lock_waits": range(25, 41), "failed": ()},
            Survival.LATE,
            id="lock waits without a failed server",
        ),
        pytest.param(
            {"silent": range(21, 70), "lock_waits": range(25, 70)}, Survival.LATE, id="too long for an orphaned lock"
        ),
        pytest.param(
            {"silent": range(21, 51), "store_down": range(21, 34), "failed": ()},
            Survival.LATE,
            id="store down without lock waits",
        ),
        pytest.param(
            {"silent": range(21, 51), "store_down": range(21, 34), "failed": (), "lock_waits": range(25, 50)},
            Survival.SURVIVED,
            id="transaction stuck on the store holds locks",
        ),
        pytest.param(
            {"silent": range(21, 70), "store_down": range(21, 34), "failed": (), "lock_waits": range(25, 70)},
            Survival.LATE,
            id="locks far outlast the store outage",
        ),
        pytest.param({"hangs": (range(21, 81),)}, Survival.AFTER_REVERT, id="hang until the revert"),
        pytest.param({"hangs": (range(21, 51),)}, Survival.LATE, id="30s hang"),
        pytest.param(
            {"hangs": (range(21, 36),), "sql_down": range(21, 28)}, Survival.SURVIVED, id="hang during proxy failover"
        ),
        pytest.param(
            {"hangs": (range(21, 42),), "lock_waits": range(25, 41)}, Survival.SURVIVED, id="hang on an orphaned lock"
        ),
    ],
)
def test_only_time_in_which_sql_was_available_counts_against_the_app(seconds: dict, verdict: Survival) -> None:
    assert evaluate(**seconds).verdict is verdict


def test_contention_does_not_change_the_figures_of_a_punctual_app() -> None:
    seconds = {"silent": range(21, 33), "sql_down": range(21, 28)}
    trial = evaluate(**seconds, lock_waits=range(121))
    assert trial.verdict is Survival.SURVIVED
    assert trial == evaluate(**seconds)


def test_hung_request_fails_although_later_probes_pass() -> None:
    trial = evaluate(hangs=(range(21, 81),))

    assert trial.stalls == ()
    assert trial.hung_s == 59  # from 21s to 80s
    assert trial.lag_s == 59  # SQL was available throughout.
    assert trial.application_back_s == 60  # since the injection at 20s


def test_hang_within_the_limit_is_the_lag() -> None:
    trial = evaluate(hangs=(range(21, 30),))
    assert (trial.verdict, trial.lag_s, trial.list_effects()) == (Survival.SURVIVED, 8, ["a request hung 8s"])


def test_hung_server_that_no_probe_reached_is_not_a_pass() -> None:
    trial = evaluate()
    assert trial.verdict == Survival.NOT_JUDGED
    assert trial.has_missed_app is True


def test_one_second_stall_shows_that_the_fault_reached_the_app() -> None:
    trial = evaluate(silent=(22,))
    assert trial.verdict == Survival.SURVIVED
    assert trial.has_missed_app is False


def test_overlapping_hangs_are_not_added_up() -> None:
    assert evaluate(hangs=(range(21, 33), range(24, 37))).hung_s == 12  # the longer one, from 24s to 36s


def build_trial(fault: str, verdict: Survival, driver: SqlDriver | None, **fields: object) -> FaultTrial:
    return FaultTrial(fault, verdict, driver=driver, **fields)


@pytest.mark.parametrize(
    ("trial", "named"),
    [
        (build_trial("tidb-pause", Survival.AFTER_REVERT, SqlDriver.GO, hung_s=30), {"readTimeout"}),
        (build_trial("tidb-partition", Survival.LATE, SqlDriver.CONNECTOR_J, hung_s=30), {"socketTimeout"}),
        (
            build_trial("tidb-pause", Survival.AFTER_REVERT, SqlDriver.UNKNOWN, error_kind=ProbeErrorKind.TIMEOUT),
            {"#driver-timeouts"},
        ),
        (build_trial("tidb-kill", Survival.NEVER, SqlDriver.PYMYSQL, error="HTTP 500"), {"pool_pre_ping"}),
        (build_trial("tidb-pause", Survival.AFTER_REVERT, SqlDriver.GO, error="HTTP 500"), set()),
        (build_trial("store-pause", Survival.LATE, SqlDriver.GO, error_kind=ProbeErrorKind.TIMEOUT), set()),
        (build_trial("cluster-restart", Survival.NEVER, None, error="HTTP 500"), set()),
    ],
    ids=[
        "hang: Go timeout",
        "hang: JDBC timeout",
        "unknown driver: the table",
        "errors after a disconnect: validation",
        "neither a hang nor a disconnect",
        "not a TiDB fault",
        "not a SQL app",
    ],
)
def test_advice_names_a_pool_setting_only_with_evidence(trial: FaultTrial, named: set[str]) -> None:
    advice = " ".join(list_advice([trial]))
    pool_settings = ("readTimeout", "socketTimeout", "read_timeout", "pool_pre_ping", "#driver-timeouts")
    assert {setting for setting in pool_settings if setting in advice} == named


def test_internal_requests_do_not_count_for_a_store() -> None:
    page = (
        'tidb_tikvclient_request_seconds_count{scope="true",store="1",type="Get"} 900\n'  # internal
        'tidb_tikvclient_request_seconds_count{scope="false",store="2",type="Get"} 3\n'
        'tidb_tikvclient_request_seconds_count{scope="false",store="2",type="Prewrite"} 4\n'
        'tidb_tikvclient_request_seconds_count{scope="false",store="3",type="Get"} 1e+999\n'  # not finite
    )
    requests_by_store = +count_store_requests(page)  # Unary plus drops a Counter's zero counts.
    assert requests_by_store == {2: 3 + 4}


def test_table_range_matches_the_region_boundaries_of_tidb() -> None:
    start, end = encode_table_range(110)  # The range is "t" + 0x6E to "t" + 0x6F, encoded.
    assert start.hex().upper() == "7480000000000000FF6E00000000000000F8"
    assert end.hex().upper() == "7480000000000000FF6F00000000000000F8"


@pytest.mark.longest
def test_periodic_lock_waits_and_missing_rounds_never_excuse_late_app() -> None:
    """SQL is back by 23s and the app no earlier than 36s, so it is always more than 10s late."""
    random = Random(1)
    for _ in range(60):
        seconds = {
            "silent": range(21, random.randint(36, 60)),
            "sql_down": range(21, 23),
            "lock_waits": [*range(random.randint(0, 5), 121, random.randint(1, 12))] * random.randint(1, 5),
            "unprobed": range(random.randint(21, 50), random.randint(21, 60)),
        }
        assert evaluate(**seconds).verdict is not Survival.SURVIVED, seconds
