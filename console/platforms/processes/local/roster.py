"""The roster: a file in the data directory that lists a local cluster's servers and how to restart them.

It is needed because the OS keeps no information about a process after it exits.
"""

import contextlib
from collections.abc import Iterable
from pathlib import Path

import msgspec

from console.platforms.processes.lab import get_cluster_folder, write_atomically
from console.util.input import caps
from console.util.input.text_file import read_file
from console.util.secrets import redact_secrets
from console.util.structs import replace

from .discovery import LocalServer


def read_roster(cluster_id: str) -> list[LocalServer]:
    """Return the servers last seen in a cluster. An unreadable roster is treated as empty, and is rebuilt later."""
    try:
        return msgspec.json.decode(read_file(_get_path(cluster_id), caps.OWN_FILE), type=list[LocalServer])
    except OSError, msgspec.MsgspecError, caps.ExcessError:
        return []


def update_roster(cluster_id: str, servers: Iterable[LocalServer]) -> None:
    """Save the servers, with secrets redacted from their commands, if the roster has changed."""
    redacted_servers = [remove_secrets(server) for server in servers]
    if redacted_servers != read_roster(cluster_id):
        # Errors can be ignored: the journal is in the same directory, so injection is blocked if it is not writable.
        with contextlib.suppress(OSError, UnicodeError):
            write_atomically(_get_path(cluster_id), msgspec.json.encode(redacted_servers))


def remove_roster(cluster_id: str) -> None:
    """Delete the roster of a removed cluster. Raises OSError."""
    _get_path(cluster_id).unlink(missing_ok=True)


def remove_secrets(server: LocalServer) -> LocalServer:
    """Redact secrets from a server's command for storage. A server cannot be restarted from a redacted command."""
    line = " ".join(server.command)
    redacted_line = redact_secrets(line)
    if redacted_line == line:
        return server
    return replace(server, command=tuple(redacted_line.split(" ")), is_command_whole=False)


def _get_path(cluster_id: str) -> Path:
    return get_cluster_folder() / f"{cluster_id}.json"
