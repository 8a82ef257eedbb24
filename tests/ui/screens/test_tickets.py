"""Test open and past tickets on the incidents screen, and operator actions on them.

The fake session lists the open ticket T3 first, followed by the past tickets T2 and T1.
T3 belongs to incident inc-3, and T2 is on hold. T1 has an earlier note, and names the injection that caused it.
The i key opens the screen, G selects the last row, and n adds a note.
"""

import pytest

from console.model.incidents.ticket import TicketAct
from console.ui.screens.incidents import build_incident_cells
from console.util.structs import replace
from tests.ui import fakes
from tests.ui.driving import open_app
from tests.ui.fake_session import FakeSession


@pytest.mark.thorough
@pytest.mark.parametrize("size", [(80, 24), (120, 40)])
async def test_open_and_earlier_tickets_share_one_screen(size: tuple[int, int]) -> None:
    async with open_app(view=fakes.build_detected(), size=size) as ui:
        await ui.press("i")
        shown = ui.read_text("#incidents")
        assert "T3" in next(line for line in shown.splitlines() if "inc-3" in line)
        assert "Past tickets for this cluster" in shown
        assert "■ held" in next(line for line in shown.splitlines() if "T2" in line)


@pytest.mark.thorough
@pytest.mark.parametrize(("key", "action"), [("a", TicketAct.ACK), ("h", TicketAct.HOLD), ("r", TicketAct.RESOLVE)])
async def test_a_key_acts_on_the_ticket_under_the_cursor(key: str, action: TicketAct) -> None:
    async with open_app(view=fakes.build_detected()) as ui:
        await ui.press("i", key)
        await ui.press("G", key)
        assert ui.session.list_calls("act") == [("T3", action, ""), ("T1", action, "")]
        assert ui.notice == f"T1: {action}"


@pytest.mark.thorough
async def test_a_note_asks_for_its_text() -> None:
    async with open_app(view=fakes.build_detected()) as ui:
        await ui.press("i")
        await ui.press("G", "n")
        await ui.press("enter")
        assert ui.session.list_calls("act") == [], "an empty note is not saved"

        await ui.type_text("the disk was full")
        await ui.press("enter")
        assert ui.session.list_calls("act") == [("T1", TicketAct.NOTE, "the disk was full")]
        assert "the disk was full again" in ui.read_text("#findings"), "earlier notes on the ticket are shown"
        assert "kill on tikv2 (ab12cd34)" in ui.read_text("#findings")


@pytest.mark.thorough
async def test_incident_without_a_ticket_says_so() -> None:
    async with open_app(FakeSession(fakes.build_detected(), unavailable="no ticket database")) as ui:
        await ui.press("i", "a")
        assert "no ticket database" in ui.read_text("#incidents")
        assert ui.notice == "no ticket database"
        assert ui.session.list_calls("act") == []


@pytest.mark.thorough
@pytest.mark.parametrize(("size", "has_times"), [((80, 24), False), ((120, 40), True)])
async def test_detection_times_have_clear_gaps_and_a_caption(size: tuple[int, int], has_times: bool) -> None:
    """At 80 columns, the detection time columns and their caption are dropped."""
    async with open_app(view=fakes.build_detected(), size=size) as ui:
        await ui.press("i")
        shown = ui.read_text("#incidents")
        assert ("  PD NOTICED  " in shown) is has_times
        assert ("to detection" in shown) is has_times


def test_incident_ends_when_its_fault_record_is_healthy() -> None:
    record = fakes.build_detected().fault_records[-1]
    incident = replace(record.incidents[0].incident, ended=300.0)
    cells = build_incident_cells(incident, record=replace(record, healthy=304.0))
    assert cells["ended"] == ("05:04", "dim")  # 304s, not the incident's own 300s
