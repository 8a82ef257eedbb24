"""Checks whether the configured external services respond, using one small request each.

The requests run in parallel with a timeout, and send no data. The time of each state change is stored in the data
directory, so it persists across sessions.
"""

import asyncio
import json
import os
import socket
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from urllib.parse import urlsplit

from msgspec import Struct
lazy import apprise

from console.model.session.listed_rows import ServiceState, ServiceStatus
from console.session.diagnosis.model_gate import ModelGate
from console.settings import Settings
from console.util.data_folder import refuse_link
from console.util.http.web_api import ApiError, call_api
from console.util.input import caps, json_text, text_file
from console.util.input.secret_reference import MissingSecretError, resolve_secret
from console.util.input.shapes import read_mapping
from console.util.safe_output import clean_line
from console.util.structs import replace

STATE_FILE = "services.json"
DEADLINE_S = 4.0
PAGERDUTY_URL = "https://events.pagerduty.com/"
SLACK_URL = "https://slack.com/api/api.test"
_SMTP_PORT = 25
_SETUP_HINTS = {
    **dict.fromkeys(("Discord", "PagerDuty", "Slack", "e-mail"), "add a route under [[alerts]]"),
    "GitHub": "set repository under [github]",
    "Anthropic": "export ANTHROPIC_API_KEY, and set model under [diagnose]",
    "local model": "see docs/reference/advisor.md",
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
        statuses = await asyncio.gather(*(asyncio.to_thread(_check_service, each) for each in services))
        return await asyncio.to_thread(self._add_times, statuses)

    def _list_services(self) -> list[_CheckedService]:
        settings = self._settings
        services = settings.services
        routes = self._resolve_routes()
        uses_discord = settings.discord.application or _has_route(routes, "discord:", "https://discord.com/")
        uses_slack = settings.slack.secret or _has_route(routes, "slack:", "https://hooks.slack.com/")
        uses_github = settings.github.repository or settings.github.secret
        gate = ModelGate(settings, self._home, self._environ)
        model = gate.model
        model_service = "local model" if model.is_local else "Anthropic"
        vault = services.vault or self._environ.get("VAULT_ADDR", "")
        return [
            self._build_local_service("Prometheus", services.prometheus, 9090, "/-/ready"),
            self._build_local_service("Grafana", services.grafana, 3000, "/api/health"),
            self._build_local_service("Loki", services.loki, 3100, "/ready"),
            self._build_local_service("Traefik", services.traefik, 8080, "/ping"),
            self._build_local_service("Vault", vault, 8200, "/v1/sys/health"),
            _build_optional_service("Discord", f"{settings.discord.api}/gateway", is_used=bool(uses_discord)),
            _CheckedService("PagerDuty", _find_pagerduty_url(routes)),
            _build_optional_service("Slack", SLACK_URL, is_used=bool(uses_slack)),
            _CheckedService("e-mail", _find_mail_server(routes)),
            _build_optional_service("GitHub", f"{settings.github.api}/", is_used=bool(uses_github)),
            _build_optional_service(model_service, model.base_url, is_used=not gate.refusal),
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

    def _add_times(self, statuses: Sequence[ServiceStatus]) -> tuple[ServiceStatus, ...]:
        """Add how long each configured service has been in its state, and save the states for the next check."""
        path = self._home / STATE_FILE
        now = time.time()
        stored_states = _read_state(path)

        dated_statuses = []
        for status in statuses:
            if status.standing is ServiceState.ABSENT:
                dated_statuses.append(status)
                continue
            stored = read_mapping(stored_states.get(status.name))
            since = stored.get("since")
            if stored.get("standing") != status.standing.value or not isinstance(since, (int, float)):
                since = now
            dated_statuses.append(replace(status, since_wall=since, for_s=max(0.0, now - since)))

        states = {each.name: {"standing": each.standing.value, "since": each.since_wall} for each in dated_statuses}
        _write_state(path, json.dumps(states))
        return tuple(dated_statuses)


def _read_state(path: Path) -> Mapping[str, object]:
    """Return the saved service states by name, or nothing if they cannot be read."""
    try:
        return read_mapping(json_text.decode_json(text_file.read_file(path, caps.SETTINGS_FILE), caps.SETTINGS_FILE))
    except OSError, ValueError:
        return {}


def _write_state(path: Path, text: str) -> None:
    """Save the service states, ignoring write errors so that the check still succeeds."""
    temporary = path.with_suffix(f".{os.getpid()}")
    try:
        refuse_link(temporary).write_text(text, encoding="utf-8")
        temporary.replace(path)
    except OSError:
        return


def _build_optional_service(name: str, address: str, *, is_used: bool) -> _CheckedService:
    return _CheckedService(name, address if is_used else "")


def _has_route(routes: Sequence[str], *prefixes: str) -> bool:
    return any(route.startswith(prefixes) for route in routes)


def _find_pagerduty_url(routes: Sequence[str]) -> str:
    """Return the URL of the first `pagerduty:KEY[@URL]` route, or an empty string."""
    for route in routes:
        if route.startswith("pagerduty:") and not route.startswith("pagerduty://"):
            return route.partition("@")[2] or PAGERDUTY_URL
    return ""


def _find_mail_server(routes: Sequence[str]) -> str:
    """Return the mail server of the first e-mail route, as apprise would choose it, or an empty string."""
    mail_routes = [route for route in routes if route.startswith(("mailto:", "mailtos:"))]
    if not mail_routes:
        return ""

    service = apprise.Apprise.instantiate(mail_routes[0], suppress_exceptions=True)
    host = getattr(service, "smtp_host", "")
    port = getattr(service, "port", None)
    return f"smtp://{host}:{port or _SMTP_PORT}" if host else ""


def _check_service(service: _CheckedService) -> ServiceStatus:
    if not service.address:
        return _build_absent_status(service.name)
    if service.address.startswith("smtp:"):
        problem = _check_smtp(service.address)
    else:
        problem = _check_http(service.address, strict=service.guessed)

    host = clean_line(urlsplit(service.address).netloc.rpartition("@")[2], 80)  # without credentials
    if not problem:
        return ServiceStatus(service.name, ServiceState.UP, detail=host)
    if service.guessed:
        return _build_absent_status(service.name)
    return ServiceStatus(service.name, ServiceState.DOWN, detail=f"{host}: {problem}")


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
        is_responding = 300 <= error.status < 500
        if strict or not is_responding:
            return clean_line(error, 120)
    return ""


def _check_smtp(address: str) -> str:
    url_parts = urlsplit(address)
    try:
        with socket.create_connection((url_parts.hostname or "", url_parts.port or _SMTP_PORT), DEADLINE_S):
            return ""
    except OSError as error:
        return clean_line(error.strerror or type(error).__name__, 120)
