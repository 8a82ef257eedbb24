"""Test that a revert from a shell marks the tickets of its faults."""

from console.session import offline_revert
from console.storage import tickets
from console.storage.database import open_database
from console.storage.fault_times import FaultTime


async def test_only_the_ticket_of_a_reverted_fault_is_marked_and_only_once(tmp_path, monkeypatch):
    async def list_faults(db, until):
        return [FaultTime(f"i{n}", "kill", "lab", frozenset({f"tikv{n}"}), 100.0, 200.0) for n in (1, 2)]

    monkeypatch.setattr(offline_revert, "list_fault_times", list_faults)
    async with open_database(tmp_path) as db:
        for store in ("tikv1", "tikv2"):
            sighting = tickets.Sighting("lab", "lab", "LIVE", store, "exited", "critical", 101.0, 102.0, [], {}, "")
            await tickets.record_sighting(db, "ann", sighting)
        await offline_revert.mark_injected_tickets(db, {"i1"})
        assert {t.id: t.injection for t in await tickets.list_tickets(db)} == {"T1": "kill on tikv1 (i1)", "T2": ""}
        await tickets.link_ticket(db, "bob", "T1", injection="kill on tikv1 (i1)")
        assert [e.what for e in await tickets.list_entries(db, "T1")] == ["opened", "injected"]


def test_injected_load_explains_the_ticket_of_any_store():
    load, pause = (
        FaultTime("i1", kind, "lab", frozenset({"ycsb"}), 100, 200) for kind in ("hot-keys", "client-paused")
    )
    assert load.explains("lab", "tikv1", 110)
    assert not load.explains("lab", "tikv1", 300)
    assert not pause.explains("lab", "tikv1", 110)
