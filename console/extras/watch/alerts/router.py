"""Routes alerts, enforces hourly rate limits, and retries failed deliveries."""

import asyncio
import logging
import threading
import time
from collections import defaultdict, deque
from collections.abc import Callable, Sequence
from datetime import datetime

from msgspec import Struct, field

from console.settings import AlertRoute
from console.storage.watch_news import UnsentAlert
from console.util.safe_output import clean_line

from .alert import INCIDENT_SOURCE, Alert, Phase, RouteError, resolve_address, should_send
from .delivery import DeliveryError, deliver_alert
from .outbox import Outbox, QueuedAlert
from .register import AlertRegister

MAX_ALERTS = 100  # maximum number of deliveries to track
LOG = logging.getLogger(__name__)
# Bounds for the exponential backoff between delivery attempts.
MIN_PAUSE_S = 2.0
MAX_PAUSE_S = 300.0
CHECK_PERIOD_S = 1.0
SendFunction = Callable[[str, Alert], None]
HOUR_S = 3600.0


class _Delivery(Struct):
    """A critical alert that no route has delivered yet."""

    title: str
    errors_by_route: dict[str, str | None] = field(default_factory=dict)  # None until an attempt has failed


class DeliveryTracker:
    """Tracks critical alerts that could not be delivered to any route. This class is thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._deliveries: dict[str, _Delivery] = {}  # keyed by alert key
        self._unsent_alerts: dict[str, UnsentAlert] = {}
        self._ended_keys: set[str] = set()

    def list_unsent(self, *, ongoing: bool = False) -> tuple[UnsentAlert, ...]:
        """Return the critical alerts that were not delivered to any route.

        Args:
            ongoing: Whether to include only alerts for incidents that are still open.
        """
        with self._lock:
            return tuple(a for key, a in self._unsent_alerts.items() if not ongoing or key not in self._ended_keys)

    def end_incident(self, key: str) -> None:
        with self._lock:
            if key in self._unsent_alerts:
                self._ended_keys.add(key)

    def add_route(self, alert: Alert, route: str) -> None:
        """Record that an alert was queued for a route."""
        if _needs_tracking(alert):
            with self._lock:
                delivery = self._deliveries.setdefault(alert.key, _Delivery(alert.title))
                delivery.errors_by_route.setdefault(route, None)
                while len(self._deliveries) > MAX_ALERTS:
                    del self._deliveries[next(iter(self._deliveries))]

    def report_unrouted(self, alert: Alert, reason: str) -> None:
        with self._lock:
            if _needs_tracking(alert) and alert.key not in self._deliveries:
                self._unsent_alerts.setdefault(alert.key, UnsentAlert(alert.title, reason, time.time()))

    def record_success(self, alert: Alert) -> None:
        """Record that an alert was delivered. One successful delivery is enough, even if other routes fail."""
        with self._lock:
            self._deliveries.pop(alert.key, None)
            self._unsent_alerts.pop(alert.key, None)

    def record_failure(self, route: str, error: str) -> None:
        """Record a delivery error for every tracked alert that is queued for the route.

        A route delivers its alerts in order, so one failure also blocks all later alerts.
        """
        with self._lock:
            for key, delivery in self._deliveries.items():
                if route in delivery.errors_by_route:
                    delivery.errors_by_route[route] = error
                has_failed_everywhere = all(delivery.errors_by_route.values())
                if has_failed_everywhere:
                    self._add_unsent(key, delivery)

    def _add_unsent(self, key: str, delivery: _Delivery) -> None:
        failures = clean_line("; ".join(f"{name}: {error}" for name, error in delivery.errors_by_route.items()), 300)
        before = self._unsent_alerts.get(key)
        self._unsent_alerts[key] = UnsentAlert(
            delivery.title, failures, before.at if before is not None else time.time()
        )


def _needs_tracking(alert: Alert) -> bool:
    return alert.severity == "critical" and alert.phase is not Phase.OVER


def _replaces(alert: Alert, waiting: Alert) -> bool:
    """Return whether an alert makes an earlier one with the same key obsolete."""
    return alert.has_end and (waiting.phase is Phase.CHANGED or _needs_tracking(alert))


class RouteQueue:
    """Delivers the queued alerts for one route in order, retrying with exponential backoff.

    Alerts that are subject to the rate limit stay queued until the route has capacity. Alerts about other
    incidents pass them.

    Args:
        send: Blocking function that delivers one alert. It raises DeliveryError on failure.
        tracker: Receives the result of each attempt.
    """

    def __init__(self, route: AlertRoute, outbox: Outbox, send: SendFunction, tracker: DeliveryTracker) -> None:
        self._route = route
        self._outbox = outbox
        self._send = send
        self._tracker = tracker
        self._backoff_s = 0.0
        self._next_attempt_at = 0.0  # Unix seconds
        self._send_lock = asyncio.Lock()
        self._sent_at = deque[float]()  # Unix times of the deliveries that count toward the rate limit
        self.error = ""  # the last error, or empty if the route is working

    async def run(self) -> None:
        """Deliver alerts until canceled."""
        while True:
            await self.deliver_due()
            await asyncio.sleep(CHECK_PERIOD_S)

    async def deliver_due(self) -> None:
        """Deliver pending alerts, oldest first, stopping at the first retryable failure."""
        async with self._send_lock:
            lock = await asyncio.to_thread(self._outbox.lock_route, self._route.name)
            if lock is None:
                return
            try:
                waiting_by_key = defaultdict[str, list[QueuedAlert]](list)
                for queued_alert in await asyncio.to_thread(self._outbox.list_alerts, self._route.name):
                    waiting = waiting_by_key[queued_alert.alert.key]
                    while waiting and _replaces(queued_alert.alert, waiting[-1].alert):
                        await asyncio.to_thread(self._outbox.remove_alert, waiting.pop())
                    must_follow = bool(waiting) and queued_alert.alert.has_end
                    if must_follow or (queued_alert.is_limited and self._has_reached_limit()):
                        waiting.append(queued_alert)
                        continue
                    if time.time() < self._next_attempt_at or not await self._try_delivery(queued_alert):
                        return
            finally:
                lock.close()

    def _has_reached_limit(self) -> bool:
        while self._sent_at and self._sent_at[0] < time.time() - HOUR_S:
            self._sent_at.popleft()
        return len(self._sent_at) >= self._route.per_hour

    async def _try_delivery(self, queued_alert: QueuedAlert) -> bool:
        """Try to deliver one alert, and return whether it has left the queue: delivered, or rejected permanently."""
        try:
            await asyncio.to_thread(self._send_alert, queued_alert.alert)
        except (DeliveryError, RouteError) as error:
            self._record_failure(error)
            is_permanent = isinstance(error, DeliveryError) and error.final
            if is_permanent:
                await asyncio.to_thread(self._outbox.remove_alert, queued_alert)
            return is_permanent
        if queued_alert.is_limited:
            self._sent_at.append(time.time())
        self._record_success(queued_alert.alert)
        await asyncio.to_thread(self._outbox.remove_alert, queued_alert)
        return True

    def _record_success(self, alert: Alert) -> None:
        self._backoff_s = 0.0
        self.error = ""
        self._tracker.record_success(alert)

    def _record_failure(self, error: DeliveryError | RouteError) -> None:
        requested_wait_s = error.wait_s if isinstance(error, DeliveryError) else 0.0
        self._backoff_s = min(MAX_PAUSE_S, max(MIN_PAUSE_S, self._backoff_s * 2))
        self._next_attempt_at = time.time() + max(requested_wait_s, self._backoff_s)
        if self.error != str(error):
            LOG.warning("failed to deliver alerts to %s: %s", self._route.name, error)
        self.error = str(error)
        self._tracker.record_failure(self._route.name, self.error)

    def _send_alert(self, alert: Alert) -> None:
        self._send(resolve_address(self._route), alert)


class _RouteState(Struct):
    route: AlertRoute
    queue: RouteQueue


class AlertRouter:
    """Dispatches alerts to the configured routes.

    Start `run` as a background task, and then submit alerts with `queue_alert`. Both `queue_alert` and
    `queue_for_route` block on disk writes, so call them from a worker thread.

    Args:
        register: Record of which routes were notified about each incident.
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
        self._route_states = {r.name: _RouteState(r, RouteQueue(r, outbox, send, self.tracker)) for r in routes}
        self._lock = threading.RLock()

    @property
    def errors_by_route(self) -> dict[str, str]:
        """The last error for each route, or an empty string if the route is working."""
        return {name: route_state.queue.error for name, route_state in self._route_states.items()}

    def queue_alert(self, alert: Alert) -> None:
        """Queue an alert for every matching route.

        A closing alert goes to all routes that were notified about the incident.
        """
        with self._lock:
            if alert.phase is Phase.OVER:
                self.tracker.end_incident(alert.key)
                for name in self._register.end_incident(alert.key):
                    self.queue_for_route(name, alert)
                return
            is_routed = False
            skip_reasons = []
            for name, route_state in self._route_states.items():
                if not should_send(route_state.route, alert, datetime.now().astimezone()):
                    skip_reasons.append(f"{name} filters it out")
                elif route_state.route.unacknowledged:
                    is_routed = True  # an escalation route sends it later, unless the ticket is acknowledged in time
                else:
                    is_routed = True
                    self.queue_for_route(name, alert, is_limited=alert.severity != "critical")
            if not is_routed:
                self.tracker.report_unrouted(alert, "; ".join(skip_reasons) or "no route is defined")

    def queue_for_route(self, name: str, alert: Alert, *, is_limited: bool = False) -> None:
        """Queue an alert for one route, bypassing its filters.

        Args:
            is_limited: Whether the alert is subject to the route's rate limit.
        """
        if name not in self._route_states:
            return  # the route was removed from the settings after a previous watch used it
        with self._lock:
            if alert.phase is not Phase.OVER and alert.has_end and alert.source == INCIDENT_SOURCE:
                self._register.record_delivery(alert.key, name)
            self.tracker.add_route(alert, name)
            self.outbox.add_alert(name, alert, is_limited=is_limited)

    async def run(self) -> None:
        """Deliver alerts until canceled. Routes run concurrently, so a slow route does not delay the others."""
        async with asyncio.TaskGroup() as group:
            for route_state in self._route_states.values():
                group.create_task(route_state.queue.run())

    async def deliver_due(self) -> None:
        """Make one attempt to deliver all pending alerts."""
        await asyncio.gather(*(route_state.queue.deliver_due() for route_state in self._route_states.values()))
