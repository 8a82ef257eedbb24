"""Test the content and navigation of the details, incidents, timeline and help screens.

On the dashboard, enter opens the selected component (initially tikv0), i the incidents, and t the timeline.
In `fakes.build_detected()` and `build_diagnosed()`, tikv1 was killed, which opened inc-3 after 0.6s. An earlier
incident on pd0 has ended. Every component's log has "line 0" to "line 79".
`play` simulates its steps (commands, or seconds to wait), and returns one view per second.
"""

import asyncio
import re

import pytest
from textual.css.query import NoMatches

from console.model.cluster import Cluster, SourceHealth
from console.model.incidents.incident import DetectionSource, Finding
from console.model.view import ComponentDetails
from console.model.vocabulary import Symptom
from console.monitor.impact.cluster_status import build_cluster_status
from console.ui.formatting import format_seconds
from console.ui.panes.timer import list_shown_records
from console.ui.screens.dashboard import Dashboard
from console.ui.screens.details import DetailsScreen
from console.ui.screens.findings import describe_timing
from console.ui.screens.incidents import IncidentsScreen, build_incident_cells
from console.ui.screens.timeline import TimelineScreen
from console.util.structs import replace
from tests.ui import fakes
from tests.ui.driving import open_app
from tests.ui.fake_session import FakeSession
from tests.ui.playing import play


@pytest.mark.thorough
async def test_details_show_each_signal_and_the_log() -> None:
    async with open_app(view=fakes.build_diagnosed()) as ui:
        await ui.press("j", "enter")
        assert isinstance(ui.app.screen, DetailsScreen)
        facts = ui.read_text("#facts")
        for word in ("docker", "exited 137", "status port", "refused 21s", "idle connection", "disconnected", "◆ kill"):
            assert word in facts
        assert "Exit code" in facts
        assert "line 79" in ui.read_text("#log")
        assert "following" in ui.read_text("#log")

        await ui.press("escape")
        assert isinstance(ui.app.screen, Dashboard)


@pytest.mark.thorough
async def test_details_of_a_pd_member_show_every_endpoint() -> None:
    async with open_app() as ui:
        await ui.press("g", "enter")  # The first row is pd0, the leader in term 7.
        facts = ui.read_text("#facts")
        for word in ("pd ping", "pd members", "other members", "2 of 2", "leader pd0", "term 7"):
            assert word in facts


@pytest.mark.thorough
async def test_log_can_be_paused_filtered_and_reloaded() -> None:
    async with open_app() as ui:
        await ui.press("enter")
        await ui.press("space")
        assert "paused" in ui.read_text("#log")

        await ui.press("g")
        assert "line 0" in ui.read_text("#log")

        await ui.press("slash")
        await ui.type_text("line 7")
        await ui.press("enter")
        assert "line 5" not in ui.read_text("#log")
        assert "/line 7" in ui.read_text("#log")

        before = len(ui.session.list_calls("details"))
        await ui.press("r")
        assert len(ui.session.list_calls("details")) == before + 1

        await ui.press("escape")  # clears the filter first
        assert isinstance(ui.app.screen, DetailsScreen)

        await ui.press("end")
        assert "line 79" in ui.read_text("#log")
        assert "following" in ui.read_text("#log")


@pytest.mark.thorough
async def test_engine_error_is_shown_in_log_pane() -> None:
    class UnreachableEngineSession(FakeSession):
        async def inspect_component(self, component: str) -> ComponentDetails:
            return ComponentDetails(
                component, "", (), "the Docker engine does not answer at unix:///var/run/docker.sock"
            )

    async with open_app(UnreachableEngineSession()) as ui:
        await ui.press("enter")
        assert "the Docker engine does not answer" in ui.read_text("#log")


@pytest.mark.thorough
async def test_d_diagnoses_selected_incident() -> None:
    async with open_app(view=fakes.build_detected(), size=(120, 40)) as ui:
        await ui.press("i", "d", "down", "d")
        incident_ids = [args[0] for args in ui.session.list_calls("diagnose")]
        assert len(set(incident_ids)) == 2
        assert all(incident_ids), "an empty ID would diagnose the latest incident"


@pytest.mark.thorough
async def test_incidents_are_listed_newest_first_with_their_findings() -> None:
    async with open_app(view=fakes.build_detected()) as ui:
        await ui.press("i")
        assert ui.is_screen(IncidentsScreen)
        rows = [line for line in ui.read_text("#incidents").splitlines() if "inc-" in line]
        assert "inc-3" in rows[0]
        assert "● open" in rows[0]
        assert "○ ended" in rows[1]
        assert "0.6s" in rows[0]  # counted from the injection, as on the dashboard
        assert "tikv1's status port refuses connections" in ui.read_text("#findings")

        await ui.press("j")
        assert "pd0 does not respond" in ui.read_text("#findings")

        await ui.press("enter")
        assert isinstance(ui.app.screen, DetailsScreen)
        assert ui.app.screen.component == "pd0"

        await ui.press("escape", "escape")
        assert ui.is_screen(Dashboard)


@pytest.mark.thorough
async def test_signal_source_is_labeled_pods_on_kubernetes() -> None:
    view = fakes.build_detected()
    async with open_app(view=replace(view, cluster=replace(view.cluster, platform="kubernetes")), size=(160, 48)) as ui:
        await ui.press("i")
        assert "PODS" in ui.read_text("#incidents")
        assert "pods" in ui.read_text("#findings")
        assert "docker" not in ui.read_text("#findings")


@pytest.mark.parametrize(
    ("symptom", "onset", "cleared", "text"),
    [
        pytest.param(Symptom.DISCONNECTED, 5, None, "open", id="not cleared"),
        pytest.param(Symptom.DISCONNECTED, 5, 7.0, "at 00:07, reported late", id="cleared before it was seen"),
        pytest.param(Symptom.DISCONNECTED, 10, 10.4, "momentary", id="lasted under 1s"),
        pytest.param(Symptom.DISCONNECTED, 5, 10.4, "until 00:10", id="cleared during the incident"),
        pytest.param(Symptom.DISCONNECTED, 5, 30.5, "until 00:30", id="cleared within 1s of the incident's end"),
        pytest.param(Symptom.DISCONNECTED, 5, 41.0, "until 00:41, when PD got the next heartbeat", id="cleared late"),
        pytest.param(Symptom.PEERS_PENDING, 5, 41.0, "until 00:41", id="cleared late, unrelated to heartbeats"),
    ],
)
def test_finding_explains_an_end_that_differs_from_the_incident(symptom, onset, cleared, text) -> None:
    finding = Finding(DetectionSource.PD, symptom, "tikv1", onset=onset, seen=10.2, text="", cleared=cleared)
    assert describe_timing(finding, incident_ended=30.0) == text


@pytest.mark.thorough
def test_incident_rows_count_from_the_injection_like_the_dashboard() -> None:
    view = play("disk-slow tikv0", 20)[-1]
    record = view.latest_record
    incident = record.incidents[0].incident
    cells = build_incident_cells(incident, record=record)

    assert incident.began > record.began + 0.2, "the two possible starting points must differ"
    # Each source has a cell with its detection time, or a dash. For PD, that is when it reported the failure.
    for lane, detected in {**dict(record.lanes), "pd": record.pd_noticed}.items():
        assert cells[lane][0] == ("—" if detected is None else format_seconds(detected - record.began))


@pytest.mark.thorough
async def test_steady_state_has_no_incident() -> None:
    async with open_app(view=fakes.build_view(incidents=())) as ui:
        await ui.press("i")
        assert "No incidents." in ui.read_text("#incidents")


@pytest.mark.thorough
async def test_timeline_lists_and_filters_events() -> None:
    async with open_app(view=fakes.build_detected()) as ui:
        await ui.press("t")
        assert isinstance(ui.app.screen, TimelineScreen)
        assert "attached to tikvlab" in ui.read_text("#events")
        assert f"{len(fakes.build_detected().timeline)} events" in ui.read_text("#events")

        await ui.press("slash")
        await ui.type_text("bad")  # This matches the severity of tikv1's exit and of its refused connections.
        await ui.press("enter")
        assert "2 events" in ui.read_text("#events")
        assert "attached" not in ui.read_text("#events")

        await ui.press("escape", "escape")
        assert isinstance(ui.app.screen, Dashboard)


@pytest.mark.thorough
async def test_a_screen_that_is_open_is_not_opened_twice() -> None:
    async with open_app() as ui:
        await ui.press("t", "t", "i", "t")
        assert len(ui.app.screen_stack) == 4  # dashboard, timeline, incidents, timeline
        await ui.press("escape", "escape", "escape", "escape")
        assert isinstance(ui.app.screen, Dashboard)


@pytest.mark.thorough
async def test_updates_reach_active_screen_and_resumed_dashboard() -> None:
    async with open_app() as ui:
        await ui.press("t")
        await ui.show(fakes.build_detected())
        assert "tikv1 exited with code 137" in ui.read_text("#events")
        assert "FAULT ACTIVE" in ui.read_text("Header")

        await ui.press("escape")
        assert "down" in ui.read_text("#topology")


@pytest.mark.thorough
async def test_help_opens_and_closes_with_the_same_key() -> None:
    async with open_app() as ui:
        await ui.press("question_mark")
        assert "revert all faults without confirmation" in ui.read_text("#help")
        await ui.press("question_mark")
        assert isinstance(ui.app.screen, Dashboard)


@pytest.mark.thorough
async def test_every_screen_draws_before_anything_is_known() -> None:
    empty = replace(fakes.build_starting(), cluster=Cluster(), faults=())
    for size in ((80, 24), (200, 60)):
        async with open_app(view=empty, size=size) as ui:
            for keys in (("i", "escape"), ("t", "escape"), ("question_mark", "escape"), ("f",), ("5",), ("3",)):
                await ui.press(*keys)
            assert "no targets yet" in ui.notice  # the response to f (inject)


@pytest.mark.thorough
async def test_failed_connection_can_be_retried() -> None:
    from console.ui.app import ConsoleApp
    from tests.ui.driving import Driver

    attempts: list[int] = []

    async def connect() -> FakeSession:
        attempts.append(1)
        if len(attempts) == 1:
            raise OSError("no Docker engine found")
        return FakeSession()

    app = ConsoleApp(connect, theme="chaos")
    async with app.run_test(size=(120, 40)) as pilot:
        ui = Driver(app, pilot, FakeSession())
        await ui.wait_until_idle()
        await ui.wait_until_idle()
        assert "NO SESSION" in ui.read_text("Header")
        assert "no Docker engine found" in ui.read_text("#strip")

        await ui.press("r")
        await ui.wait_until_idle()
        assert app.connected
        assert "HEALTHY" in ui.read_text("Header")
        assert ui.notice == ""

        await ui.press("r")
        assert len(attempts) == 2, "r reconnects only while disconnected"


@pytest.mark.thorough
async def test_a_response_that_arrives_while_its_screen_closes_is_dropped() -> None:
    """A missing widget is an error while its screen is open, and is ignored once the screen has closed."""
    async with open_app(view=fakes.build_view()) as driver:
        await driver.press("enter")
        screen = driver.app.screen

        async def show_missing_widget() -> None:
            screen.query_one("#missing")

        with pytest.raises(NoMatches):
            await screen.load_unless_closed(show_missing_widget)
        await driver.press("escape")
        await screen.load_unless_closed(show_missing_widget)


@pytest.mark.longest
def test_timer_and_diagnosis_show_the_same_fault_after_an_overlap() -> None:
    view = play("pause tikv0", 24, "latency tikv3", 24, "revert", 30, stores=6, zones=3)[-1]
    assert not any(record.running for record in view.fault_records)
    for record in view.fault_records:
        diagnosed = replace(view, diagnosis=replace(view.diagnosis, incident=record.incident))
        assert list_shown_records(diagnosed) == [record]


@pytest.mark.thorough
@pytest.mark.parametrize(("kind", "summary"), [("kill", "1 store down"), ("isolate-peers", "1 store isolated")])
def test_running_store_is_not_called_down(kind: str, summary: str) -> None:
    view = play(f"{kind} tikv1", 35)[-1]
    assert build_cluster_status(view).state.summary == summary


@pytest.mark.thorough
async def test_timer_bars_share_a_scale_that_includes_the_revert() -> None:
    """Clients recover after the election, in less than half of the 50s until the revert."""
    *_, view = await asyncio.to_thread(play, "partition zone:c", 50, "revert", 20, stores=6, zones=3)
    async with open_app(view=view, size=(160, 48)) as driver:
        await driver.press("4", "z")  # Full screen has room for every bar.
        bars = dict(re.findall(r"(clients back|reverted) +(━+)●", driver.read_text("DetectionTimer")))
    assert len(bars["reverted"]) >= 2 * len(bars["clients back"])


@pytest.mark.thorough
async def test_healthy_pd_member_is_not_blamed_after_a_failover() -> None:
    """The new leader could not respond during the failover, so the warning names PD rather than that member."""
    *_, view = await asyncio.to_thread(play, "kill pd-leader", 20)
    member = view.cluster.leader
    failing = SourceHealth(member, ok=False, since=view.now - 9, last_ok=view.now - 9)
    cluster = replace(view.cluster, sources={member: failing})
    async with open_app(view=replace(view, cluster=cluster), size=(160, 48)) as driver:
        assert "PD data stale" in driver.read_text("#topology")
