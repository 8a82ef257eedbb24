"""Test that an incomplete rollback is escalated and its ticket stays open.

`build_run` returns a run whose revert ended as "kill: PARTIAL", with the on-call contact "ann, 555-0100".
"""

import json
from pathlib import Path

from console.experiments.runs.follow_up import escalate_run
from console.model.incidents.ticket import TicketState
from console.storage import tickets
from console.storage.audit_log import audit
from console.storage.database import open_database

from .finished_runs import build_run


async def test_incomplete_rollback_creates_held_ticket(tmp_path: Path) -> None:
    """A held ticket stays open until someone resolves it. A second incomplete rollback updates the same ticket."""
    async with open_database(tmp_path) as db:
        await escalate_run(db, "lab/1", tmp_path, build_run("r1", ended=1000.0))
        await escalate_run(db, "lab/1", tmp_path, build_run("r2", ended=2000.0))
        (ticket,) = await tickets.list_tickets(db, unresolved=True)
        (row, _) = await audit.read_rows(db)

    assert ticket.state == TicketState.HELD
    assert ticket.severity == "critical"
    assert ticket.symptom == "rollback PARTIAL"
    assert ticket.count == 2
    assert ticket.run == "r2"
    assert json.loads(row.data)["on_call"] == "ann, 555-0100"
    assert "ann, 555-0100" in (tmp_path / "escalation.md").read_text()


async def test_escalation_file_is_written_without_a_database(tmp_path: Path) -> None:
    async with open_database(tmp_path) as db:
        await db.close()
        await escalate_run(db, "lab/1", tmp_path, build_run("r1", ended=1000.0))
    assert "kill: PARTIAL" in (tmp_path / "escalation.md").read_text()
