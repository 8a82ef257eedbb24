"""Records the last alert for each open incident and the routes that received it.

The record is stored on disk so that a restarted watch does not repeat alerts and can close those sent before the
restart.
"""

import hashlib
import json
import logging
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import msgspec
from msgspec import Struct, field, to_builtins

from console.util.data_folder import refuse_link

LOG = logging.getLogger(__name__)
MAX_AGE_S = 7 * 86400.0
MAX_INCIDENTS = 500


class LastAlert(Struct):
    """The most recent alert for an incident."""

    component: str
    severity: str
    fault: str
    at: float  # Unix seconds
    routes: list[str] = field(default_factory=list)  # names of the routes that received the alert


class AlertRegister:
    """A thread-safe record of the most recent alert for each alert key.

    Args:
        home: The data directory, or None to keep the record in memory only.
        lab: The lab that the incidents belong to.
    """

    def __init__(self, home: Path | None = None, lab: str = "") -> None:
        name = hashlib.sha256(lab.encode()).hexdigest()[:12]
        self._path = None if home is None else home / "outbox" / f".told-{name}"
        self._lock = threading.Lock()
        self._last_alerts = self._read_file()

    def __iter__(self) -> Iterator[tuple[str, LastAlert]]:
        with self._lock:
            return iter(list(self._last_alerts.items()))

    def get(self, key: str) -> LastAlert | None:
        """Return the most recent alert for an open incident, or None if there is none."""
        return self._last_alerts.get(key)

    def record_alert(self, key: str, alert: LastAlert) -> None:
        with self._lock:
            earlier_alert = self._last_alerts.pop(key, None)
            alert.routes = earlier_alert.routes if earlier_alert is not None else alert.routes
            self._last_alerts[key] = alert
            while len(self._last_alerts) > MAX_INCIDENTS:
                del self._last_alerts[next(iter(self._last_alerts))]
            self._write_file()

    def record_delivery(self, key: str, route: str) -> None:
        """Record that a route received an alert, so that it also receives the closing alert."""
        with self._lock:
            last_alert = self._last_alerts.setdefault(key, LastAlert("", "", "", time.time()))
            if route not in last_alert.routes:
                last_alert.routes.append(route)
                self._write_file()

    def end_incident(self, key: str) -> list[str]:
        """Remove an incident that has ended, and return the routes to notify."""
        with self._lock:
            last_alert = self._last_alerts.pop(key, None)
            if last_alert is not None:
                self._write_file()
        return last_alert.routes if last_alert is not None else []

    def _read_file(self) -> dict[str, LastAlert]:
        try:
            stored = msgspec.json.decode(self._path.read_bytes() if self._path else b"{}", type=dict[str, LastAlert])
        except OSError, msgspec.DecodeError:
            return {}
        return {k: t for k, t in stored.items() if time.time() - t.at < MAX_AGE_S}

    def _write_file(self) -> None:
        if self._path is None:
            return
        temporary = self._path.with_name(f"{self._path.name}.new")
        try:
            if not self._last_alerts:
                self._path.unlink(missing_ok=True)
                return
            refuse_link(temporary).write_text(
                json.dumps({k: to_builtins(t) for k, t in self._last_alerts.items()}), encoding="utf-8"
            )
            temporary.replace(self._path)
        except OSError as error:
            LOG.warning("failed to save sent alerts: %s", error)
