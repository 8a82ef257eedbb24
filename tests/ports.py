"""Ports for servers of the tests that have to know theirs before they start, or come back at the same one."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def reserve_port() -> Iterator[int]:
    """Bind a port and yield its number. Until the block ends, the system gives it to nobody else.

    The socket never listens, so the port refuses connections until a server binds it too. That server needs
    SO_REUSEADDR, which Python's servers, Go's and sshd set by themselves.
    """
    with socket.socket() as holder:
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("", 0))
        yield holder.getsockname()[1]
