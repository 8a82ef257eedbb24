"""A helper process that switches to another user and tries to reach the simulator's Docker socket and PD port.

The arguments are the UID, the socket path and PD's loopback port. It prints one result line per target.
"""

import os
import socket
import sys

ANSWERED = "answered"
DENIED = "denied"
CLOSED = "closed"
NO_OTHER_USER = 3  # exit code if switching users fails
ANSWER_TIMEOUT_S = 10.0


def ask_socket(family: socket.AddressFamily, address: str | tuple[str, int], path: str) -> str:
    """Send a GET request and return the outcome: `answered`, `denied`, `closed` or an exception name."""
    try:
        with socket.socket(family) as connection:
            connection.settimeout(ANSWER_TIMEOUT_S)
            connection.connect(address)
            connection.sendall(f"GET {path} HTTP/1.0\r\n\r\n".encode())
            return ANSWERED if connection.recv(1) else CLOSED
    except PermissionError:
        return DENIED
    except ConnectionResetError, BrokenPipeError:
        return CLOSED
    except OSError as error:
        return type(error).__name__


def ask_cluster(socket_path: str, port: int) -> list[str]:
    """Return the outcomes of requests to the Docker socket and the PD port as the current user."""
    return [
        ask_socket(socket.AF_UNIX, socket_path, "/_ping"),
        ask_socket(socket.AF_INET, ("127.0.0.1", port), "/pd/api/v1/version"),
    ]


def main(user: str, socket_path: str, port: str) -> int:
    """Drop root privileges, send the requests, print the outcomes and return the exit code."""
    "".encode("idna")  # preload this codec for `connect`, because the other user may be unable to read it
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
