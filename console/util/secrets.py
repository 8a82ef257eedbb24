"""The registry of secrets known to this process, and their redaction from text and data."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import Any
from urllib.parse import quote, unquote

SQL_PASSWORD_VARIABLE = "CHAOS_CONSOLE_SQL_PASSWORD"  # noqa: S105 - only its name
MIN_SECRET_LENGTH = 4  # characters; replacing a shorter value would damage every text
_KNOWN_SECRETS: set[str] = set()
_CACHE_CLEARERS: list[Callable[[], None]] = []
_SINGLE_WORD = re.compile(r"[\w.-]+")


def register_secret(*values: str) -> None:
    """Redact these values in everything this process writes: for example passwords in URLs, and secrets of a file.

    Each value is recognised as it is, quoted for a URL and escaped for JSON."""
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
    """Register the password in a URL, or a user without a password unless it is an SSH account. Return the URL."""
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
    """Register the secrets in environment variables: API keys, TiDB's password, and credentials in addresses."""
    register_secret(
        *(os.environ.get(name, "") for name in ("ANTHROPIC_API_KEY", "ANTHROPIC_AUTH_TOKEN", SQL_PASSWORD_VARIABLE))
    )
    register_credentials(os.environ.get("ANTHROPIC_BASE_URL", ""))
    register_credentials(os.environ.get("DOCKER_HOST", ""))


def redact_known_secrets(text: str, *, words: bool | None = None) -> str:
    """Return the text without the values registered by `register_secret`.

    A secret of digits is left in longer numbers and in numbers that are values of JSON fields.

    Args:
        words: Redact only secrets of one word (True) or others (False).
    """
    if _KNOWN_SECRETS:  # longest first: one may contain another
        for value in sorted(_KNOWN_SECRETS, key=len, reverse=True):
            if value in text and words in (None, _SINGLE_WORD.fullmatch(value) is not None):
                pattern = re.escape(value) if not value.isdecimal() else rf'(?<![\d.])(?<!":)(?<!": ){value}(?![\d.])'
                text = re.sub(pattern, "[redacted]", text)
    return text


def redact_known_secrets_in(data: Any) -> Any:
    """Redact the known secrets in every text of a structure.

    Data is redacted before it is encoded as JSON, because a secret of digits would otherwise remove numbers from it.
    """
    if not _KNOWN_SECRETS:
        return data
    if isinstance(data, str):
        return redact_known_secrets(data)
    if isinstance(data, Mapping):
        return {redact_known_secrets_in(k): redact_known_secrets_in(v) for k, v in data.items()}
    return [redact_known_secrets_in(v) for v in data] if isinstance(data, (list, tuple)) else data


def redact_secrets(text: str) -> str:
    """Return the text with `[redacted]` in place of everything that looks like a secret, and of all known secrets.

    The number of lines stays the same.
    """
    return _redact_cached(text) if len(text) < MAX_CACHED_LENGTH else _redact_cached.__wrapped__(text)


MAX_CACHED_LENGTH = 200  # characters; names, addresses and states are repeated often, so their results are cached


@lru_cache(maxsize=8192)
def _redact_cached(text: str) -> str:
    from .redaction import redact_shapes  # imported late: compiling its patterns takes some milliseconds

    # Secrets with spaces are redacted first, while they are whole; words last, because a password of `secret` would
    # otherwise remove the names by which other secrets are recognised.
    return redact_known_secrets(redact_shapes(redact_known_secrets(text, words=False)), words=True)
