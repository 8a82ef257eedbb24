"""Selects the routes for each alert, limits their number per hour, and reports the end of every reported incident."""

from __future__ import annotations

import asyncio
import logging
import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from datetime import datetime

from msgspec import Struct, field

from console.settings import AlertRoute
from console.storage.watch_news import UnsentAlert
from console.util.safe_output import clean_line
from console.util.structs import replace

from .alert import INCIDENT_SOURCE, Alert, Phase, RouteError, resolve_address, should_send
from .delivery import DeliveryError, deliver_alert
from .outbox import Outbox, QueuedAlert
from .register import AlertRegister

MAX_ALERTS = 100  # that are followed
LOG = logging.getLogger(__name__)
# The pauses between two attempts.
MIN_PAUSE_S = 2.0
MAX_PAUSE_S = 300.0
CHECK_PERIOD_S = 1.0
SendFunction = Callable[[str, Alert], None]
HOUR_S = 3600.0


class _Delivery(Struct):
    """The routes of one incident's alerts, each with the reason of its last failure; empty before the first attempt."""

    title: str
    reasons: dict[str, str] = field(default_factory=dict)


class DeliveryTracker:
    """The critical incidents of which nobody was told. It may be used from several threads."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._deliveries: dict[str, _Delivery] = {}  # by the alert's key
        self._unsent_alerts: dict[str, UnsentAlert] = {}
        self._ended_keys: set[str] = set()

    def list_unsent(self, *, ongoing: bool = False) -> tuple[UnsentAlert, ...]:
        """Return the alerts that nobody got.

        Args:
            ongoing: Only those whose incident has not ended.
        """
        with self._lock:
            return tuple(a for key, a in self._unsent_alerts.items() if not ongoing or key not in self._ended_keys)

    def end_incident(self, key: str) -> None:
        """Note that the incident of these alerts has ended."""
        with self._lock:
            if key in self._unsent_alerts:
                self._ended_keys.add(key)

    def add_route(self, alert: Alert, route: str) -> None:
        """Expect that a route delivers an alert."""
        if _is_followed(alert):
            with self._lock:
                delivery = self._deliveries.setdefault(alert.key, _Delivery(alert.title))
                delivery.reasons.setdefault(route, "")
                while len(self._deliveries) > MAX_ALERTS:
                    del self._deliveries[next(iter(self._deliveries))]

    def report_unrouted(self, alert: Alert, reason: str) -> None:
        """Note that no route takes an alert."""
        with self._lock:
            if _is_followed(alert) and alert.key not in self._deliveries:
                self._unsent_alerts.setdefault(alert.key, UnsentAlert(alert.title, reason, time.time()))

    def record_attempt(self, alert: Alert, route: str, reason: str) -> None:
        """Note an attempt of a route. Later alerts wait behind one that failed, so they have not arrived either.

        Args:
            reason: Of its failure; empty if the alert has arrived.
        """
        with self._lock:
            if not reason:  # somebody knows, so the other routes may fail
                self._deliveries.pop(alert.key, None)
                self._unsent_alerts.pop(alert.key, None)
                return
            for key, delivery in self._deliveries.items():
                if route in delivery.reasons:
                    delivery.reasons[route] = reason
                if all(delivery.reasons.values()):
                    self._add_unsent(key, delivery)

    def _add_unsent(self, key: str, delivery: _Delivery) -> None:
        failures = clean_line("; ".join(f"{name}: {reason}" for name, reason in delivery.reasons.items()), 300)
        before = self._unsent_alerts.get(key)
        self._unsent_alerts[key] = UnsentAlert(
            delivery.title, failures, before.at if before is not None else time.time()
        )


def _is_followed(alert: Alert) -> bool:
    return alert.severity == "critical" and alert.phase is not Phase.OVER


class RouteQueue:
    """The queue of one route.

    `send` delivers one alert; it blocks and raises DeliveryError. `report` is called after each attempt, with the
    reason of a failure.
    """

    def __init__(
        self,
        route: AlertRoute,
        outbox: Outbox,
        send: SendFunction = deliver_alert,
        report: Callable[[Alert, str, str], None] = lambda *_: None,
    ) -> None:
        self._route = route
        self._outbox = outbox
        self._send = send
        self._report = report
        self._pause = self._next_at = 0.0
        self._send_lock = asyncio.Lock()
        self.error = ""  # the last failure, empty while the route works

    async def run(self) -> None:
        """Deliver until cancelled."""
        while True:
            await self.deliver_due()
            await asyncio.sleep(CHECK_PERIOD_S)

    async def deliver_due(self) -> None:
        """Deliver the due alerts, oldest first, until one fails."""
        async with self._send_lock:
            lock = await asyncio.to_thread(self._outbox.lock_route, self._route.name)
            if lock is None:
                return
            try:
                for queued_alert in await asyncio.to_thread(self._outbox.list_alerts, self._route.name):
                    if time.time() < self._next_at or not await self._try_delivery(queued_alert):
                        return
            finally:
                lock.close()

    async def _try_delivery(self, queued_alert: QueuedAlert) -> bool:
        """Try to deliver one alert, and return whether the next one may follow."""
        try:
            await asyncio.to_thread(self._send_alert, queued_alert.alert)
        except (DeliveryError, RouteError) as error:
            requested_wait_s = error.wait_s if isinstance(error, DeliveryError) else 0.0
            self._pause = min(MAX_PAUSE_S, max(MIN_PAUSE_S, self._pause * 2))
            self._next_at = time.time() + max(requested_wait_s, self._pause)
            if self.error != str(error):
                LOG.warning("failed to deliver alerts to %s: %s", self._route.name, error)
            self.error = str(error)
            self._report(queued_alert.alert, self._route.name, self.error)
            if not (isinstance(error, DeliveryError) and error.final):
                return False
        else:
            self._pause = 0.0
            self.error = ""
            self._report(queued_alert.alert, self._route.name, "")
        await asyncio.to_thread(self._outbox.remove_alert, queued_alert)
        return True

    def _send_alert(self, alert: Alert) -> None:
        self._send(resolve_address(self._route), alert)


class _RouteState(Struct):
    """The state of a route."""

    route: AlertRoute
    queue: RouteQueue
    sent: deque[float] = field(default_factory=deque)  # times in Unix seconds
    omitted: int = 0  # alerts over the limit since the last sent one


class AlertRouter:
    """Queues alerts for routes.

    `queue_alert` and `queue_for_route` write to disk and so block: call them in a thread.

    Args:
        register: Which route was told of which incident.
    """

    def __init__(
        self,
        routes: Sequence[AlertRoute],
        outbox: Outbox,
        send: SendFunction = deliver_alert,
        register: AlertRegister | None = None,
    ) -> None:
        self._register = register if register is not None else AlertRegister()
        self.outbox = outbox
        self.tracker = DeliveryTracker()
        report = self.tracker.record_attempt
        self._route_states = {r.name: _RouteState(r, RouteQueue(r, outbox, send, report)) for r in routes}
        self._lock = threading.RLock()

    @property
    def state(self) -> dict[str, str]:
        """The last error of each route, empty while it works."""
        return {name: way.queue.error for name, way in self._route_states.items()}

    def queue_alert(self, alert: Alert) -> None:
        """Queue an alert for every route that wants it. The end of an incident goes to all that were told of it."""
        with self._lock:
            if alert.phase is Phase.OVER:
                self.tracker.end_incident(alert.key)
                for name in self._register.end_incident(alert.key):
                    self.queue_for_route(name, alert)
                return
            reasons = []
            for name, way in self._route_states.items():
                if not should_send(way.route, alert, datetime.now().astimezone()):
                    reasons.append(f"{name} filters it out")
                elif way.route.unacknowledged:
                    continue  # it gets the ticket, if nobody acknowledges that in time
                elif _has_reached_limit(way):
                    way.omitted += 1
                    reasons.append(f"{name} reached its limit of {way.route.per_hour} messages per hour")
                else:
                    self.queue_for_route(name, alert)
            if len(reasons) == len(self._route_states):
                self.tracker.report_unrouted(alert, "; ".join(reasons) or "no route is defined")

    def queue_for_route(self, name: str, alert: Alert) -> None:
        """Queue an alert for one route, without asking whether the route wants it."""
        way = self._route_states.get(name)
        if way is None:
            return  # the route of an earlier watch, which was removed from the settings
        with self._lock:
            if alert.phase is not Phase.OVER and alert.has_end and alert.source == INCIDENT_SOURCE:
                self._register.record_delivery(alert.key, name)
            self.tracker.add_route(alert, name)
            way.sent.append(time.time())
            if way.omitted:
                alert = replace(alert, text=f"{alert.text}\n({way.omitted} earlier alerts were not sent.)")
                way.omitted = 0
            self.outbox.add_alert(name, alert)

    async def run(self) -> None:
        """Deliver until cancelled; a route that hangs does not delay the others."""
        async with asyncio.TaskGroup() as group:
            for way in self._route_states.values():
                group.create_task(way.queue.run())

    async def deliver_due(self) -> None:
        """Try once to deliver all due alerts."""
        await asyncio.gather(*(way.queue.deliver_due() for way in self._route_states.values()))


def _has_reached_limit(route_state: _RouteState) -> bool:
    while route_state.sent and route_state.sent[0] < time.time() - HOUR_S:
        route_state.sent.popleft()
    return len(route_state.sent) >= route_state.route.per_hour
