"""Finds plaintext secrets in a Compose file."""

import re
from collections.abc import Iterator, Mapping
from typing import Any

from console.util.redaction import redact_shapes
from console.util.secret_names import is_secret_name

from . import CRITICAL, WARNING, Weakness
from .compose_values import UNKNOWN_VALUE, interpolate, is_true, read_pairs

MAX_URL_LENGTH = 4000  # longer words are not searched for URL credentials
_REMEDY = "Use Compose secrets or an environment variable such as `${NAME:?}`."
_PAIR_FIELDS = ("environment", "labels", "args", "annotations", "options", "driver_opts")
_REFERENCE_FIELDS = ("secrets", "credential_spec", "ports", "volumes", "depends_on", "networks", "image", "env_file")

# Values that are not secrets even under a secret name.
_SWITCH_WORDS = "true|false|yes|no|on|off|none|null|enabled?|disabled?|required|optional|[01]"
_SWITCH_OR_PATH = (
    rf"(?:{_SWITCH_WORDS}"
    r"|(?:~|\.{0,2})/[\w.-]++(?>/[\w.-]++)++"  # /run/secrets/db, ~/.ssh/key
    r"|\.{1,2}/[\w.-]++"  # ./password.txt
    r"|file:\S++)"
)
_HARMLESS_VALUE = re.compile(
    rf"(?i){_SWITCH_OR_PATH}"
    r"|\$\{?\w++\}?"  # $NAME or ${NAME}, left for the container's shell
    r"|\$\(.*\)"  # $(cat key)
)
_HARMLESS_COMMAND_PART = re.compile(
    rf"(?i)(?<=[=\s\"']){_SWITCH_OR_PATH}(?![^\s\"';])"  # the `true` in --password=true
    r"|\$\([^()]*+\)|`[^`]*+`"  # command substitutions
    r"|(?<![^\s=\"'])[\w.-]*+\$VARIABLE[^\s\"']*+"  # a word that contains `UNKNOWN_VALUE`
)
_HARMLESS_PLACEHOLDER = "$X"  # `redact_shapes` does not take a variable reference for a secret

# Names that only look secret, such as TOKEN_TTL_SECONDS or SECRET_HOST.
_HARMLESS_NAME = re.compile(
    r"(?i)initial.cluster.token"
    r"|(?:^|[_.-])(?:days|hours|minutes|seconds|ms|interval|rounds|port|host|user(?:name)?|region)$"
)
# Switches that turn authentication off, such as MYSQL_ALLOW_EMPTY_PASSWORD.
_OPEN_LOGIN_SWITCH = re.compile(r"(?i)ALLOW_(?:EMPTY_(?:ROOT_)?PASSWORD|NONE_AUTHENTICATION)")
# The `user:password@` in `mysql://user:password@host`. The group is the password.
_URL_ACCOUNT = re.compile(r"(?<=://)[^\s/:@]*+(?::([^\s]*?))?@(?![^\s/]*@)")
# The account in a Go driver DSN whose password is a variable, as in `root:${PASSWORD}@tcp(db)`.
_DSN_ACCOUNT_WITH_VARIABLE = re.compile(r"(?<![\w.-])[\w.-]++:\$VARIABLE@")


def find_secrets(location: str, data: Mapping[str, Any]) -> Iterator[Weakness]:
    """Yield an issue for each plaintext secret in a service or another section of the file."""
    for field, value in data.items():
        place = f"{location}.{field}"
        if field in _REFERENCE_FIELDS:
            continue
        if field in _PAIR_FIELDS:
            for name, item in read_pairs(value).items():
                yield from _check_variable(place, name, interpolate(item))
        elif isinstance(value, Mapping):
            yield from find_secrets(place, value)
        elif isinstance(value, list) and any(isinstance(item, Mapping) for item in value):
            yield from find_secrets(place, {str(n): item for n, item in enumerate(value)})
        else:
            items = value if isinstance(value, list) else [value]
            if _has_secret(" ".join(map(interpolate, items))):
                yield Weakness(CRITICAL, place, "plaintext secret in the file", _REMEDY)


def _check_variable(location: str, name: str, value: str) -> Iterator[Weakness]:
    has_secret_name = is_secret_name(name) and not _HARMLESS_NAME.search(name)
    is_literal = bool(value) and UNKNOWN_VALUE not in value and not _HARMLESS_VALUE.fullmatch(value)
    is_literal_secret = has_secret_name and is_literal
    if _OPEN_LOGIN_SWITCH.search(name) and is_true(value):
        yield Weakness(WARNING, location, f"{name} allows anyone to log in")
    elif is_literal_secret or _has_secret(value):
        yield Weakness(CRITICAL, location, f"{name} is stored in plaintext", _REMEDY)


def _has_secret(text: str) -> bool:
    """Return whether the text appears to contain a secret, ignoring variables, booleans and file paths."""
    words = text.split(" ")
    if any(_has_literal_url_password(word) for word in words):
        return True
    # Remove what only looks like a secret. Whatever redaction then still changes is one.
    suspect_text = " ".join(_strip_harmless_credentials(word) for word in words)
    suspect_text = _DSN_ACCOUNT_WITH_VARIABLE.sub("", suspect_text)
    suspect_text = _HARMLESS_COMMAND_PART.sub(_HARMLESS_PLACEHOLDER, suspect_text)
    return redact_shapes(suspect_text) != suspect_text


def _is_url_with_account(word: str) -> bool:
    return "://" in word and "@" in word and len(word) <= MAX_URL_LENGTH


def _has_literal_url_password(word: str) -> bool:
    passwords = _URL_ACCOUNT.findall(word) if _is_url_with_account(word) else []
    return any(password and "$" not in password for password in passwords)


def _strip_harmless_credentials(word: str) -> str:
    """Remove the parts of a word that should not be reported as secrets.

    These are the user name and password in a URL, which have already been checked, and etcd's `initial-cluster-token`,
    which is only an ID.
    """
    if _is_url_with_account(word):
        word = _URL_ACCOUNT.sub("", word)
    return "" if "initial-cluster-token" in word else word
