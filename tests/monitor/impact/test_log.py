"""Test that the record of a running session counts every sample once, however long the session or an outage lasts."""

import random
from collections.abc import Iterator, Sequence
from itertools import pairwise

import pytest

from console.model.application import Period
from console.model.clients.client_impact import ClientImpact
from console.model.clients.workload import Workload
from console.model.cluster import Cluster
from console.model.impact_periods import ImpactType
from console.monitor.impact import tracks
from console.monitor.impact.floor import update_outages
from console.monitor.impact.measurement import ImpactLog
from console.monitor.impact.thresholds import MAX_INTERVALS
from console.util.structs import replace
from tests.support.builders import build_traffic

from .clusters import DURING_FAULT, FAULT_AT, build_cluster, list_periods, summarize

SOURCES = {"client reports": {}, "TiDB counters": {"by_stores": True, "by_sql": True}}
HEALTHY = [(100, 0)] * FAULT_AT


def run_session(
    seconds: Sequence[tuple[int, int]], source: str, faults: Sequence[Period] = (), step_s: int = 1
) -> Iterator[ClientImpact]:
    """Yield the impact after every `step_s` seconds, given the successes and errors of each second."""
    log = ImpactLog()
    log.injected = faults
    load = Workload(**SOURCES[source])
    for t, (count, errors) in enumerate(seconds, start=1):
        interval = build_traffic(t=t, count=count, ops=count, errors=errors)
        load = update_outages(replace(load, intervals=(*load.intervals, interval)[-MAX_INTERVALS:]))
        if t % step_s == 0 or t == len(seconds):
            yield log.update(Cluster(t=t, workload=load))


@pytest.mark.parametrize("source", SOURCES)
def test_outage_that_outlasts_the_samples_is_one_period_with_exact_totals(source: str) -> None:
    *_, impact = run_session(HEALTHY + [(0, 7)] * 1000 + HEALTHY, source, step_s=7)
    assert [(each.type, each.began, each.ended, each.errors) for each in impact.periods] == [
        ("stalled", 30, 1030, 7000),
        ("failing", 30, 1030, 7000),
    ]
    assert impact.baseline_ops == 100


def test_work_per_update_does_not_grow_during_an_outage(monkeypatch: pytest.MonkeyPatch) -> None:
    counts = []
    classify = tracks.classify_samples
    monkeypatch.setattr(tracks, "classify_samples", lambda *args: counts.append(len(args[0])) or classify(*args))
    list(run_session(HEALTHY + [(0, 7)] * 1000, "TiDB counters", step_s=5))
    assert max(counts[100:]) <= max(counts[:24]) < 100


@pytest.mark.parametrize("source", SOURCES)
def test_baseline_outlasts_the_samples_that_it_was_learned_from(source: str) -> None:
    cycle = [(40, 0)] * 25 + [(200, 0)] * 15 + [(100, 0)] * 30
    faults = [Period(FAULT_AT + 70 * run, FAULT_AT + 70 * run + 25) for run in range(15)]
    *_, impact = run_session(HEALTHY + cycle * 15, source, faults, step_s=7)
    assert impact.baseline_ops == 100
    assert list_periods(impact) == [("degraded", 70 * run, 25) for run in range(15)]


@pytest.mark.parametrize(("count", "kind"), [(15, "stalled"), (78, "degraded")])
def test_settled_period_continues_at_a_rate_that_would_not_begin_it(count: int, kind: str) -> None:
    onset = [(0 if kind == "stalled" else 40, 0)] * 9
    *_, impact = run_session(HEALTHY + onset + [(count, 0)] * 150, "client reports", DURING_FAULT)
    assert list_periods(impact) == [(kind, 0, 159)]


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize("source", SOURCES)
def test_periods_of_one_type_never_overlap_and_errors_are_counted_once(source: str, seed: int) -> None:
    rng = random.Random(seed)
    levels = [(100, 0), (100, 0), (0, 0), (0, 9), (20, 0), (60, 30), (300, 0)]
    seconds = HEALTHY + [level for _ in range(12) for level in [rng.choice(levels)] * rng.randint(1, 50)]
    for impact in run_session(seconds, source, DURING_FAULT, step_s=3):
        for kind in ImpactType:
            periods = [each for each in impact.periods if each.type is kind]
            assert all(earlier.ended <= later.began for earlier, later in pairwise(periods))
        failing = [each for each in impact.periods if each.type is ImpactType.FAILING]
        assert sum(each.errors for each in failing) == sum(errors for _, errors in seconds[: int(impact.t)])


def test_data_check_that_starts_in_a_fault_does_not_lower_the_baseline() -> None:
    intervals = build_cluster([100] * 11 + [35] * 110 + [100] * 30).workload.intervals
    track = tracks.TrafficTrack(tracks.Source.CLIENT)
    (period,) = track.update(intervals, [Period(FAULT_AT, 151)], load_changes=(38.5, 40.5)).periods
    assert (period.type, period.seconds, period.baseline_ops) == ("degraded", 110, 100)


@pytest.mark.parametrize(("rates", "stalled_s"), [((50, 150), 8), ((0, 200, 0, 40), None)], ids=["bursts", "lulls"])
def test_short_stall_in_uneven_traffic_is_never_denied(rates: tuple[int, ...], stalled_s: int | None) -> None:
    uneven = [*rates] * (60 // len(rates))
    cluster = build_cluster(uneven + [0] * 8 + [100] * 30, **SOURCES["TiDB counters"])
    assert summarize(cluster, began=90).stalled_s in (stalled_s, pytest.approx(8, abs=1))
