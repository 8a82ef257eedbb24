"""Default ports, address parsing, and the lookup of components by address.

PD identifies a store by its advertised address, while a platform identifies instances by name, network alias, IP
address, published port and command line. `Reachable.addresses` lists all of these, so that the two can be matched. An
entry with a port matches only that port, and an entry without one matches any port on the host.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from functools import lru_cache
from typing import Protocol

from console.model.component import Role

from .names import extract_service_name

PD_PORT = Role.PD.health_port
STORE_PORT = Role.STORE.traits.client_port
PD_API = "/pd/api/v1"
PD_PING = Role.PD.traits.path
PROBE_USER_AGENT = "chaos-console-probe"
# With this header, a member responds locally instead of forwarding to the leader (docs/facts/tikv.md 1.1).
LOCAL_HEADERS = {"PD-Allow-follower-handle": "true"}
_PD_HEALTH_PATHS = (PD_PING, f"{PD_API}/health")

_MAX_PORT_DIGITS = 5
_LOCAL_HOSTS = ("127.0.0.1", "localhost", "0.0.0.0", "::1", "::")  # noqa: S104 - names, not binds


class Reachable(Protocol):
    """A component and its addresses, each in the form `host`, `host:port` or `[ipv6]:port`."""

    @property
    def service(self) -> str:
        """The component's name."""
        ...

    @property
    def addresses(self) -> tuple[str, ...]:
        """The addresses at which the component can be reached."""
        ...


@lru_cache(maxsize=4096)
def split_address(address: str) -> tuple[str, int | None]:
    """Split `host:port`, a URL, `[ipv6]:port` or a bare host into host and port. A missing port is None."""
    without_scheme = address.split("://", 1)[-1]
    authority, _, _ = without_scheme.partition("/")
    _, _, host_and_port = authority.rpartition("@")
    if host_and_port.startswith("["):
        host, _, port = host_and_port[1:].partition("]")
        port = port.removeprefix(":")
    elif host_and_port.count(":") == 1:
        host, _, port = host_and_port.partition(":")
    else:
        host = host_and_port
        port = ""
    if port.isdecimal() and len(port) <= _MAX_PORT_DIGITS:
        return host, int(port)
    return host, None


def get_host(address: str) -> str:
    return split_address(address)[0]


def join_address(host: str, port: int | None) -> str:
    """Return `host:port`, with brackets around an IPv6 address."""
    if port is None:
        return host
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def name_by_address(address: str) -> str:
    """Derive a name for an unknown component from its host name, falling back to the address itself.

    `operator-tikv-tikv0-1:20160` becomes `tikv0`. `127.0.0.1:20160` and `10.0.0.7:20160` are returned unchanged.
    """
    host = get_host(address)
    if host in _LOCAL_HOSTS or is_ip_address(host):
        return address
    return extract_service_name(host.partition(".")[0])  # the first DNS label is the pod name


def replace_shared_names(names: Sequence[str], substitutes: Sequence[str]) -> list[str]:
    """Replace every name that occurs more than once with its corresponding substitute."""
    counts = Counter(names)
    return [substitute if counts[name] > 1 else name for name, substitute in zip(names, substitutes, strict=True)]


class AddressBook:
    """An index of components by address, for repeated lookups.

    If several components have the same `host:port`, the first one wins.
    """

    def __init__(self, reachable: Iterable[Reachable]) -> None:
        self._components_by_address: dict[str, dict[str, None]] = {}  # each value is an ordered set
        self._namespaces: dict[str, str] = {}  # by component
        for candidate in reachable:
            for address in candidate.addresses:
                if address.endswith(".svc"):
                    self._namespaces[candidate.service] = _read_namespace(address)
                components = self._components_by_address.setdefault(address, {})
                components[candidate.service] = None

    def find_component(self, address: str) -> str | None:
        """Return the component at an address, or None if there is no unambiguous match.

        An unknown fully qualified host name is also matched by its first label, since pods are known by their short
        names, unless it is in another Kubernetes namespace.
        """
        host, port = split_address(address)
        if port is not None:
            exact_matches = self._components_by_address.get(join_address(host, port), {})
            if first_match := next(iter(exact_matches), None):
                return first_match

        host_matches = self._components_by_address.get(host, {})
        if not host_matches and not is_ip_address(host):
            first_label, _, _ = host.partition(".")
            host_matches = self._components_by_address.get(first_label, {})
            if namespace := _read_namespace(host):
                host_matches = {n: None for n in host_matches if self._namespaces.get(n, namespace) == namespace}
        return next(iter(host_matches)) if len(host_matches) == 1 else None

    def resolve_component(self, address: str) -> str:
        """Return the component at an address, falling back to a name derived from the address."""
        return self.find_component(address) or name_by_address(address)


def _read_namespace(host: str) -> str:
    """Return the namespace in a Kubernetes DNS name such as `pod.service.NAMESPACE.svc`, or an empty string."""
    name, separator, _ = f"{host}.".partition(".svc.")
    return name.rpartition(".")[2] if separator else ""


def find_component_at(address: str, reachable: Iterable[Reachable]) -> str | None:
    """Look up a single address. See `AddressBook.find_component`."""
    return AddressBook(reachable).find_component(address)


def resolve_component(address: str, reachable: Iterable[Reachable] = ()) -> str:
    """Resolve a single address. See `AddressBook.resolve_component`."""
    return AddressBook(reachable).resolve_component(address)


def is_ip_address(host: str) -> bool:
    """Return whether a host, given without a port, looks like an IP address."""
    return ":" in host or host.replace(".", "").isdecimal()


def get_health_headers(path: str) -> Mapping[str, str]:
    """Return the headers that keep a health check on the server that receives it. Other paths need none.

    Before PD 8.5.5, a follower forwards these requests, so a hung leader would make every member look unresponsive.
    """
    return LOCAL_HEADERS if path in _PD_HEALTH_PATHS else {}
