"""Test that `tickets` distinguishes injected faults from real failures."""

import asyncio
import json

import pytest

from console.cli.main import run
from console.storage import fault_times, tickets
from console.storage.database import open_database
from console.storage.fault_times import FaultTime
from tests.support.builders import build_exit_incident


@pytest.mark.thorough
def test_ticket_is_marked_injected_without_revealing_active_fault(tmp_path, monkeypatch, capsys):
    """Tickets T1 (tikv1) and T2 (tikv2) both open during a kill of tikv1, so only T1 counts as injected."""

    async def list_faults(db, since):
        return [FaultTime("i1", "kill", "lab", frozenset({"tikv1"}), began_wall=100.0, ended_wall=200.0)]

    async def add_tickets():
        async with open_database(tmp_path) as db:
            for store in ("tikv1", "tikv2"):
                snapshot = build_exit_incident(store, began_wall=101.0, now_wall=102.0)
                await tickets.record_incident(db, "ann", snapshot)

    monkeypatch.setenv("CHAOS_CONSOLE_HOME", str(tmp_path))
    monkeypatch.setattr(fault_times, "list_fault_times", list_faults)
    asyncio.run(add_tickets())

    assert run(["tickets", "list"]) == 0
    marks = {line.split()[0]: line.split()[-1] for line in capsys.readouterr().out.splitlines()}
    assert marks == {"ID": "INJECTED", "T1": "yes", "T2": "-"}

    assert run(["tickets", "show", "T1"]) == 0
    shown = capsys.readouterr().out
    assert "injected   yes" in shown
    assert "kill" not in shown

    assert run(["tickets", "list", "--json"]) == 0
    assert {t["id"]: t["injected"] for t in json.loads(capsys.readouterr().out)} == {"T1": True, "T2": False}

    for command in ("show", "ack"):
        assert run(["tickets", command, "T1", "--json"]) == 0
        ticket = json.loads(capsys.readouterr().out)
        assert ticket["injected"] is True
        assert ticket["injection"] == ""  # This field would describe the fault.
