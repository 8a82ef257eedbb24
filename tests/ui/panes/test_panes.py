"""Test pane contents in each state.

In the fake views, tikv1 is killed at `FAULT_AT`. Docker detects it after 0.3s, and PD after 17.2s.
Throughput falls from 9,800 to 6,100 ops/s. The `fakes.build_*` functions return these stages:

    view        a healthy cluster: pd0 (leader) to pd2, tikv0 to tikv2, 36 regions, and the ycsb client
    detected    12s after the kill: seen by Docker, the probe (0.6s) and clients (2.1s), but not by PD
    diagnosed   22s after the kill, with an LLM's diagnosis (93% confidence); `diagnosing` is still streaming it
    explained   22s after the kill, with a rule-based diagnosis (98% confidence)
    ended       the kill was reverted after 20s; in `stuck`, the revert failed with "no such container"
    blind       no fault, but Docker has refused connections for 14s, and PD for 9s

In a fault record, `lanes` has each source's detection time, and `pd_sees` is whether PD can notice the fault type.
The keys 1 to 5 focus the topology, throughput, faults, detection and diagnosis panes.
"""

import asyncio
import re

import pytest

from console.model.clients.workload import ClientErrorBurst
from console.model.cluster import Cluster
from console.model.component import Role
from console.model.incidents.diagnosis import DiagnosisRun, DiagnosisStatus
from console.model.injections.fault_record import FaultRecord
from console.model.labs.lab_check import ForeignFault
from console.model.view import TimelineEvent, View
from console.model.vocabulary import ClientErrorKind
from console.ui.panes.diagnosis import build_other_incidents
from console.ui.panes.server_usage import draw_usage
from console.ui.panes.shown_diagnosis import find_contradiction, find_deciding_test, find_shown_run
from console.ui.panes.strip import filter_events
from console.ui.panes.timer import compare_with_pd, describe_detection, format_detection_time, list_timings
from console.ui.panes.topology_table import draw_share_bar
from console.ui.status_labels import LoadState, find_load_state
from console.ui.styled_text import get_plain_text
from console.util.structs import replace
from tests.ui import fakes, kill_samples
from tests.ui.driving import open_app, read_board
from tests.ui.parts import FAULT_AT, NOW
from tests.ui.playing import play


async def read_pane(view: View, selector: str, size: tuple[int, int] = (120, 40)) -> str:
    async with open_app(view=view, size=size) as ui:
        return ui.read_text(selector)


async def read_table(view: View, size: tuple[int, int] = (120, 40)) -> str:
    async with open_app(view=view, size=size) as ui:
        await ui.press("v")
        return ui.read_text("#topology")


@pytest.mark.thorough
async def test_topology_shows_every_signal() -> None:
    text = await read_table(fakes.build_diagnosed(), (200, 60))
    row = next(line for line in text.splitlines() if "tikv1 " in line)
    for word in ("✖", "◆", "disconnected", "exited 137", "refused 21s", "35s"):  # 35s is the heartbeat age.
        assert word in row
    leader = next(line for line in text.splitlines() if "● pd0" in line)
    assert "leader" in leader
    assert "2 of 2" in leader  # Both other members report it as healthy.
    assert "regions 36" in text
    assert "down 36" in text


@pytest.mark.thorough
async def test_row_order_is_independent_of_response_order() -> None:
    view = fakes.build_crowded(12)
    backwards = dict(reversed(list(view.cluster.stores.items())))
    shuffled = replace(view, seq=99, cluster=replace(view.cluster, stores=backwards))

    text = await read_pane(view, "#topology", (200, 60))
    shuffled_text = await read_pane(shuffled, "#topology", (200, 60))

    assert text == shuffled_text
    names = re.findall(r"● (tikv\d+)", text)
    assert names == sorted(names, key=lambda n: int(n[4:]))  # tikv2 before tikv10


@pytest.mark.thorough
async def test_thirty_stores_scroll_and_keep_the_cursor() -> None:
    async with open_app(view=fakes.build_crowded(30)) as ui:
        pane = ui.app.current.query_one("#topology")
        await ui.press("G")
        assert "tikv29" in ui.read_text("#topology") or "ycsb" in ui.read_text("#topology")

        before = pane.cursor  # type: ignore[attr-defined]
        await ui.show(replace(fakes.build_crowded(30), seq=77, now=NOW + 1))
        assert pane.cursor == before  # type: ignore[attr-defined]


@pytest.mark.thorough
async def test_stale_source_shows_age_and_error_and_is_dimmed() -> None:
    async with open_app(view=fakes.build_blind()) as ui:
        await ui.press("v")
        text = ui.read_text("#topology")
        assert "docker stale 14s" in text
        assert "connection refused" in text
        row = next(r for r in ui.app.current.query_one("#topology").rows_shown if "tikv0" in get_plain_text(r))  # type: ignore[attr-defined]
        assert ("running", "faint") in row


async def test_empty_panes_show_placeholders() -> None:
    text = await read_pane(fakes.build_starting(), "#topology")
    assert "Waiting for PD members and stores" in text
    assert "PD at http://127.0.0.1:2379" in text


@pytest.mark.parametrize(
    ("view", "state", "message"),
    [
        (fakes.build_view(), LoadState.FLOWS, "ops/s"),
        (fakes.build_zero_ops(), LoadState.ZERO, "no successful ops"),
        (fakes.build_silent_client(), LoadState.SILENT, "no output for"),
        (fakes.build_view(load_on=False), LoadState.OFF, "workload off"),
        (fakes.build_view(cluster=Cluster(), load_on=None), LoadState.UNKNOWN, "no workload detected"),
    ],
)
async def test_silent_zero_and_no_load_are_distinguished(view: View, state: LoadState, message: str) -> None:
    assert find_load_state(view) is state
    assert message in await read_pane(view, "#throughput", (160, 48))


@pytest.mark.thorough
async def test_the_chart_title_has_one_current_latency() -> None:
    for size in ((99, 24), (120, 40), (200, 60)):
        title = (await read_pane(fakes.build_view(), "#throughput", size)).splitlines()[0]
        assert len(re.findall(r"\dms", title)) == title.count("mean latency") == 1


@pytest.mark.thorough
async def test_no_requests_during_fault_shows_zero_rate() -> None:
    """With only the stores' counters, no requests mean an outage during a fault, and an idle cluster otherwise."""

    def stop_requests(view: View) -> View:
        *earlier, last = view.cluster.workload.intervals
        intervals = (*earlier, replace(last, count=0, ops=0.0))
        workload = replace(view.cluster.workload, intervals=intervals, by_stores=True)
        return fakes.change_view(view, cluster=replace(view.cluster, workload=workload))

    assert " 0 req/s" in await read_pane(stop_requests(fakes.build_detected()), "#throughput")
    assert find_load_state(stop_requests(fakes.build_view())) is LoadState.IDLE


@pytest.mark.thorough
async def test_faults_show_the_time_left_and_earlier_results() -> None:
    text = await read_pane(fakes.build_detected(), "#faults")
    assert "◆ kill tikv1  active" in text
    assert "5min left" in text  # 288s, rounded
    assert "kill tikv1  detected in 0.3s · clients" in await read_pane(fakes.build_ended(), "#faults")


@pytest.mark.thorough
async def test_failed_revert_shows_no_countdown() -> None:
    text = await read_pane(fakes.build_stuck(), "#faults")
    assert "REVERT FAILED" in text
    assert "no such container" in text
    assert "left" not in text


@pytest.mark.thorough
async def test_timer_has_a_lane_for_every_signal() -> None:
    text = await read_pane(fakes.build_detected(), "#timer", (160, 48))
    for signal, delay in (("docker", "0.3s"), ("probe", "0.6s"), ("clients", "2.1s"), ("PD noticed", "not yet")):
        assert any(signal in line and delay in line for line in text.splitlines()), signal
    assert "PD has not noticed" in text


@pytest.mark.thorough
@pytest.mark.parametrize("size", [(120, 40), (160, 48)])
async def test_pd_metrics_are_shown_separately_from_pd_status(size: tuple[int, int]) -> None:
    view = fakes.build_detected()
    began = view.latest_record.began
    record = replace(view.latest_record, lanes=(("docker", began), ("pd", began + 11)))
    text = await read_pane(replace(view, fault_records=(record,)), "#timer", size)

    assert any("via PD API" in row and "11.0s" in row for row in text.splitlines())
    assert "PD status still Up" in text


@pytest.mark.thorough
async def test_stopped_timer_marks_signals_that_never_saw_the_fault() -> None:
    running = fakes.build_detected().latest_record
    assert running is not None
    record = replace(running, running=False, healthy=FAULT_AT + 40)
    text = await read_pane(replace(fakes.build_detected(), fault_records=(record,)), "#timer", (160, 48))
    assert "never" in text
    assert "40.0s" in text
    assert compare_with_pd(record)[0] == "PD did not notice"

    reverted_early = replace(record, reverted=FAULT_AT + 5, ended=FAULT_AT + 5)
    assert compare_with_pd(reverted_early)[0] == "reverted before PD noticed"


def test_detection_timer_stops_at_detection() -> None:
    record = fakes.build_detected().latest_record
    assert format_detection_time(replace(record, lanes=()), FAULT_AT + 7.9) == "7"  # undetected: whole seconds so far
    assert format_detection_time(record, NOW) == format_detection_time(record, NOW + 1000) == "0.3"


def test_timer_of_a_failure_that_was_not_injected_shows_measured_times() -> None:
    record = replace(fakes.build_diagnosed().latest_record, injections=(), diagnosed=FAULT_AT + 2.5)
    assert describe_detection(record, FAULT_AT + 30)[:2] == ("2.5", "to diagnose")
    assert describe_detection(replace(record, diagnosed=None), FAULT_AT + 30)[:2] == ("30", "observed")


def test_timings_are_relative_to_injection() -> None:
    view = fakes.build_diagnosed()
    assert dict(list_timings(view.latest_record, view))["PD noticed"] == pytest.approx(17.2)
    assert compare_with_pd(view.latest_record)[0] == "16.9s before PD noticed"  # 17.2s - 0.3s


@pytest.mark.parametrize(
    ("pd_noticed", "pd_sees", "headline"),
    [
        (None, True, "PD status stayed Up"),
        (None, False, "PD status stayed Up"),
        (FAULT_AT + 20.3, True, "20.0s before PD noticed"),
        (FAULT_AT + 20.3, False, "20.0s before PD noticed"),
    ],
)
def test_lead_over_pd_is_shown_only_after_pd_notices(pd_noticed: float | None, pd_sees: bool, headline: str) -> None:
    """In every case, PD metrics already show a symptom."""
    record = fakes.build_explained().latest_record
    assert record is not None
    record = replace(record, pd_noticed=pd_noticed, pd_sees=pd_sees, ended=FAULT_AT + 30)
    assert compare_with_pd(record)[0] == headline


@pytest.mark.parametrize(("pd_sees", "headline"), [(True, "PD has not noticed yet"), (False, "not visible to PD")])
def test_without_symptoms_in_its_metrics_pd_has_not_noticed(pd_sees: bool, headline: str) -> None:
    record = replace(fakes.build_detected().latest_record, pd_sees=pd_sees)
    assert compare_with_pd(record)[0] == headline


@pytest.mark.thorough
@pytest.mark.parametrize("size", [(80, 24), (120, 40), (160, 48)])
async def test_timer_shows_when_pd_noticed(size: tuple[int, int]) -> None:
    async with open_app(view=fakes.build_explained(), size=size) as ui:
        await ui.press("4", "enter")
        assert re.search(r"PD noticed[ ━●]+17\.2s", ui.read_text("#timer"))


@pytest.mark.thorough
async def test_diagnosis_streams_then_ranks() -> None:
    async with open_app(view=fakes.build_diagnosing(), size=(160, 60)) as ui:
        assert "streaming" in ui.read_text("#diagnosis")
        assert "tikv1 is down, not slow" in ui.read_text("#diagnosis")

        # Without a fault record, the kill looks like a real failure, so the pane recommends commands.
        await ui.show(replace(fakes.build_diagnosed(), fault_records=()))
        text = ui.read_text("#diagnosis")
        for word in (
            "kill on tikv1 (93% confidence)",
            "Action",
            "docker start tikvlab-tikv1-1",
            "never run automatically",
            "Risks",
        ):
            assert word in text, "the action must be visible without scrolling"

        await ui.press("E", "G")  # Show the evidence, and scroll to its end.
        text = ui.read_text("#diagnosis")
        for word in ("− PD still reports Up", "To confirm: docker inspect"):
            assert word in text


@pytest.mark.thorough
async def test_diagnosis_of_a_false_alarm_is_withdrawn() -> None:
    view = fakes.build_diagnosed()
    assert "withdrawn" not in await read_pane(view, "#diagnosis")
    false_alarms = tuple(replace(i, ended=NOW, is_confirmed=False) for i in view.incidents)
    assert "withdrawn: false alarm" in await read_pane(replace(view, incidents=false_alarms), "#diagnosis")


@pytest.mark.thorough
async def test_failure_is_one_clear_line() -> None:
    view = replace(
        fakes.build_diagnosed(),
        diagnosis=kill_samples.build_diagnosis_run(
            DiagnosisStatus.FAILED, text="", answer=None, error="rate limited, asked again in 20s"
        ),
    )
    text = await read_pane(view, "#diagnosis")
    assert "failed" in text
    assert "✖ rate limited, asked again in 20s" in text


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("status", "message"),
    [(DiagnosisStatus.STREAMING, "reading the evidence for 23s"), (DiagnosisStatus.FAILED, "failed")],
)
async def test_rule_diagnosis_is_shown_until_a_model_has_answered(status: DiagnosisStatus, message: str) -> None:
    view = fakes.build_explained()
    run = kill_samples.build_diagnosis_run(status, text="", answer=None)
    run = replace(run, started=view.now - 23, first_text=None, finished=None)
    text = await read_pane(replace(view, diagnosis=run), "#diagnosis")

    assert message in text
    assert "tikv1 was killed 22s ago (rule-based)" in text
    assert "paused" not in text, "scrolling is not paused"


@pytest.mark.thorough
async def test_pane_scrolls_with_streaming_diagnosis() -> None:
    view = fakes.build_explained()
    run = kill_samples.build_diagnosis_run(DiagnosisStatus.STREAMING, text="")
    async with open_app(view=replace(view, diagnosis=run)) as ui:
        await ui.show(replace(view, seq=50, diagnosis=replace(run, text="word " * 200 + "newest")))
        assert "newest" in ui.read_text("#diagnosis")


@pytest.mark.thorough
async def test_rule_diagnosis_has_headline_and_no_token_timing() -> None:
    async with open_app(view=fakes.build_explained(), size=(160, 48)) as ui:
        rows = ui.read_text("#diagnosis").splitlines()
        assert rows[1].strip("│┃ ") == "tikv1 was killed 22s ago"
        assert any("Killed process (98% confidence)." in row for row in rows)
        assert "rule-based" in rows[0]
        assert "first token" not in ui.screen_text
    assert "first token" in await read_pane(fakes.build_diagnosed(), "#timer", (160, 48))


async def read_whole_diagnosis(view: View) -> str:
    """Return the words of a diagnosis pane that is tall enough for all of them."""
    return " ".join(re.sub("[│┃]", " ", await read_pane(view, "#diagnosis", (200, 70))).split())


@pytest.mark.thorough
async def test_the_action_for_an_injected_fault_is_its_revert() -> None:
    view = fakes.build_explained()
    text = await read_whole_diagnosis(view)
    assert "to revert the fault." in text
    assert "docker start" not in text

    read_only_text = await read_whole_diagnosis(replace(view, read_only=True))
    assert "Revert this fault from where it was injected." in read_only_text

    not_injected_text = await read_whole_diagnosis(replace(view, fault_records=()))
    assert "docker start tikvlab-tikv1-1" in not_injected_text
    assert "revert the fault" not in not_injected_text


@pytest.mark.thorough
@pytest.mark.parametrize(
    "run", [fakes.build_ended().diagnosis, kill_samples.build_diagnosis_run(author="a-model")], ids=["rules", "a-model"]
)
async def test_an_ended_diagnosis_is_grey_and_offers_no_action(run: DiagnosisRun) -> None:
    view = replace(fakes.build_ended(), diagnosis=run)
    async with open_app(view=view, size=(200, 70)) as ui:
        text = ui.read_text("#diagnosis")
        assert "ended" in text.splitlines()[0]
        assert "tikv1 was killed and was down for 20s" in text
        for word in ("Action", "docker start", "risks", "To confirm"):
            assert word not in text

        rows = ui.app.current.query_one("#diagnosis").build_rows(80)  # type: ignore[attr-defined]
        styles = {style for row in rows for _, style in row.line}
        assert styles - {"faint"} == {"dim"}

        await ui.press("5", "c")
        assert ui.notice == "no commands to copy"


@pytest.mark.thorough
@pytest.mark.parametrize(("is_over", "is_listed"), [(False, True), (True, False)])
async def test_other_incident_is_listed_while_its_cause_is_active(is_over: bool, is_listed: bool) -> None:
    view = fakes.build_explained()
    other = replace(kill_samples.OLD_INCIDENT, ended=None)
    frozen = replace(kill_samples.RULES_DIAGNOSIS, narrative="pd0 has been paused for 7s. More.", is_over=is_over)
    view = replace(view, incidents=(other, kill_samples.INCIDENT), verdicts={**view.verdicts, other.id: frozen})
    text = await read_whole_diagnosis(view)

    assert "tikv1 was killed" in text
    below_headline = " ".join(text.partition("tikv1 was killed")[2].split())
    assert ("Also pd0 has been paused for 7s" in below_headline) == is_listed


@pytest.mark.thorough
@pytest.mark.parametrize(("columns", "shows_impact"), [(70, True), (40, False)])
def test_wide_pane_shows_the_impact_of_the_other_incident(columns: int, shows_impact: bool) -> None:
    """The latency leads, because it still slows clients. Below 60 columns, the other one gets only its headline."""
    view = play("pause tikv2", 22, "latency tikv4", 15, stores=6)[-1]
    rows = build_other_incidents(view, find_shown_run(view), columns)
    text = " ".join("".join(text for text, _ in row) for row in rows)
    assert "tikv2" in text
    assert ("Clients" in text) == shows_impact


@pytest.mark.thorough
async def test_a_contradiction_is_shown_with_the_test_that_decides() -> None:
    """The LLM diagnoses a kill, and the rules an OOM kill. The test comes from the LLM's own OOM hypothesis."""
    view = fakes.build_contradicting()
    other = find_contradiction(view)
    assert other is not None
    assert view.diagnosis is not None
    assert find_deciding_test(view.diagnosis, other) == "dmesg or State.OOMKilled"

    text = await read_pane(view, "#diagnosis", (160, 60))
    assert "CONTRADICTION" in text
    assert "claude-sonnet-5: kill on tikv1; rules: memory on tikv1" in text
    assert "Next test dmesg or State.OOMKilled" in text


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("model_fault", "rules_then", "headline", "remark"),
    [
        ("loss", None, "loss on tikv1", "the model and the rules agree"),
        ("latency", ("loss", "tikv1"), "latency on tikv1", "CONTRADICTION"),
        ("latency", None, "(rule-based)", "CONTRADICTION"),
        ("unknown", ("loss", "tikv1"), "(rule-based)", "the model found no cause"),
    ],
)
def test_model_answer_leads_unless_it_is_outdated(model_fault: str, rules_then, headline: str, remark: str) -> None:
    view = play("loss tikv1", 30)[-1]
    rules = view.verdicts[view.diagnosis.incident]
    assert rules.confident_cause == ("loss", "tikv1")
    answer = replace(rules, fault=model_fault, sections=None, narrative="Because.")
    run = replace(
        view.diagnosis, author="a-model", diagnosis=answer, rules_cause=rules_then, steps=("checked pd_query",)
    )

    text = asyncio.run(read_pane(replace(view, diagnosis=run), "#diagnosis", (160, 60)))
    assert headline in text
    assert ("(rule-based)" in text) == (headline == "(rule-based)")
    assert remark in text
    assert text.index("checked pd_query") > text.index(headline)


def test_no_contradiction_if_the_newest_rule_diagnosis_agrees() -> None:
    view = fakes.build_contradicting()
    agreeing_run = kill_samples.build_diagnosis_run(author="rules")  # a kill, like the LLM's diagnosis

    assert find_contradiction(replace(view, earlier=(agreeing_run,))) is None
    assert find_contradiction(replace(view, earlier=(agreeing_run, *view.earlier))) is None  # newest first


@pytest.mark.thorough
async def test_the_strip_shows_the_newest_events_last() -> None:
    text = await read_pane(fakes.build_detected(), "#strip")
    assert "ops/s fell from 9,800 to 6,100" in text.splitlines()[-2]  # the row above the border


@pytest.mark.thorough
async def test_collapsed_panes_show_summaries() -> None:
    async with open_app(view=fakes.build_diagnosed(), size=(70, 24)) as ui:
        await ui.press("5")
        text = ui.screen_text
        assert "✖ tikv1 down" in text
        assert "6,100 ops/s, baseline 9,800" in text
        assert "◆ kill tikv1 5min left" in text
        assert "detected in 0.3s" in text


@pytest.mark.thorough
async def test_filter_matches_names_and_states_but_not_metrics() -> None:
    """Every store has 12 leaders, which neither "12" nor "leader" may match. "!" excludes rows."""
    async with open_app(view=fakes.build_crowded(20)) as ui:
        pane = ui.app.current.query_one("#topology")
        for wanted, shown_names in (("12", {"tikv12"}), ("leader", {"pd0"}), ("!tikv", {"pd0", "pd1", "pd2", "ycsb"})):
            ui.app.current.set_filter(wanted)
            await ui.wait_until_idle()
            assert set(re.findall(r"● (\w+)", read_board(pane))) == shown_names  # type: ignore[attr-defined]
        ui.app.current.set_filter("nobody")
        await ui.wait_until_idle()

        assert "no row matches the filter" in ui.read_text("#topology")


@pytest.mark.thorough
async def test_unobserved_component_is_shown_as_unknown() -> None:
    blind = fakes.build_blind()
    late = {n: replace(s, ok=False, last_ok=NOW - 30) for n, s in blind.cluster.sources.items()}
    view = replace(blind, cluster=replace(blind.cluster, sources=late))

    map_text = await read_pane(view, "#topology")
    assert map_text.count("unknown") == 4  # three stores and the clients

    text = await read_table(view)
    assert "● tikv0" not in text
    assert "○ tikv0" in text


@pytest.mark.thorough
async def test_header_shows_silent_or_stopped_workload() -> None:
    assert "no output" in await read_pane(fakes.build_silent_client(), "Header")
    assert "load off" in await read_pane(fakes.build_view(load_on=False), "Header")


@pytest.mark.thorough
async def test_words_are_not_truncated_at_100x30() -> None:
    async with open_app(size=(100, 30)) as ui:
        for state in ("detected", "starting", "diagnosed", "healthy"):
            await ui.show(fakes.STATES[state])
            for selector in ("#timer", "#diagnosis", "#topology", "Header"):
                truncated = re.findall(r"\w+…", ui.read_text(selector))
                assert truncated == [], (state, selector)


def test_draw_share_bar() -> None:
    """The resolution is half a cell (╸), and a nonzero value is always visible."""
    assert [draw_share_bar(n, maximum=8, size=4) for n in (0, 1, 4, 8)] == ["", "╸", "━━", "━━━━"]
    assert draw_share_bar(1, maximum=10_000) == "╸"
    assert draw_share_bar(0, maximum=0) == ""


@pytest.mark.parametrize(
    ("query", "matches"),
    [
        ("", ["tikv1 exited", "tikv1 refuses", "tikv10 started", "docker run"]),
        ("docker", ["tikv1 exited", "tikv10 started", "docker run"]),
        ("from:docker", ["tikv1 exited", "tikv10 started"]),
        ("on:tikv1", ["tikv1 exited", "tikv1 refuses"]),
        ("from:docker on:TIKV1", ["tikv1 exited"]),
        ("from:docker !exited", ["tikv10 started"]),
        ("12:30", []),  # An unknown prefix is plain text.
    ],
)
def test_events_are_found_by_source_and_by_component(query: str, matches: list[str]) -> None:
    events = (
        TimelineEvent(t=0.0, source="docker", text="tikv1 exited"),
        TimelineEvent(t=1.0, source="probe", text="tikv1 refuses"),
        TimelineEvent(t=2.0, source="docker", text="tikv10 started"),
        TimelineEvent(t=3.0, source="log", text="docker run"),
    )
    assert [event.text for event in filter_events(events, query)] == matches


@pytest.mark.thorough
async def test_a_new_fault_clears_the_old_diagnosis() -> None:
    view = fakes.build_ended()
    records = (
        *view.fault_records,
        FaultRecord("cpu-stress tikv0", NOW + 30, injections=(replace(fakes.build_injection(), id="inj-8"),)),
    )
    text = await read_whole_diagnosis(replace(view, fault_records=records))
    assert "Not detected yet: cpu-stress tikv0." in text
    assert "tikv1" not in text


@pytest.mark.thorough
async def test_diagnosis_uses_past_tense_right_after_revert() -> None:
    views = await asyncio.to_thread(play, "crash-loop tikv2", 14, "revert", 20)
    after = next(view for view in views if view.latest_record is not None and view.latest_record.reverted is not None)
    assert after.latest_record.incidents[0].incident.cause_ended is None, "detection has not seen the end yet"

    text = await read_whole_diagnosis(after)
    assert "tikv2 was in a crash loop" in text
    assert "the cluster is recovering" in text


@pytest.mark.thorough
async def test_no_recovery_is_shown_while_the_fault_lasts() -> None:
    view = fakes.build_explained()
    over = replace(view.diagnosis.diagnosis, narrative="tikv1 was killed. The cause has cleared.", is_over=True)
    async with open_app(view=replace(view, verdicts={kill_samples.INCIDENT.id: over})) as ui:
        assert "No symptoms now; fault still active." in ui.screen_text
        assert "recovering" not in ui.screen_text.lower()
        assert "cause has cleared" not in ui.screen_text


@pytest.mark.thorough
def test_client_impact_is_shown_only_under_its_cause() -> None:
    view = play("latency tikv2", 14, "kill pd-follower", 6)[-1]
    latency, pd_kill = view.fault_records
    assert "ops/s (baseline " in view.verdicts[latency.incident].narrative
    assert "is reported under another incident" in view.verdicts[pd_kill.incident].narrative


@pytest.mark.thorough
@pytest.mark.parametrize("size", [(80, 24), (120, 40), (160, 48)])
async def test_every_size_shows_cause_impact_and_action(size: tuple[int, int]) -> None:
    text = await read_pane(fakes.build_explained(), "#diagnosis", size)
    labels = re.findall(r"│ (Cause|Evidence|Impact|Action)\b", text)
    assert labels == ["Cause", "Evidence", "Impact", "Action"]
    assert "more below" not in text


@pytest.mark.thorough
async def test_errors_are_shown_with_their_time_window() -> None:
    view = fakes.build_view()
    load = view.cluster.workload
    burst = ClientErrorBurst(at=NOW, first=NOW - 30, kind=ClientErrorKind.REFUSED, address="tikv1:20160", count=40)
    intervals = (*load.intervals[:-1], replace(load.intervals[-1], errors=7))
    load = replace(load, intervals=intervals, complaints={("tikv1", burst.kind): burst})
    text = await read_pane(replace(view, cluster=replace(view.cluster, workload=load)), "#throughput")

    assert "7 failed in 1s" in text
    assert "errors in the last 10s: refused or reset" in text


@pytest.mark.thorough
@pytest.mark.parametrize("size", [(80, 24), (120, 40), (160, 48)])
async def test_first_screen_says_why_the_simulator_is_used(size: tuple[int, int]) -> None:
    view = replace(fakes.build_view(), why_simulated="no Docker engine found")
    assert "Simulator in use: no Docker" in await read_pane(view, "#diagnosis", size)


@pytest.mark.parametrize(("height", "last_row"), [(6, "PD 127.0.0.1:20162 CPU 2%"), (5, "PD max of 3 CPU 2%")])
def test_every_server_fits_with_its_role(height: int, last_row: str) -> None:
    servers = {
        (role, f"127.0.0.1:2016{n}"): {"CPU": n, "disk": 5, "latency": 1}
        for role in (Role.STORE, Role.PD)
        for n in range(3)
    }
    lines = draw_usage(servers, 60, height)
    assert len(lines) <= height
    assert get_plain_text(lines[-1]).split() == f"{last_row} disk 5% latency 1.0ms".split()


@pytest.mark.thorough
@pytest.mark.parametrize("size", [(80, 24), (120, 40), (160, 48)])
async def test_faults_pane_lists_another_users_fault(size: tuple[int, int]) -> None:
    view = fakes.build_view()
    fault = ForeignFault("ab12", "isolate-peers", "tikv2", "[b]ann@lab", int(view.wall) + 100, "", "")
    async with open_app(view=fakes.build_view(foreign_faults=(fault,)), size=size) as ui:
        text = ui.read_text("Faults")
        for part in ("isolate-peers tikv2", "by [b]ann@lab", " left"):
            assert part in text
        assert "No active faults" not in text
        assert "FAULT ACTIVE" in ui.read_text("Header")


@pytest.mark.thorough
async def test_faults_pane_claims_nothing_about_unread_markers() -> None:
    async with open_app(view=fakes.build_view(foreign_faults_doubt="PD has not responded")) as ui:
        assert "No faults from this console" in ui.read_text("Faults")
