"""Generates the HAProxy configuration for a scratch lab with several TiDB servers.

Balancing, health checks, retries and timeouts follow "Best Practices for Using HAProxy in TiDB" (pingcap/docs), so that
tests match a typical deployment. The health check only opens a TCP connection, so a hung server passes it.
"""

from __future__ import annotations

from collections.abc import Mapping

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


def format_proxy_config(bind: str, servers: Mapping[str, str], *, follows_dns: bool = False) -> str:
    """Return an `haproxy.cfg`.

    Args:
        bind: The `host:port` for clients.
        servers: The SQL address of each TiDB server, by name.
        follows_dns: The addresses have host names, whose IP addresses can change.
    """
    options = "check inter 2000 rise 2 fall 3" + (" resolvers lab" if follows_dns else "")
    lines = [
        _COMMON + (_RESOLVER if follows_dns else ""),
        "listen tidb",
        f"    bind {bind}",
        "    mode tcp",
        "    balance leastconn",
        *(f"    server {name} {address} {options}" for name, address in servers.items()),
    ]
    return "\n".join(lines) + "\n"
