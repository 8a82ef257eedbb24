"""The roster of a local cluster. The system forgets a process that has died, so a file in the data folder keeps each
server with what starts it again."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from pathlib import Path

import msgspec

from console.boundary import caps
from console.boundary.text_file import read_file
from console.util.secrets import redact_secrets
from console.util.structs import replace

from .discovery import LocalServer
from .lab import get_cluster_folder, write_whole


def read_roster(cluster_id: str) -> list[LocalServer]:
    """Return the servers that were last seen in a cluster. A roster that cannot be read is built anew."""
    try:
        return msgspec.json.decode(read_file(_get_path(cluster_id), caps.OWN_FILE), type=list[LocalServer])
    except (OSError, msgspec.MsgspecError, caps.ExcessError):
        return []


def update_roster(cluster_id: str, servers: Iterable[LocalServer]) -> None:
    """Store the servers without the secrets in their commands, unless the roster has them so already."""
    redacted_servers = [remove_secrets(server) for server in servers]
    if redacted_servers != read_roster(cluster_id):
        # The journal is in the same folder, and without it nothing is injected.
        with contextlib.suppress(OSError, UnicodeError):
            write_whole(_get_path(cluster_id), msgspec.json.encode(redacted_servers))


def remove_roster(cluster_id: str) -> None:
    """Forget the servers of a cluster that is gone. Raises OSError."""
    _get_path(cluster_id).unlink(missing_ok=True)


def remove_secrets(server: LocalServer) -> LocalServer:
    """Return a server as it may be stored for good. One that has lost a secret cannot be started from that."""
    line = " ".join(server.command)
    redacted_line = redact_secrets(line)
    if redacted_line == line:
        return server
    return replace(server, command=tuple(redacted_line.split(" ")), is_command_whole=False)


def _get_path(cluster_id: str) -> Path:
    return get_cluster_folder() / f"{cluster_id}.json"
