"""Reads a TCP connection's round-trip time and retransmissions from the kernel.

Neither depends on the remote process, because the remote kernel sends the ACKs. A healthy bridge has no
retransmissions, even on a busy host (docs/facts/diagnosis.md 3.6).
"""

import asyncio
import contextlib
import functools
import ipaddress
import re
import socket
import struct

from msgspec import Struct

# Byte offsets into struct tcp_info (linux/tcp.h). The layout of its leading fields is stable.
_RESENT_OFFSET = 100
_MIN_RTT_OFFSET = 148
_STRUCT_BYTES = 152
# The kernel cannot measure a simulated network, so the simulator sends `RETRANSMISSIONS RTT_MS` in this header.
SIMULATED_PATH_HEADER = "x-simulated-path"
_SIMULATED_PATH = re.compile(r"([0-9]) ([0-9]{1,6}\.[0-9]{3})")


class TcpInfo(Struct, frozen=True):
    """The kernel's statistics for one TCP connection."""

    resent: int = 0  # retransmitted segments
    path_ms: float | None = None  # minimum round-trip time of the network path
    is_loopback: bool = False


def read_tcp_info(transport: asyncio.Transport) -> TcpInfo | None:
    """Return the TCP statistics of an open connection, or None on systems other than Linux.

    Through a proxy or tunnel, they cover only the first hop.
    """
    option = getattr(socket, "TCP_INFO", None)
    if option is None or transport.is_closing():
        return None
    sock = transport.get_extra_info("socket")
    peer = transport.get_extra_info("peername")
    if sock is None or not peer:
        return None
    with contextlib.suppress(OSError, ValueError):
        raw = sock.getsockopt(socket.IPPROTO_TCP, option, _STRUCT_BYTES)
        if len(raw) < _STRUCT_BYTES:
            return None
        (resent,) = struct.unpack_from("=I", raw, _RESENT_OFFSET)
        (min_rtt_us,) = struct.unpack_from("=I", raw, _MIN_RTT_OFFSET)
        path_ms = round(min_rtt_us / 1000, 3) if min_rtt_us < 0xFFFFFFFF else None
        return TcpInfo(resent, path_ms, _is_loopback(peer[0]))
    return None


@functools.lru_cache(maxsize=1024)
def _is_loopback(address: str) -> bool:
    return ipaddress.ip_address(address).is_loopback


def parse_simulated_path(header: str) -> TcpInfo | None:
    """Return the simulator's statistics for one request, or None if the header is absent or invalid."""
    match = _SIMULATED_PATH.fullmatch(header)
    return None if match is None else TcpInfo(int(match[1]), float(match[2]))
