"""Stores a marker for each active fault in PD's etcd, where consoles with other data directories can see it.

Every platform has PD, and its keys disappear when a lab is rebuilt. Anyone who can reach PD can write a marker, so
markers hold no revert plan, and are only compared and displayed.
"""

import asyncio
import base64
import logging
from collections.abc import Collection, Mapping
from http import HTTPStatus
from typing import Annotated, Any

import msgspec

from console.faults.lab import Lab
from console.model.platform import PlatformError
from console.model.servers.pd_endpoint import PdEndpoint
from console.tikv.pd_client import PdClient
from console.tikv.pd_curl import format_pd_curl
from console.util.finite_number import parse_int
from console.util.input.shapes import read_list, read_mapping
from console.util.structs import replace

KEY_PREFIX = "/chaos-console/faults/"
_KEYS_END = "/chaos-console/faults0"  # `0` follows `/`
MAX_MARKERS = 1000
MAX_MARKER_BYTES = 8192
REMOVE_TIMEOUT_S = 5.0
LOG = logging.getLogger(__name__)
_NO_API_STATUSES = (HTTPStatus.NOT_FOUND, HTTPStatus.METHOD_NOT_ALLOWED, HTTPStatus.NOT_IMPLEMENTED)

_UnixSeconds = Annotated[int, msgspec.Meta(ge=0, le=2**35)]


class Marker(msgspec.Struct, frozen=True):
    """The public description of one injection. This is a stored format."""

    id: Annotated[str, msgspec.Meta(pattern=r"\A\w[\w-]{0,39}\Z")]
    kind: str
    target: str
    instance: str
    lab: str
    owner: str  # user@host
    folder: str  # the owner's data directory
    began: _UnixSeconds
    expires: _UnixSeconds
    resources: frozenset[str]  # what the fault changes; two faults that share one conflict
    limits: dict[str, int]  # the target's limits before the fault
    revision: int = 0  # set when read; etcd's order of creation decides a race
    # Version 0.10.0 neither writes nor reads the following fields.
    params: dict[str, float] | None = None
    starts_by: _UnixSeconds = 0  # Until then, a healthy target does not show that the fault has ended.
    role: str = ""  # of the target
    is_secret: bool = False  # A game master injected it, so its type and target must not be shown.
    # Neither does version 0.11.0.
    is_answered: bool = False  # The platform has answered the owner's call, so it cannot arrive later.


async def write_marker(lab: Lab, marker: Marker) -> None:
    """Raises PlatformError."""
    await _request_etcd(lab.pd, "put", _build_put(marker))


async def mark_answered(lab: Lab, injection_id: str) -> None:
    """Set `is_answered` in a marker, if it exists. Raises PlatformError."""
    markers, _ = await read_markers(lab)
    for marker in markers:
        if marker.id == injection_id and not marker.is_answered:
            # With `ignore_lease`, etcd rejects a missing key, so a delayed request cannot restore a deleted marker.
            await _request_etcd(lab.pd, "put", {**_build_put(replace(marker, is_answered=True)), "ignore_lease": True})


def _build_put(marker: Marker) -> dict[str, str]:
    return {"key": _encode(KEY_PREFIX + marker.id), "value": _encode(msgspec.json.encode(marker).decode())}


async def read_markers(lab: Lab) -> tuple[list[Marker], int]:
    """Return the valid markers, and the number of keys that could not be read. Raises PlatformError."""
    if lab.is_embedded:  # no other console can open it
        return [], 0
    return await request_markers(lab.pd)


async def request_markers(pd: PdClient) -> tuple[list[Marker], int]:
    """Do the same as `read_markers`, with any PD client."""
    query = {"key": _encode(KEY_PREFIX), "range_end": _encode(_KEYS_END), "limit": MAX_MARKERS}
    try:
        response = await _request_etcd(pd, "range", query)
    except PlatformError:  # A fault may have cost PD its quorum, but each member can still read its own copy.
        response = await _request_etcd(pd, "range", {**query, "serializable": True})
    rows = read_list(response.get("kvs"))
    parsed = [_parse_marker(read_mapping(row)) for row in rows[:MAX_MARKERS]]
    markers = [marker for marker in parsed if marker is not None]
    return markers, max(len(rows), parse_int(response.get("count")) or 0) - len(markers)


async def delete_marker(lab: Lab, injection_id: str) -> None:
    """Raises PlatformError."""
    await _request_etcd(lab.pd, "deleterange", {"key": _encode(KEY_PREFIX + injection_id)})


def format_purge_command(endpoint: PdEndpoint) -> str:
    """Return the shell command that deletes every key under `KEY_PREFIX`, including the markers of active faults."""
    keys = {"key": KEY_PREFIX, "range_end": _KEYS_END}
    command = format_pd_curl(endpoint, "POST", "/v3/kv/deleterange", keys, api="")
    for key in keys.values():  # The shell encodes the keys, because Base64 text in a message is redacted as a token.
        command = command.replace(f'"{key}"', f"\"'$(printf {key} | base64)'\"")
    return command


async def release_markers(lab: Lab, injection_ids: Collection[str]) -> bool:
    """Delete the markers of ended injections. Returns False if one may be left."""
    if not injection_ids:
        return True
    try:
        async with asyncio.timeout(REMOVE_TIMEOUT_S * lab.timeout_factor):
            markers, _ = await read_markers(lab)  # Read first, so that a replaced cluster receives no write.
            for marker in markers:
                if marker.id in injection_ids:
                    await delete_marker(lab, marker.id)
    except (PlatformError, TimeoutError) as error:
        LOG.warning("failed to delete the fault marker of %s: %s", ", ".join(injection_ids), str(error) or "timed out")
        return isinstance(error, PlatformError) and lacks_marker_api(error)
    return True


def lacks_marker_api(error: PlatformError) -> bool:
    """Return whether PD serves etcd's API to nobody. After any other failure, other users may have markers."""
    return error.status in _NO_API_STATUSES


async def _request_etcd(pd: PdClient, operation: str, body: Mapping[str, Any]) -> Mapping[str, Any]:
    response = await pd.request_any("POST", f"/v3/kv/{operation}", body, api="")
    if not response.ok or not isinstance(response.body, dict):
        raise PlatformError(response.failure, response.status or None)
    return response.body


def _encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def _parse_marker(row: Mapping[str, Any]) -> Marker | None:
    try:
        marker = msgspec.json.decode(base64.b64decode(str(row.get("value")))[:MAX_MARKER_BYTES], type=Marker)
    except ValueError, RecursionError:
        return None
    if row.get("key") != _encode(KEY_PREFIX + marker.id):
        return None
    return replace(marker, revision=parse_int(row.get("create_revision")) or 0)
