"""Test the audit log and KPI readers that the UI uses."""

import time
from pathlib import Path

import pytest

from console.model.session.listed_rows import KpiResult
from console.model.session.session_api import UnavailableError
from console.session.history.lookups import DAY_S, AuditReader, KpiReader
from console.storage import Database, watch_log
from console.storage.audit_log import audit
from console.storage.watch_log import WatchedTime


async def test_audit_rows_are_plain_text_with_their_details(tmp_path: Path) -> None:
    db = await Database.open(tmp_path / "console.db")
    await audit.append(db, "ann", "inject", {"id": "9f", "kind": "kill", "target": "tikv1"})
    await audit.append(db, "ann", "arm", {"reason": "again\x1b[2J"})
    await audit.append(db, "ann", "revert", {"ids": ["9f"], "outcome": "COMPLETE"})
    reader = AuditReader(db)
    entries = await reader.list_rows()

    assert [e.text for e in entries] == [
        "ids 9f · outcome COMPLETE", "armed the console: again", "id 9f · kind kill · target tikv1",
    ]  # fmt: skip

    # The details of the injection link to its revert in row 3, but not to the unrelated row 2.
    details = "\n".join(await reader.read_row(1))
    assert '"target": "tikv1"' in details
    assert details.partition("rows of the same request:")[2].startswith("\n3  ")
    assert "reason" not in details
    assert await reader.verify_chain() == ("3 rows, verified: none changed or removed", True)
    assert await reader.read_row(99) == ("this row no longer exists",)
    await db.close()


async def test_missing_audit_log_gives_its_reason() -> None:
    reader = AuditReader(why_none="in a drill the audit log is shown after your answer")
    with pytest.raises(UnavailableError, match="in a drill the audit log is shown after your answer"):
        await reader.list_rows()
    assert await reader.verify_chain() == ("", True)  # no message, and not reported as tampered with


async def test_kpi_has_series_over_window(tmp_path: Path) -> None:
    db = await Database.open(tmp_path / "console.db")
    now = time.time()
    await watch_log.record_watched_time(db, WatchedTime("s1", "lab", "LIVE", ("tikv0",), now - 3 * DAY_S, now))
    kpis = await KpiReader(db, "LIVE").list_kpis(days=14)
    uptime = next(k for k in kpis if k.name == "uptime tikv0")

    assert uptime.value == 100.0
    assert uptime.result == KpiResult.PASS
    assert uptime.course == (*(None,) * 11, 100.0, 100.0, 100.0)  # only the last 3 days were watched

    # No simulated cluster was monitored, so only the counters of console usage have values.
    simulated = await KpiReader(db, "SIMULATED").list_kpis(days=14)
    assert [k.name for k in simulated if k.value is not None] == [
        "people on this machine",
        "recorded actions",
        "refused requests",
        "contradictions settled",
    ]
    await db.close()
