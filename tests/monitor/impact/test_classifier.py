"""Test how client samples are classified into impact periods and summarized.

`build_cluster` takes the throughput of each 1s sample after `FAULT_AT` (30s), as a percentage of the baseline
(100 ops/s at 1ms). `summarize` assumes a fault from then on. In `fold_rounds`, `{}` is a healthy read probe round.

- A stall is throughput below 30%. Work that is missing from the samples at its edges adds to its length.
- Two stalls merge if less than 3s of work separates them. The seconds between them do not count.
- A trickle (above 5%, below 30%) that lasts more than 5s is a slowdown instead, unless it follows 4s at zero.
- A slowdown averages at most 75% during a fault, or 50% without one. It ends after 4 samples above 80%.
- Less than 1.5s of missed work is noise.
"""

import random

import pytest

from console.model.application import Period
from console.model.clients.workload import Workload
from console.model.cluster import Cluster
from console.model.impact_periods import ImpactType, Source
from console.model.incidents.incident import Incident
from console.model.injections.fault_record import FaultRecord
from console.model.servers.state import SqlServer
from console.monitor.impact.attribution import summarize_span
from console.monitor.impact.baseline import Baseline, RatedSample
from console.monitor.impact.classifier import classify_samples
from console.monitor.impact.cluster_status import build_cluster_status
from console.monitor.impact.impact_text import describe_impact, summarize_impact
from console.monitor.impact.measurement import ImpactLog
from console.session.fault_records.events import list_record_events
from console.ui.host import BLANK_VIEW
from console.util.structs import replace
from tests.support.impact import add_impact, measure_impact

from .clusters import (
    DURING_FAULT,
    FAULT_AT,
    RelativePeriod,
    build_cluster,
    build_stall,
    fold_rounds,
    list_periods,
    summarize,
)

FROM_TIDB_COUNTERS = {"by_stores": True, "by_sql": True}
SOURCES = {"client reports": {}, "store counters": {"by_stores": True}, "TiDB counters": FROM_TIDB_COUNTERS}
NO_FAULTS = ()
NORMAL = [100] * 6


# The "real" series are from go-ycsb on a real TiKV cluster.
@pytest.mark.parametrize(
    ("percents", "summary"),
    [
        pytest.param([0] * 10 + [18, 0, 145, 23, 412, 510, 478], "clients stalled 13s", id="real kill"),
        pytest.param([0] * 16 + [12, 62, 0, 0, 77, 227, 682], "clients stalled 19s", id="real pause"),
        pytest.param([0] * 9 + [17, 2, 3, 25, 108, 0, 118, 727], "clients stalled 14s", id="real kill with a trickle"),
        pytest.param(
            [0] * 4 + [182, 400, 333, 102, 88, 8] + [0] * 4 + [210, 483],
            "clients stalled 5s",
            id="real flapping: the longer stall counts",
        ),
        pytest.param([0] * 9 + [40, 35, 60, 0, 0, 0, 0, 0, 300], "clients stalled 14s", id="two stalls merge"),
        pytest.param([0, 0, 0] + [10] * 60 + [100], "clients stalled 3s, slowed 60s", id="long trickle"),
        pytest.param([0] * 9 + [15] * 7 + NORMAL, "clients stalled 16s", id="trickle after a lasting gap"),
        pytest.param([0] * 9 + [40] * 5 + [25, 40] + NORMAL, "clients stalled 9s, slowed 7s", id="dip in the tail"),
        pytest.param([0] * 9 + [60, 60] + NORMAL, "clients stalled 9s, slowed 2s", id="short tail"),
        pytest.param([70, 0, 12, 100, 100], "clients stalled 2s", id="0.3s + 1s + 0.88s missed"),
        pytest.param([30, 15, 100, 100], "clients stalled 2s", id="0.7s + 0.85s missed"),
        pytest.param([45, 15, 40, 100, 100], "clients slowed by 67% for 3s", id="served in every second"),
        pytest.param([50] * 5 + NORMAL, "clients slowed by 50% for 5s", id="half the baseline"),
        pytest.param(
            [25, 35, 28, 32, 27, 33, 29, 31] * 3 + NORMAL, "clients slowed by 70% for 24s", id="hovers around 30%"
        ),
        pytest.param([100, 20, 100, 100, 100], "clients unaffected", id="only 0.8s missed"),
    ],
)
def test_throughput_is_classified(percents: list[int], summary: str) -> None:
    assert summarize_impact(summarize(build_cluster(percents))) == summary


def test_stall_bounds_are_interpolated_from_missing_operations() -> None:
    cluster = build_cluster([100, 60, 0, 20, 100], seconds=5)
    # The 5s samples miss 2s, 5s and 4s worth of operations.
    assert list_periods(measure_impact(cluster, DURING_FAULT)) == [RelativePeriod("stalled", after_s=8, seconds=11)]


def test_probes_locate_a_stall_that_is_shorter_than_two_samples() -> None:
    cluster = build_cluster([100, 40, 40, 100, 100], seconds=5)
    assert list_periods(measure_impact(cluster, DURING_FAULT)) == [RelativePeriod("degraded", after_s=5, seconds=10)]

    # The probes give the start (37s). The length is the missed work: 60% of two 5s samples.
    cluster = fold_rounds({t: {} for t in range(1, 56)} | build_stall(first=38, last=44), cluster)
    assert list_periods(measure_impact(cluster, DURING_FAULT)) == [RelativePeriod("stalled", after_s=7, seconds=6)]


def test_brief_recovery_does_not_end_stall() -> None:
    summary = summarize(build_cluster([0] * 9 + [40, 135, 60, 0]))
    assert describe_impact(summary, is_open=True) == "Clients have been stalled for 10s."
    assert summarize_impact(summary, is_final=False) == "clients stalled 10s or more"


def test_ended_stall_excludes_its_brief_recovery() -> None:
    ended = summarize(build_cluster([0] * 9 + [40, 135, 60, 0, *NORMAL]))
    assert describe_impact(ended, is_open=False) == "Clients stalled for 10s."


@pytest.mark.parametrize(
    ("after", "stalled_s"),
    [([10], 4), ([10, 0], 5), ([50], None), ([10] * 6, None)],
    ids=["trickle", "trickle then stall", "half the baseline", "long trickle"],
)
def test_a_brief_trickle_does_not_end_a_stall(after: list[int], stalled_s: int | None) -> None:
    cluster = build_cluster([0, 0, 0, *after])
    stall = measure_impact(cluster, DURING_FAULT).find_ongoing(ImpactType.STALLED)
    ongoing_s = None if stall is None else stall.seconds
    assert ongoing_s == stalled_s
    assert summarize(cluster).recovered is None


def test_a_rate_that_hovers_around_the_threshold_is_one_slowdown() -> None:
    percents = [40, 40, 40, 60, 35, 35, 78, 90, 95, 70, 35, 35]
    for count in range(3, len(percents) + 1):
        (period,) = measure_impact(build_cluster(percents[:count]), NO_FAULTS).periods
        assert period.type == ImpactType.DEGRADED
        assert period.is_ongoing is True


def test_slowdown_end_is_backdated_after_hold_time() -> None:
    assert summarize(build_cluster([40, 40, 40, 100, 100, 100])).recovered is None
    assert summarize(build_cluster([40, 40, 40, 100, 100, 100, 100])).recovered == FAULT_AT + 3


@pytest.mark.parametrize(
    "percents", [[60, 70] * 5, [20, 100, 100, 100, 100, 20, 100]], ids=["above 50%", "isolated dips"]
)
def test_noise_without_a_fault_is_no_impact(percents: list[int]) -> None:
    assert not measure_impact(build_cluster(percents), NO_FAULTS).periods


def test_sustained_drop_is_slowdown_only_after_fault() -> None:
    """Without a fault, the lower rate becomes the new baseline."""
    cluster = build_cluster([40] * 60)
    assert measure_impact(cluster, NO_FAULTS).find_ongoing(ImpactType.DEGRADED) is None
    assert measure_impact(cluster, (Period(FAULT_AT, FAULT_AT + 10),)).find_ongoing(ImpactType.DEGRADED)


def test_catching_up_does_not_raise_the_baseline() -> None:
    cluster = build_cluster([0] * 20 + [300] * 40 + [100] * 20)
    impact = measure_impact(cluster, (Period(FAULT_AT, FAULT_AT + 22),))
    assert list_periods(impact) == [RelativePeriod("stalled", after_s=0, seconds=20)]


@pytest.mark.parametrize(
    ("latencies_ms", "is_expected"),
    [((9, 9, 9), False), ((9, 9, 9, 9), True), ((9, 9, 9, 9, 1, 1, 1), True), ((9, 9, 9, 9, 1, 1, 1, 1), False)],
    ids=["slow for 3s", "slow for 4s", "normal again for 3s", "normal again for 4s"],
)
def test_high_latency_is_debounced(latencies_ms: tuple, is_expected: bool) -> None:
    impact = measure_impact(build_cluster([100] * len(latencies_ms), latencies_ms=latencies_ms), DURING_FAULT)
    assert (impact.find_ongoing(ImpactType.HIGH_LATENCY) is not None) is is_expected


def test_errors_count_as_impact_at_normal_throughput() -> None:
    summary = summarize(build_cluster([95] * 12, errors=[0, 2, 0, 0, 1, *[0] * 7]))
    assert summarize_impact(summary) == "clients had 3 errors"
    assert summary.recovered == FAULT_AT + 5  # the end of the last sample with an error


def test_baseline_errors_do_not_count_as_impact() -> None:
    cluster = build_cluster([100] * 60, errors=[1, 0, 3, 2] * 15)
    assert summarize_impact(summarize(cluster, began=FAULT_AT + 40)) == "clients unaffected"


def test_errors_above_the_baseline_count_as_impact() -> None:
    cluster = build_cluster([100] * 60, errors=[1, 0, 3, 2] * 10 + [30] * 20)
    # 30 per second for 20s
    assert summarize_impact(summarize(cluster, began=FAULT_AT + 40)) == "clients had 600 errors"


def test_first_errors_of_a_failure_do_not_become_the_baseline() -> None:
    cluster = build_cluster([100] * 40, errors=[0] * 5 + [8] * 7 + [1] * 20 + [0] * 8)
    assert summarize_impact(summarize(cluster, began=FAULT_AT + 12)) == "clients had 76 errors"


def test_a_gap_in_the_reports_is_not_measured() -> None:
    cluster = build_cluster([100] * 30)
    intervals = tuple(each for each in cluster.workload.intervals if not FAULT_AT + 2 < each.t < FAULT_AT + 20)
    summary = summarize(replace(cluster, workload=replace(cluster.workload, intervals=intervals)))
    assert summarize_impact(summary) == "clients not measured"
    assert summary.stalled_s is None


ROUNDS_WITH_STALL = {t: {} for t in range(1, 51)} | build_stall(first=33, last=45)


@pytest.mark.parametrize("load", [{}, FROM_TIDB_COUNTERS], ids=["client reports", "TiDB counters"])
def test_probes_are_not_client_impact_while_traffic_is_measured(load: dict[str, bool]) -> None:
    cluster = fold_rounds(ROUNDS_WITH_STALL, build_cluster([100] * 20, **load))
    assert not measure_impact(cluster, DURING_FAULT).periods


def test_probe_stall_is_reported_if_a_tidb_cluster_has_only_store_counters() -> None:
    """Store counters can miss a stall, so the 13 stalled probe rounds take precedence."""
    cluster = fold_rounds(ROUNDS_WITH_STALL, build_cluster([100] * 20, by_stores=True))
    with_tidb = replace(cluster, sql_servers={"tidb0": SqlServer()})
    assert summarize_impact(summarize(with_tidb)) == "read probes stalled 13s"


def test_probe_stall_that_precedes_the_traffic_samples_is_placed_within_them() -> None:
    coarse = RatedSample(16, 24, 25, 0, None, Baseline(ops=100), share=0.25, is_in_fault=False)
    normal = replace(coarse, began=24, ended=25, ops=100, share=1.0)
    (period,) = classify_samples([coarse, normal], Source.TIDB, probe_stalls=[Period(9, 17)])
    assert (period.type, period.span) == (ImpactType.STALLED, Period(16, 22))


def read_client_state(cluster, *incidents: Incident) -> str:
    view = replace(BLANK_VIEW, cluster=cluster, now=cluster.t, incidents=incidents, starting="")
    state = build_cluster_status(add_impact(view)).client_state
    return "" if state is None else state.summary


def test_traffic_that_does_not_return_stays_visible() -> None:
    """Silence that long outlasts its fault suggests that the client has exited, so it is not counted as a stall."""
    incident = Incident("i1", began=FAULT_AT, opened=FAULT_AT, findings=(), ended=FAULT_AT + 20)
    by_counters = build_cluster([0] * 90, **FROM_TIDB_COUNTERS)
    by_reports = replace(build_cluster([100]), t=FAULT_AT + 91)  # The only report is followed by 90s of silence.

    for cluster in (by_counters, by_reports):
        summary = summarize(cluster, ended=incident.ended)
        assert summary.stalled_s is None
        assert summary.recovered is None
        assert summarize_impact(summary) == "clients stopped and did not return"
        assert read_client_state(cluster, incident) == "clients silent for 90s"


@pytest.mark.parametrize(("percent_after", "has_recovered"), [(100, True), (0, False)])
def test_traffic_that_stops_at_the_revert_has_not_recovered(percent_after: int, has_recovered: bool) -> None:
    cluster = build_cluster([60] * 10 + [percent_after] * 30, **FROM_TIDB_COUNTERS)
    summary = summarize(cluster, ended=FAULT_AT + 9)
    events = list_record_events(FaultRecord("pause tidb0", FAULT_AT, impact=summary), ())
    assert (summary.recovered is not None) is has_recovered
    assert any("back above" in event.text for event in events) is has_recovered


def test_a_client_that_finishes_is_not_blamed() -> None:
    incident = Incident("i1", began=FAULT_AT, opened=FAULT_AT, findings=(), ended=FAULT_AT + 20)
    after_the_fault = build_cluster([100] * 30 + [0] * 60, **FROM_TIDB_COUNTERS)  # Traffic ends 10s after the incident.
    reported_finish = replace(build_cluster([100] * 10, finished=True), t=FAULT_AT + 90)

    for cluster in (after_the_fault, reported_finish):
        assert not summarize(cluster, ended=incident.ended).periods
        assert not read_client_state(cluster, incident)


@pytest.mark.parametrize("load", SOURCES.values(), ids=list(SOURCES))
def test_a_cluster_that_starts_idle_gets_a_baseline_from_its_traffic(load: dict[str, bool]) -> None:
    cluster = build_cluster([100] * 30, calm_ops=0, **load)
    assert measure_impact(cluster, NO_FAULTS).traffic.baseline_ops == 100


@pytest.mark.parametrize("load", SOURCES.values(), ids=list(SOURCES))
@pytest.mark.parametrize("seed", range(10))
def test_periods_of_any_traffic_lie_within_the_samples(load: dict[str, bool], seed: int) -> None:
    rng = random.Random(seed)
    levels = [0, 0, 1, 5, 100, 1000]
    percents = [level for _ in range(8) for level in [rng.choice(levels)] * rng.randint(1, 12)]
    cluster = build_cluster(percents, calm_ops=rng.choice(levels), **load)
    for period in measure_impact(cluster, rng.choice([(), DURING_FAULT])).periods:
        assert 0 <= period.began <= period.ended <= cluster.t


def test_slowdown_ends_where_bursts_make_up_for_it() -> None:
    impact = measure_impact(build_cluster([40] * 6 + [400, 70] * 5), DURING_FAULT)
    assert list_periods(impact) == [("degraded", 0, 6)]


@pytest.mark.parametrize("seed", range(25))
def test_every_slowdown_of_bursty_traffic_is_a_drop(seed: int) -> None:
    """The log settles parts of a period as it goes, and a later injection splits it."""
    rng = random.Random(seed)
    cluster = build_cluster([35] * 6 + [rng.choice([35, 35, 60, 75, 100, 300]) for _ in range(90)])
    log = ImpactLog()
    log.injected = DURING_FAULT
    drops = []
    for count in range(FAULT_AT + 6, len(cluster.workload.intervals), 3):
        impact = log.update(Cluster(t=count, workload=Workload(cluster.workload.intervals[:count])))
        summary = summarize_span(impact, rng.uniform(FAULT_AT, count), is_exact=True)
        slowdowns = [each for each in (*impact.periods, *summary.periods) if each.type is ImpactType.DEGRADED]
        drops += [1 - each.mean_ops / each.baseline_ops for each in slowdowns]
    assert min(drops) >= 0.05
