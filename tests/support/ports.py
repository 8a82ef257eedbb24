"""Reserves ports for test servers that need a port number in advance or must restart on the same port."""

import random
import socket
from collections.abc import Iterator
from contextlib import contextmanager

# Above TiKV's default ports, and below the ephemeral range, from which the kernel and Docker allocate independently.
PORTS = range(23_000, 32_000)


@contextmanager
def reserve_port() -> Iterator[int]:
    """Reserve a port by binding it, and yield its number. No other test can reserve it until the block exits.

    The socket never listens, so connections are refused until a server also binds the port. That server must set
    SO_REUSEADDR, which Python servers, Go servers and sshd do by default.
    """
    with socket.socket() as holder:
        for port in random.SystemRandom().sample(PORTS, len(PORTS)):
            try:
                holder.bind(("", port))  # no SO_REUSEADDR yet, so this fails if the port is already reserved
            except OSError:
                continue
            holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            yield port
            return
    raise OSError("no port is free")
