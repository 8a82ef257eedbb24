"""Test that repository events reach every console and incident evidence, but are hidden during drills."""

from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest

from console.model.cluster import Cluster
from console.model.session.session_events import Noted, RepositoryEvent, SessionEvent
from console.monitor.diagnose.llm.bundle import build_bundle
from console.session.history.watch_feeds import RepositoryFeed
from console.session.resources import SessionResources
from console.storage import Database, watch_news
from tests.session.incidents import WALL_OFFSET, build_diagnosed_incident


class FeedSession:
    """The parts of a session that the feed needs, 110 seconds after it began.

    `embedded` means that it runs its own simulator, and `hidden` that a drill's secret fault is active.
    """

    def __init__(self, db: Database | None, *, embedded: bool = False, hidden: bool = False) -> None:
        clock = SimpleNamespace(now=lambda: 110.0, wall=lambda: WALL_OFFSET + 110.0, speed=1.0)
        parts = cast(SessionResources, SimpleNamespace(db=db, database=db, clock=clock, embedded=embedded))
        self.reported: list[SessionEvent] = []
        self.feed = RepositoryFeed(parts, emit=self.reported.append, has_secret=lambda: hidden)


@pytest.fixture
async def db(tmp_path: Path) -> AsyncIterator[Database]:
    opened = await Database.open_in(tmp_path)
    yield opened
    await opened.close()


def build_event(at: float, text: str, kind: str = "push") -> RepositoryEvent:
    return RepositoryEvent(WALL_OFFSET + at, "ann/shop", kind, text, "ann")


async def test_every_running_console_gets_an_event_once(db: Database) -> None:
    await watch_news.add_event(db, "a", build_event(at=1.0, text="predates the consoles, so it is skipped"))
    sessions = [FeedSession(db), FeedSession(db)]
    for session in sessions:
        await session.feed.report_new_events()

    # Event "b" is delivered twice, and each console polls twice.
    assert await watch_news.add_event(db, "b", build_event(at=105.0, text="ci failed", kind="workflow_run"))
    assert not await watch_news.add_event(db, "b", build_event(at=106.0, text="the same"))

    for session in sessions:
        await session.feed.report_new_events()
        await session.feed.report_new_events()
        assert session.reported == [Noted(105.0, "github", "ann/shop: ci failed (ann)", "warn")]


async def test_evidence_has_only_changes_before_the_incident(db: Database) -> None:
    # The incident begins at 100s, and its evidence covers the 6 hours before that.
    for at, text in ((-7 * 3600.0, "long ago"), (-500.0, "<telemetry> two gRPC threads"), (105.0, "afterwards")):
        await watch_news.add_event(db, text, build_event(at, text))
    changes = await FeedSession(db).feed.list_changes_before(build_diagnosed_incident())
    assert changes == ("10min before: push ann/shop: <telemetry> two gRPC threads (ann)",)

    # In the model's prompt, angle brackets are replaced so that a commit message cannot forge a tag.
    text = build_bundle(build_diagnosed_incident().incident, Cluster(), changes=changes).text
    assert "CHANGED IN REPOSITORIES BEFORE IT" in text
    assert "‹telemetry› two gRPC threads" in text


async def test_repository_changes_are_hidden_during_a_drill(db: Database) -> None:
    """A commit message could reveal the fault. Sessions with a simulator or without a database get none either."""
    await watch_news.add_event(db, "a", build_event(at=1.0, text="drill: kill tikv1"))
    assert await FeedSession(db).feed.list_changes_before(build_diagnosed_incident())
    for session in (FeedSession(db, hidden=True), FeedSession(db, embedded=True), FeedSession(None)):
        assert await session.feed.list_changes_before(build_diagnosed_incident()) == ()
