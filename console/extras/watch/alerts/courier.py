"""Selects the routes for each alert, limits their number per hour, and reports the end of every reported incident."""

from __future__ import annotations

import asyncio
import threading
import time
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime

from console.settings import AlertRoute

from .alert import INCIDENT_SOURCE, Alert, Phase
from .delivery import deliver_alert
from .delivery_tracker import DeliveryTracker
from .outbox import Outbox
from .register import AlertRegister
from .route import should_send
from .route_queue import RouteQueue, SendFunction

HOUR_S = 3600.0


@dataclass(slots=True)
class _RouteState:
    """The state of a route. `sent`: times in Unix seconds; `omitted`: alerts over the limit since the last sent one."""

    route: AlertRoute
    queue: RouteQueue
    sent: deque[float] = field(default_factory=deque)
    omitted: int = 0


class Courier:
    """Queues alerts for routes. `register`: which route was told of which incident. `queue_alert` and `queue_for_route`
    write to disk and so block: call them in a thread."""

    def __init__(
        self,
        routes: Sequence[AlertRoute],
        outbox: Outbox,
        send: SendFunction = deliver_alert,
        register: AlertRegister | None = None,
    ) -> None:
        self._register = register if register is not None else AlertRegister()
        self.outbox, self.tracker = outbox, DeliveryTracker()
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
                    reasons.append(f"{name} does not take it")
                elif way.route.unacknowledged:
                    continue  # it gets the ticket, if nobody acknowledges that in time
                elif _has_reached_limit(way):
                    way.omitted += 1
                    reasons.append(f"{name} has had the {way.route.per_hour} messages of this hour")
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
