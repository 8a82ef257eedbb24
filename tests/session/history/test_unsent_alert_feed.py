"""Test that a session shows critical alerts that `watch` failed to deliver."""

import time
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

from console.model.session.session_events import Noted, SessionEvent
from console.session.history.watch_feeds import UnsentAlertFeed
from console.session.resources import SessionResources
from console.storage.watch_news import UnsentAlert, read_unsent_alerts, write_unsent_alerts


async def test_unsent_alert_is_shown_until_it_ends(tmp_path: Path) -> None:
    (tmp_path / "outbox").mkdir()
    events: list[SessionEvent] = []
    drill = SimpleNamespace(is_active=True)
    components: Any = SimpleNamespace(
        database=SimpleNamespace(path=tmp_path / "console.db"), clock=SimpleNamespace(now=lambda: 7.0), embedded=False
    )
    feed = UnsentAlertFeed(cast(SessionResources, components), "lab", events.append, has_secret=lambda: drill.is_active)

    # Another lab's alert is ignored.
    write_unsent_alerts(tmp_path, "another lab", [UnsentAlert("x", "y", time.time())])
    await feed.report_news()

    assert feed.message == ""
    assert events == []

    # During a drill, the alert is hidden because it would reveal the fault.
    write_unsent_alerts(tmp_path, "lab", [UnsentAlert("kill of tikv1", "oncall: error 404", time.time())])
    await feed.report_news()
    assert feed.message == ""
    assert events == []

    # After the drill, it is reported once.
    drill.is_active = False
    for _ in range(2):
        await feed.report_news()
    text = "alert not sent for kill of tikv1: oncall: error 404"
    assert feed.message == text
    assert events == [Noted(7.0, "alerts", text, "bad")]

    # `watch` has no undelivered alerts left.
    write_unsent_alerts(tmp_path, "lab", [])
    await feed.report_news()
    assert feed.message == ""


def test_old_or_damaged_unsent_alert_file_is_ignored(tmp_path: Path) -> None:
    (tmp_path / "outbox").mkdir()
    write_unsent_alerts(tmp_path, "lab", [UnsentAlert("old", "", time.time() - 86400)])  # Alerts expire after 6h.
    assert read_unsent_alerts(tmp_path, "lab") == ()

    (file,) = (tmp_path / "outbox").iterdir()
    file.write_text("[{")
    assert read_unsent_alerts(tmp_path, "lab") == ()
