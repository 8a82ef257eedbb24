"""The interface for measuring the network from inside the cluster, where the probes only reach a proxy."""

from collections.abc import Callable, Sequence

from msgspec import Struct

from console.model.cluster import PATH_KIND, Cluster
from console.model.component import SERVER_ROLES
from console.model.incidents.incident import Finding
from console.model.observation import Observation
from console.monitor.observe.instance_facts import InstanceFacts
from console.monitor.observe.instance_source import SourceSink

from .safety.guard import describe_forbidden


class NetworkWatch(Struct, frozen=True):
    """What a platform needs to decide when to measure, and to report its results."""

    sink: SourceSink
    get_cluster: Callable[[], Cluster]
    list_findings: Callable[[], Sequence[Finding]]  # the active ones

    def list_servers(self) -> list[InstanceFacts]:
        """Return the running servers that allow faults. The console runs nothing beside the others."""
        instances = list(self.sink.directory.instances.values())
        if describe_forbidden(instances, (), ""):
            return []
        servers = (each for each in instances if each.running and each.role in SERVER_ROLES)
        return [each for each in servers if not describe_forbidden((), [each], "")]

    def is_behind_proxy(self, server: InstanceFacts) -> bool:
        """Return whether a server responds to probes, but none of them measures its network path."""
        cluster = self.get_cluster()
        port = cluster.get_port_probe(server.service)
        if port.last_ok is None or cluster.get_probe(server.service, "direct").path_ms is not None:
            return False
        return port.path_ms is None or port.is_loopback

    def report(self, name: str, lost_packets: int, path_ms: float | None = None) -> None:
        """Emit a server's lost packets since the last report, and its shortest round-trip time if known."""
        data = {"resent": lost_packets, "path_ms": path_ms}
        self.sink.emit(Observation(self.sink.clock.now(), name, PATH_KIND, data))
