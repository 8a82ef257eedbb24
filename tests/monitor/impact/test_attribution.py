"""Test that each impact period is attributed to one fault, even if faults overlap or ended long ago.

`build_cluster` takes the throughput of each second after `FAULT_AT`, as a percentage of the baseline (100 ops/s).
A fault with `is_exact` has a known injection time. Without it, the start is an estimate.
"""

import pytest

from console.model.clients.client_impact import ClientImpact
from console.model.fault import Injection, InjectionState, Target
from console.model.impact_periods import ImpactPeriod, ImpactType, Source
from console.model.session.session_events import FaultRemoved
from console.monitor.impact.attribution import FaultSpan, summarize_faults, summarize_span
from console.monitor.impact.impact_text import summarize_impact
from console.monitor.impact.measurement import ImpactLog
from console.session.fault_records.tracker import FaultTracker
from console.util.structs import replace
from tests.support.impact import measure_impact

from .clusters import DURING_FAULT, FAULT_AT, build_cluster


def test_overlapping_faults_share_a_stall_and_neither_recovers_early() -> None:
    """The stall begins with the kill. The slowdown fits both faults, so the later one gets it. It never ends."""
    impact = measure_impact(build_cluster([0] * 14 + [40] * 23), DURING_FAULT)
    spans = [FaultSpan("kill", FAULT_AT, is_exact=True), FaultSpan("latency", FAULT_AT + 5, is_exact=True)]

    summaries = summarize_faults(impact, spans)

    assert summarize_impact(summaries["kill"]) == "clients stalled 14s (shared)"
    assert summarize_impact(summaries["latency"]) == "clients slowed by 60% for 23s (shared)"
    assert [summary.recovered for summary in summaries.values()] == [None, None]


def test_fault_during_existing_stall_is_reported_as_overlapping() -> None:
    impact = measure_impact(build_cluster([0] * 20 + [100] * 10), DURING_FAULT)
    summaries = summarize_faults(impact, [FaultSpan("first", FAULT_AT), FaultSpan("second", FAULT_AT + 8)])
    assert summarize_impact(summaries["first"]) == "clients stalled 20s"
    assert summarize_impact(summaries["second"]) == "see other incident"


def test_stall_attribution_persists_after_fault_record_closes() -> None:
    def inject(name: str, kind: str, t: float) -> Injection:
        return Injection(name, "lab", kind, (Target(name, "c", "n", "s"),), state=InjectionState.VERIFIED, called=t)

    tracker = FaultTracker(ImpactLog())
    latency = inject("pd1", "latency", FAULT_AT)
    kill = inject("tikv1", "kill", FAULT_AT + 50)
    tracker.take(FaultRemoved(FAULT_AT + 80, kill))  # The kill is reverted after 30s.

    # Clients stall for 12s after the kill. The latency fault stays active, but never takes over that stall.
    until_recovery = [100] * 50 + [0] * 12
    for seconds in (90, 250, 300):  # shortly after the revert, and long after the record of the kill is final
        cluster = build_cluster(until_recovery + [100] * (seconds - len(until_recovery)))
        tracker.update([latency, replace(kill, state=InjectionState.REVERTED)], [], None, cluster)
        latency_record, kill_record = tracker.records
        assert latency_record.impact.stalled_s == 0
        assert kill_record.impact.stalled_s == 12


@pytest.mark.parametrize("errors_per_s", [0, 15])
def test_error_before_injection_does_not_change_error_count(errors_per_s: int) -> None:
    cluster = build_cluster([100] * 64, errors=[1, 0, 0, 0] + [errors_per_s] * 60)
    summary = summarize_span(measure_impact(cluster, DURING_FAULT), began=FAULT_AT + 4, is_exact=True)
    assert summary.errors == 60 * errors_per_s


@pytest.mark.parametrize("impact_type", [each for each in ImpactType if each is not ImpactType.UNKNOWN])
def test_period_is_split_at_injection(impact_type: ImpactType) -> None:
    impact = ClientImpact(
        t=90, periods=(ImpactPeriod(impact_type, Source.CLIENT, began=10, ended=90, is_ongoing=True),)
    )
    (period,) = summarize_span(impact, began=30, is_exact=True).periods
    assert period.began == 30
    assert period.ended == 90
    assert period.is_ongoing is True


def test_split_slowdown_has_throughput_after_injection() -> None:
    impact = measure_impact(build_cluster([70] * 20 + [40] * 20), DURING_FAULT)
    (period,) = summarize_span(impact, began=FAULT_AT + 20, is_exact=True).periods
    assert period.mean_ops == 40


def test_ended_fault_does_not_take_errors_of_next_fault() -> None:
    impact = measure_impact(build_cluster([100] * 30, errors=[1] * 10 + [20] * 20), DURING_FAULT)
    first = FaultSpan("first", began=FAULT_AT, ended=FAULT_AT + 10, is_exact=True)
    summaries = summarize_faults(impact, [first, FaultSpan("second", began=first.ended, is_exact=True)])
    assert summaries["first"].errors == 10
    assert summaries["second"].errors == 400  # 20 per second for 20s


@pytest.mark.parametrize(("has_tidb", "stall_owner"), [(True, "pd"), (False, "store")])
def test_pd_outage_is_assigned_to_pd_fault(has_tidb: bool, stall_owner: str) -> None:
    """A TSO outage (BLOCKED) goes to the PD fault. So does a simultaneous stall of SQL clients, which need TSO."""
    blocked = ImpactPeriod(ImpactType.BLOCKED, Source.PROBES, began=35, ended=45)
    stalled = ImpactPeriod(ImpactType.STALLED, Source.CLIENT, began=35, ended=45)
    store = FaultSpan("store", began=30, rank=(True,), is_exact=True)  # outranks the PD fault
    pd = FaultSpan("pd", began=35, rank=(False,), is_exact=True, affects_pd=True)

    summaries = summarize_faults(ClientImpact(t=60, periods=(blocked, stalled), has_tidb=has_tidb), [store, pd])

    assert summaries["pd"].blocked_s == 10
    assert summaries[stall_owner].stalled_s == 10


def test_stall_that_continues_into_the_next_fault_is_not_a_recovery() -> None:
    impact = measure_impact(build_cluster([0] * 40), DURING_FAULT)
    first = FaultSpan("first", began=FAULT_AT, ended=FAULT_AT + 10, is_exact=True)
    summaries = summarize_faults(impact, [first, FaultSpan("second", began=FAULT_AT + 20, is_exact=True)])

    (stall,) = summaries["first"].periods
    assert stall.is_ongoing
    assert summaries["first"].recovered is None
    assert summaries["second"].is_stalled_elsewhere
