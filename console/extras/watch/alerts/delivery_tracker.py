"""Follows critical alerts until somebody has got them, and finds those that reached nobody."""

from __future__ import annotations

import threading
import time
from dataclasses import dataclass, field

from console.model.text import clean_line
from console.storage.watch_news import UnsentAlert

from .alert import Alert, Phase

MAX_ALERTS = 100  # that are followed


@dataclass(slots=True)
class _Delivery:
    """The routes of one incident's alerts, each with the reason of its last failure; empty before the first attempt."""

    title: str
    reasons: dict[str, str] = field(default_factory=dict)


class DeliveryTracker:
    """The critical incidents of which nobody was told. It may be used from several threads."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._deliveries: dict[str, _Delivery] = {}  # by the alert's key
        self._unsent: dict[str, UnsentAlert] = {}
        self._ended: set[str] = set()

    def list_unsent(self, *, ongoing: bool = False) -> tuple[UnsentAlert, ...]:
        """Return the alerts that nobody got. `ongoing`: only those whose incident has not ended."""
        with self._lock:
            return tuple(a for key, a in self._unsent.items() if not ongoing or key not in self._ended)

    def end_incident(self, key: str) -> None:
        """Note that the incident of these alerts has ended."""
        with self._lock:
            if key in self._unsent:
                self._ended.add(key)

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
                self._unsent.setdefault(alert.key, UnsentAlert(alert.title, reason, time.time()))

    def record_attempt(self, alert: Alert, route: str, reason: str) -> None:
        """Note an attempt of a route. `reason`: of its failure; empty if the alert has arrived. Later alerts wait
        behind one that failed, so they have not arrived either."""
        with self._lock:
            if not reason:  # somebody knows, so the other routes may fail
                self._deliveries.pop(alert.key, None)
                self._unsent.pop(alert.key, None)
                return
            for key, delivery in self._deliveries.items():
                if route in delivery.reasons:
                    delivery.reasons[route] = reason
                if all(delivery.reasons.values()):
                    self._add_unsent(key, delivery)

    def _add_unsent(self, key: str, delivery: _Delivery) -> None:
        failures = clean_line("; ".join(f"{name}: {why}" for name, why in delivery.reasons.items()), 300)
        before = self._unsent.get(key)
        self._unsent[key] = UnsentAlert(delivery.title, failures, before.at if before is not None else time.time())


def _is_followed(alert: Alert) -> bool:
    return alert.severity == "critical" and alert.phase is not Phase.OVER
