"""`KubeLab`, the `Lab` implementation for the pods of one TiKV cluster in a namespace."""

from collections.abc import AsyncIterator, Mapping
from functools import partial
from http import HTTPStatus
from typing import Any, ClassVar

from console.faults.cluster_choice import list_clusters
from console.faults.lab import Lab, ProcessControl, build_tls
from console.model.component import Role
from console.model.crash import LoggedEnd
from console.model.platform import PlatformError
from console.model.servers.pd_endpoint import PdEndpoint
from console.model.servers.store_return import SERVING_STATES
from console.monitor.observe.instance_facts import ALLOW_LABEL, InstanceFacts
from console.monitor.observe.instance_source import SourceSink
from console.settings import Settings
from console.tikv.address import AddressBook
from console.tikv.crash_log import read_logged_end
from console.tikv.tls import NO_TLS

from .faults.chaos_objects import list_objects
from .namespace import KubePods
from .pods import parse_pod, to_kube_label
from .source import PodSource

_NO_PORT_FORWARD = "missing permission for pods/portforward; `doctor --kube` prints the rule"
# TiDB Operator mounts a PD member's certificates here.
_POD_TLS = "--cacert /var/lib/pd-tls/ca.crt --cert /var/lib/pd-tls/tls.crt --key /var/lib/pd-tls/tls.key"


class KubeLab(Lab):
    """One cluster in one namespace. Each instance is a pod, identified by its UID."""

    platform = "kubernetes"
    forwards_ports: ClassVar[bool] = True
    missing_permission: ClassVar[str] = (
        f"its namespace has no label {to_kube_label(ALLOW_LABEL)}=true, or the pod opts out"
    )

    def __init__(self, lab_id: str, pods: KubePods) -> None:
        super().__init__(lab_id, pods.address, pods.cluster or pods.namespace, NO_TLS)  # the bridge handles TLS
        self.pods = pods
        pods.bridge.is_reporting = self._is_reporting

    @staticmethod
    def create(pods: KubePods, settings: Settings) -> KubeLab:
        """Create a lab for these pods, with the TLS settings applied. Raises TlsError."""
        pods.bridge.tls = build_tls(settings)
        return KubeLab(f"{pods.api.access.server}/{pods.namespace}/{pods.cluster}", pods)

    async def _is_reporting(self, pod_path: str) -> bool:
        """Return whether PD lists a pod as a store that is up, or as a TiDB server that holds its lease."""
        name = pod_path.rpartition("/")[2]
        try:
            if store := await self.pd_queries.find_store(name):
                return store["state"] in SERVING_STATES
            book = AddressBook(await self.pd_queries.list_recent_instances())
            return name in map(book.find_component, await self.pd_queries.list_sql_addresses())
        except PlatformError:
            return False

    async def list_instances(self) -> list[InstanceFacts]:
        return await self.pods.list_instances()

    async def discover_instances(self) -> list[InstanceFacts]:
        """List the instances, after asking each PD in the namespace about the pods that have no cluster ID label."""
        instances = await self.list_instances()
        if not self.pods.membership.has_unidentified_pods:
            return instances
        namespace = KubeLab(self.id, KubePods(self.pods.api))
        namespace.pods.bridge.tls = self.pods.bridge.tls
        try:
            servers = await namespace.list_instances()
            await namespace.pods.bridge.settle_routes()
            for cluster in await list_clusters(namespace, servers, min_count=1):
                self.pods.membership.identify(
                    (each for each in servers if each.service in cluster.components), cluster.id
                )
        finally:
            await namespace.close()
            await namespace.pods.bridge.close()
        return await self.list_instances()

    async def list_reachable(self) -> list[InstanceFacts]:
        return self.pods.watched or await self.list_instances()

    async def inspect_instance(self, container: str) -> InstanceFacts | None:
        """Look in the whole namespace, so that a revert does not depend on PD to tell which cluster a pod is in."""
        if self.pods.find_name(container) is None:
            await self.list_instances()
        name = self.pods.find_name(container)
        pod = await self.pods.find_pod(name) if name else None
        return pod if pod is not None and pod.id == container else None

    def find_control(self, container: str) -> ProcessControl:
        raise PlatformError("a pod is started and stopped by its controller: scale the workload with kubectl")

    async def observe(self, sink: SourceSink) -> None:
        await PodSource(self.pods, sink).run()

    def build_pd_endpoint(self, member: str, url: str) -> PdEndpoint:
        """Run curl in the member's pod, because `url` is a bridge that only this console can use."""
        context = ("--context", self.pods.api.access.context) if self.pods.api.access.context else ()
        tls = self.pods.bridge.tls
        certificates = [] if tls.context is None else _POD_TLS.split()
        curl = ("kubectl", *context, "-n", self.pods.namespace, "exec", member, "--", "curl", "-sS", *certificates)
        return PdEndpoint(f"{tls.scheme}://127.0.0.1:{self.pods.find_port(member, Role.PD.traits.port)}", curl)

    async def open_port(self, container: InstanceFacts, port: int) -> tuple[str, int]:
        pod_port = self.pods.find_port(container.name, port)
        try:
            return "127.0.0.1", await self.pods.bridge.forward(f"{self.pods.path}/{container.name}", pod_port)
        except PlatformError as error:
            if error.status != HTTPStatus.FORBIDDEN:
                raise
            raise PlatformError(_NO_PORT_FORWARD, error.status) from error

    async def describe_instance(self, container: str) -> tuple[InstanceFacts, Mapping[str, Any]]:
        inspection = await self.pods.inspect(container)
        return parse_pod(inspection, self.pods.namespace_labels), inspection

    async def read_log_tail(self, container: str, lines: int) -> str:
        return await self.pods.read_log_tail(container, lines)

    async def read_crash_log(self, ended: InstanceFacts) -> LoggedEnd | None:
        return await read_logged_end(partial(self.pods.read_last_output, ended))

    def follow_log(self, container: str, tail: int) -> AsyncIterator[str]:
        return self.pods.follow_log(container, tail)

    async def take_snapshot(self) -> dict[str, Any]:
        helpers = sorted(str(o["metadata"]["name"]) for o in await list_objects(self.pods))
        return {"helpers": helpers, **await super().take_snapshot()}

    async def disconnect(self) -> None:
        await self.close()
        await self.pods.close()
