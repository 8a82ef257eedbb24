"""The place at which the console's own clients reach a store of a lab."""

from __future__ import annotations

from console.observe.instance_facts import InstanceFacts
from console.tikv.address import STORE_PORT
from console.tikv.command_line import find_bound_port
from console.tikv.raw_client import StoreEndpoint

from .lab import Lab


async def open_store_endpoint(lab: Lab, instance: InstanceFacts, address: str) -> StoreEndpoint:
    """Return the endpoint of a store that advertises `address`. Raises PlatformError."""
    host, port = await lab.open_port(instance, find_bound_port(instance.command, "--addr") or STORE_PORT)
    return StoreEndpoint(instance.service, host, port, (address, instance.service, instance.name))
