"""Checks that this host can connect to the ports that the guard probes, for `doctor`."""

import asyncio
from collections.abc import Iterable
from urllib.parse import urlsplit

from console.model.component import Role
from console.monitor.observe.instance_facts import InstanceFacts

from .platform import DoctorCheck

CONNECT_TIMEOUT_S = 3.0
# Faults on voters are detected through these ports. Without TiDB's port, only the SQL metrics are missing.
_REQUIRED_ROLES = (Role.PD, Role.STORE)


async def check_routes(instances: Iterable[InstanceFacts]) -> list[DoctorCheck]:
    """Return a line for each running server whose port is out of reach, or one line if all of them can be reached."""
    servers = [each for each in instances if each.running and each.role in (*_REQUIRED_ROLES, Role.TIDB)]
    urls = [(each, url) for each in servers if (url := each.build_url(each.role.health_port))]
    failures = [check for check in await asyncio.gather(*(_check_route(*pair) for pair in urls)) if check]
    for server in servers:
        if server.build_url(server.role.health_port) is None:
            message = f"{server.service} does not publish port {server.role.traits.port}, so {_describe_effect(server)}"
            failures.append(
                DoctorCheck("routes", None, message, "publish that port on an address that this host reaches")
            )
    if failures or not urls:
        return failures
    return [DoctorCheck("routes", ok=True, message=f"this host can connect to all {len(urls)} running servers")]


async def _check_route(server: InstanceFacts, url: str) -> DoctorCheck | None:
    address = urlsplit(url)
    try:
        async with asyncio.timeout(CONNECT_TIMEOUT_S):
            _, writer = await asyncio.open_connection(address.hostname, address.port)
    except TimeoutError:
        failure = "times out"
    except ConnectionRefusedError:
        failure = "refuses connections"
    except OSError as error:
        failure = f"is unreachable ({error.strerror})"
    else:
        writer.close()
        return None
    is_required = server.role in _REQUIRED_ROLES
    message = f"{server.service} is running, but {address.netloc} {failure}, so {_describe_effect(server)}"
    return DoctorCheck("routes", False if is_required else None, message, "open that port to this host")


def _describe_effect(server: InstanceFacts) -> str:
    if server.role is Role.TIDB:
        return "its status port cannot be probed, and its SQL traffic is not measured"
    return "it cannot be probed"
