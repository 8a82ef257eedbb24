"""Stores alerts on disk until they are delivered, so that they survive network failures and restarts.

All operations are blocking.
"""

import contextlib
import fcntl
import hashlib
import json
import logging
import os
import threading
import time
from collections.abc import Sequence
from pathlib import Path
from typing import IO

import msgspec
from msgspec import Struct, to_builtins

from .alert import Alert

LOG = logging.getLogger(__name__)
MAX_ALERTS = 500  # beyond this, the oldest alerts are dropped, and critical ones last
MAX_AGE_S = 6 * 3600.0  # undelivered alerts expire after this time
MAX_CRITICAL_AGE_S = 7 * 86400.0  # applies to all alerts of an incident with an undelivered critical one
OUTBOX_FOLDER = "outbox"


class QueuedAlert(Struct, frozen=True):
    """An alert queued for one route. `path` is None if it could not be saved and exists only in memory."""

    path: Path | None
    route: str
    alert: Alert
    is_limited: bool = False  # it waits while the route is at its rate limit


class Outbox:
    """A thread-safe, on-disk queue of undelivered alerts.

    Args:
        home: The data directory.
    """

    def __init__(self, home: Path) -> None:
        self._folder = home / OUTBOX_FOLDER
        self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._lock = threading.Lock()
        self._count = 0
        self._unwritten: list[QueuedAlert] = []

    def add_alert(self, route: str, alert: Alert, *, is_limited: bool = False) -> None:
        """Queue an alert. If it cannot be written to disk, it is kept in memory."""
        with self._lock:
            self._count += 1
            name = f"{time.time():017.6f}-{os.getpid()}-{self._count}.json"
            try:
                self._write_file(name, {"route": route, "alert": to_builtins(alert), "is_limited": is_limited})
            except OSError as error:
                LOG.warning("failed to write an alert to disk; keeping it in memory: %s", error)
                self._unwritten.append(QueuedAlert(None, route, alert, is_limited))
                for excess in _list_excess(self._unwritten):
                    self.remove_alert(excess)

    def _write_file(self, name: str, content: object) -> None:
        temporary = self._folder / f".{name}"
        with temporary.open("w", encoding="utf-8") as file:
            json.dump(content, file)
            file.flush()
            os.fsync(file.fileno())
        temporary.replace(self._folder / name)
        if len(self._list_files()) > MAX_ALERTS:
            for excess in _list_excess(self._read_files()):
                self.remove_alert(excess)

    def list_alerts(self, route: str) -> list[QueuedAlert]:
        """List a route's undelivered alerts, oldest first.

        This also deletes unreadable and expired files for all routes.
        """
        return [each for each in (*self._read_files(), *self._unwritten) if each.route == route]

    def _read_files(self) -> list[QueuedAlert]:
        alerts = []
        for path in self._list_files():
            try:
                stored = msgspec.json.decode(path.read_bytes(), type=_StoredAlert)
            except FileNotFoundError:
                continue  # the alert was delivered and removed concurrently
            except OSError, msgspec.DecodeError:
                _remove_file(path)
            else:
                alerts.append(QueuedAlert(path, stored.route, stored.alert, stored.is_limited))

        critical_keys = _list_critical_keys(alerts)
        current = []
        for each in alerts:
            if time.time() - each.alert.at > (MAX_CRITICAL_AGE_S if each.alert.key in critical_keys else MAX_AGE_S):
                self.remove_alert(each)
            else:
                current.append(each)
        return current

    def remove_alert(self, queued_alert: QueuedAlert) -> None:
        """Remove an alert that was delivered or failed permanently."""
        if queued_alert.path is None:
            with contextlib.suppress(ValueError):  # A full outbox dropped it during its delivery.
                self._unwritten.remove(queued_alert)
        else:
            _remove_file(queued_alert.path)

    def lock_route(self, route: str) -> IO[str] | None:
        """Acquire the delivery lock for a route.

        Returns:
            A file that holds the lock until it is closed, or None if the lock is unavailable, for example because
                another watch holds it.
        """
        name = hashlib.sha256(route.encode()).hexdigest()[:12]
        try:
            file = (self._folder / f".turn-{name}").open("w")
        except OSError:
            return None
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            file.close()
            return None
        return file

    def _list_files(self) -> list[Path]:
        return sorted(p for p in self._folder.glob("*.json") if not p.name.startswith("."))


def _list_critical_keys(alerts: Sequence[QueuedAlert]) -> set[str]:
    return {each.alert.key for each in alerts if each.alert.severity == "critical"}


def _list_excess(alerts: Sequence[QueuedAlert]) -> list[QueuedAlert]:
    critical_keys = _list_critical_keys(alerts)
    return sorted(alerts, key=lambda each: each.alert.key in critical_keys)[:-MAX_ALERTS]


def _remove_file(path: Path) -> None:
    with contextlib.suppress(OSError):
        path.unlink(missing_ok=True)


class _StoredAlert(msgspec.Struct):
    route: str
    alert: Alert
    is_limited: bool = False
