"""Delivers the alerts of one route in order, and repeats each until it arrives."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable

from console.settings import AlertRoute

from .alert import Alert
from .delivery import NotDelivered, deliver_alert
from .outbox import Outbox, QueuedAlert
from .route import BadRoute, resolve_address

LOG = logging.getLogger(__name__)
MIN_PAUSE_S, MAX_PAUSE_S = 2.0, 300.0  # pauses between attempts
CHECK_PERIOD_S = 1.0
SendFunction = Callable[[str, Alert], None]


class RouteQueue:
    """The queue of one route. `send` delivers one alert; it blocks and raises NotDelivered. `report` is called after
    each attempt, with the reason of a failure. `error`: the last failure, empty while the route works."""

    def __init__(
        self,
        route: AlertRoute,
        outbox: Outbox,
        send: SendFunction = deliver_alert,
        report: Callable[[Alert, str, str], None] = lambda *_: None,
    ) -> None:
        self._route, self._outbox, self._send, self._report = route, outbox, send, report
        self._pause = self._next_at = 0.0
        self._busy = asyncio.Lock()
        self.error = ""

    async def run(self) -> None:
        """Deliver until cancelled."""
        while True:
            await self.deliver_due()
            await asyncio.sleep(CHECK_PERIOD_S)

    async def deliver_due(self) -> None:
        """Deliver the due alerts, oldest first, until one fails."""
        async with self._busy:
            lock = await asyncio.to_thread(self._outbox.lock_route, self._route.name)
            if lock is None:
                return
            try:
                for queued in await asyncio.to_thread(self._outbox.list_alerts, self._route.name):
                    if time.time() < self._next_at or not await self._try_delivery(queued):
                        return
            finally:
                lock.close()

    async def _try_delivery(self, queued: QueuedAlert) -> bool:
        """Try to deliver one alert, and return whether the next one may follow."""
        try:
            await asyncio.to_thread(self._send_alert, queued.alert)
        except (NotDelivered, BadRoute) as error:
            requested_wait_s = error.wait_s if isinstance(error, NotDelivered) else 0.0
            self._pause = min(MAX_PAUSE_S, max(MIN_PAUSE_S, self._pause * 2))
            self._next_at = time.time() + max(requested_wait_s, self._pause)
            if self.error != str(error):
                LOG.warning("alerts to %s do not arrive: %s", self._route.name, error)
            self.error = str(error)
            self._report(queued.alert, self._route.name, self.error)
            if not (isinstance(error, NotDelivered) and error.final):
                return False
        else:
            self._pause, self.error = 0.0, ""
            self._report(queued.alert, self._route.name, "")
        await asyncio.to_thread(self._outbox.remove_alert, queued)
        return True

    def _send_alert(self, alert: Alert) -> None:
        self._send(resolve_address(self._route), alert)
