"""The choice of the Engine API version: the newest that both this console and the engine support.

Docker 20.10 supports 1.41, Docker 29 refuses everything below 1.44, and Podman's socket reports 1.41. Sources: the
engine's own `GET /version` (`ApiVersion`, `MinAPIVersion`) and Docker's API version history.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from .errors import EngineError

OLDEST_API = (1, 40)  # needed by the calls of this console (Docker 19.03); `one-shot` statistics came with 1.41
NEWEST_TESTED_API = (1, 44)  # the newest version that this console was tested with
_VERSION = re.compile(r"^(\d{1,3})\.(\d{1,3})$")


def choose_version(version_response: Mapping[str, Any]) -> str:
    """Return the version to use, from the response to `GET /version`. Raises EngineError if there is none.

    If even the engine's oldest version is newer than the tested ones, that oldest version is used: answers only gain
    fields.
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
    """Return whether a version is known, and as new as another one."""
    return (_parse_version(version) or (0, 0)) >= (_parse_version(least) or OLDEST_API)


def _format_engine_name(version_response: Mapping[str, Any]) -> str:
    return str(version_response.get("Version") or "unknown version")[:40]


def _parse_version(value: Any) -> tuple[int, int] | None:
    match = _VERSION.match(str(value or ""))
    return (int(match[1]), int(match[2])) if match else None


def _format_version(version: tuple[int, int]) -> str:
    return f"{version[0]}.{version[1]}"
