"""Test that a SQL app's stall contains no successes, and none of its pauses between jobs."""

import json
import math
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from random import Random

import msgspec
import pytest

from console.model.application import Period
from console.model.clients.client_impact import ClientImpact
from console.model.clients.workload import Workload
from console.model.cluster import Cluster
from console.model.impact_periods import ImpactPeriod, ImpactType, Source
from console.model.observation import Observation
from console.model.sql.app_traffic import APPS_KIND, AppCounts, AppRound
from console.model.sql.sql_evidence import SQL_MONITOR
from console.monitor.impact.apps.app_impact import AppImpactLog
from console.monitor.impact.apps.app_state import measure_downtime
from console.monitor.impact.attribution import summarize_span
from console.monitor.impact.impact_text import describe_impact
from console.monitor.impact.measurement import ImpactLog
from console.monitor.state import fold
from console.util.structs import replace
from tests.support.builders import build_traffic

TOLERANCE_S = 3.0
type Rounds = Iterable[tuple[float, AppRound]]


def add_round(cluster: Cluster, t: float, latest: AppRound) -> Cluster:
    return fold(cluster, Observation(t, SQL_MONITOR, APPS_KIND, msgspec.to_builtins(latest)))


def follow_apps(rounds: Rounds, fault: Period) -> Iterator[ClientImpact]:
    """Yield the impact after each round. All traffic drops during the fault, so any silence looks like a stall."""
    log = AppImpactLog()
    cluster = Cluster()
    for t, latest in rounds:
        cluster = add_round(cluster, t, latest)
        loss = ImpactPeriod(ImpactType.DEGRADED, Source.TIDB, *fault)
        yield ClientImpact(t, apps=log.update(cluster.apps, t, [fault], [loss]))


def list_stalls(impact: ClientImpact, name: str) -> list[ImpactPeriod]:
    periods = impact.apps[name].periods if name in impact.apps else ()
    return [period for period in periods if period.type is ImpactType.STALLED]


def poll(rng: Random, successes: Sequence[float], fault: Period, until: float, hang: Period | None = None) -> Rounds:
    """Poll as on a busy host: irregularly, and twice as often during the fault."""
    last = 0.0
    while last < until:
        t = last + (1.5 if last > fault.began else 3.0) * rng.uniform(0.5, 1.4)
        count = bisect_right(successes, t) - bisect_right(successes, last)
        waited_s = t - hang.began if hang is not None and hang.began + 1 < t < hang.ended else 0.0
        yield t, AppRound(t - last, {"job": AppCounts(count, waiting=int(waited_s > 0), waited_s=waited_s)})
        last = t


def schedule_jobs(rng: Random, period_s: float, until: float) -> list[float]:
    """Return the times of the statements of a job that is either a few statements or a long burst."""
    burst_s = rng.choice([0.05, rng.uniform(0.1, 0.45) * period_s])
    size = rng.choice([2, 20, 200])
    starts = [(number + rng.uniform(0, 0.1)) * period_s for number in range(math.ceil(until / period_s))]
    return sorted(start + rng.uniform(0, burst_s) for start in starts for _ in range(size))


def draw_period_s(rng: Random) -> float:
    return 2 * 30 ** rng.random()  # from 2s to 60s


@pytest.mark.parametrize("seed", range(40))
def test_healthy_job_never_stalls(seed: int) -> None:
    rng = Random(seed)
    began = rng.uniform(10, 130)
    fault = Period(began, began + 100)
    successes = schedule_jobs(rng, draw_period_s(rng), fault.ended + 60)
    for impact in follow_apps(poll(rng, successes, fault, fault.ended), fault):
        assert list_stalls(impact, "job") == []


@pytest.mark.parametrize("seed", range(30))
def test_blocked_job_stalls_only_while_it_waits(seed: int) -> None:
    rng = Random(seed)
    period_s = draw_period_s(rng)
    planned = schedule_jobs(rng, period_s, 260)
    due = next(t for t in planned if t >= math.ceil(rng.uniform(65, 100) / period_s) * period_s)
    hang = Period(due, due + rng.uniform(12, 50))
    fault = Period(due - rng.uniform(0, 20), hang.ended)
    successes = [t if t < due else t + hang.seconds for t in planned]
    *_, impact = follow_apps(poll(rng, successes, fault, hang.ended + 25, hang), fault)
    (stall,) = list_stalls(impact, "job")
    assert stall.span == pytest.approx(hang, abs=TOLERANCE_S)


def test_trickle_after_a_stall_is_a_slowdown() -> None:
    counts = [AppCounts(200)] * 20 + [AppCounts(waiting=4)] * 6 + [AppCounts(4, waiting=4)] * 10 + [AppCounts(200)] * 5
    rounds = ((2.0 * number, AppRound(2.0, {"job": each})) for number, each in enumerate(counts, start=1))
    *_, impact = follow_apps(rounds, Period(40, 72))
    periods = [(period.type, period.span) for period in impact.apps["job"].periods]
    assert periods == [(ImpactType.STALLED, (40, 52)), (ImpactType.DEGRADED, (52, 72))]


def test_overdue_job_is_not_measured_instead_of_unaffected() -> None:
    fault = Period(100, 160)
    successes = [t + 0.5 for t in range(0, 200, 10) if not 105 < t < 150]
    *_, impact = follow_apps(poll(Random(0), successes, fault, 170), fault)
    assert summarize_span(impact, *fault, is_exact=True).apps["job"].stalled_s is None


def read_game_day(run: int) -> Rounds:
    for line in Path(__file__).with_name(f"game_day_{run}.jsonl").read_text().splitlines():
        t, seconds, apps = json.loads(line)
        yield t, msgspec.convert({"seconds": seconds, "apps": apps}, AppRound)


# The rounds are from TiDB 8.5.3 on an overloaded host, and the expected stalls are from the apps' own logs. `billing`
# runs a job every 2s, so its stalls are the requests that took over 5s.
@pytest.mark.thorough
@pytest.mark.parametrize(
    ("run", "fault", "expected"),
    [
        (
            1,
            Period(2, 500),
            {
                "orders": [(141.7, 182.0), (412.4, 427.2)],
                "catalog": [(57.7, 115.6), (412.9, 421.0)],
                "billing": [(218.5, 226.9), (228.9, 245.7), (247.7, 280.9), (412.9, 436.3)],
            },
        ),
        (
            2,
            Period(37, 342),
            {"orders": [(37.0, 77.5), (297.1, 316.7)], "catalog": [(100.7, 250.4), (296.9, 306.4)], "billing": []},
        ),
    ],
)
def test_real_stalls_match_the_apps_logs(run: int, fault: Period, expected: dict[str, list[Period]]) -> None:
    *_, impact = follow_apps(read_game_day(run), fault)
    for name, stalls in expected.items():
        assert [each.span for each in list_stalls(impact, name)] == [
            pytest.approx(each, abs=TOLERANCE_S) for each in stalls
        ]


def measure_with_totals(total_stall: Period, app_stall: Period) -> tuple[Cluster, ClientImpact]:
    """Return the impact of a fault at 40s, if `shop` runs 20 QPS and TiDB's totals show 30 QPS, except as given."""
    log = ImpactLog()
    log.injected = [Period(40, math.inf)]
    cluster = Cluster()
    for t in range(2, 81, 2):
        counts = AppCounts(waiting=1) if app_stall.began < t <= app_stall.ended else AppCounts(40)
        cluster = add_round(cluster, t, AppRound(2.0, {"shop": counts, "mailer": AppCounts(1)}))
        ops = 0 if total_stall.began < t <= total_stall.ended else 30
        intervals = (*cluster.workload.intervals, build_traffic(t=t, seconds=2, count=2 * ops, ops=ops))
        cluster = replace(cluster, workload=Workload(intervals, by_stores=True, by_sql=True))
        log.update(cluster)
    return cluster, log.latest


@pytest.mark.parametrize("total_stall", [Period(40, 42), Period(40, 60)])
def test_totals_do_not_stall_while_an_app_is_served(total_stall: Period) -> None:
    _, impact = measure_with_totals(total_stall, app_stall=Period(0, 0))
    assert [(each.type, each.span) for each in impact.periods] == [(ImpactType.DEGRADED, total_stall)]


def test_clients_recover_with_the_last_app() -> None:
    _, impact = measure_with_totals(total_stall=Period(40, 50), app_stall=Period(40, 56))
    summary = summarize_span(impact, 40, is_exact=True)
    assert summary.recovered == 56
    summary = replace(summary, apps=dict.fromkeys(("search", "shop"), summary.apps["shop"]))
    assert (
        describe_impact(summary, is_open=False)
        == "search stalled 16s. shop stalled 16s. All apps together stalled for 10s."
    )


def test_downtime_does_not_grow_while_polls_are_late() -> None:
    cluster, impact = measure_with_totals(total_stall=Period(0, 0), app_stall=Period(40, 80))
    assert measure_downtime(replace(cluster, t=85), impact, "shop") == list_stalls(impact, "shop")[0].seconds == 40
