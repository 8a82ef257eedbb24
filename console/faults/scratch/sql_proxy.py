"""Generates the HAProxy configuration for a scratch lab with several TiDB servers.

Balancing, health checks, retries and timeouts follow "Best Practices for Using HAProxy in TiDB" (pingcap/docs), so that
tests match a typical deployment. That health check only opens a TCP connection, so a hung server passes it. With
`proxy.health-check=http`, HAProxy requests `/status` instead, and closes the connections of a server that fails.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

PROXY_MEMORY_BYTES = 256 << 20  # 4,096 connections need about 140 MiB of buffers
_COMMON = """global
    log stdout daemon notice
    maxconn 4096
    nbthread 1

defaults
    log global
    retries 2
    timeout connect 2s
    timeout client 30000s
    timeout server 30000s
"""
_RESOLVER = """
resolvers lab
    parse-resolv-conf
    hold valid 2s
"""


class Backend(NamedTuple):
    """A TiDB server behind the proxy."""

    name: str
    sql_address: str
    status_port: int


def format_proxy_config(
    bind: str, backends: Sequence[Backend], *, has_http_check: bool, follows_dns: bool = False
) -> str:
    """Return an `haproxy.cfg`.

    Args:
        bind: The `host:port` for clients.
        follows_dns: The addresses have host names, whose IP addresses can change.
    """
    options = "inter 2000 rise 2 fall 3" + (" resolvers lab" if follows_dns else "")
    lines = [
        _COMMON + (_RESOLVER if follows_dns else ""),
        "listen tidb",
        f"    bind {bind}",
        "    mode tcp",
        "    balance leastconn",
    ]
    if has_http_check:
        lines.append("    option httpchk GET /status")
    for backend in backends:
        check = f"check port {backend.status_port} on-marked-down shutdown-sessions" if has_http_check else "check"
        lines.append(f"    server {backend.name} {backend.sql_address} {check} {options}")
    return "\n".join(lines) + "\n"
