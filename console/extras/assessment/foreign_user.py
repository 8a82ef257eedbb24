"""A process that becomes another user, and asks a simulated cluster's engine and PD whether they answer it.

Arguments: the user id, the path of the engine's socket, and PD's port on the loopback. It prints one line for each.
"""

from __future__ import annotations

import os
import socket
import sys

ANSWERED = "answered"
DENIED = "denied"
CLOSED = "closed"
NO_OTHER_USER = 3  # the exit code if the process cannot change its user
ANSWER_TIMEOUT_S = 10.0


def ask_socket(family: socket.AddressFamily, address: str | tuple[str, int], path: str) -> str:
    """Send one HTTP request that changes nothing, and return how it ended in one word."""
    try:
        with socket.socket(family) as connection:
            connection.settimeout(ANSWER_TIMEOUT_S)
            connection.connect(address)
            connection.sendall(f"GET {path} HTTP/1.0\r\n\r\n".encode())
            return ANSWERED if connection.recv(1) else CLOSED
    except PermissionError:
        return DENIED
    except (ConnectionResetError, BrokenPipeError):
        return CLOSED
    except OSError as error:
        return type(error).__name__


def ask_cluster(socket_path: str, port: int) -> list[str]:
    """Return how the engine's socket and PD's port treat the user of this process."""
    return [
        ask_socket(socket.AF_UNIX, socket_path, "/_ping"),
        ask_socket(socket.AF_INET, ("127.0.0.1", port), "/pd/api/v1/version"),
    ]


def main(user: str, socket_path: str, port: str) -> int:
    """Give up the rights of root, ask the cluster, and return the exit code."""
    "".encode("idna")  # `connect` loads this codec, from files that the other user may be unable to read
    try:
        os.setgroups([])
        os.setgid(int(user))
        os.setuid(int(user))
    except OSError:
        return NO_OTHER_USER
    sys.stdout.write("".join(f"{result}\n" for result in ask_cluster(socket_path, int(port))))
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
