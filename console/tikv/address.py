"""Default ports, and the component behind an address: this joins what PD and the platform know about a store.

PD knows a store by the address it advertises; the engine knows instances by name, network aliases, own addresses,
published ports and their command line. `Reachable.addresses` holds all of these: an entry with a port stands for that
port alone, one without for every port of the host.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Protocol

from console.model.component import Role

from .names import extract_service_name

PD_PORT = Role.PD.health_port
STORE_PORT = Role.STORE.traits.client_port
PD_API = "/pd/api/v1"
PD_PING = Role.PD.traits.path


_LOCAL_HOSTS = ("127.0.0.1", "localhost", "0.0.0.0", "::1", "::")  # noqa: S104 - names, not binds


class Reachable(Protocol):
    """A component with its addresses: `host` or `host:port`, IPv6 in brackets if a port follows."""

    @property
    def service(self) -> str:
        """The component's name."""
        ...

    @property
    def addresses(self) -> tuple[str, ...]:
        """The addresses at which it can be reached."""
        ...


def split_address(address: str) -> tuple[str, int | None]:
    """Return host and port of `host:port`, a URL, `[v6]:port` or a bare host; the port is None if there is none."""
    host_and_port = address.split("://", 1)[-1].split("/", 1)[0].rpartition("@")[2]
    if host_and_port.startswith("["):
        host, _, port = host_and_port[1:].partition("]")
        port = port.removeprefix(":")
    elif host_and_port.count(":") == 1:
        host, _, port = host_and_port.partition(":")
    else:
        host = host_and_port
        port = ""
    return host, int(port) if port.isdecimal() and len(port) <= 5 else None


def get_host(address: str) -> str:
    """Return the host part of an address."""
    return split_address(address)[0]


def join_address(host: str, port: int | None) -> str:
    """Return `host:port`, with brackets around an IPv6 address."""
    if port is None:
        return host
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def name_by_address(address: str) -> str:
    """Return a name for an address of an unknown component: the service that its host names, else the address itself.

    `operator-tikv-tikv0-1:20160` gives `tikv0`; `127.0.0.1:20160` and `10.0.0.7:20160` stay as they are.
    """
    host = get_host(address)
    if host in _LOCAL_HOSTS or is_ip_address(host):
        return address
    return extract_service_name(host.partition(".")[0])  # basic-tikv-0.basic-tikv-peer.db.svc: the name of the pod


def replace_shared_names(names: Sequence[str], substitutes: Sequence[str]) -> list[str]:
    """Return the names, with its substitute for each one that occurs more than once."""
    counts = Counter(names)
    return [substitute if counts[name] > 1 else name for name, substitute in zip(names, substitutes, strict=True)]


class AddressBook:
    """An index of components by address, for many look-ups.

    If several have the same `host:port`, the first one counts.
    """

    def __init__(self, reachable: Iterable[Reachable]) -> None:
        self._at: dict[str, dict[str, None]] = {}  # address -> components, in their order
        for candidate in reachable:
            for address in candidate.addresses:
                self._at.setdefault(address, {})[candidate.service] = None

    def find_component(self, address: str) -> str | None:
        """Return the component at an address; None if there is none, or if several share the host.

        The full name of an unknown host counts as its first label: a pod is known by its name alone.
        """
        host, port = split_address(address)
        exact = self._at.get(join_address(host, port), ()) if port is not None else ()
        hosted_components = self._at.get(host, ()) or (
            (not is_ip_address(host) and self._at.get(host.partition(".")[0])) or ()
        )
        return next(iter(exact), None) or (next(iter(hosted_components)) if len(hosted_components) == 1 else None)

    def resolve_component(self, address: str) -> str:
        """Return the component at an address, else a name made from the address itself."""
        return self.find_component(address) or name_by_address(address)


def find_component_at(address: str, reachable: Iterable[Reachable]) -> str | None:
    """Return the component at one address, as `AddressBook.find_component` does."""
    return AddressBook(reachable).find_component(address)


def resolve_component(address: str, reachable: Iterable[Reachable] = ()) -> str:
    """Return the component at one address, as `AddressBook.resolve_component` does."""
    return AddressBook(reachable).resolve_component(address)


def is_ip_address(host: str) -> bool:
    """Return whether a host without its port is an IP address."""
    return ":" in host or host.replace(".", "").isdecimal()
