"""Reads the Linux kernel's TCP statistics. This is the information in `ss -ti`, and requires no privileges."""

import contextlib
import glob
import os
import socket
import struct
import sys
from collections.abc import Iterator
from typing import NamedTuple

import psutil

NETLINK_TIMEOUT_S = 2.0
MAX_ACK_DELAY_MS = 1000  # A later ACK without data is the response to a keepalive.
_BUFFER_BYTES = 1 << 16

# See sock_diag(7) and linux/tcp.h. Fields that are not needed are skipped.
_NETLINK_SOCK_DIAG = 4
_SOCK_DIAG_BY_FAMILY = 20
_DUMP_REQUEST_FLAGS = 0x301
_NLMSG_DONE = 3
_INET_DIAG_INFO = 2
_ESTABLISHED_MASK = 1 << 1
_HEADER = struct.Struct("=IHH8x")  # nlmsghdr: length, type, flags
_REQUEST = struct.Struct("=BBBxI48x")  # inet_diag_req_v2: family, protocol, extensions, states
_RESPONSE = struct.Struct("=6xH16x16s28xI")  # inet_diag_msg: remote port, remote address, inode
_ATTRIBUTE = struct.Struct("=HH")  # rtattr: length, type
_TCP_INFO = struct.Struct("=24xI16xI4xII68xQ")  # the last five fields of `Connection`


class Connection(NamedTuple):
    remote_ip: str
    remote_port: int
    inode: int
    unacked_segments: int
    sent_ms_ago: int
    received_ms_ago: int
    acked_ms_ago: int
    received_bytes: int

    @property
    def is_waiting(self) -> bool:
        """Whether the client is waiting for a response, or for the server's greeting."""
        if not self.received_bytes or self.unacked_segments or self.sent_ms_ago < self.received_ms_ago:
            return True
        # A request can follow the previous response within one clock tick. Its delayed ACK then shows the order.
        return 0 < self.received_ms_ago - self.acked_ms_ago < MAX_ACK_DELAY_MS


def list_connections() -> list[Connection]:
    """Return the established connections of all processes in this network namespace. Blocks, and raises OSError."""
    return [*_list_connections(socket.AF_INET), *_list_connections(socket.AF_INET6)]


def list_tree_sockets(pid: int) -> set[int]:
    """Return the socket inodes of a process and its descendants. Blocks."""
    try:
        descendants = [child.pid for child in psutil.Process(pid).children(recursive=True)]
    except psutil.Error:  # The process has exited.
        return set()
    return {inode for each_pid in (pid, *descendants) for inode in _list_sockets(each_pid)}


def map_socket_owners() -> dict[int, int]:
    """Return the PID of each socket inode, for the processes that this user may inspect. Blocks."""
    return {inode: pid for pid in psutil.pids() for inode in _list_sockets(pid)}


def _list_sockets(pid: int) -> Iterator[int]:
    for descriptor in glob.glob(f"/proc/{pid}/fd/*"):  # `Path.glob` can raise if the process exits.
        with contextlib.suppress(OSError):  # It was closed in the meantime.
            target = os.readlink(descriptor)
            if target.startswith("socket:["):
                yield int(target.removeprefix("socket:[").removesuffix("]"))


def _list_connections(family: int) -> Iterator[Connection]:
    if sys.platform != "linux":
        raise OSError("TCP statistics require Linux")
    header = _HEADER.pack(_HEADER.size + _REQUEST.size, _SOCK_DIAG_BY_FAMILY, _DUMP_REQUEST_FLAGS)
    request = _REQUEST.pack(family, socket.IPPROTO_TCP, 1 << (_INET_DIAG_INFO - 1), _ESTABLISHED_MASK)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_SOCK_DIAG) as netlink:
        netlink.settimeout(NETLINK_TIMEOUT_S)
        netlink.send(header + request)
        while True:
            for message_type, message in _split_records(netlink.recv(_BUFFER_BYTES), _HEADER):
                if message_type == _NLMSG_DONE:
                    return
                if message_type != _SOCK_DIAG_BY_FAMILY:
                    raise OSError("the kernel does not report TCP statistics")
                port, address, inode = _RESPONSE.unpack_from(message)
                ip = socket.inet_ntop(family, address[:4] if family == socket.AF_INET else address)
                info = dict(_split_records(message[_RESPONSE.size :], _ATTRIBUTE)).get(_INET_DIAG_INFO, b"")
                if len(info) >= _TCP_INFO.size:
                    yield Connection(
                        ip.removeprefix("::ffff:"), socket.ntohs(port), inode, *_TCP_INFO.unpack_from(info)
                    )


def _split_records(data: bytes, header: struct.Struct) -> Iterator[tuple[int, bytes]]:
    """Yield the type and payload of each netlink message or attribute. Records are aligned to four bytes."""
    offset = 0
    while offset + header.size <= len(data):
        length, record_type, *_ = header.unpack_from(data, offset)
        yield record_type, data[offset + header.size : offset + length]
        offset += max(header.size, length + -length % 4)
