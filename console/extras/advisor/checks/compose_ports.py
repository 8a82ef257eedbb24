"""Check a published port of a Compose file, in its short or its long form."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterator, Mapping
from typing import Any

from .compose_values import UNKNOWN_VALUE, interpolate
from .weakness import CRITICAL, UNREAD, WARNING, Weakness

CRITICAL_PORTS = {2379: "PD", 2380: "PD's peers", 20160: "TiKV", 20180: "TiKV's status", 2375: "Docker"}
KNOWN_PORTS = {**CRITICAL_PORTS, 4000: "TiDB", 9090: "Prometheus", 3000: "Grafana"}
_PORT_RANGE = re.compile(r"(\d{1,5})(?:-(\d{1,5}))?")


def check_port(where: str, port: Any, *, is_member: bool = False) -> Iterator[Weakness]:
    """Yield the weakness of an item of `ports`. Without a port of the host it is published too, at a random one.
    `is_member`: the service is PD or TiKV, whose every port is critical."""
    if isinstance(port, Mapping):
        host, target, protocol = (interpolate(port.get(name)) for name in ("host_ip", "target", "protocol"))
    else:
        text, _, protocol = interpolate(port).strip().partition("/")
        head, _, target = text.rpartition(":")
        host = head.rpartition(":")[0]
    reach, ports = _describe_reach(host.strip("[]")), _PORT_RANGE.fullmatch(target)
    if reach == "":
        return
    if reach is None or ports is None:
        reason = "has a variable without a default" if UNKNOWN_VALUE in host + target else "is in no form of Compose"
        yield Weakness(UNREAD, where, f"`{port}` {reason}, so it may be open to other machines")
        return
    is_tcp = protocol.lower() in ("", "tcp")
    known = [n for n in KNOWN_PORTS if is_tcp and int(ports[1]) <= n <= int(ports[2] or ports[1])]
    names = f" ({', '.join(KNOWN_PORTS[n] for n in known)})" if known else "" if is_tcp else f"/{protocol}"
    yield Weakness(
        CRITICAL if (is_member and is_tcp) or CRITICAL_PORTS.keys() & known else WARNING,
        where,
        f"port {target}{names} is open to {reach}",
        f"Bind it to 127.0.0.1, or protect it with TLS: `127.0.0.1:…:{target}`.",
    )


def _describe_reach(host: str) -> str | None:
    """Return who reaches an address of the host: empty for this machine alone, None if that is not known."""
    try:
        address = ipaddress.ip_address(host or "::")
    except ValueError:
        return "" if host == "localhost" else None
    if (getattr(address, "ipv4_mapped", None) or address).is_loopback:
        return ""
    return "every address of this machine" if address.is_unspecified else f"the network of {address}"
