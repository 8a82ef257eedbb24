"""Lists a cluster's PD, store and load generator pods in a namespace, and reads their logs."""

import asyncio
from collections.abc import AsyncIterator, Iterable, Mapping
from typing import Any
from urllib.parse import unquote

from console.model.component import Role, natural_sort_key
from console.model.platform import KUBE_SCHEME, PlatformError, format_kube_address
from console.monitor.observe.instance_facts import ALLOW_LABEL, ENVIRONMENT_LABEL, InstanceFacts
from console.util.input import caps
from console.util.input.shapes import read_list, read_mapping
from console.util.own_process import allow_files_for
from console.util.structs import replace

from .api.client import KubeApi
from .api.config import load_access
from .api.port_bridge import PortBridge
from .membership import Membership
from .pods import ZONE_LABEL, find_pod_port, get_container_name, list_ports, parse_pod, to_kube_label

LOG_LINE_LIMIT = 64_000
NAMES_ONLY = {"Accept": "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"}  # omits the large node spec

_CacheKey = tuple[str, ...]


def parse_kube_address(address: str) -> tuple[str, str, str]:
    """Split an address into its context, namespace and cluster."""
    context, namespace, cluster = (*address.removeprefix(KUBE_SCHEME).split("/"), "", "")[:3]
    return unquote(context), namespace, cluster


class KubePods:
    """The pods in a namespace that belong to one cluster.

    `Membership` decides which pods those are.
    """

    def __init__(self, api: KubeApi, cluster: str = "") -> None:
        self.api = api
        self.cluster = cluster
        self.membership = Membership(cluster)
        self.namespace = api.access.namespace
        self.path = f"/api/v1/namespaces/{self.namespace}/pods"
        self.namespace_labels: dict[str, str] = {}  # only the console's allow and environment labels
        self._labels_by_node: dict[str, Mapping[str, Any]] = {}
        self._may_list_nodes = True
        self.watched: list[InstanceFacts] = []  # the cluster's pods while a watch is active, otherwise empty
        self.last_list: tuple[list[Mapping[str, Any]], str] | None = None  # the last response of `list_pods`
        self.bridge = PortBridge(api)
        self._manifests: dict[str, Mapping[str, Any]] = {}  # the last listing of all clusters, by UID
        self._facts_cache: dict[_CacheKey, InstanceFacts] = {}  # parsed pods, by `_build_cache_key`

    @staticmethod
    def find(address: str) -> KubePods:
        """Create an instance for a `kube://CONTEXT/NAMESPACE/CLUSTER` address, in which any part may be empty.

        Raises PlatformError.
        """
        context, namespace, cluster = parse_kube_address(address)
        return KubePods(KubeApi(load_access(context, namespace)), cluster)

    @property
    def address(self) -> str:
        """The address that another process with the same kubeconfig can use to find these pods."""
        return format_kube_address(self.api.access.context, self.namespace, self.cluster)

    async def refresh_namespace_labels(self) -> None:
        """Read the console's labels from the namespace.

        If reading the namespace is forbidden, faults are not allowed. Raises PlatformError if the API server does not
        respond.
        """
        try:
            response = read_mapping(await self.api.request("GET", f"/api/v1/namespaces/{self.namespace}"))
        except PlatformError as error:
            if error.retryable:
                raise
            response = {}
        labels = read_mapping(read_mapping(response.get("metadata")).get("labels"))
        self.namespace_labels = {n: str(labels.get(to_kube_label(n), "")) for n in (ALLOW_LABEL, ENVIRONMENT_LABEL)}

    async def read_node_labels(self, node: str) -> Mapping[str, Any]:
        """Return a node's labels, or an empty mapping if listing nodes is forbidden. The result is cached."""
        if node and node not in self._labels_by_node and self._may_list_nodes:
            try:
                response = read_mapping(await self.api.request("GET", "/api/v1/nodes", headers=NAMES_ONLY))
            except PlatformError as error:
                if error.retryable:
                    return {}
                self._may_list_nodes = False
                response = {}
            nodes = [read_mapping(read_mapping(n).get("metadata")) for n in read_list(response.get("items"))]
            # The empty entry caches a node that is missing from the response, so that it is not requested again.
            self._labels_by_node |= {node: {}} | {str(n.get("name")): read_mapping(n.get("labels")) for n in nodes}
        return self._labels_by_node.get(node, {})

    async def list_pods(self) -> tuple[list[Mapping[str, Any]], str]:
        """Return all pods in the namespace, and the resource version to start a watch from. Raises PlatformError."""
        response = read_mapping(await self.api.request("GET", self.path, deadline_s=30.0))
        pods = [read_mapping(p) for p in read_list(response.get("items"))]
        self.last_list = pods, str(read_mapping(response.get("metadata")).get("resourceVersion", ""))
        return self.last_list

    async def record_listing(self, pods: Iterable[Mapping[str, Any]]) -> list[InstanceFacts]:
        """Parse and cache a pod list, and return this cluster's pods sorted by name.

        A local port is opened for each pod's health port.
        """
        listed_manifests = {self._build_cache_key(pod): pod for pod in pods}
        known_pods = self._parse_known_pods(listed_manifests)
        self._manifests = {facts.id: listed_manifests[key] for key, facts in known_pods.items()}
        member_ids = {facts.id for facts in self.membership.select_members(list(known_pods.values()))}
        cluster_pods = {key: facts for key, facts in known_pods.items() if facts.id in member_ids}
        allow_files_for(len(cluster_pods))
        await self._read_missing_node_labels(cluster_pods.values())

        for key, facts in cluster_pods.items():
            if not facts.published or not facts.zone:
                cluster_pods[key] = await self._open_ports_and_add_zone(facts, listed_manifests[key])
        self._facts_cache = known_pods | cluster_pods
        self.bridge.running_pods = {f"{self.path}/{facts.name}" for facts in cluster_pods.values() if facts.running}
        return sorted(cluster_pods.values(), key=lambda facts: natural_sort_key(facts.service))

    def _parse_known_pods(self, manifests: Mapping[_CacheKey, Mapping[str, Any]]) -> dict[_CacheKey, InstanceFacts]:
        """Return the facts of the pods that have a known role. Unchanged pods are not parsed again."""
        known_pods = {}
        for key, manifest in manifests.items():
            facts = self._facts_cache.get(key) or parse_pod(manifest, self.namespace_labels)
            if facts.role is not Role.OTHER:
                known_pods[key] = facts
        return known_pods

    async def _read_missing_node_labels(self, pods: Iterable[InstanceFacts]) -> None:
        """Cache the node labels of the pods that have no zone label of their own."""
        nodes_without_zone = {facts.host for facts in pods if not facts.zone}
        for node in nodes_without_zone - self._labels_by_node.keys():
            if not await self.read_node_labels(node):
                break  # the remaining lookups would fail too

    def _build_cache_key(self, pod: Mapping[str, Any]) -> _CacheKey:
        """Return a cache key that changes whenever the pod or the namespace's labels change."""
        metadata = read_mapping(pod.get("metadata"))
        return str(metadata.get("uid")), str(metadata.get("resourceVersion")), *self.namespace_labels.values()

    async def _open_ports_and_add_zone(self, facts: InstanceFacts, pod: Mapping[str, Any]) -> InstanceFacts:
        """Return the facts with local ports for the pod's ports, and with its node's zone if it has none."""
        path = f"{self.path}/{facts.name}"
        ports = {}
        if facts.host:  # an unscheduled pod has no open ports
            pod_port = find_pod_port(pod, facts.role.traits.port)
            for port in list_ports(facts.role):
                local_port = await self.bridge.open(path, pod_port, facts.addresses, facts.role.traits.path)
                ports[port] = ("127.0.0.1", local_port)
        zone = facts.zone or str(self._labels_by_node.get(facts.host, {}).get(ZONE_LABEL, ""))
        return replace(facts, published=ports, zone=zone)

    async def list_instances(self) -> list[InstanceFacts]:
        """Refresh the namespace's labels, and return the cluster's pods sorted by name.

        Raises PlatformError.
        """
        (pods, _), _ = await asyncio.gather(self.list_pods(), self.refresh_namespace_labels())
        return await self.record_listing(pods)

    async def find_pod(self, name: str) -> InstanceFacts | None:
        """Return the current pod with this name, which may be a replacement, or None if there is none."""
        try:
            pod = read_mapping(await self.api.request("GET", f"{self.path}/{name}"))
        except PlatformError as error:
            if error.missing:
                return None
            raise
        return await self._open_ports_and_add_zone(parse_pod(pod, self.namespace_labels), pod)

    async def delete_pod(self, name: str, uid: str, grace_s: int) -> None:
        """Delete a pod only if its UID matches, so that a replacement is never deleted. Raises PlatformError."""
        options = {"gracePeriodSeconds": grace_s, "preconditions": {"uid": uid}}
        await self.api.request(
            "DELETE", f"{self.path}/{name}", {"apiVersion": "v1", "kind": "DeleteOptions", **options}
        )

    def get_manifest(self, uid: str) -> Mapping[str, Any]:
        """Return a pod's manifest from the last listing. Raises PlatformError if the UID is unknown."""
        if uid not in self._manifests:
            raise PlatformError(f"no pod found with UID {uid[:40]}", 404)
        return self._manifests[uid]

    def find_port(self, name: str, default_port: int) -> int:
        """Return the port that a pod from the last listing uses in place of a default port."""
        pod = next((each for each in self._manifests.values() if _get_name(each) == name), {})
        return find_pod_port(pod, default_port)

    def find_name(self, uid: str) -> str | None:
        """Return a pod's name from the last listing, or None if the UID is unknown."""
        return _get_name(self._manifests[uid]) if uid in self._manifests else None

    async def inspect(self, uid: str) -> Mapping[str, Any]:
        """Fetch a pod's full manifest from the API server."""
        name = _get_name(self.get_manifest(uid))
        return read_mapping(await self.api.request("GET", f"{self.path}/{name}"))

    async def read_log_tail(self, uid: str, lines: int) -> str:
        return "\n".join(await self._read_tail(uid, replace(caps.KUBE_OBJECT, most_items=lines), previous=False))

    async def read_last_output(self, ended_instance: InstanceFacts, cap: caps.Cap) -> list[str]:
        """Return the last log lines of an exited process, or an empty list if its pod has been deleted."""
        try:
            if not await self._is_restarted(ended_instance):
                lines = await self._read_tail(ended_instance.id, cap, previous=False)
                if not await self._is_restarted(ended_instance):  # otherwise the lines may be from the new process
                    return lines
            return await self._read_tail(ended_instance.id, cap, previous=True)
        except PlatformError as error:
            if error.missing:
                return []
            raise

    async def _is_restarted(self, ended_instance: InstanceFacts) -> bool:
        current = parse_pod(await self.inspect(ended_instance.id), self.namespace_labels)
        if current.id != ended_instance.id:
            raise PlatformError(f"the pod {ended_instance.name} was replaced", 404)
        return current.started_at != ended_instance.started_at

    async def _read_tail(self, uid: str, cap: caps.Cap, *, previous: bool) -> list[str]:
        """Return the last `cap.most_items` log lines, from the previous container if `previous` is true.

        Raises PlatformError if they exceed the size limits of both `cap` and `caps.KUBE_OBJECT`.
        """
        limit = max(cap, caps.KUBE_OBJECT, key=lambda each: each.most_bytes)
        lines = []
        size = 0
        async for line in self._read_log(uid, cap.most_items, follow=False, previous=previous):
            lines.append(line)
            size += len(line) + 1
            if size > limit.most_bytes:
                raise PlatformError(f"the log tail exceeds {limit.size_text}")
        return lines

    def follow_log(self, uid: str, tail: int) -> AsyncIterator[str]:
        """Stream the main container's log until it ends."""
        return self._read_log(uid, tail, follow=True)

    async def _read_log(self, uid: str, lines: int, *, follow: bool, previous: bool = False) -> AsyncIterator[str]:
        pod = self.get_manifest(uid)
        name = _get_name(pod)
        query = {"container": get_container_name(pod), "tailLines": str(lines), "follow": str(follow).lower()}
        if previous:
            query["previous"] = "true"
        async with self.api.open("GET", f"{self.path}/{name}/log", parameters=query) as response:
            if response.status_code != 200:
                raise PlatformError(
                    f"failed to read the log of {name}: HTTP {response.status_code}", response.status_code
                )
            partial_line = b""
            async for piece in response.aiter_raw():
                *complete_lines, partial_line = (partial_line + piece).split(b"\n")
                for line in complete_lines:
                    yield line.decode("utf-8", "replace")
                if len(partial_line) > LOG_LINE_LIMIT:
                    partial_line = _cut_middle(partial_line)
            if partial_line:
                yield partial_line.decode("utf-8", "replace")

    async def close(self) -> None:
        """Close the ports and the connections to the API server."""
        await self.bridge.close()
        await self.api.close()


def _cut_middle(line: bytes) -> bytes:
    """Shorten a long log line. Both ends are kept, because a panic has its message first and its location last."""
    head = line[: LOG_LINE_LIMIT // 2]
    tail = line[-LOG_LINE_LIMIT // 2 :]
    # The cut may split an escape sequence, and its remainder could then end the quoted log field early.
    return head + tail.lstrip(b'\\"')


def _get_name(pod: Mapping[str, Any]) -> str:
    return str(read_mapping(pod.get("metadata")).get("name", ""))
