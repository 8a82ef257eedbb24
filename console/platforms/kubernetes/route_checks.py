"""`doctor` checks of the routes to the pods: the API server's pod proxy, and port-forwards."""

import asyncio
from collections.abc import Sequence

from console.faults.platform import DoctorCheck
from console.model.component import VOTING_ROLES, Role, format_names
from console.monitor.observe.instance_facts import InstanceFacts

from .api.pod_routes import Endpoint, describe_routes, probe_proxy, probe_tunnel
from .namespace import KubePods

MAX_CONCURRENT_PROBES = 32
_CHECK = "routes"
_OPEN_PORT = "allow the control plane to reach the pods in the firewall, NetworkPolicy or service mesh"
_GRANT_TUNNELS = "grant get and create on pods/portforward"


async def check_routes(pods: KubePods, instances: Sequence[InstanceFacts]) -> list[DoctorCheck]:
    """Report the route in use, and the running servers that it does not reach."""
    await pods.bridge.settle_routes()
    slots = asyncio.Semaphore(MAX_CONCURRENT_PROBES)
    endpoint_by_path = {endpoint.pod_path: endpoint for endpoint in pods.bridge.list_running()}

    async def explain(server: InstanceFacts) -> str:
        endpoint = endpoint_by_path.get(f"{pods.path}/{server.name}")
        async with slots:
            return await _explain_unreachable(pods, endpoint) if endpoint else ""

    servers = [each for each in instances if each.running and each.role in (*VOTING_ROLES, Role.TIDB)]
    failures = await asyncio.gather(*map(explain, servers))
    forwarded = [route for route in pods.bridge.routes.values() if route.is_forwarded]
    checks = [
        DoctorCheck(_CHECK, None, f"{note} ({forwarded[0].proxy_failure})") for note in describe_routes(forwarded)
    ]
    has_tls = pods.bridge.tls.context is not None
    for role in (*VOTING_ROLES, Role.TIDB):
        failed = {each.name: text for each, text in zip(servers, failures, strict=True) if text and each.role is role}
        if failed:
            message = f"cannot reach {format_names(failed)}: {next(iter(failed.values()))}"
            remedy = f"{_GRANT_TUNNELS}, and check [tls]" if has_tls else f"{_OPEN_PORT}, or {_GRANT_TUNNELS}"
            checks.append(DoctorCheck(_CHECK, False if role in VOTING_ROLES else None, message, remedy))
    route = "port-forwards reach" if has_tls else "the API server's pod proxy reaches"
    return checks or [DoctorCheck(_CHECK, ok=True, message=f"{route} all {len(servers)} running servers")]


async def _explain_unreachable(pods: KubePods, endpoint: Endpoint) -> str:
    """Return how the routes to an endpoint fail, or an empty string if the one in use works."""
    route = pods.bridge.routes.get(endpoint.port)
    if route is None or route.is_forwarded:
        failure = await probe_tunnel(endpoint)
        return failure and f"a port-forward to port {endpoint.port} fails ({failure})"
    proxy_failure = route.proxy_failure or await probe_proxy(pods.api, endpoint)
    if not proxy_failure:
        return ""
    tunnel_failure = route.tunnel_failure if route.proxy_failure else await probe_tunnel(endpoint)
    text = f"the API server's pod proxy fails on port {endpoint.port} ({proxy_failure})"
    if tunnel_failure:
        return f"{text}, and so does a port-forward ({tunnel_failure})"
    return f"{text}; a port-forward works, but is not used, because other pods respond and this may be a partition"
