"""A GitHub API client for the configured repository, including issue creation for tickets."""

import asyncio
import re
from collections.abc import Iterator, Mapping
from typing import Any

from console.session.history.tickets import draft_postmortem
from console.settings import GitHubSettings, SettingsError
from console.storage import Database
from console.storage.audit_log.audit import append
from console.storage.tickets import ISSUE_ENTRY, list_entries, record_issue
from console.util.http.web_api import ApiError, call_api
from console.util.input import caps
from console.util.input.secret_reference import resolve_secret
from console.util.input.shapes import read_list, read_mapping
from console.util.own_process import describe_operator
from console.util.private_text import hide_directories
from console.util.safe_output import clean_line
from console.util.secrets import redact_known_secrets

MAX_BODY_LENGTH = 60_000  # characters; GitHub's limit is 65,536
PAGE_ITEMS = 100
MAX_PAGES = 30  # GitHub lists at most 3,000 files per pull request
_MENTION_SIGN = re.compile(r"(?<![\w`])@(?=\w)")  # escaped so that names in logs do not trigger notifications
_WORD_WITH_SLASH = re.compile(r"(?<!\S)\S*/\S*")


def request_github(settings: GitHubSettings, token: str, method: str, path: str, body: Any = None) -> Any:
    """Send a blocking API request. `path` is relative to the repository URL. Raises ApiError on failure."""
    headers = {
        "Authorization": f"Bearer {token}",
        "Accept": "application/vnd.github+json",
        "X-GitHub-Api-Version": "2022-11-28",
    }
    return call_api(method, f"{settings.api}/repos/{settings.repository}/{path}", body, headers, cap=caps.GITHUB_ANSWER)


def list_items(settings: GitHubSettings, token: str, path: str) -> Iterator[Mapping[str, Any]]:
    """Yield the items from a paginated endpoint. This call blocks. Raises ApiError on failure."""
    for page in range(1, MAX_PAGES + 1):
        items = read_list(request_github(settings, token, "GET", f"{path}?per_page={PAGE_ITEMS}&page={page}"))
        yield from map(read_mapping, items)
        if len(items) < PAGE_ITEMS:
            return


def prepare_text(text: str) -> str:
    """Prepare text for an issue or comment by redacting secrets, disabling mentions, and truncating it."""
    return _MENTION_SIGN.sub("@\u200b", redact_known_secrets(text))[:MAX_BODY_LENGTH]


def open_issue(settings: GitHubSettings, token: str, title: str, body: str) -> str:
    """Open an issue without local directory names, and return its URL. This call blocks. Raises ApiError on failure."""
    body = _WORD_WITH_SLASH.sub(lambda match: _hide_escaped_directories(match[0]), body)
    issue = {"title": clean_line(hide_directories(title), 250), "body": prepare_text(body)}
    answer = read_mapping(request_github(settings, token, "POST", "issues", issue))
    issue_url = clean_line(answer.get("html_url") or "", 300)
    if not issue_url:
        raise ApiError("the response contains no issue URL")
    return issue_url


def _hide_escaped_directories(word: str) -> str:
    """Shorten a local path in Markdown, where an escape such as `\\_` would hide the rest of it from the search."""
    plain = re.sub(r"\\([_~+.@-])", r"\1", word)
    hidden = hide_directories(plain)
    return word if hidden == plain else hidden


async def open_ticket_issue(db: Database, settings: GitHubSettings, ticket: str) -> tuple[str, str]:
    """Open an issue for a ticket unless it already has one, and return the ticket ID and issue URL.

    Raises SettingsError, MissingSecretError, TicketError, ApiError, or StorageError on failure.
    """
    if not settings.repository:
        raise SettingsError("not configured: set `repository` under [github] in the config file")
    found, text = await draft_postmortem(db, ticket)
    earlier_urls = [e.text for e in await list_entries(db, found.id) if e.what == ISSUE_ENTRY]
    if earlier_urls:
        return found.id, earlier_urls[-1]
    title = f"{found.id} {found.subject}: {found.diagnosis_summary or found.symptom}"
    token = await asyncio.to_thread(resolve_secret, settings.token)
    url = await asyncio.to_thread(open_issue, settings, token, title, text)
    await record_issue(db, describe_operator(), found.id, url)
    await append(db, describe_operator(), "ticket", {"ticket": found.id, "act": ISSUE_ENTRY, "text": url})
    return found.id, url
