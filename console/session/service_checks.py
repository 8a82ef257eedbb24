"""Checks whether the configured external services respond, using one small request each.

The requests run in parallel with a timeout, and send no data. The time of each state change is stored in the data
directory, so it persists across sessions.
"""

from __future__ import annotations

import asyncio
import json
import os
import socket
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from urllib.parse import urlsplit

from msgspec import Struct

from console.boundary import caps, json_text, text_file
from console.boundary.secret_reference import MissingSecretError, resolve_secret
from console.boundary.shapes import read_mapping
from console.boundary.web_api import ApiError, call_api
from console.diagnose.llm.model_client import build_model_settings
from console.model.listed_rows import ServiceState, ServiceStatus
from console.settings import Settings
from console.util.data_folder import refuse_link
from console.util.safe_output import clean_line
from console.util.structs import replace

STATE_FILE = "services.json"
DEADLINE_S = 4.0
PAGERDUTY_URL = "https://events.pagerduty.com/"
SLACK_URL = "https://slack.com/api/api.test"
_SETUP_HINTS = {
    **dict.fromkeys(("Discord", "PagerDuty", "Slack", "e-mail"), "add a route under [[alerts]]"),
    "GitHub": "set repository under [github]",
    "Anthropic": "export ANTHROPIC_API_KEY",
    "local model": "see docs/advisor.md",
}


class _CheckedService(Struct, frozen=True):
    name: str
    address: str  # an HTTP URL, or `smtp://HOST:PORT`; empty if not configured
    # True if the address is the Compose profile's default rather than a setting. If it does not respond, the service
    # counts as not configured.
    guessed: bool = False


class ServiceChecks:
    """Checks the external services in the settings.

    Args:
        home: The data directory.
    """

    def __init__(self, settings: Settings, home: Path, environ: Mapping[str, str] = os.environ) -> None:
        self._settings = settings
        self._home = home
        self._environ = environ

    async def check_all(self) -> tuple[ServiceStatus, ...]:
        """Return the state of every service, in a fixed order."""
        services = await asyncio.to_thread(self._list_services)
        statuses = await asyncio.gather(*(asyncio.to_thread(_check_service, a) for a in services))
        return await asyncio.to_thread(self._add_times, statuses)

    def _list_services(self) -> list[_CheckedService]:
        s = self._settings
        environ = self._environ
        routes = self._resolve_routes()
        discord = s.discord.application or any(r.startswith(("discord:", "https://discord.com/")) for r in routes)
        slack = s.slack.secret or any(r.startswith(("slack:", "https://hooks.slack.com/")) for r in routes)
        model = build_model_settings(s.diagnose, environ)
        vault = environ.get("VAULT_ADDR", "")
        return [
            self._build_local_service("Prometheus", s.services.prometheus, 9090, "/-/ready"),
            self._build_local_service("Grafana", s.services.grafana, 3000, "/api/health"),
            self._build_local_service("Loki", s.services.loki, 3100, "/ready"),
            self._build_local_service("Traefik", s.services.traefik, 8080, "/ping"),
            self._build_local_service("Vault", s.services.vault or vault, 8200, "/v1/sys/health"),
            _CheckedService("Discord", f"{s.discord.api}/gateway" if discord else ""),
            _CheckedService(
                "PagerDuty", next((r.partition("@")[2] or PAGERDUTY_URL for r in routes if _is_pagerduty(r)), "")
            ),
            _CheckedService("Slack", SLACK_URL if slack else ""),
            _CheckedService(
                "e-mail", next((_find_mail_server(r) for r in routes if r.startswith(("mailto:", "mailtos:"))), "")
            ),
            _CheckedService("GitHub", f"{s.github.api}/" if s.github.repository or s.github.secret else ""),
            _CheckedService(
                "local model" if model.is_local else "Anthropic", model.base_url if model.is_available else ""
            ),
        ]

    def _build_local_service(self, name: str, configured: str, port: int, path: str) -> _CheckedService:
        if configured:
            return _CheckedService(name, configured.rstrip("/") + path)
        return _CheckedService(name, f"http://127.0.0.1:{port}{path}", guessed=True)

    def _resolve_routes(self) -> list[str]:
        """Return the targets of the alert routes, without those whose secret is missing."""
        routes = []
        for route in self._settings.alerts:
            try:
                routes.append(resolve_secret(route.to, self._environ))
            except MissingSecretError:
                continue
        return routes

    def _add_times(self, found: Sequence[ServiceStatus]) -> tuple[ServiceStatus, ...]:
        path = self._home / STATE_FILE
        now = time.time()
        try:
            before = read_mapping(
                json_text.decode_json(text_file.read_file(path, caps.SETTINGS_FILE), caps.SETTINGS_FILE)
            )
        except (OSError, ValueError):
            before = {}
        dated_statuses = []
        for service in found:
            old = read_mapping(before.get(service.name))
            since = old.get("since") if old.get("standing") == service.standing.value else now
            since = since if isinstance(since, (int, float)) else now
            is_configured = service.standing is not ServiceState.ABSENT
            dated_statuses.append(
                replace(service, since_wall=since, for_s=max(0.0, now - since)) if is_configured else service
            )
        stored_states = {s.name: {"standing": s.standing.value, "since": s.since_wall} for s in dated_statuses}
        _write_state(path, json.dumps(stored_states))
        return tuple(dated_statuses)


def _write_state(path: Path, text: str) -> None:
    """Save the service states, ignoring write errors so that the check still succeeds."""
    temporary = path.with_suffix(f".{os.getpid()}")
    try:
        refuse_link(temporary).write_text(text, encoding="utf-8")
        temporary.replace(path)
    except OSError:
        return


def _is_pagerduty(route: str) -> bool:
    return route.startswith("pagerduty:") and not route.startswith("pagerduty://")


def _find_mail_server(route: str) -> str:
    """Return the mail server of a route, as apprise would choose it."""
    import apprise

    service = apprise.Apprise.instantiate(route, suppress_exceptions=True)
    host = getattr(service, "smtp_host", "")
    port = getattr(service, "port", None)
    return f"smtp://{host}:{port or 25}" if host else ""


def _check_service(asked: _CheckedService) -> ServiceStatus:
    if not asked.address:
        return _build_absent_status(asked.name)
    problem = (
        _check_smtp(asked.address) if asked.address.startswith("smtp:") else _check_http(asked.address, asked.guessed)
    )
    host = clean_line(urlsplit(asked.address).netloc.rpartition("@")[2], 80)
    if problem and asked.guessed:
        return _build_absent_status(asked.name)
    return ServiceStatus(
        asked.name,
        ServiceState.DOWN if problem else ServiceState.UP,
        detail=f"{host}: {problem}" if problem else host,
    )


def _build_absent_status(name: str) -> ServiceStatus:
    hint = _SETUP_HINTS.get(name, f"set {name.lower()} under [services]")
    return ServiceStatus(name, ServiceState.ABSENT, detail=hint)


def _check_http(url: str, strict: bool) -> str:
    """Return an error message, or an empty string if the service responds. An authentication error is a response.

    Args:
        strict: Treat 3xx and 4xx responses as errors, because another program may be using the port.
    """
    try:
        call_api("GET", url, deadline_s=DEADLINE_S)
    except ApiError as error:
        return "" if 300 <= error.status < 500 and not strict else clean_line(error, 120)
    return ""


def _check_smtp(address: str) -> str:
    url_parts = urlsplit(address)
    try:
        with socket.create_connection((url_parts.hostname or "", url_parts.port or 25), DEADLINE_S):
            return ""
    except OSError as error:
        return clean_line(error.strerror or type(error).__name__, 120)
