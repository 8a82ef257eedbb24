"""Test that `watch` can be canceled at any point, and that its alerts mention newly injected faults."""

import asyncio
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from console.cli.observation import wait_until_observed
from console.extras.watch.alerts.other_causes import AuditAlerts
from console.extras.watch.running_watch import Watch
from console.model.fault import InjectionRequest
from console.session.factory import open_session
from console.session.options import Options
from console.settings import Settings
from console.sim.server import SimServer
from console.util.structs import replace
from tests.faults.journal_file import kill_watchdog


async def test_cancellation_during_audit_log_poll_is_not_lost(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def cancel_and_answer(_: AuditAlerts) -> list[object]:
        """Cancel the watch just as its poll succeeds. A second poll means that the cancellation was lost."""
        assert not running.cancelling(), "the watch went on after it was cancelled"
        running.cancel()
        return []

    monkeypatch.setattr(AuditAlerts, "collect_due_alerts", cancel_and_answer)
    session = await open_session(Options(sim=True, home=tmp_path, read_only=True))
    try:
        running = asyncio.create_task(Watch(session, Settings(), tmp_path, print).run("127.0.0.1", None))
        with pytest.raises(asyncio.CancelledError):
            await running
    finally:
        await session.close("the test is over")


@pytest.mark.thorough
async def test_the_first_alert_names_a_fault_that_another_process_has_just_injected(tmp_path: Path) -> None:
    async with AsyncExitStack() as stack:
        server = SimServer(seed=3)
        stack.callback(server.close)
        stack.callback(kill_watchdog, tmp_path / "console.db")
        options = Options(sim=False, address=server.start().docker_host, home=tmp_path)
        injector, watcher = await open_session(options), await open_session(replace(options, read_only=True))
        for session in (injector, watcher):
            stack.push_async_callback(session.close, "the test is over")
            # `session.start()` would also poll the journal. Here the watch must read it before it alerts.
            session.sources.start()

        # One session injects, and the other watches.
        assert await wait_until_observed(injector, 60)
        injections = await injector.operations.inject(InjectionRequest("pause", "tikv1"))
        assert isinstance(injections, tuple), f"refused: {injections}"
        watch = Watch(watcher, Settings(), tmp_path, print)
        while not (alerts := [alert for alert in await watch._collect_due_alerts() if "tikv1" in alert.title]):
            await watcher.resources.clock.sleep(0.1)
        assert "injected faults: pause on tikv1" in alerts[0].text
