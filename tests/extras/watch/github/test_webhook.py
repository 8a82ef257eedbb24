"""Test GitHub webhook signature verification and event parsing.

The sample payloads come from user ann in ann/shop: merged pull request #7 "Lower the cap", a push of two commits to
main, release v2 "Two", and a failed "ci" workflow. `EVENT_SOURCE` has only the repository and sender.
"""

import hmac
import json
import time
from datetime import UTC, datetime
from typing import Any

import pytest

from console.extras.watch.github.pull_review import PullRequest
from console.extras.watch.github.webhook import Webhook, parse_event
from console.extras.watch.repository_hook import PullReviews, build_webhook
from console.model.session.session_events import RepositoryEvent
from console.settings import GitHubSettings
from console.storage import watch_news
from console.storage.database import open_database
from console.util.http.signed_request import ForbiddenError

from .payloads import EVENT_SOURCE, PULL_REQUEST, PUSH_EVENT, RELEASE_EVENT, WORKFLOW_EVENT

WEBHOOK_SECRET = "github-signs-with-this"
NOW = 1_800_000_000.0


@pytest.mark.parametrize(
    ("body", "kind", "text"),
    [
        (PULL_REQUEST, "pull_request", "pull request #7 merged: Lower the cap"),
        (PUSH_EVENT, "push", "2 commits to main: Two gRPC threads"),
        (RELEASE_EVENT, "release", "release v2 Two"),
        (WORKFLOW_EVENT, "workflow_run", "workflow ci failed on main: Two gRPC threads"),
    ],
)
def test_each_event_kind_becomes_one_line(body: dict[str, Any], kind: str, text: str) -> None:
    event = parse_event(body, NOW)

    assert event is not None
    assert event.kind == kind
    assert event.text == text
    assert event.who == "ann"
    assert event.repository == "ann/shop"
    assert event.at_wall <= NOW


@pytest.mark.parametrize(
    "body",
    [
        {},
        EVENT_SOURCE,
        {**PULL_REQUEST, "action": "labeled"},
        {**WORKFLOW_EVENT, "workflow_run": {"conclusion": "success"}},
        {**RELEASE_EVENT, "action": "edited"},
        {**PUSH_EVENT, "repository": None},
    ],
    ids=["empty", "no event", "label added", "successful workflow", "edited release", "no repository"],
)
def test_other_events_are_ignored(body: dict[str, Any]) -> None:
    assert parse_event(body, NOW) is None


@pytest.mark.parametrize("bad_value", [None, [], "x", 1e300, {"a": []}])
def test_malformed_payload_does_not_raise(bad_value: Any) -> None:
    for body in (PULL_REQUEST, PUSH_EVENT, RELEASE_EVENT, WORKFLOW_EVENT):
        for key in body:
            parse_event({**body, key: bad_value}, NOW)
        inner = next(k for k in ("pull_request", "workflow_run", "release", "head_commit") if k in body)
        nested: Any = body[inner]
        for key in nested:
            parse_event({**body, inner: {**nested, key: bad_value}}, NOW)


def sign_delivery(body: object, secret: str = WEBHOOK_SECRET) -> tuple[dict[str, str], bytes]:
    raw = json.dumps(body).encode()
    return {"X-Hub-Signature-256": "sha256=" + hmac.new(secret.encode(), raw, "sha256").hexdigest()}, raw


class EventStore:
    def __init__(self) -> None:
        self.events: dict[str, RepositoryEvent] = {}

    async def keep(self, name: str, event: RepositoryEvent) -> bool:
        new = name not in self.events
        self.events[name] = event
        return new


@pytest.mark.thorough
async def test_very_large_push_is_accepted() -> None:
    store = EventStore()
    files = [f"services/shop/module{n:07}/handler.py" for n in range(25)]
    commits = [{"id": f"{n:040}", "added": files, "modified": files, "message": "one, of, many"} for n in range(10_500)]
    headers, raw = sign_delivery({**PUSH_EVENT, "commits": commits})

    assert 20_000_000 < len(raw) < 25 << 20  # close to GitHub's 25 MB payload limit

    reply = await Webhook(WEBHOOK_SECRET, "", store.keep).handle_request(headers, raw)  # "" accepts any repository.
    assert reply.body == {"new": True}

    (event,) = store.events.values()
    assert event.text.startswith("10,500 commits")


async def test_signed_delivery_is_stored_once() -> None:
    """Deliveries are identified by their body, because headers are not signed. Repository names ignore case."""
    store = EventStore()
    hook = Webhook(WEBHOOK_SECRET, "Ann/Shop", store.keep)
    headers, raw = sign_delivery(PUSH_EVENT)

    first = await hook.handle_request(headers, raw)
    redelivered = await hook.handle_request({**headers, "X-GitHub-Delivery": "another"}, raw)

    assert first.body == {"new": True}
    assert redelivered.body == {"new": False}
    assert len(store.events) == 1

    # Other repositories and unknown events are ignored.
    other_repository = {**PUSH_EVENT, "repository": {"full_name": "eve/shop"}}
    for ignored in (other_repository, {"zen": "x"}):
        reply = await hook.handle_request(*sign_delivery(ignored))
        assert reply.status == 204
    assert len(store.events) == 1


async def test_delivery_without_a_valid_signature_is_refused() -> None:
    store = EventStore()
    hook = Webhook(WEBHOOK_SECRET, "Ann/Shop", store.keep)
    headers, raw = sign_delivery(PUSH_EVENT)
    wrong_secret = sign_delivery(PUSH_EVENT, secret="guessed")
    altered_body = (headers, raw + b" ")
    unsigned = ({}, raw)

    for delivery in (wrong_secret, altered_body, unsigned):
        with pytest.raises(ForbiddenError):
            await hook.handle_request(*delivery)
    assert not store.events


async def test_old_delivery_is_refused() -> None:
    """GitHub redelivers events for only three days, so an older one is a replay."""
    store = EventStore()
    hook = Webhook(WEBHOOK_SECRET, "Ann/Shop", store.keep)
    old = {
        **PULL_REQUEST["pull_request"],
        "merged_at": datetime.fromtimestamp(time.time() - 9 * 86400, UTC).isoformat(),
    }  # type: ignore[dict-item]
    with pytest.raises(ForbiddenError, match="too old"):
        await hook.handle_request(*sign_delivery({**PULL_REQUEST, "pull_request": old}))

    assert not store.events


async def test_rejected_or_other_repository_delivery_starts_no_review() -> None:
    started: list[PullRequest] = []
    webhook = Webhook(WEBHOOK_SECRET, "ann/shop", EventStore().keep, started.append)
    pull = {"number": 7, "head": {"sha": "c0ffee"}, "updated_at": "2020-01-01T00:00:00Z"}

    with pytest.raises(ForbiddenError, match="too old"):
        await webhook.handle_request(*sign_delivery({**EVENT_SOURCE, "action": "opened", "pull_request": pull}))

    elsewhere = {"repository": {"full_name": "bob/shop"}, "action": "synchronize", "pull_request": pull}
    reply = await webhook.handle_request(*sign_delivery(elsewhere))
    assert reply.status == 204
    assert not started

    with pytest.raises(ForbiddenError, match="too old"):
        await webhook.handle_request(*sign_delivery({**EVENT_SOURCE, "action": "synchronize", "pull_request": pull}))
    assert not started


async def test_old_push_is_refused() -> None:
    push = {**PUSH_EVENT, "repository": {"full_name": "ann/shop", "pushed_at": int(time.time()) - 9 * 86400}}
    with pytest.raises(ForbiddenError, match="too old"):
        await Webhook(WEBHOOK_SECRET, "", EventStore().keep).handle_request(*sign_delivery(push))


@pytest.mark.parametrize(("action", "event_count"), [("opened", 1), ("synchronize", 0)])
async def test_replay_does_nothing_even_after_a_restart(tmp_path, monkeypatch, action: str, event_count: int) -> None:
    """New commits are reviewed, but are neither listed nor sent as alerts."""
    started: list[PullRequest] = []
    alerts: list[object] = []
    monkeypatch.setenv("GITHUB_SECRET", WEBHOOK_SECRET)
    monkeypatch.setattr(PullReviews, "start", started.append)
    delivery = sign_delivery({**EVENT_SOURCE, "action": action, "pull_request": {"number": 7, "head": {"sha": "c0"}}})
    for _ in range(2):
        settings = GitHubSettings("ann/shop", "env:GITHUB_SECRET", review=True)
        webhook = await build_webhook(settings, tmp_path, alerts.append)
        await webhook.handle_request(*delivery)

    assert started == [PullRequest(7, "c0")]
    assert len(alerts) == event_count
    async with open_database(tmp_path) as db:
        assert len(await watch_news.list_events_after(db, 0)) == event_count
        assert len(await watch_news.list_events_before(db, time.time(), 3600)) == event_count
