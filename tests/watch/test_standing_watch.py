"""Test that a watch ends when it is cancelled, whatever it does at that moment."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from console.session.factory import open_session
from console.session.options import Options
from console.settings import Settings
from console.watch.alerts.audit_alerts import AuditAlerts
from console.watch.standing_watch import Watch


async def test_a_signal_that_comes_with_the_rows_of_the_audit_log_is_not_lost(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def cancel_and_answer(_: AuditAlerts) -> list[object]:
        assert not running.cancelling(), "the watch went on after it was cancelled"
        running.cancel()
        return []

    monkeypatch.setattr(AuditAlerts, "list_due_alerts", cancel_and_answer)
    session = await open_session(Options(sim=True, home=tmp_path, read_only=True))
    try:
        running = asyncio.create_task(Watch(session, Settings(), tmp_path, print).run("127.0.0.1", None))
        with pytest.raises(asyncio.CancelledError):
            await running
    finally:
        await session.close("the test is over")
