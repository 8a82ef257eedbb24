"""Checks that the timeline, timer, chart marks, diagnosis and summary agree on each fault's times and durations."""

import re

import pytest

from console.model.injections.fault_record import FaultRecord
from console.model.view import View
from console.monitor.impact.cluster_status import build_cluster_status
from console.monitor.impact.fault_outcome import build_outcome
from console.ui.closing_card import ClosingCard
from console.ui.panes.timer import list_later_timings, list_timings
from console.ui.results.result_export import format_markdown
from console.util.formatting import format_duration

DURATION = r"(\d+s|\d+min(?: \d+s)?)"


def check_times(view: View) -> None:
    """Check the event order, milestones and durations of every fault in the view."""
    assert [event.t for event in view.timeline] == sorted(event.t for event in view.timeline)
    for record in view.fault_records:
        try:
            check_order(record, view)
            check_milestones(record, view)
            check_durations(record, view)
        except AssertionError as error:
            lines = (f"{event.t:.1f} {event.text}" for event in view.timeline)
            error.add_note("\n".join([f"{record.title} at {view.now:.1f}s", *lines]))
            raise
    stalls = [period for record in view.fault_records for period in record.impact.periods]
    assert len(set(stalls)) == len(stalls), "a period of client impact belongs to one fault"


def read_lanes(record: FaultRecord, view: View) -> dict[str, float]:
    """Return the session time of each milestone that the timer shows."""
    lanes = (*list_timings(record, view), *list_later_timings(record))
    return {lane.name: record.began + lane.seconds for lane in lanes if lane.seconds is not None}


def check_order(record: FaultRecord, view: View) -> None:
    chains = (
        (record.began, record.detected, record.diagnosed),
        (record.began, record.detected, record.pd_noticed),
        (record.began, record.detected, record.reverted, record.verified),
        (record.began, record.reverted, record.healthy),
        (record.began, record.clients_recovered, record.healthy),
    )
    for chain in chains:
        reached = [t for t in chain if t is not None]
        assert reached == sorted(reached)
        assert reached[-1] <= view.now + 0.01
    if record.diagnosed is not None:
        assert record.detected is not None
        assert record.diagnosis.fault != "unknown", "diagnosed requires a cause"
        assert not build_outcome(record).diagnosis_note
    assert record.healthy is None or not record.is_active


def check_milestones(record: FaultRecord, view: View) -> None:
    lanes = read_lanes(record, view)
    patterns = {
        "diagnosed": "diagnosed: ",
        "PD noticed": ".+",
        "recovered": r"\w[\w ]* (resumed after|succeeding again|back to baseline)",
        "reverted": "reverted ",
        "healthy": r".+ (is|are) healthy$",
    }
    for name in patterns.keys() & lanes.keys():
        times = [event.t for event in view.timeline if re.match(patterns[name], event.text)]
        assert pytest.approx(lanes[name]) in times, f"the timeline has no line for `{name}` at the timer's time"
    if view.marks and record.began >= view.marks[0][0]:
        for name in {"recovered", "reverted"} & lanes.keys():
            assert (pytest.approx(lanes[name]), name) in view.marks
        if record.injections:
            assert (record.began, "fault") in view.marks
            assert record.began in [event.t for event in view.timeline if event.source == "operator"]


def check_durations(record: FaultRecord, view: View) -> None:
    outcome = build_outcome(record)
    narrative = view.verdicts[record.incident].narrative if view.find_record(record.incident) is record else ""
    stalled = re.search(f"stalled {DURATION}", outcome.clients)
    if stalled and record.clients_recovered is not None:
        assert any(re.search(f"(resumed|recovered) after {stalled[1]}$", event.text) for event in view.timeline)
        assert re.findall(f"(?:Clients|app) stalled for {DURATION}", narrative) in ([], [stalled[1]])
    if "unaffected" in outcome.clients:
        assert not re.search("Clients (stalled|have been stalled|dropped)", narrative)
        assert all(period.type == "transactions-blocked" for period in record.impact.periods)
    state = build_cluster_status(view).client_state
    in_header = re.search(r"clients stalled for (\d+)s", state.summary) if state else None
    in_diagnosis = re.search(r"Clients have been stalled for (\d+)s", narrative)
    if in_header and in_diagnosis:
        assert abs(int(in_header[1]) - int(in_diagnosis[1])) <= 1
    if record.reverted is not None and not record.before and not any(e.incident.facts for e in record.incidents):
        lasted = re.findall(f" for {DURATION}", narrative.partition(". ")[0])
        assert lasted in ([], [format_duration(record.reverted - record.began)])


def check_summary(view: View) -> None:
    """Check that the summary shows the same times as the timer for each injected fault."""
    text = " ".join(format_markdown(ClosingCard(view).build_result(), "").replace("\\", "").split())
    for record in [each for each in view.fault_records if each.injections and not each.before][-30:]:
        lanes = read_lanes(record, view)
        lasted = format_duration(lanes["reverted"] - record.began) if "reverted" in lanes else ""
        detected = "" if record.detected is None else f"{record.detected - record.began:.1f}s"
        assert re.search(rf"\| (\d+ )?{record.kind} [^|]*\| {detected}[^|]*\| {lasted}", text), record.title
