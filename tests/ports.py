"""Ports for servers of the tests that have to know theirs before they start, or come back at the same one."""

from __future__ import annotations

import random
import socket
from collections.abc import Iterator
from contextlib import contextmanager

# Below the ports that the kernel and a Docker engine hand out, each without asking the other, and above TiKV's own.
PORTS = range(23_000, 32_000)


@contextmanager
def reserve_port() -> Iterator[int]:
    """Bind a port and yield its number. Until the block ends, no other test gets it.

    The socket never listens, so the port refuses connections until a server binds it too. That server needs
    SO_REUSEADDR, which Python's servers, Go's and sshd set by themselves.
    """
    with socket.socket() as holder:
        for port in random.SystemRandom().sample(PORTS, len(PORTS)):
            try:
                holder.bind(("", port))  # without SO_REUSEADDR, so that it fails where another holder is
            except OSError:
                continue
            holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            yield port
            return
    raise OSError("no port is free")
