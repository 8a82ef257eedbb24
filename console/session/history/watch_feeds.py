"""Loads repository events and undelivered critical alerts saved by `watch` into a session."""

import asyncio
import logging
from collections.abc import Callable

from console.model.session.session_events import REPOSITORY_SOURCE, Noted, SessionEvent
from console.monitor.diagnose.pipeline import DiagnosedIncident
from console.session.resources import SessionResources
from console.storage import StorageError, watch_news
from console.storage.watch_news import UnsentAlert, read_unsent_alerts
from console.util.own_process import calculate_beat_delay

LOG = logging.getLogger(__name__)
CHECK_PERIOD_S = 4.0
RECENT_CHANGES_S = 6 * 3600.0


class RepositoryFeed:
    """Adds the repository events that the `watch` command has saved to the timeline.

    Args:
        emit: Sends an event to every sink.
        has_secret: Returns whether events must be withheld because they could reveal the fault, as in a `--blind`
            session or while a secret fault is active.
    """

    def __init__(
        self, resources: SessionResources, emit: Callable[[SessionEvent], None], has_secret: Callable[[], bool]
    ) -> None:
        self._resources = resources
        self._emit = emit
        self._has_secret = has_secret
        self._last: int | None = None

    async def run(self) -> None:
        """Report new events until canceled. Does nothing with an embedded simulator."""
        while not self._resources.embedded:
            try:
                await self.report_new_events()
            except StorageError as error:
                LOG.warning("failed to read repository events: %s", error)
            await asyncio.sleep(calculate_beat_delay(CHECK_PERIOD_S))

    async def report_new_events(self) -> None:
        """Report the events since the last call, deferring them while they could reveal a secret fault.

        Raises StorageError.
        """
        if self._has_secret():
            return
        db = self._resources.database
        clock = self._resources.clock
        if self._last is None:
            self._last = await watch_news.find_newest_number(db)
        for number, event in await watch_news.list_events_after(db, self._last):
            self._last = number
            t = clock.now() - max(0.0, clock.wall() - event.at_wall) * clock.speed
            self._emit(Noted(max(0.0, t), REPOSITORY_SOURCE, event.summary, "warn" if event.failed else "info"))

    async def list_changes_before(self, diagnosed: DiagnosedIncident) -> tuple[str, ...]:
        """Return the repository changes before an incident, as evidence for its diagnosis.

        The result is empty in a `--blind` session or while a fault is secret, because a commit message could reveal the
        fault.
        """
        if self._resources.db is None or self._resources.embedded or self._has_secret():
            return ()
        clock = self._resources.clock
        began = clock.wall() - (clock.now() - diagnosed.incident.began) / clock.speed
        try:
            events = await watch_news.list_events_before(self._resources.db, began, RECENT_CHANGES_S)
        except StorageError:
            return ()
        return tuple(f"{(began - e.at_wall) / 60:.0f}min before: {e.kind} {e.summary}" for e in events)


class UnsentAlertFeed:
    """Reports the alerts that the `watch` command failed to deliver.

    Args:
        lab: The lab name that `watch` uses.
        emit: Sends an event to every sink.
        has_secret: Returns whether alerts must be withheld because they could reveal the fault, as in a `--blind`
            session or while a secret fault is active.
    """

    def __init__(
        self,
        resources: SessionResources,
        lab: str,
        emit: Callable[[SessionEvent], None],
        has_secret: Callable[[], bool],
    ) -> None:
        self._resources = resources
        self._lab = lab
        self._emit = emit
        self._has_secret = has_secret
        self._unsent: tuple[UnsentAlert, ...] = ()

    @property
    def message(self) -> str:
        """The newest undelivered alert and the reason, or an empty string."""
        return str(self._unsent[-1]) if self._unsent and not self._has_secret() else ""

    async def run(self) -> None:
        """Poll for undelivered alerts until canceled. Does nothing with an embedded simulator."""
        while not self._resources.embedded:
            await self.report_news()
            await asyncio.sleep(calculate_beat_delay(CHECK_PERIOD_S))

    async def report_news(self) -> None:
        """Report any new undelivered alerts."""
        home = self._resources.database.path.parent
        alerts = await asyncio.to_thread(read_unsent_alerts, home, self._lab)
        if alerts == self._unsent or self._has_secret():
            return
        known_times = {a.at for a in self._unsent}
        self._unsent = alerts
        for alert in alerts:
            if alert.at not in known_times:
                self._emit(Noted(self._resources.clock.now(), "alerts", str(alert), "bad"))
