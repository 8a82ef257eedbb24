"""Test that each period belongs to one fault, also when faults overlap or have long ended."""

from __future__ import annotations

from console.impact.attribution import FaultSpan, summarize_faults
from console.impact.measurement import measure_impact
from console.impact.words import summarize_impact
from console.model.fault import Injection, InjectionState, Target
from console.model.session_events import FaultRemoved
from console.session.records.tracker import FaultTracker
from console.util.structs import replace

from .clusters import DURING_FAULT, FAULT_AT, build_cluster


def test_overlapping_faults_share_a_stall_and_neither_recovers_early() -> None:
    impact = measure_impact(build_cluster([0] * 14 + [10] * 23), DURING_FAULT)
    spans = [FaultSpan("kill", FAULT_AT, is_exact=True), FaultSpan("latency", FAULT_AT + 5, is_exact=True)]
    summaries = summarize_faults(impact, spans)
    assert summarize_impact(summaries["kill"]) == "clients stalled 14s (shared)"
    assert summarize_impact(summaries["latency"]) == "clients slowed by 90% for 23s (shared)"
    assert [summary.recovered for summary in summaries.values()] == [None, None]


def test_a_fault_during_the_stall_of_another_is_not_called_harmless() -> None:
    impact = measure_impact(build_cluster([0] * 20 + [100] * 10), DURING_FAULT)
    summaries = summarize_faults(impact, [FaultSpan("first", FAULT_AT), FaultSpan("second", FAULT_AT + 8)])
    assert [summarize_impact(each) for each in summaries.values()] == ["clients stalled 20s", "during another fault"]


def test_a_stall_stays_with_its_fault_after_that_record_has_closed() -> None:
    def inject(name: str, kind: str, t: float) -> Injection:
        return Injection(name, "lab", kind, (Target(name, "c", "n", "s"),), state=InjectionState.VERIFIED, called=t)

    tracker = FaultTracker()
    latency = inject("pd1", "latency", FAULT_AT)
    kill = inject("tikv1", "kill", FAULT_AT + 50)
    tracker.take(FaultRemoved(FAULT_AT + 80, kill))
    for seconds in (90, 250, 300):
        cluster = build_cluster([100] * 50 + [0] * 12 + [100] * (seconds - 62))
        tracker.update([latency, replace(kill, state=InjectionState.REVERTED)], [], None, cluster)
        assert [record.impact.stalled_s for record in tracker.records] == [0, 12]
