"""Resolves the endpoints that the console's clients use to connect to a lab's stores and PD members."""

from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import InstanceFacts
from console.tikv.address import PD_PORT, STORE_PORT
from console.tikv.command_line import find_bound_port
from console.tikv.grpc_channel import Endpoint

from .lab import Lab
from .pd_queries import MEMBERS_CACHE_S


async def open_store_endpoint(lab: Lab, instance: InstanceFacts, address: str) -> Endpoint:
    """Return the endpoint of a store that advertises `address`. Raises PlatformError."""
    host, port = await lab.open_port(instance, find_bound_port(instance.command, "--addr") or STORE_PORT)
    return Endpoint(instance.service, host, port, (address, instance.service, instance.name))


async def open_member_endpoint(lab: Lab, member: str) -> Endpoint:
    """Return the endpoint of a PD member. Raises PlatformError."""
    instances = await lab.request_once("members' endpoints", lab.list_reachable, MEMBERS_CACHE_S)
    matches = [instance for instance in instances if instance.service == member and instance.running]
    if not matches:
        raise PlatformError(f"{member} is not running")
    instance = matches[0]
    host, port = await lab.open_port(instance, int(PD_PORT.removesuffix("/tcp")))
    return Endpoint(member, host, port, (*instance.addresses, instance.service, instance.name))
