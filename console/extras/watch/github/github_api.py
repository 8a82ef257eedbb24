"""Requests to GitHub's API for the repository in the settings."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any

from console.boundary import caps
from console.boundary.shapes import read_list, read_mapping
from console.boundary.web_api import call_api
from console.model.text import redact_known_secrets
from console.settings import GitHubSettings

MAX_BODY_LENGTH = 60_000  # characters; GitHub's limit is 65,536
PAGE_ITEMS, MAX_PAGES = 100, 30  # GitHub lists 3,000 files of a pull request at most
_MENTION_SIGN = re.compile(r"(?<![\w`])@(?=\w)")  # a name in a log must not notify anybody


def ask_github(settings: GitHubSettings, token: str, method: str, path: str, body: Any = None) -> Any:
    """Send one request; `path` begins after the repository's name. Blocks. Raises ApiError."""
    headers = {
        "Authorization": f"Bearer {token}",
        "Accept": "application/vnd.github+json",
        "X-GitHub-Api-Version": "2022-11-28",
    }
    return call_api(method, f"{settings.api}/repos/{settings.repository}/{path}", body, headers, cap=caps.GITHUB_ANSWER)


def list_items(settings: GitHubSettings, token: str, path: str) -> Iterator[Mapping[str, Any]]:
    """Yield the items of a list, page by page. Blocks. Raises ApiError."""
    for page in range(1, MAX_PAGES + 1):
        items = read_list(ask_github(settings, token, "GET", f"{path}?per_page={PAGE_ITEMS}&page={page}"))
        yield from map(read_mapping, items)
        if len(items) < PAGE_ITEMS:
            return


def prepare_text(text: str) -> str:
    """Return a text for an issue or a comment: without secrets, notifying nobody, and not too long."""
    return _MENTION_SIGN.sub("@\u200b", redact_known_secrets(text))[:MAX_BODY_LENGTH]
