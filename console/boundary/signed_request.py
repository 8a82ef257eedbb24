"""The sender of a request from outside: by its signature, or over loopback by the user who owns the connection.

The owner comes from the kernel's socket diagnostics (Linux only): linux/netlink.h, sock_diag.h and inet_diag.h.
"""

from __future__ import annotations

import hmac
import os
import socket
import struct
import sys
import time
from collections import OrderedDict
from collections.abc import Mapping
from functools import cache
from typing import Any

from msgspec import Struct

_SOCK_DIAG = 4
_SOCK_DIAG_BY_FAMILY = 20
_REQUEST_FLAG = 1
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
        (theirs, their_port) = connection.getpeername()
        (ours, our_port) = connection.getsockname()
        socket_id = (
            _SOCKET_ID.pack(their_port, our_port, socket.inet_aton(theirs), socket.inet_aton(ours)) + _ANY_SOCKET
        )
        question = struct.pack("=BBBBI", socket.AF_INET, socket.IPPROTO_TCP, 0, 0, 0xFFFFFFFF) + socket_id
        with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _SOCK_DIAG) as kernel:
            kernel.settimeout(ANSWER_TIMEOUT_S)
            kernel.send(
                _MESSAGE_HEADER.pack(_MESSAGE_HEADER.size + len(question), _SOCK_DIAG_BY_FAMILY, _REQUEST_FLAG, 0, 0)
                + question
            )
            response = kernel.recv(4096)
    except OSError:
        return None
    if (
        len(response) < _OWNER_OFFSET + _OWNER_FIELDS.size
        or _MESSAGE_HEADER.unpack_from(response)[1] != _SOCK_DIAG_BY_FAMILY
    ):
        return None
    uid, inode = _OWNER_FIELDS.unpack_from(response, _OWNER_OFFSET)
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


MAX_REQUEST_AGE_S = 300.0  # maximum difference between the signed time and the clock
MAX_REMEMBERED = 10_000  # requests


class Reply(Struct, frozen=True):
    """The response to a request: an HTTP status, and a value that is sent as JSON; None: no body."""

    status: int = 200
    body: Any = None


class ForbiddenError(Exception):
    """A request with a wrong signature or time, or a repeated one.

    The message is for the log; the sender gets no reason.
    """


def lower_header_names(headers: Mapping[str, str]) -> dict[str, str]:
    """Return the headers with their names in lower case."""
    return {name.lower(): value for name, value in headers.items()}


def check_hmac(secret: str, message: bytes, given: str) -> None:
    """Check that a message was signed with the secret.

    Raises ForbiddenError.

    Args:
        given: The hexadecimal SHA-256 HMAC.
    """
    right = hmac.new(secret.encode(), message, "sha256").hexdigest()
    if not secret or not hmac.compare_digest(right.encode(), given.encode()):
        raise ForbiddenError("invalid signature")


def check_ed25519(public_key: str, message: bytes, given: str) -> None:
    """Check that a message was signed with the private half of the key.

    Raises ForbiddenError.

    Args:
        public_key, given: Hexadecimal.
    """
    from cryptography.exceptions import InvalidSignature
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

    try:
        Ed25519PublicKey.from_public_bytes(bytes.fromhex(public_key)).verify(bytes.fromhex(given), message)
    except (ValueError, InvalidSignature) as error:
        raise ForbiddenError("invalid signature") from error


def check_time(stamp: str, now: float | None = None) -> None:
    """Check that a signed request is recent.

    Raises ForbiddenError.

    Args:
        stamp: Unix seconds, as signed.
    """
    sent_at = int(stamp) if stamp.isascii() and stamp.isdecimal() and len(stamp) < 12 else 0
    if abs((time.time() if now is None else now) - sent_at) > MAX_REQUEST_AGE_S:
        raise ForbiddenError("expired request or clock skew")


class RequestMemory:
    """The requests received so far, so that none is accepted twice."""

    def __init__(self, most: int = MAX_REMEMBERED) -> None:
        self._names: OrderedDict[str, None] = OrderedDict()
        self._most = most

    def check_new(self, name: str) -> None:
        """Remember a request by its unique `name`. Raises ForbiddenError for a repeated one."""
        if not name or name in self._names:
            raise ForbiddenError("replayed request")
        self._names[name] = None
        if len(self._names) > self._most:
            self._names.popitem(last=False)
