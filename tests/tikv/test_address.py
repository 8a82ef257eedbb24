"""Test parsing addresses and resolving them to components."""

from dataclasses import dataclass

import pytest

from console.tikv.address import (
    find_component_at,
    get_host,
    join_address,
    name_by_address,
    resolve_component,
    split_address,
)


@dataclass(frozen=True)
class AddressedContainer:
    service: str
    addresses: tuple[str, ...]


@pytest.mark.parametrize(
    ("address", "host", "port"),
    [
        ("tikv0:20160", "tikv0", 20160),
        ("http://pd0:2379/pd", "pd0", 2379),
        ("https://user:secret@pd0:2379", "pd0", 2379),
        ("[::1]:80", "::1", 80),
        ("fd00::7", "fd00::7", None),
        ("plain", "plain", None),
        ("host:notaport", "host", None),
        ("", "", None),
    ],
)
def test_address_is_split_into_host_and_port(address: str, host: str, port: int | None) -> None:
    assert split_address(address) == (host, port)
    assert get_host(address) == host


def test_join_is_the_inverse_of_split() -> None:
    for address in ("tikv0:20160", "[fd00::7]:20160", "plain"):
        assert join_address(*split_address(address)) == address


@pytest.mark.parametrize(
    ("address", "name"),
    [
        ("operator-tikv-tikv0-1:20160", "tikv0"),
        ("tikv1:20160", "tikv1"),
        ("127.0.0.1:20160", "127.0.0.1:20160"),
        ("10.0.0.7:20160", "10.0.0.7:20160"),
        ("[fd00::7]:20160", "[fd00::7]:20160"),
        ("basic-tikv-0.basic-tikv-peer.db.svc:20160", "tikv0"),
        ("storage-node-0:20160", "storage-node-0"),
    ],
)
def test_name_is_derived_from_the_address(address: str, name: str) -> None:
    """A Compose or Kubernetes host name gives its service. An IP address has no name, so it is kept with its port."""
    assert name_by_address(address) == name


KNOWN_CONTAINERS = (
    AddressedContainer("tikv0", ("tikv0", "lab_tikv0_1", "172.18.0.4", "127.0.0.1:21160")),
    AddressedContainer("tikv1", ("tikv1", "172.18.0.5", "fd00::5", "127.0.0.1:22160")),
    AddressedContainer("storage-a", ("node", "node:20160")),
    AddressedContainer("storage-b", ("node", "node:20161")),
)


@pytest.mark.parametrize(
    ("address", "component"),
    [
        ("tikv0:20160", "tikv0"),
        ("172.18.0.5:20160", "tikv1"),
        ("[fd00::5]:20160", "tikv1"),
        ("127.0.0.1:22160", "tikv1"),
        ("node:20161", "storage-b"),
        ("node:20199", None),  # Two containers share the host, and neither has this port.
        ("127.0.0.1:9", None),  # No container publishes this port.
        ("elsewhere:20160", None),
    ],
)
def test_component_is_found_by_its_address(address: str, component: str | None) -> None:
    assert find_component_at(address, KNOWN_CONTAINERS) == component


def test_unmatched_address_keeps_its_derived_name() -> None:
    assert resolve_component("node:20199", KNOWN_CONTAINERS) == "node"
    assert resolve_component("operator-tikv-tikv7-1:20160", KNOWN_CONTAINERS) == "tikv7"
