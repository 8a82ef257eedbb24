"""Manages a scratch lab's network, in which servers have static IP addresses reachable from the host.

The lower half of the subnet is reserved for static addresses, and the engine allocates from the upper half. A network
label records this layout, so the lab's record does not need to.
"""

import contextlib
import itertools
import logging
from collections.abc import Mapping
from ipaddress import IPv4Network
from typing import Any

from console.monitor.observe.instance_facts import InstanceFacts
from console.tikv.address import get_host, is_ip_address
from console.tikv.command_line import list_advertised_addresses
from console.util.input.shapes import read_list, read_mapping

from .engine import Engine, EngineError

LOG = logging.getLogger(__name__)
FIXED_LABEL = "chaos-console.fixed-addresses"  # marks a network whose subnet the console has split
SUBNET_TRIES = 4
MAX_FIXED_ADDRESSES = 64
MAX_PREFIX_BITS = 27  # the lower half of a smaller subnet cannot hold nine stores and their PD members


async def provide_network(engine: Engine, name: str) -> list[str]:
    """Create the lab's network if needed, and return its static addresses, if any. Raises EngineError."""
    try:
        network = await engine.inspect_network(name)
    except EngineError as error:
        if not error.missing:
            raise
        await _create_network(engine, name)
        network = await engine.inspect_network(name)
    return _list_fixed_addresses(network)


async def _create_network(engine: Engine, name: str) -> None:
    """Create a network with a static address range, falling back to a plain network.

    Docker allows static addresses only in an explicitly configured subnet, and only Docker knows which subnets are
    free. A plain network is therefore created first, then replaced by one with the same subnet. This is retried if
    another network takes the subnet in between.
    """
    await engine.create_network(name)
    for _ in range(SUBNET_TRIES):
        subnet, _ = _find_ipv4_pool(await engine.inspect_network(name))
        if subnet is None or subnet.prefixlen > MAX_PREFIX_BITS:
            return
        _, upper_half = subnet.subnets()
        pool = {"Subnet": str(subnet), "IPRange": str(upper_half), "Gateway": str(subnet[1])}
        await engine.remove_network(name)
        try:
            await engine.create_network(
                name, ipam={"Driver": "default", "Config": [pool]}, labels={FIXED_LABEL: "true"}
            )
            return
        except EngineError as error:
            if error.retryable:  # The engine did not respond, and may still create the network.
                raise
            LOG.warning("the engine has refused the subnet %s: %s", subnet, error)
        await engine.create_network(name)


def _find_ipv4_pool(network: Mapping[str, Any]) -> tuple[IPv4Network | None, str]:
    """Return a network's IPv4 subnet and its dynamic allocation range."""
    ipam = read_mapping(network.get("IPAM"))
    for pool in map(read_mapping, read_list(ipam.get("Config"))):
        with contextlib.suppress(ValueError):  # not an IPv4 subnet
            return IPv4Network(str(pool.get("Subnet"))), str(pool.get("IPRange") or "")
    return None, ""


def _list_fixed_addresses(network: Mapping[str, Any]) -> list[str]:
    subnet, dynamic_range = _find_ipv4_pool(network)
    if subnet is None or FIXED_LABEL not in read_mapping(network.get("Labels")):
        return []
    lower_half, upper_half = subnet.subnets()
    if dynamic_range != str(upper_half):  # The engine could reassign a stopped server's address.
        return []
    after_gateway = itertools.islice(lower_half.hosts(), 1, 1 + MAX_FIXED_ADDRESSES)
    return [str(address) for address in after_gateway]


def list_advertised_ips(container: InstanceFacts) -> set[str]:
    """Return the IP addresses that a container's command line advertises, without ports."""
    hosts = [get_host(address) for address in list_advertised_addresses(container.command)]
    return {host for host in hosts if is_ip_address(host)}


async def find_own_address(engine: Engine, network: str, container: InstanceFacts) -> str | None:
    """Return a server's static address on a lab network, even while it is disconnected. Raises EngineError."""
    if not (advertised_ips := list_advertised_ips(container)):
        return None
    fixed_addresses = _list_fixed_addresses(await engine.inspect_network(network))
    for address in fixed_addresses:
        if address in advertised_ips:
            return address
    return None


async def find_free_address(engine: Engine, network: str, taken_hosts: set[str]) -> str | None:
    """Return an unused static address, or None if there are none left. Raises EngineError."""
    fixed_addresses = _list_fixed_addresses(await engine.inspect_network(network))
    for address in fixed_addresses:
        if address not in taken_hosts:
            return address
    return None
