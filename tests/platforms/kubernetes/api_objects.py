"""Inspects the objects on the mock API server."""

from console.sim.server import SimServer
from console.sim.wire.kubernetes.server import KubeServer


def count_objects(server: SimServer, kube: KubeServer) -> int:
    return server.call(lambda _: sum(len(v) for k, v in kube.state.objects.items() if k != "pods"))
