"""Opens one GitHub issue for a ticket, with the draft of its post-mortem."""

from __future__ import annotations

import asyncio

from console.boundary.secret_reference import resolve_secret
from console.boundary.shapes import read_mapping
from console.boundary.web_api import ApiError
from console.model.text import clean_line
from console.session.factory import describe_operator
from console.session.postmortem_file import draft_postmortem
from console.settings import GitHubSettings, SettingsError
from console.storage import Database
from console.storage.audit import append
from console.storage.tickets import ISSUE_ENTRY, list_entries, record_issue

from .github_api import ask_github, prepare_text


def open_issue(settings: GitHubSettings, token: str, title: str, body: str) -> str:
    """Open an issue and return its address. Blocks. Raises ApiError."""
    given = {"title": clean_line(title, 250), "body": prepare_text(body)}
    answer = read_mapping(ask_github(settings, token, "POST", "issues", given))
    issue_url = clean_line(answer.get("html_url") or "", 300)
    if not issue_url:
        raise ApiError("the answer has no address of the issue")
    return issue_url


async def open_ticket_issue(db: Database, settings: GitHubSettings, ticket: str) -> tuple[str, str]:
    """Return the ticket's id and the issue's address. An issue is opened only if the ticket has none. Raises
    SettingsError, NoSecret, TicketError, ApiError, StorageError."""
    if not settings.repository:
        raise SettingsError("not configured: set `repository` in [github] of the settings")
    found, text = await draft_postmortem(db, ticket)
    earlier_urls = [e.text for e in await list_entries(db, found.id) if e.what == ISSUE_ENTRY]
    if earlier_urls:
        return found.id, earlier_urls[-1]
    title = f"{found.id} {found.component}: {found.diagnosis_summary or found.symptom}"
    token = await asyncio.to_thread(resolve_secret, settings.token)
    url = await asyncio.to_thread(open_issue, settings, token, title, text)
    await record_issue(db, describe_operator(), found.id, url)
    await append(db, describe_operator(), "ticket", {"ticket": found.id, "act": ISSUE_ENTRY, "text": url})
    return found.id, url
