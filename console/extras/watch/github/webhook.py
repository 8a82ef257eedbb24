"""Converts GitHub webhooks for pull requests, pushes, releases, and failed workflows into repository events.

The event type is determined from the request body, because the signature does not cover the headers.
"""

import asyncio
import hashlib
import time
from collections.abc import Awaitable, Callable, Mapping
from datetime import datetime
from typing import Any

from console.model.session.session_events import RepositoryEvent
from console.util.formatting import pluralize
from console.util.http.signed_request import ForbiddenError, Reply, check_hmac, lower_header_names
from console.util.input import caps, json_text
from console.util.input.shapes import read_list, read_mapping
from console.util.safe_output import clean_line

from .pull_review import PullRequest, find_pull_request

MAX_TEXT_LENGTH = 200
MAX_EVENT_AGE_S = 3 * 86400.0  # GitHub only redelivers events from the last three days
_FAILED_CONCLUSIONS = ("failure", "timed_out", "startup_failure")
_PULL_REQUEST_ACTIONS = ("opened", "reopened", "closed", "ready_for_review")


class Webhook:
    """Handles GitHub webhook deliveries.

    Args:
        secret: The webhook signing secret.
        repository: The repository to accept, as `OWNER/NAME`. If empty, all repositories are accepted.
        save_event: Stores an event under a unique name. Returns False if the event is already stored.
        review: Starts a pull request review. If None, reviews are disabled.
    """

    def __init__(
        self,
        secret: str,
        repository: str,
        save_event: Callable[[str, RepositoryEvent], Awaitable[bool]],
        review: Callable[[PullRequest], None] | None = None,
    ) -> None:
        self._secret = secret
        self._repository = repository
        self._save_event = save_event
        self._review = review

    async def handle_request(self, headers: Mapping[str, str], body: bytes) -> Reply:
        """Verify and handle a delivery. Responds with 204 if it is not reported. A replay does nothing.

        Raises:
            ForbiddenError: If the signature is invalid or the event is too old.
            ValueError: If the body is malformed.
        """
        signature = lower_header_names(headers).get("x-hub-signature-256", "")
        check_hmac(self._secret, body, signature.removeprefix("sha256="))
        content = await asyncio.to_thread(json_text.decode_json, body, caps.GITHUB_DELIVERY)  # slow for large payloads
        delivery = read_mapping(content)
        if self._repository.lower() not in ("", _read_repository(delivery).lower()):
            return Reply(204)
        pull = None if self._review is None else find_pull_request(delivery)
        event = parse_event(delivery, time.time())
        if event is None and pull is not None:
            event = _build_receipt(delivery)
        if event is None:
            return Reply(204)

        if time.time() - event.at_wall > MAX_EVENT_AGE_S:
            raise ForbiddenError("the event is too old")
        is_new = await self._save_event(hashlib.sha256(body).hexdigest(), event)
        if is_new and self._review is not None and pull is not None:
            self._review(pull)
        return Reply(204) if event.is_receipt else Reply(body={"new": is_new})


def _build_receipt(body: Mapping[str, Any]) -> RepositoryEvent:
    """Return what is stored for new commits in a pull request, which start a review but are not reported."""
    updated_at = read_mapping(body.get("pull_request")).get("updated_at")
    return RepositoryEvent(at_wall=_parse_time(updated_at, time.time()), repository="", kind="", text="", who="")


def _read_repository(body: Mapping[str, Any]) -> str:
    return clean_line(read_mapping(body.get("repository")).get("full_name") or "", 140)


def parse_event(body: Mapping[str, Any], now: float) -> RepositoryEvent | None:
    """Parse a webhook payload into an event, or return None if the event is not relevant.

    Args:
        now: Unix time in seconds.
    """
    repository = _read_repository(body)
    sender = clean_line(read_mapping(body.get("sender")).get("login") or "", 60)
    for key, read in (
        ("pull_request", _read_pull_request),
        ("workflow_run", _read_workflow),
        ("release", _read_release),
        ("commits", _read_push),
    ):
        if repository and key in body:
            description = read(body)
            if description is None:
                return None
            text, at, url = description
            return RepositoryEvent(
                at_wall=_parse_time(at, now),
                repository=repository,
                kind=_KIND_BY_KEY[key],
                text=clean_line(text, MAX_TEXT_LENGTH),
                who=sender,
                url=_clean_url(url),
            )
    return None


_KIND_BY_KEY = {"pull_request": "pull_request", "workflow_run": "workflow_run", "release": "release", "commits": "push"}
EventDetails = tuple[str, Any, Any]  # (text, timestamp, URL)


def _read_pull_request(body: Mapping[str, Any]) -> EventDetails | None:
    pull = read_mapping(body.get("pull_request"))
    action = body.get("action")
    if action not in _PULL_REQUEST_ACTIONS:
        return None
    action_text = "merged" if pull.get("merged") else str(action).replace("_", " ")
    text = f"pull request #{pull.get('number')} {action_text}: {pull.get('title')}"
    return text, pull.get("merged_at") or pull.get("updated_at"), pull.get("html_url")


def _read_push(body: Mapping[str, Any]) -> EventDetails | None:
    branch = str(body.get("ref") or "").removeprefix("refs/heads/").removeprefix("refs/tags/")
    pushed_at = read_mapping(body.get("repository")).get("pushed_at")  # Commit timestamps can be much older.
    if body.get("deleted"):
        return f"{branch} deleted", pushed_at, None
    head = read_mapping(body.get("head_commit"))
    commits = read_list(body.get("commits"))
    first = (str(head.get("message") or "").splitlines() or [""])[0]
    commit_count = pluralize(len(commits), "commit")
    return f"{commit_count} to {branch}: {first}", pushed_at, body.get("compare")


def _read_release(body: Mapping[str, Any]) -> EventDetails | None:
    release = read_mapping(body.get("release"))
    if body.get("action") != "published":
        return None
    name = f"{release.get('tag_name')} {release.get('name') or ''}".strip()
    return f"release {name}", release.get("published_at"), release.get("html_url")


def _read_workflow(body: Mapping[str, Any]) -> EventDetails | None:
    run = read_mapping(body.get("workflow_run"))
    if body.get("action") != "completed" or run.get("conclusion") not in _FAILED_CONCLUSIONS:
        return None
    text = f"workflow {run.get('name')} failed on {run.get('head_branch')}: {run.get('display_title') or ''}"
    return text, run.get("updated_at"), run.get("html_url")


def _parse_time(text: Any, now: float) -> float:
    """Parse an event timestamp, capped at `now`. Returns `now` if the timestamp is missing or invalid."""
    if isinstance(text, int) and text > 0:  # A push has Unix seconds.
        return min(now, text)
    try:
        return min(now, datetime.fromisoformat(str(text)).timestamp()) if text else now
    except ValueError, OverflowError:
        return now


def _clean_url(url: Any) -> str:
    return clean_line(url, 300) if str(url).startswith("https://") else ""
