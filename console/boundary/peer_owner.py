"""Finds the user who owns a connection over loopback, by the socket diagnostics of the kernel (Linux only).

Formats: linux/netlink.h, linux/sock_diag.h, linux/inet_diag.h.
"""

from __future__ import annotations

import os
import socket
import struct
import sys
from functools import cache

_SOCK_DIAG, _SOCK_DIAG_BY_FAMILY, _REQUEST_FLAG = 4, 20, 1
_MESSAGE_HEADER = struct.Struct("=IHHII")
_SOCKET_ID = struct.Struct("!HH4s12x4s12x")  # ports and addresses, as the other end sees them
_ANY_SOCKET = struct.pack("=III", 0, 0xFFFFFFFF, 0xFFFFFFFF)  # interface, cookie
# User id and inode. An inode of 0 means that the socket has no owner any more and the user id is meaningless.
_OWNER_FIELDS = struct.Struct("=II")
_OWNER_OFFSET = _MESSAGE_HEADER.size + 4 + 48 + 12
ANSWER_TIMEOUT_S = 0.2


def is_foreign_user(connection: socket.socket) -> bool:
    """Return whether the connection may belong to another user, root excepted.

    The simulator and the bridge to pods take orders only from the user who started them. Return False if the kernel
    reports nothing about connections.
    """
    return _is_supported() and _find_owner(connection) not in (0, os.getuid())


def _find_owner(connection: socket.socket) -> int | None:
    """Return the user id of the owner of the other end; None if there is no owner, or it is not known."""
    try:
        (theirs, their_port), (ours, our_port) = connection.getpeername(), connection.getsockname()
        which = _SOCKET_ID.pack(their_port, our_port, socket.inet_aton(theirs), socket.inet_aton(ours)) + _ANY_SOCKET
        question = struct.pack("=BBBBI", socket.AF_INET, socket.IPPROTO_TCP, 0, 0, 0xFFFFFFFF) + which
        with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _SOCK_DIAG) as kernel:
            kernel.settimeout(ANSWER_TIMEOUT_S)
            kernel.send(
                _MESSAGE_HEADER.pack(_MESSAGE_HEADER.size + len(question), _SOCK_DIAG_BY_FAMILY, _REQUEST_FLAG, 0, 0)
                + question
            )
            answer = kernel.recv(4096)
    except OSError:
        return None
    if (
        len(answer) < _OWNER_OFFSET + _OWNER_FIELDS.size
        or _MESSAGE_HEADER.unpack_from(answer)[1] != _SOCK_DIAG_BY_FAMILY
    ):
        return None
    uid, inode = _OWNER_FIELDS.unpack_from(answer, _OWNER_OFFSET)
    return int(uid) if inode else None


@cache
def _is_supported() -> bool:
    """Return whether this kernel reports owners. It is asked once, about a connection of our own."""
    if sys.platform != "linux":
        return False
    try:
        with (
            socket.create_server(("127.0.0.1", 0)) as listener,
            socket.create_connection(listener.getsockname(), ANSWER_TIMEOUT_S),
            listener.accept()[0] as accepted,
        ):
            return _find_owner(accepted) == os.getuid()
    except OSError:
        return False
