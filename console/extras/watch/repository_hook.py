"""Connects the GitHub webhook to a watch.

Events are stored in the shared database and sent to matching alert routes.
"""

import asyncio
import logging
import time
from collections.abc import Callable
from pathlib import Path

from console.model.session.session_events import REPOSITORY_SOURCE, RepositoryEvent
from console.settings import GitHubSettings
from console.storage import StorageError, watch_news
from console.storage.audit_log import audit
from console.storage.database import open_database
from console.util.http.web_api import ApiError
from console.util.input.secret_reference import MissingSecretError, resolve_secret
from console.util.own_process import describe_operator
from console.util.safe_output import clean_line

from .alerts.alert import Alert, Phase
from .github.pull_review import PullRequest, review_pull_request
from .github.webhook import Webhook

LOG = logging.getLogger(__name__)
MAX_WAITING_REVIEWS = 20


async def build_webhook(settings: GitHubSettings, home: Path, queue_alert: Callable[[Alert], None]) -> Webhook:
    """Create the webhook handler. Raises MissingSecretError if the signing secret is unavailable."""

    async def save_event(name: str, event: RepositoryEvent) -> bool:
        async with open_database(home, repair=True) as db:
            new = await watch_news.add_event(db, name, event)
        if new and not event.is_receipt:
            await asyncio.to_thread(queue_alert, _build_alert(name, event))
        return new

    secret = await asyncio.to_thread(resolve_secret, settings.secret)
    reviews = PullReviews(settings, home) if settings.review else None
    return Webhook(secret, settings.repository, save_event, reviews.start if reviews is not None else None)


class PullReviews:
    """Runs pull request reviews in the background, one at a time."""

    def __init__(self, settings: GitHubSettings, home: Path) -> None:
        self._settings = settings
        self._home = home
        self._turn = asyncio.Lock()
        self._review_tasks: set[asyncio.Task[None]] = set()

    def start(self, pull: PullRequest) -> None:
        """Schedule a review and return immediately, because GitHub times out deliveries after ten seconds."""
        if len(self._review_tasks) >= MAX_WAITING_REVIEWS:
            LOG.warning(
                "skipping review of pull request #%s: %s others are queued", pull.number, len(self._review_tasks)
            )
            return
        task = asyncio.create_task(self._review(pull))
        self._review_tasks.add(task)
        task.add_done_callback(self._review_tasks.discard)

    async def _review(self, pull: PullRequest) -> None:
        async with self._turn:
            try:
                token = await asyncio.to_thread(resolve_secret, self._settings.token)
                url = await asyncio.to_thread(review_pull_request, self._settings, token, pull)
                if url:
                    async with open_database(self._home, repair=True) as db:
                        await audit.append(db, describe_operator(), "review", {"pull_request": pull.number, "url": url})
            except (MissingSecretError, ApiError, StorageError) as error:
                LOG.warning("pull request #%s was not reviewed: %s", pull.number, clean_line(error, 200))


def _build_alert(name: str, event: RepositoryEvent) -> Alert:
    severity = "warning" if event.failed else "info"
    title = clean_line(event.summary, 200)
    text = event.url or event.text
    key = f"{REPOSITORY_SOURCE}/{name[:16]}"
    return Alert(
        key=key,
        phase=Phase.BEGAN,
        severity=severity,
        fault=event.kind,
        component=event.repository,
        title=title,
        text=text,
        at=time.time(),
        source=REPOSITORY_SOURCE,
    )
