"""Test that `tickets issue` creates one issue per ticket, using a mock GitHub API."""

import time
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from console.extras.watch.github.github_api import open_issue, open_ticket_issue
from console.settings import GitHubSettings, SettingsError
from console.storage import Database, tickets
from console.storage.tickets import TicketError
from console.util.http.web_api import ApiError
from console.util.input.secret_reference import MissingSecretError
from tests.support.local_http import LocalHttp, LocalResponse, serve_http

ISSUE_URL = "https://github.com/ann/shop/issues/12"


@pytest.fixture
async def db(tmp_path: Path) -> AsyncIterator[Database]:
    """Yield a database with one ticket, T1, for a kill of tikv1."""
    opened = await Database.open_in(tmp_path)
    now = time.time()
    diagnosis = {"fault": "kill", "confidence": 0.9, "narrative": "killed, says @ops"}
    await tickets.record_incident(
        opened,
        "w",
        tickets.IncidentSnapshot("l", "p", "LIVE", "tikv1", "exited", "critical", now, now, ["it is gone"], diagnosis),
    )
    yield opened
    await opened.close()


async def test_a_ticket_has_one_issue(db: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("GITHUB_TOKEN", "t0ken-of-github")
    api = LocalHttp(baseline=LocalResponse(201, {"html_url": ISSUE_URL}))
    with serve_http(api) as url:
        settings = GitHubSettings("ann/shop", api=url)
        assert await open_ticket_issue(db, settings, "t1") == ("T1", ISSUE_URL)
        assert await open_ticket_issue(db, settings, "T1") == ("T1", ISSUE_URL)

    (request,) = api.asked
    assert (request.path, request.headers["Authorization"]) == ("/repos/ann/shop/issues", "Bearer t0ken-of-github")
    assert request.body["title"] == "T1 tikv1: kill 90%"
    assert request.body["body"].startswith("# Post-mortem of T1")
    assert "@ops" not in request.body["body"]  # The narrative's mention must not notify anyone on GitHub.
    assert [entry.text for entry in await tickets.list_entries(db, "T1") if entry.what == "issue"] == [ISSUE_URL]


def test_issue_names_no_local_directory() -> None:
    api = LocalHttp(baseline=LocalResponse(201, {"html_url": ISSUE_URL}))
    body = r"| /home/ann\_lee/lab/tikv.log | `/home/ann_lee/a.toml` (file:///home/ann_lee/b) and GET /pd/api/v1 |"
    with serve_http(api) as url:
        open_issue(GitHubSettings("ann/shop", api=url), "token", "/home/ann_lee/lab is full", body)
    assert api.asked[0].body == {
        "title": "…/lab is full",
        "body": "| …/tikv.log | `…/a.toml` (…/b) and GET /pd/api/v1 |",
    }


async def test_issue_failure_is_reported(db: Database, monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(SettingsError, match="not configured"):
        await open_ticket_issue(db, GitHubSettings(), "T1")

    monkeypatch.delenv("GITHUB_TOKEN", raising=False)
    with pytest.raises(MissingSecretError, match="GITHUB_TOKEN"):
        await open_ticket_issue(db, GitHubSettings("ann/shop"), "T1")

    monkeypatch.setenv("GITHUB_TOKEN", "t0ken-of-github")
    with pytest.raises(TicketError):
        await open_ticket_issue(db, GitHubSettings("ann/shop"), "T9")  # no such ticket

    refusing = LocalHttp(LocalResponse(403, {"message": "Resource not accessible"}))
    with serve_http(refusing) as url, pytest.raises(ApiError, match="not accessible"):
        await open_ticket_issue(db, GitHubSettings("ann/shop", api=url), "T1")
    assert not [entry for entry in await tickets.list_entries(db, "T1") if entry.what == "issue"]
