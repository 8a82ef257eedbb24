"""Generates the HAProxy configuration for a scratch lab with several TiDB servers, and the lines that tests advise.

Balancing, health checks, retries and timeouts follow "Best Practices for Using HAProxy in TiDB" (pingcap/docs), so that
tests match a typical deployment. That health check only opens a TCP connection, so a hung server passes it. With
`proxy.health-check=http`, HAProxy requests `/status` instead, and closes the connections of a server that fails.
"""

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
    lines = [
        _COMMON + (_RESOLVER if follows_dns else ""),
        "listen tidb",
        f"    bind {bind}",
        "    mode tcp",
        "    balance leastconn",
    ]
    lines += [
        f"    {each}" for each in list_server_lines(backends, has_http_check=has_http_check, follows_dns=follows_dns)
    ]
    return "\n".join(lines) + "\n"


def list_server_lines(
    backends: Sequence[Backend], *, has_http_check: bool, has_tls: bool = False, follows_dns: bool = False
) -> list[str]:
    """Return a backend's servers and their health check. The lines work anywhere in the backend.

    They do not use `default-server`, which skips the servers above it, although `option httpchk` applies to all.

    Args:
        has_tls: The status ports use TLS. The check sends no secret, so it does not verify their certificates.
    """
    tls = " check-ssl verify none" if has_tls else ""
    # A check of a hung server lasts 2s. Without `fastinter`, three would exceed the 10s that an app test allows.
    pace = "inter 2s fastinter 500 fall 3" if has_http_check else "inter 2000 rise 2 fall 3"
    options = pace + (" resolvers lab" if follows_dns else "")
    # A `timeout check` in `defaults`, which is 10s on Red Hat, would replace `inter`.
    lines = ["option httpchk GET /status", "timeout check 2s"] if has_http_check else []
    for backend in backends:
        check = f"check port {backend.status_port}{tls} on-marked-down shutdown-sessions" if has_http_check else "check"
        lines.append(f"server {backend.name} {backend.sql_address} {check} {options}")
    return lines
