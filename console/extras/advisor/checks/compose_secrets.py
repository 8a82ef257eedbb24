"""Find secrets in plain text anywhere in a Compose file: in variables, commands, addresses and inline files."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any

from console.model.redaction import redact_shapes
from console.model.secret_names import is_secret_name

from .compose_values import UNKNOWN_VALUE, interpolate, is_true, read_pairs
from .weakness import CRITICAL, WARNING, Weakness

_REMEDY = "Use Compose's secrets, or a variable of the shell such as `${NAME:?}`."
_PAIR_FIELDS = ("environment", "labels", "args", "annotations", "options", "driver_opts")
_REFERENCE_FIELDS = ("secrets", "credential_spec", "ports", "volumes", "depends_on", "networks", "image", "env_file")
_SWITCH_WORDS = "true|false|yes|no|on|off|none|null|enabled?|disabled?|required|optional|[01]"
_NO_SECRET = rf"(?:{_SWITCH_WORDS}|(?:~|\.{{0,2}})/[\w.-]++(?:/[\w.-]++)++|\.{{1,2}}/[\w.-]++|file:\S++)"
_NO_SECRET_VALUE = re.compile(rf"(?i){_NO_SECRET}|\$\{{?\w++\}}?|\$\(.*\)")
_NO_SECRET_PART = re.compile(
    rf"(?i)(?<=[=\s\"']){_NO_SECRET}(?![^\s\"';])|\$\([^()]*+\)|`[^`]*+`|(?<![^\s=\"'])[\w.-]*+\$VARIABLE[^\s\"']*+"
)
_NO_SECRET_NAME = re.compile(
    r"(?i)initial.cluster.token|(?:^|[_.-])(?:days|hours|minutes|seconds|ms|interval|rounds|port|host|user(?:name)?|region)$"
)
_URL_ACCOUNT = re.compile(r"(?<=://)[^\s/:@]*+(?::([^\s]*?))?@(?![^\s/]*@)")
_DRIVER_ACCOUNT = re.compile(r"(?<![\w.-])[\w.-]++:\$VARIABLE@")
_NO_PASSWORD_NAME = re.compile(r"(?i)ALLOW_(?:EMPTY_(?:ROOT_)?PASSWORD|NONE_AUTHENTICATION)")
MAX_TEXT_LENGTH = 4000  # characters that are searched for addresses at once


def find_secrets(where: str, data: Mapping[str, Any]) -> Iterator[Weakness]:
    """Yield the secrets in the fields of a service, or of another part of the file."""
    for field, value in data.items():
        place = f"{where}.{field}"
        if field in _REFERENCE_FIELDS:
            continue
        if field in _PAIR_FIELDS:
            for name, item in read_pairs(value).items():
                yield from _check_variable(place, name, interpolate(item))
        elif isinstance(value, Mapping):
            yield from find_secrets(place, value)
        elif isinstance(value, list) and any(isinstance(item, Mapping) for item in value):
            yield from find_secrets(place, {str(n): item for n, item in enumerate(value)})
        elif _has_secret(" ".join(map(interpolate, value if isinstance(value, list) else [value]))):
            yield Weakness(CRITICAL, place, "a secret is in the file in plain text", _REMEDY)


def _check_variable(where: str, name: str, value: str) -> Iterator[Weakness]:
    is_named = is_secret_name(name) and not _NO_SECRET_NAME.search(name)
    is_literal = bool(value) and UNKNOWN_VALUE not in value and not _NO_SECRET_VALUE.fullmatch(value)
    if _NO_PASSWORD_NAME.search(name) and is_true(value):
        yield Weakness(WARNING, where, f"{name} lets everybody log in")
    elif (is_named and is_literal) or _has_secret(value):
        yield Weakness(CRITICAL, where, f"the value of {name} is in the file in plain text", _REMEDY)


def _has_secret(text: str) -> bool:
    """Return whether a text has the shape of a secret, apart from variables, switches and the paths of files."""
    words = []
    for word in text.split(" "):
        if "://" in word and "@" in word and len(word) <= MAX_TEXT_LENGTH:
            if any(password and "$" not in password for password in _URL_ACCOUNT.findall(word)):
                return True
            word = _URL_ACCOUNT.sub("", word)
        words.append("" if "initial-cluster-token" in word else word)
    plain = _NO_SECRET_PART.sub("$X", _DRIVER_ACCOUNT.sub("", " ".join(words)))
    return redact_shapes(plain) != plain
