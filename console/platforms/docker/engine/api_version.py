"""Negotiates the newest Engine API version that both the console and the engine support.

Docker 20.10 supports 1.41, Docker 29 rejects anything below 1.44, and Podman's socket reports 1.41. Sources: `GET
/version` (`ApiVersion`, `MinAPIVersion`) and Docker's API version history.
"""

import re
from collections.abc import Mapping
from typing import Any

from .errors import EngineError

OLDEST_API = (1, 40)  # the minimum that the console needs (Docker 19.03); `one-shot` stats require 1.41
NEWEST_TESTED_API = (1, 44)  # the newest version that this console was tested with
_VERSION = re.compile(r"^(\d{1,3})\.(\d{1,3})$")


def choose_version(version_response: Mapping[str, Any]) -> str:
    """Choose the API version from a `GET /version` response. Raises EngineError if none is supported.

    If the engine's minimum version is newer than the tested ones, that version is used, since newer versions only add
    response fields.
    """
    newest = _parse_version(version_response.get("ApiVersion"))
    min_version = _parse_version(version_response.get("MinAPIVersion"))
    if newest is None:
        raise EngineError("not a Docker engine: no API version reported", 400)
    if newest < OLDEST_API:
        raise EngineError(
            f"the engine ({_format_engine_name(version_response)}) supports API {_format_version(newest)}, and this "
            f"console requires {_format_version(OLDEST_API)}: Docker 19.03 or newer",
            400,
        )
    return _format_version(max(min(newest, NEWEST_TESTED_API), min_version or OLDEST_API))


def is_at_least(version: str, least: str) -> bool:
    """Return whether `version` is valid and not older than `least`."""
    return (_parse_version(version) or (0, 0)) >= (_parse_version(least) or OLDEST_API)


def _format_engine_name(version_response: Mapping[str, Any]) -> str:
    return str(version_response.get("Version") or "unknown version")[:40]


def _parse_version(value: Any) -> tuple[int, int] | None:
    match = _VERSION.match(str(value or ""))
    return (int(match[1]), int(match[2])) if match else None


def _format_version(version: tuple[int, int]) -> str:
    return f"{version[0]}.{version[1]}"
