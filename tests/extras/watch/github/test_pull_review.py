"""Test that pull request reviews post a single comment about cluster files, using a mock GitHub API."""

import asyncio
import base64
import hmac
import json
from pathlib import Path
from typing import Any

import pytest

from console.extras.watch.github.pull_review import COMMENT_MARK, PullRequest, find_pull_request, review_pull_request
from console.extras.watch.repository_hook import build_webhook
from console.settings import GitHubSettings
from console.storage.audit_log import audit
from console.storage.database import open_database
from tests.support.local_http import LocalHttp, LocalResponse, serve_http

PULL = PullRequest(7, "c0ffee")
COMMENT_URL = "https://github.com/ann/shop/pull/7#issuecomment-1"
COMPOSE_TEXT = "services:\n  pd0:\n    image: pingcap/pd:latest\n    privileged: true\n    ports: ['2379:2379']\n"
PATCH = "@@ -1,3 +1,4 @@\n services:\n+    privileged: true\n-    mem_limit: 1g\n"
SIGNING_SECRET = "github-signs-with-this"


def build_responses(text: str, name: str, comments: list[dict[str, Any]]) -> list[LocalResponse]:
    """Return the answers of GitHub to one review: the files, the content, the comments, and the comment's address."""
    return [
        LocalResponse(200, [{"filename": name, "status": "modified", "patch": PATCH}, {"filename": "main.go"}]),
        LocalResponse(200, {"content": base64.encodebytes(text.encode()).decode()}),
        LocalResponse(200, comments),
        LocalResponse(201, {"html_url": COMMENT_URL}),
    ]


def test_a_compose_file_is_reviewed_in_one_comment() -> None:
    api = LocalHttp(*build_responses(COMPOSE_TEXT, "deploy/docker-compose.yaml", [{"id": 3, "body": "looks good"}]))
    with serve_http(api) as url:
        assert review_pull_request(GitHubSettings("ann/shop", api=url), "t", PULL) == COMMENT_URL

    files, content, _, comment = api.asked
    assert files.path == "/repos/ann/shop/pulls/7/files?per_page=100&page=1"
    assert content.path == "/repos/ann/shop/contents/deploy/docker-compose.yaml?ref=c0ffee"
    assert (comment.method, comment.path) == ("POST", "/repos/ann/shop/issues/7/comments")

    text = comment.body["body"]
    assert text.startswith(COMMENT_MARK)
    assert "`deploy/docker-compose.yaml`, a Compose file:" in text
    assert "a container gets access to the host" in text  # `privileged: true`
    assert "experiment run infra-memory-pressure" in text  # PATCH removes `mem_limit`.


def test_new_commits_change_the_comment() -> None:
    """The console recognizes its earlier comment by `COMMENT_MARK`, and edits it."""
    api = LocalHttp(*build_responses(COMPOSE_TEXT, "compose.yml", [{"id": 3, "body": f"{COMMENT_MARK}\n\nearlier"}]))
    with serve_http(api) as url:
        review_pull_request(GitHubSettings("ann/shop", api=url), "t", PULL)
    assert (api.asked[-1].method, api.asked[-1].path) == ("PATCH", "/repos/ann/shop/issues/comments/3")


@pytest.mark.thorough
def test_every_page_is_read_and_a_file_that_fails_is_named() -> None:
    """Likely cluster files are fetched first, then the other YAML and JSON files. main.go is never fetched."""

    def build_content(text: str) -> LocalResponse:
        return LocalResponse(200, {"content": base64.encodebytes(text.encode()).decode()})

    names = ["package-lock.json", "gone.json", *(f"{n}.json" for n in range(20)), "a/compose.yml", "stack.yml"]
    api = LocalHttp(
        LocalResponse(200, [{"filename": "main.go"}] * 100),  # first page of the file list
        LocalResponse(200, [{"filename": name} for name in names]),  # second page
        build_content("services: [\n"),  # a/compose.yml is read first, and is invalid
        build_content(json.dumps({"a": "x" * 800_000})),  # package-lock.json
        LocalResponse(404, {}),  # gone.json
        *[build_content("{}")] * 20,  # 0.json to 19.json
        *build_responses(COMPOSE_TEXT, "", [])[1:],  # stack.yml, then the comment requests
    )
    with serve_http(api) as url:
        assert review_pull_request(GitHubSettings("ann/shop", api=url), "t", PULL) == COMMENT_URL

    text = api.asked[-1].body["body"]
    assert "`a/compose.yml` was not read: a/compose.yml: line 2" in text
    assert "`gone.json` was not read: returned HTTP 404" in text
    assert "`stack.yml`, a Compose file" in text
    assert "package-lock" not in text  # It is large, but not a cluster file.


def test_other_files_are_left_alone() -> None:
    api = LocalHttp(*build_responses("name: ci\non: push\n", ".github/workflows/ci.yml", []))
    with serve_http(api) as url:
        assert review_pull_request(GitHubSettings("ann/shop", api=url), "t", PULL) == ""
    assert len(api.asked) == 2  # the file list and the content, but no comment


@pytest.mark.parametrize(
    ("action", "pull_fields", "expected"),
    [
        ("opened", {}, PULL),
        ("synchronize", {}, PULL),
        ("closed", {}, None),
        ("opened", {"draft": True}, None),
        ("opened", {"head": {"sha": "../../x"}}, None),
        ("opened", {"number": "many"}, None),
    ],
)
def test_only_relevant_deliveries_are_reviewed(
    action: str, pull_fields: dict[str, Any], expected: PullRequest | None
) -> None:
    pull = {"number": 7, "head": {"sha": "c0ffee"}, **pull_fields}
    assert find_pull_request({"action": action, "pull_request": pull}) == expected


@pytest.mark.thorough
async def test_a_signed_delivery_leads_to_a_comment_and_an_audit_row(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("GITHUB_TOKEN", "t0ken-of-github")
    monkeypatch.setenv("GITHUB_SECRET", SIGNING_SECRET)
    api = LocalHttp(*build_responses(COMPOSE_TEXT, "docker-compose.yaml", []))
    pull = {"number": 7, "head": {"sha": "c0ffee"}, "title": "more memory"}
    raw = json.dumps(
        {"action": "opened", "pull_request": pull, "repository": {"full_name": "Ann/shop"}, "sender": {"login": "ann"}}
    ).encode()
    headers = {"X-Hub-Signature-256": f"sha256={hmac.new(SIGNING_SECRET.encode(), raw, 'sha256').hexdigest()}"}
    with serve_http(api) as url:
        settings = GitHubSettings("ann/shop", "env:GITHUB_SECRET", api=url, review=True)
        webhook = await build_webhook(settings, tmp_path, lambda _: None)
        reply = await webhook.handle_request(headers, raw)

        assert reply.body == {"new": True}  # not a redelivery
        async with asyncio.timeout(30), open_database(tmp_path) as db:
            while not (rows := [row for row in await audit.read_rows(db) if row.action == "review"]):  # noqa: ASYNC110
                await asyncio.sleep(0.05)

    (row,) = rows
    assert COMMENT_URL in str(row)
