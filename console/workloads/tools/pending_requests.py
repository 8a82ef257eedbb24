"""Measures how long a load tool's SQL requests have been waiting, from the Linux kernel's TCP statistics.

A rate-limited tool can keep its throughput with half of its threads stuck, so its reports do not show a hung
connection. The socket does: the client has sent data, and received none since. This is the information in `ss -ti`,
and requires no privileges.
"""

from __future__ import annotations

import contextlib
import glob
import os
import socket
import struct
import sys
from collections.abc import Collection, Iterator
from typing import NamedTuple

import psutil

NETLINK_TIMEOUT_S = 2.0
MAX_ACK_DELAY_MS = 1000  # A later ACK without data is the response to a keepalive.
MAX_BUSY_SILENCE_MS = 2000  # A connection that is silent for longer on a healthy cluster is idle.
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
_RESPONSE = struct.Struct("=6xH60xI")  # inet_diag_msg: remote port, inode
_ATTRIBUTE = struct.Struct("=HH")  # rtattr: length, type
_TCP_INFO = struct.Struct("=24xI16xI4xII68xQ")  # the last five fields of `_Connection`


class _Connection(NamedTuple):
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


class PendingRequests:
    """Tracks the unanswered requests on a process tree's connections to the given ports."""

    def __init__(self, ports: Collection[int]) -> None:
        self._ports = ports
        self._is_always_busy = False
        # By inode and received bytes. Retransmissions and keepalives overwrite the kernel's own times.
        self._sent_at: dict[tuple[int, int], float] = {}

    def measure_baseline(self, pid: int) -> None:
        """Record whether the tool keeps all its connections busy on a healthy cluster. Blocks, and raises OSError.

        If a request and a response fall within one tick of the kernel's clock, their order can be unknown. Such a
        connection counts as waiting only for a tool that has no idle connections.
        """
        silences_ms = [connection.received_ms_ago for connection in self._list_own(pid)]
        self._is_always_busy = bool(silences_ms) and max(silences_ms) < MAX_BUSY_SILENCE_MS

    def list_waits(self, pid: int, now: float) -> list[float]:
        """Return the seconds that each connection has been waiting, or 0 if it is idle. Call this every second.

        Connections in a container or on another host are not visible. Blocks, and raises OSError.
        """
        sent_at = {}
        waits = []
        for connection in self._list_own(pid):
            key = (connection.inode, connection.received_bytes)
            is_order_unknown = connection.sent_ms_ago == connection.received_ms_ago
            if key in self._sent_at or connection.is_waiting or (is_order_unknown and self._is_always_busy):
                sent_at[key] = self._sent_at.get(key, now - connection.sent_ms_ago / 1000)
            waits.append(now - sent_at.get(key, now))
        self._sent_at = sent_at
        return waits

    def _list_own(self, pid: int) -> list[_Connection]:
        inodes = _list_socket_inodes(pid)
        connections = (*_list_connections(socket.AF_INET), *_list_connections(socket.AF_INET6))
        return [each for each in connections if each.inode in inodes and each.remote_port in self._ports]


def _list_socket_inodes(pid: int) -> set[int]:
    try:
        descendants = [child.pid for child in psutil.Process(pid).children(recursive=True)]
    except psutil.Error:  # The tool has exited.
        return set()
    inodes = set()
    for each_pid in (pid, *descendants):
        for descriptor in glob.glob(f"/proc/{each_pid}/fd/*"):  # `Path.glob` can raise if the process exits.
            with contextlib.suppress(OSError):  # It was closed in the meantime.
                target = os.readlink(descriptor)
                if target.startswith("socket:["):
                    inodes.add(int(target.removeprefix("socket:[").removesuffix("]")))
    return inodes


def _list_connections(family: int) -> Iterator[_Connection]:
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
                port, inode = _RESPONSE.unpack_from(message)
                info = dict(_split_records(message[_RESPONSE.size :], _ATTRIBUTE)).get(_INET_DIAG_INFO, b"")
                if len(info) >= _TCP_INFO.size:
                    yield _Connection(socket.ntohs(port), inode, *_TCP_INFO.unpack_from(info))


def _split_records(data: bytes, header: struct.Struct) -> Iterator[tuple[int, bytes]]:
    """Yield the type and payload of each netlink message or attribute. Records are aligned to four bytes."""
    offset = 0
    while offset + header.size <= len(data):
        length, record_type, *_ = header.unpack_from(data, offset)
        yield record_type, data[offset + header.size : offset + length]
        offset += max(header.size, length + -length % 4)
