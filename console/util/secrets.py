"""The registry of secrets known to this process, and their redaction from text and data.

A secret is redacted wherever it occurs, unless it is also one of the console's own words or part of a name in the
cluster, such as the password `tidb`. Replacing that would corrupt names and keys, and the gaps would reveal it. Such a
secret is redacted only where the text around it marks it as a credential.
"""

import json
import os
import re
from collections.abc import Callable, Mapping
from functools import cache, lru_cache
from pathlib import Path
from typing import Any
from urllib.parse import quote, unquote

lazy from .redaction import redact_shapes

SQL_USER_VARIABLE = "CHAOS_CONSOLE_SQL_USER"
SQL_PASSWORD_VARIABLE = "CHAOS_CONSOLE_SQL_PASSWORD"  # noqa: S105 - a variable name, not a password
MIN_SECRET_LENGTH = 4  # characters; redacting shorter values would corrupt unrelated text
_KNOWN_SECRETS: set[str] = set()
_NAME_SECRETS: set[str] = set()  # The known secrets that are part of a name.
_CACHE_CLEARERS: list[Callable[[], None]] = []
_SINGLE_WORD = re.compile(r"[\w.-]+")
_NAME = re.compile(r"[\w.-]+(?::\d+)?")  # with an optional port
_MAY_BE_OWN_WORD = re.compile(r"[\w .:/-]{1,32}")
_OWN_FILE_SUFFIXES = (".py", ".toml", ".yaml")
# The text before a credential: `password=`, `--password `, `-p`, `IDENTIFIED BY '`, or the `user:` of `user:word@host`.
_CREDENTIAL_PREFIX = (
    r"""(?i:(?:pass(?:word|wd)?|pwd|secret|token)\\?["']? ?[=:] ?|--pass(?:word)? |identified by )\\?["']?"""
    r"""|(?<![\w-])-p["']?|\w:(?=[^\s@]*@)"""
)


def register_secret(*values: str) -> None:
    """Register values, such as passwords, to be redacted from everything that this process writes.

    Each value is matched in its literal, URL-encoded and JSON-escaped forms.
    """
    for value in values:
        if len(value) >= MIN_SECRET_LENGTH:
            _KNOWN_SECRETS.update({value, quote(value, safe=""), json.dumps(value)[1:-1]})
    clear_redaction_caches()


def register_names(*names: str) -> None:
    """Register the names of servers, users or databases, which no secret may then be cut out of."""
    found = {secret for secret in _KNOWN_SECRETS for name in names if secret in name and _NAME.fullmatch(name)}
    if not found <= _NAME_SECRETS:
        _NAME_SECRETS.update(found)
        clear_redaction_caches()


@cache
def _is_own_word(secret: str) -> bool:
    """Return whether the console's source contains this text. It is read only once a short secret has occurred."""
    if not _MAY_BE_OWN_WORD.fullmatch(secret):
        return False
    word = secret.lower().encode()
    whole = re.compile(rb"(?<!\d)%b(?!\d)" % word if secret.isdecimal() else re.escape(word))
    files = (path for path in Path(__file__).parents[1].rglob("*") if path.suffix in _OWN_FILE_SUFFIXES)
    try:
        return any(word in text and whole.search(text) for text in (path.read_bytes().lower() for path in files))
    except OSError:  # The installation is being replaced. Redacting too much is the safe side.
        return False


def _redact_value(text: str, secret: str) -> str:
    pattern = re.escape(secret)
    if secret in _NAME_SECRETS or _is_own_word(secret):
        return re.sub(rf"({_CREDENTIAL_PREFIX}){pattern}(?![\w-])", r"\1[redacted]", text)
    if secret.isdecimal():
        pattern = rf'(?<![\d.])(?<!":)(?<!": ){pattern}(?![\d.])'
    return re.sub(pattern, "[redacted]", text)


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
                text = _redact_value(text, value)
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
    # Redact multi-word secrets first, while they are still intact. Redact single words last, because one could
    # otherwise remove a name that identifies another secret.
    return redact_known_secrets(redact_shapes(redact_known_secrets(text, words=False)), words=True)
