"""Builds the nftables match expressions and the expiring table of a process's network fault."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from msgspec import Struct

TABLE_PREFIX = "chaos_console_"
SOURCE = "s"  # as in `saddr` and `sport`
DESTINATION = "d"


class Endpoint(NamedTuple):
    """One end of a TCP connection."""

    ip: str  # empty matches any address
    port: int


class Connection(NamedTuple):
    """An outgoing TCP connection of a process."""

    own: Endpoint
    peer: Endpoint


class Phase(NamedTuple):
    """A period during which a fault is either active or inactive."""

    ends_s: int  # measured from the start of the fault
    is_in_force: bool


class Sockets(Struct, frozen=True):
    """The sockets of a process, in a form that nftables can match."""

    match: str  # the expression that matches its future sockets
    listening: frozenset[Endpoint]
    outgoing: frozenset[Connection]


class Exemptions(Struct, frozen=True):
    """The nftables rules that keep a partitioned host or zone connected internally."""

    marking: tuple[str, ...] = ()  # these run before the chains of every fault
    accepting: tuple[str, ...] = ()  # these run before this fault's matches


def match_endpoint(side: str, endpoint: Endpoint) -> str:
    """Return the expression that matches an endpoint as a packet's `SOURCE` or `DESTINATION`."""
    by_port = f"tcp {side}port {endpoint.port}"
    if not endpoint.ip:
        return by_port
    family = "ip6" if ":" in endpoint.ip else "ip"
    return f"{family} {side}addr {endpoint.ip} {by_port}"


def match_connections(sockets: Sockets, dialled_endpoints: set[Endpoint]) -> Iterator[str]:
    """Yield match expressions for the packets that a process sends on its connections to the given endpoints."""
    yield from (f"{match_endpoint(DESTINATION, peer)} {sockets.match}" for peer in sorted(dialled_endpoints))
    for own_endpoint, peer in sorted(sockets.outgoing):
        if peer in dialled_endpoints:
            yield f"{match_endpoint(SOURCE, own_endpoint)} {match_endpoint(DESTINATION, peer)}"


def match_all(sockets: Sockets, dialled_endpoints: set[Endpoint], own_side: str, peer_side: str) -> Iterator[str]:
    """Yield match expressions for all of a process's packets in one direction.

    Incoming packets cannot be matched by user.
    """
    yield from (match_endpoint(own_side, own_endpoint) for own_endpoint in sorted(sockets.listening))
    is_matched_by_user = sockets.match.startswith("meta")
    if own_side == SOURCE or not is_matched_by_user:
        yield from (f"{match_endpoint(peer_side, peer)} {sockets.match}" for peer in sorted(dialled_endpoints))
    for own_endpoint, peer in sorted(sockets.outgoing):
        yield f"{match_endpoint(own_side, own_endpoint)} {match_endpoint(peer_side, peer)}"


def format_table(
    injection: str,
    action: str,
    phases: Sequence[Phase],
    outgoing_rules: Sequence[str],
    incoming_rules: Sequence[str],
    exemptions: Exemptions,
) -> str:
    """Return the nftables table for a fault.

    Each phase is a set with one element that expires when the phase ends. The first nonempty set determines the
    verdict, and nothing matches after the last one. The kernel therefore ends the fault even if the console and the
    timer are gone.
    """
    lines = [f"table inet {TABLE_PREFIX}{injection} {{", f"chain hit {{ {action}; }}"]
    for number, phase in enumerate(phases):
        elements = f"elements = {{ tcp timeout {phase.ends_s}s }}"
        lines.append(f"set phase{number} {{ type inet_proto; flags timeout; {elements}; }}")
    if exemptions.marking:
        lines += ["chain mark_internal {", "type filter hook output priority -6; policy accept;"]
        lines += [*exemptions.marking, "}"]
    for hook, matches in (("output", outgoing_rules), ("input", incoming_rules)):
        lines += [f"chain choose_{hook} {{", *exemptions.accepting, *(f"{match} goto hit" for match in matches), "}"]
        lines += [f"chain on_{hook} {{", f"type filter hook {hook} priority -5; policy accept;"]
        for number, phase in enumerate(phases):
            verdict = f"goto choose_{hook}" if phase.is_in_force else "accept"
            lines.append(f"meta l4proto @phase{number} {verdict}")
        lines.append("}")
    return "\n".join([*lines, "}", ""])
