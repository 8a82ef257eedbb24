"""The alert routes of the settings: which alerts each one wants, and how its secret address is resolved."""

from __future__ import annotations

import fnmatch
from collections.abc import Mapping
from datetime import datetime, time

from console.boundary.secret_reference import NoSecret, resolve_secret
from console.model.diagnosis import SEVERITIES
from console.settings import AlertRoute

from .alert import Alert


class BadRoute(ValueError):
    """A route cannot be used; the message names it and gives the reason."""


def should_send(route: AlertRoute, alert: Alert, now: datetime) -> bool:
    """Return whether to send an alert to a route. In quiet hours only critical alerts are. The end of a reported
    incident is always sent, without this check."""
    if alert.source not in route.sources:
        return False
    if SEVERITIES.index(alert.severity) < SEVERITIES.index(route.severity):
        return False
    if route.components and not any(fnmatch.fnmatch(alert.component, p) for p in route.components):
        return False
    if route.kinds and alert.fault not in route.kinds:
        return False
    return alert.severity == "critical" or not is_quiet(route, now)


def is_quiet(route: AlertRoute, now: datetime) -> bool:
    """Return whether the time is in the route's quiet hours (`22:00-07:00`, local time)."""
    if not route.quiet:
        return False
    begin, end = parse_quiet_hours(route)
    at = now.time()
    return begin <= at < end if begin <= end else at >= begin or at < end


def parse_quiet_hours(route: AlertRoute) -> tuple[time, time]:
    """Return the start and end of the quiet hours. Raises BadRoute."""
    try:
        begin, end = (time.fromisoformat(part.strip()) for part in route.quiet.split("-"))
    except ValueError as error:
        raise BadRoute(f"route {route.name!r}: quiet = {route.quiet!r} is not a period such as 22:00-07:00") from error
    return begin, end


def resolve_address(route: AlertRoute, environ: Mapping[str, str] | None = None) -> str:
    """Return the route's address. The settings may contain a reference to it instead (`secret_reference.py`). It
    blocks. Raises BadRoute."""
    try:
        return resolve_secret(route.to, environ)
    except NoSecret as error:
        raise BadRoute(f"route {route.name!r}: {error}") from error
