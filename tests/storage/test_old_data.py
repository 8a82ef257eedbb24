"""Test that queries which skip old data, or read it in pages, still find everything that matters."""

import json
import random
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from console.reports.period_figures import load_period_figures
from console.storage import Database, runs, tickets
from console.storage.audit_log import audit, audit_rows
from console.storage.database import open_database
from console.storage.fault_times import FaultIndex, FaultTime


@pytest.fixture
async def db(tmp_path: Path) -> AsyncIterator[Database]:
    async with open_database(tmp_path) as database:
        yield database


async def add_ticket(db: Database, store: str, began: float, ended: float | None) -> None:
    snapshot = tickets.IncidentSnapshot("lab", "lab", "LIVE", store, "exited", "critical", began, began, (), {})
    ticket = await tickets.record_incident(db, "ann", snapshot)
    if ended is not None:
        await tickets.record_end(db, "ann", ticket, ended, "recovered")


async def test_period_loads_only_its_tickets_but_counts_all(db: Database) -> None:
    times = {"before": (10, 20), "across": (10, 9000), "open": (10, None), "in": (1500, 1600), "after": (3000, 3100)}
    for store, (began, ended) in times.items():
        await add_ticket(db, store, began, ended)

    figures = await load_period_figures(db, 1000, 2000, "LIVE")
    assert {ticket.component for ticket, _ in figures.histories} == {"across", "open", "in"}
    assert {outage.component for outage in figures.outages} == {"across", "open", "in"}
    assert [(kpi.value, kpi.n) for kpi in figures.kpis if kpi.name == "open critical tickets"] == [(1, "5 tickets")]

    earlier = await load_period_figures(db, 1000, 2000, "LIVE", lookback_s=1000)
    assert "before" in {outage.component for outage in earlier.list_outages_between(0, 1000)}


async def test_injected_ticket_counts_once_it_recurs_without_a_fault(db: Database) -> None:
    await add_ticket(db, "tikv1", 1100, 1200)
    await tickets.link_ticket(db, "ann", "T1", injection="kill")
    assert (await load_period_figures(db, 1000, 2000, "LIVE")).histories == []
    await add_ticket(db, "tikv1", 1500, 1600)
    assert [outage.began for outage in (await load_period_figures(db, 1000, 2000, "LIVE")).outages] == [1500]


async def test_fault_long_before_the_period_explains_an_open_ticket(db: Database) -> None:
    await add_ticket(db, "tikv1", 10, None)
    await db.execute(
        "INSERT INTO injections (id, lab, kind, targets, params, state, began_wall, expires_wall, owner, boot,"
        " expires_boot, undo) VALUES ('i1', 'lab', 'kill', ?, '{}', 'reverted', 5, 20, '', '', 0, '{}')",
        (json.dumps([{"service": "tikv1"}]),),
    )
    assert (await load_period_figures(db, 1000, 2000, "LIVE")).outages == []


def test_fault_index_finds_what_a_full_scan_finds() -> None:
    rng = random.Random(1)
    faults = [
        FaultTime(str(t), "kill", "lab", frozenset({rng.choice("abc")}), t, t + rng.choice((1, 5, 300)))
        for t in sorted(rng.sample(range(3000), 40))
    ]
    index = FaultIndex(faults)
    for t in range(-5, 3400):
        assert index.find("lab", "a", t) == next((f for f in reversed(faults) if f.explains("lab", "a", t)), None)


@pytest.mark.parametrize("other_fact", [1.0, float("nan")])
async def test_run_summary_keeps_the_requested_fact(db: Database, other_fact: float) -> None:
    journal = json.dumps({"chaos-console": {"advice": ["retry"], "outage_s": other_fact}})
    values = ["r1", *["x"] * 4, 1, *["x"] * 5, 1.0, 2.0, None, None, "x", journal]
    await db.execute(f"INSERT INTO runs VALUES ({', '.join('?' * len(values))})", values)
    assert [run.facts["advice"] for run in await runs.list_run_summaries(db, facts=["advice"])] == [["retry"]]
    assert [run.journal for run in await runs.list_run_summaries(db)] == [{}]


@pytest.mark.parametrize(
    ("change", "problem"),
    [
        ("SELECT 1", None),
        ("UPDATE audit SET actor = 'bob' WHERE seq = 3", "row 3 was modified or forged"),
        ("UPDATE audit SET previous = '' WHERE seq = 3", "row 3 does not follow the row before it"),
        ("DELETE FROM audit WHERE seq = 3", "row 3 is missing (the next one is 4)"),
        ("DELETE FROM audit WHERE seq = 5", "expected 5 rows, found 4: the last one is missing"),
    ],
)
async def test_audit_log_is_verified_across_pages(db, monkeypatch, change, problem):
    monkeypatch.setattr(audit, "PAGE_ROWS", 2)
    for _ in range(5):
        await audit.append(db, "ann", "note", {})
    await db.execute(change)
    assert (await audit.verify(db)).fault == problem


async def test_related_audit_rows_share_a_whole_id(db: Database) -> None:
    for data in ({"id": 'é"1'}, {"id": 'é"12'}, {"text": 'é"1'}, {"ids": ["b", 'é"1']}):
        await audit.append(db, "ann", "inject", data)
    assert [row.seq for row in await audit_rows.list_related(db, await audit_rows.find_row(db, 1))] == [4]
    assert await audit_rows.find_row(db, 10**30) is None
