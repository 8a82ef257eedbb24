"""Test that a stall has one duration, and that a bound on it is never below the client's own gap."""

from random import Random

import pytest

from console.model.application import Period
from console.model.load_tool import LoadToolState, ToolDowntime, ToolFailure, ToolPhase
from console.monitor.impact.impact_text import summarize_impact
from console.suites.cluster.measurement import measure_fault, revise_stall
from console.util.structs import replace
from tests.monitor.impact.clusters import DURING_FAULT, FAULT_AT, build_cluster, build_stall, fold_rounds, summarize
from tests.support.impact import measure_impact

from .builders import measure


@pytest.mark.parametrize("seed", range(20))
def test_bound_covers_the_gap_of_a_tool_that_keeps_crashing(seed: int) -> None:
    rng = Random(seed)
    percents, downtimes = [], []
    for _ in range(rng.randint(1, 4)):  # Each process is down for a while, and then reports that it completed nothing.
        began, down_s = FAULT_AT + len(percents), rng.randint(2, 5)
        downtimes.append(ToolDowntime(began + 0.5, ToolFailure("sysbench crashed"), began + down_s + 1))
        percents += [None] * down_s + [0] * rng.randint(1, 3)
    gap_s = len(percents) + 0.7  # The next report has 30% of the usual work, all at its end.

    outage = measure([*percents, 30, *[100] * 20], downtimes=downtimes).outage

    assert outage.at_least_s <= gap_s <= outage.at_most_s + 1e-6 <= gap_s + 1


@pytest.mark.parametrize(("percents", "stall_s"), [([45, 25, 65], 0), ([45, 0, 65], 1.9), ([20, 20], 1.6)])
def test_dip_is_a_stall_only_if_its_missing_work_can_be_contiguous(percents: list[int], stall_s: float) -> None:
    assert measure([*percents, *[100] * 20]).outage_s == pytest.approx(stall_s)


def test_stall_across_a_tool_restart_is_one_period() -> None:
    """Read probes see the stall while the tool is down. Its remainder must not become a second, shorter stall."""
    cluster = build_cluster([0] * 17 + [100] * 20)
    reports = [each for each in cluster.workload.intervals if not FAULT_AT < each.t <= FAULT_AT + 5]
    downtime = ToolDowntime(FAULT_AT + 0.5, ToolFailure("sysbench crashed"), FAULT_AT + 6)
    tool = LoadToolState("sysbench", ToolPhase.RUNNING, downtimes=(downtime,))
    rounds = {t: {} for t in range(1, FAULT_AT + 37)} | build_stall(FAULT_AT + 1, FAULT_AT + 14)
    cluster = replace(
        cluster,
        workload=replace(cluster.workload, intervals=tuple(reports)),
        load_tool=tool,
        reads=fold_rounds(rounds).reads,
    )

    outage = measure_fault(measure_impact(cluster, DURING_FAULT), Period(FAULT_AT, FAULT_AT + 37), 100.0, 1.0).outage

    assert outage == (12, 17)
    assert summarize_impact(summarize(cluster)) == "clients stalled up to 17s, load tool down 5s"


def test_stall_that_later_samples_extend_is_reported_as_in_a_replay() -> None:
    first, rest = [0] * 10 + [100], [0] * 5 + [100] * 20
    early = measure_impact(build_cluster(first), DURING_FAULT)
    measurement = measure_fault(early, Period(FAULT_AT, FAULT_AT + len(first)), 100.0, 1.0)
    final = build_cluster(first + rest)

    revised = revise_stall(measurement, measure_impact(final, DURING_FAULT), Period(FAULT_AT, FAULT_AT + 30))

    assert (measurement.outage_s, revised.outage_s, summarize(final).stalled_s) == (10, 15, 15)
