"""The registry of secrets known to this process, and their redaction from text and data."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import Any
from urllib.parse import quote, unquote

SQL_USER_VARIABLE = "CHAOS_CONSOLE_SQL_USER"
SQL_PASSWORD_VARIABLE = "CHAOS_CONSOLE_SQL_PASSWORD"  # noqa: S105 - a variable name, not a password
MIN_SECRET_LENGTH = 4  # characters; redacting shorter values would corrupt unrelated text
_KNOWN_SECRETS: set[str] = set()
_CACHE_CLEARERS: list[Callable[[], None]] = []
_SINGLE_WORD = re.compile(r"[\w.-]+")


def register_secret(*values: str) -> None:
    """Register values, such as passwords, to be redacted from everything that this process writes.

    Each value is matched in its literal, URL-encoded and JSON-escaped forms.
    """
    for value in values:
        if len(value) >= MIN_SECRET_LENGTH:
            _KNOWN_SECRETS.update({value, quote(value, safe=""), json.dumps(value)[1:-1]})
    clear_redaction_caches()


def register_redaction_cache(clear: Callable[[], None]) -> None:
    """Call `clear` whenever a secret is registered, because text cached earlier may contain the new secret."""
    _CACHE_CLEARERS.append(clear)


def clear_redaction_caches() -> None:
    """Discard every cached result that depends on the known secrets."""
    _redact_cached.cache_clear()
    for clear in _CACHE_CLEARERS:
        clear()


def register_credentials(url: str) -> str:
    """Register the password in a URL as a secret, and return the URL.

    If there is no password, the user name is registered instead, except in SSH URLs.
    """
    scheme, separator, rest = url.partition("://")
    user, at, _ = (rest if separator else url).rpartition("@")
    if at:
        name, colon, password = user.partition(":")
        if colon:
            secret = password
        elif scheme in ("ssh", "sftp"):
            secret = ""
        else:
            secret = name
        register_secret(unquote(secret), secret)
    return url


def register_environment_secrets() -> None:
    """Register the secrets in environment variables: API keys, the TiDB password, and credentials in URLs."""
    register_secret(
        *(os.environ.get(name, "") for name in ("ANTHROPIC_API_KEY", "ANTHROPIC_AUTH_TOKEN", SQL_PASSWORD_VARIABLE))
    )
    register_credentials(os.environ.get("ANTHROPIC_BASE_URL", ""))
    register_credentials(os.environ.get("DOCKER_HOST", ""))


def redact_known_secrets(text: str, *, words: bool | None = None) -> str:
    """Redact the values registered with `register_secret`.

    A numeric secret is not redacted inside a longer number or where it is the numeric value of a JSON field.

    Args:
        words: True to redact only single-word secrets, False to redact only the others, or None to redact all.
    """
    if _KNOWN_SECRETS:  # longest first, because one secret may contain another
        for value in sorted(_KNOWN_SECRETS, key=len, reverse=True):
            if value in text and words in (None, _SINGLE_WORD.fullmatch(value) is not None):
                pattern = re.escape(value) if not value.isdecimal() else rf'(?<![\d.])(?<!":)(?<!": ){value}(?![\d.])'
                text = re.sub(pattern, "[redacted]", text)
    return text


def redact_known_secrets_in(data: Any) -> Any:
    """Redact known secrets in every string of a data structure.

    Call this before encoding the data as JSON. Otherwise a numeric secret could replace numbers in the encoded text.
    """
    if not _KNOWN_SECRETS:
        return data
    if isinstance(data, str):
        return redact_known_secrets(data)
    if isinstance(data, Mapping):
        return {redact_known_secrets_in(k): redact_known_secrets_in(v) for k, v in data.items()}
    if isinstance(data, (list, tuple)):
        return [redact_known_secrets_in(item) for item in data]
    return data


def redact_secrets(text: str) -> str:
    """Replace all known secrets, and everything that looks like a secret, with `[redacted]`.

    The number of lines is preserved.
    """
    return _redact_cached(text) if len(text) < MAX_CACHED_LENGTH else _redact_cached.__wrapped__(text)


MAX_CACHED_LENGTH = 200  # characters; short strings such as names, addresses and states repeat often


@lru_cache(maxsize=8192)
def _redact_cached(text: str) -> str:
    from .redaction import redact_shapes  # lazy import: compiling its patterns takes several milliseconds

    # Redact multi-word secrets first, while they are still intact. Redact single words last, because a password such as
    # `secret` would otherwise remove the names that identify other secrets.
    return redact_known_secrets(redact_shapes(redact_known_secrets(text, words=False)), words=True)
