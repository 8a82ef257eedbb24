"""Authentication of incoming requests, by signature or by the user that owns a loopback connection.

The owner is looked up with the kernel's socket diagnostics (Linux only). See linux/netlink.h, sock_diag.h and
inet_diag.h.
"""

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
lazy from cryptography.exceptions import InvalidSignature
lazy from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

_SOCK_DIAG = 4
_SOCK_DIAG_BY_FAMILY = 20
_REQUEST_FLAG = 1
_MESSAGE_HEADER = struct.Struct("=IHHII")  # nlmsghdr: length, type, flags, sequence number, port ID
_SOCKET_ID = struct.Struct("!HH4s12x4s12x")  # ports and addresses, from the peer's point of view
_ANY_SOCKET = struct.pack("=III", 0, 0xFFFFFFFF, 0xFFFFFFFF)  # interface, cookie
# UID and inode. An inode of 0 means that the socket no longer has an owner, so the UID is meaningless.
_OWNER_FIELDS = struct.Struct("=II")
# In inet_diag_msg, they follow four one-byte fields, the 48-byte socket ID, and three 32-bit fields.
_OWNER_OFFSET = _MESSAGE_HEADER.size + 4 + 48 + 12
ANSWER_TIMEOUT_S = 0.2


def is_foreign_user(connection: socket.socket) -> bool:
    """Return whether the connection may belong to a user other than the current user or root.

    The simulator and the pod bridge accept commands only from the user who started them. Returns False if the kernel
    does not report socket owners.
    """
    return _is_supported() and _find_owner(connection) not in (0, os.getuid())


def _find_owner(connection: socket.socket) -> int | None:
    """Return the UID that owns the peer socket, or None if it has no owner or the owner is unknown."""
    try:
        (peer_host, peer_port) = connection.getpeername()
        (local_host, local_port) = connection.getsockname()
        socket_id = (
            _SOCKET_ID.pack(peer_port, local_port, socket.inet_aton(peer_host), socket.inet_aton(local_host))
            + _ANY_SOCKET
        )
        # inet_diag_req_v2: family, protocol, no extensions, padding, any TCP state, then the socket to look up.
        request = struct.pack("=BBBBI", socket.AF_INET, socket.IPPROTO_TCP, 0, 0, 0xFFFFFFFF) + socket_id
        with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _SOCK_DIAG) as kernel:
            kernel.settimeout(ANSWER_TIMEOUT_S)
            kernel.send(
                _MESSAGE_HEADER.pack(_MESSAGE_HEADER.size + len(request), _SOCK_DIAG_BY_FAMILY, _REQUEST_FLAG, 0, 0)
                + request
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
    """Return whether the kernel reports socket owners. This is tested once, with a loopback connection."""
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


MAX_REQUEST_AGE_S = 300.0  # maximum difference between the signed timestamp and the local clock
MAX_REMEMBERED = 10_000  # number of requests remembered for replay detection


class Reply(Struct, frozen=True):
    """An HTTP status code and a body that is sent as JSON. A body of None sends no content."""

    status: int = 200
    body: Any = None


class ForbiddenError(Exception):
    """A request has an invalid signature or timestamp, or is a replay.

    The message is only logged. The sender does not receive a reason.
    """


def lower_header_names(headers: Mapping[str, str]) -> dict[str, str]:
    return {name.lower(): value for name, value in headers.items()}


def check_hmac(secret: str, message: bytes, given: str) -> None:
    """Verify the HMAC signature of a message. Raises ForbiddenError.

    Args:
        given: The HMAC-SHA256 digest in hexadecimal.
    """
    expected = hmac.new(secret.encode(), message, "sha256").hexdigest()
    if not secret or not hmac.compare_digest(expected.encode(), given.encode()):
        raise ForbiddenError("invalid signature")


def check_ed25519(public_key: str, message: bytes, given: str) -> None:
    """Verify the Ed25519 signature of a message. Raises ForbiddenError.

    Args:
        public_key: The public key in hexadecimal.
        given: The signature in hexadecimal.
    """
    try:
        Ed25519PublicKey.from_public_bytes(bytes.fromhex(public_key)).verify(bytes.fromhex(given), message)
    except (ValueError, InvalidSignature) as error:
        raise ForbiddenError("invalid signature") from error


def check_time(stamp: str) -> None:
    """Verify that a signed request is recent. Raises ForbiddenError.

    Args:
        stamp: The signed timestamp in Unix seconds.
    """
    # A malformed timestamp becomes 0, so it is rejected as expired.
    sent_at = int(stamp) if stamp.isascii() and stamp.isdecimal() and len(stamp) < 12 else 0
    if abs(time.time() - sent_at) > MAX_REQUEST_AGE_S:
        raise ForbiddenError("expired request or clock skew")


class RequestMemory:
    """A bounded set of recently received requests, used to reject replays."""

    def __init__(self) -> None:
        self._names: OrderedDict[str, None] = OrderedDict()

    def check_new(self, name: str) -> None:
        """Record a request by its unique `name`. Raises ForbiddenError if it was already received."""
        if not name or name in self._names:
            raise ForbiddenError("replayed request")
        self._names[name] = None
        if len(self._names) > MAX_REMEMBERED:
            self._names.popitem(last=False)
