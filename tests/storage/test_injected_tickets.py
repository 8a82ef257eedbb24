"""Test that tickets for reverted faults are marked as injected and closed.

A ticket is the stored record of an incident. Tickets are numbered T1, T2, ... in order of creation.
"""

import pytest

from console.storage import fault_times, leases, tickets
from console.storage.database import open_database
from console.storage.fault_times import FaultTime
from tests.support.builders import build_exit_incident


@pytest.mark.parametrize(
    ("is_over", "last_seen", "is_watched", "history"),
    [
        pytest.param(True, 102.0, False, ["opened", "injected", "over"], id="reverted"),
        pytest.param(True, 102.0, True, ["opened", "injected"], id="left to the console that watches the recovery"),
        pytest.param(True, 210.0, False, ["opened", "injected"], id="still failing after the revert"),
        pytest.param(False, 102.0, False, ["opened"], id="fault still active"),
    ],
)
async def test_a_ticket_ends_with_its_fault(tmp_path, monkeypatch, is_over, last_seen, is_watched, history):
    """tikv1 (T1) is killed from time 100 to 200. tikv2 (T2) exits without an injection, so its ticket stays open."""

    async def list_faults(db, since):
        return [
            FaultTime("i1", "kill", "lab", frozenset({"tikv1"}), began_wall=100.0, ended_wall=200.0, is_over=is_over)
        ]

    monkeypatch.setattr(fault_times, "list_fault_times", list_faults)
    async with open_database(tmp_path) as db:
        for store in ("tikv1", "tikv2"):
            snapshot = build_exit_incident(store, began_wall=101.0, now_wall=last_seen)
            await tickets.record_incident(db, "ann", snapshot)
        if is_watched:  # A running console holds this lease.
            await leases.acquire_lease(db, "lab", f"{leases.TICKET_LEASE_PREFIX}1", holder="ann", seconds=0.0)
        for _ in range(2):  # The second call must add no entries.
            await fault_times.end_reverted_tickets(db)

        assert [entry.what for entry in await tickets.list_entries(db, "T1")] == history
        assert [entry.what for entry in await tickets.list_entries(db, "T2")] == ["opened"]


def test_injected_load_explains_the_ticket_of_any_store():
    """Extra load targets the client but affects all stores, until at most 30s after it ends."""
    load = FaultTime("i1", "hot-keys", "lab", frozenset({"ycsb"}), began_wall=100, ended_wall=200)
    assert load.explains("lab", "tikv1", began_wall=110)
    assert not load.explains("lab", "tikv1", began_wall=300)


def test_paused_client_explains_no_store_ticket():
    pause = FaultTime("i1", "client-paused", "lab", frozenset({"ycsb"}), began_wall=100, ended_wall=200)
    assert not pause.explains("lab", "tikv1", began_wall=110)


async def test_drill_resolves_only_its_own_tickets(tmp_path):
    """A drill is a training exercise. Its faults are not journaled, so its tickets are matched by recording."""
    async with open_database(tmp_path) as db:
        for store, record in (("tikv1", "drill.jsonl"), ("tikv2", "other.jsonl")):
            snapshot = build_exit_incident(store, mode="SIMULATED", began_wall=1, now_wall=2, record=record)
            await tickets.record_incident(db, "ann", snapshot)
        await fault_times.end_drill_tickets(db, record="drill.jsonl", drill="cut-off")
        found = {ticket.id: (ticket.state, ticket.injection) for ticket in await tickets.list_tickets(db)}
    assert found == {"T1": ("resolved", "the drill cut-off"), "T2": ("open", "")}
