"""Checks the console's config file for plaintext secrets, relaxed safety limits and unencrypted connections."""

import re
from collections.abc import Iterator, Mapping
from typing import Any

from console.settings import Settings
from console.util.input.toml_text import convert_tables
from console.util.secret_names import is_secret_name

from . import CRITICAL, NOTE, UNREAD, WARNING, Weakness

CHECKED_POINTS = "plaintext secrets, blast radius, missing abort conditions, an unencrypted model URL, TLS"
_REFERENCE_PREFIXES = ("env:", "secret:", "file:")
_REMOTE_HTTP = re.compile(r"http://(?>[^/@]*+@)?+(?!(127\.0\.0\.1|localhost|\[::1\])(:\d+)?(/|$))", re.IGNORECASE)
_ROUTE_WITH_KEY = re.compile(r"^(pagerduty|discord|slack|tgram|mailtos?|msteams)[:/]", re.IGNORECASE)


def find_weaknesses(data: Mapping[str, Any]) -> list[Weakness]:
    """Return the issues in a decoded config file."""
    return [*_check_secrets(data), *_check_safety(data), *_check_connections(data), *_check_form(data)]


def _check_form(data: Mapping[str, Any]) -> Iterator[Weakness]:
    try:
        convert_tables(dict(data), Settings)
    except (ValueError, TypeError) as error:  # YAML allows non-string keys
        yield Weakness(UNREAD, "the settings", str(error).rstrip("."))


def _read_table(data: Mapping[str, Any], name: str) -> Mapping[str, Any]:
    table = data.get(name)
    return table if isinstance(table, Mapping) else {}


def _check_secrets(data: Mapping[str, Any]) -> Iterator[Weakness]:
    remedy = "Use `env:NAME`."
    for name, value in _read_table(_read_table(data, "diagnose"), "headers").items():
        if not str(value).startswith(_REFERENCE_PREFIXES) and is_secret_name(str(name)):
            yield Weakness(CRITICAL, f"diagnose.headers.{name}", "plaintext secret in the file", remedy)
    routes = data.get("alerts")
    if isinstance(routes, list):
        for route in routes:
            to = str(route.get("to") if isinstance(route, Mapping) else "")
            if _ROUTE_WITH_KEY.match(to):
                yield Weakness(CRITICAL, "alerts.to", f"the {to.partition(':')[0]} key is stored in plaintext", remedy)


def _check_safety(data: Mapping[str, Any]) -> Iterator[Weakness]:
    safety = _read_table(data, "safety")
    limit = safety.get("limit", 1)
    if isinstance(limit, int) and limit > 1:
        yield Weakness(
            WARNING,
            "safety.limit",
            f"allows concurrent faults on {limit} targets",
            "One target is enough for most tests.",
        )
    if safety.get("abort_if") == []:
        yield Weakness(
            WARNING, "safety.abort_if", "no condition reverts a fault automatically", 'Keep at least `"stale > 20s"`.'
        )


def _check_connections(data: Mapping[str, Any]) -> Iterator[Weakness]:
    if _REMOTE_HTTP.match(str(_read_table(data, "diagnose").get("base_url") or "")):
        yield Weakness(CRITICAL, "diagnose.base_url", "all evidence and any key are sent unencrypted", "Use https.")
    if not _read_table(data, "tls"):
        yield Weakness(
            NOTE, "tls", "the connections to PD and the stores are not encrypted", "Use TLS on a shared network."
        )
