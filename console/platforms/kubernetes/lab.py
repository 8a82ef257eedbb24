"""A lab on Kubernetes: the pods of one TiKV cluster in a namespace."""

from __future__ import annotations

import time
from typing import Any, ClassVar

from console.faults.lab import Lab, Machine, build_tls
from console.model.platform import PlatformError
from console.observe.container_facts import ContainerFacts
from console.observe.own_labels import ALLOW_LABEL
from console.settings import Settings
from console.tikv.tls import NO_TLS

from .faults.chaos_objects import list_objects
from .namespace import KubePods
from .pods import to_kube_label

KUBE_PLATFORM = "kubernetes"


class KubeLab(Lab):
    """One cluster in one namespace. A container of the lab is a pod; its id is the pod's uid."""

    platform: ClassVar[str] = KUBE_PLATFORM
    can_execute: ClassVar[bool] = False
    missing_permission: ClassVar[str] = (
        f"its namespace has no label {to_kube_label(ALLOW_LABEL)}=true, or the pod refuses"
    )

    def __init__(self, lab_id: str, pods: KubePods) -> None:
        super().__init__(lab_id, pods.address, pods.cluster or pods.namespace, NO_TLS)  # the bridge speaks TLS
        self.pods = pods

    @staticmethod
    def create(pods: KubePods, settings: Settings) -> KubeLab:
        """Return the lab of these pods. Raises TlsError."""
        pods.bridge.tls = build_tls(settings)
        return KubeLab(f"{pods.api.access.server}/{pods.namespace}/{pods.cluster}", pods)

    async def list_containers(self) -> list[ContainerFacts]:
        return await self.pods.list_containers()

    async def list_reachable(self) -> list[ContainerFacts]:
        return self.pods.watched or await self.list_containers()

    async def inspect_container(self, container: str) -> ContainerFacts | None:
        name = self.pods.find_name(container)
        if name is None:
            return next((c for c in await self.list_containers() if c.id == container), None)
        pod = await self.pods.find_pod(name)
        return pod if pod is not None and pod.id == container else None

    async def start_container(self, container: str) -> None:
        raise PlatformError("a pod is started by its controller: scale the workload with kubectl")

    async def stop_container(self, container: str, grace_s: int) -> None:
        raise PlatformError("a pod would come back at once: scale the workload with kubectl")

    async def read_log_tail(self, container: str, lines: int) -> str:
        return await self.pods.read_log_tail(container, lines)

    async def execute(self, container: str, command: list[str]) -> tuple[int, str]:
        raise PlatformError("commands in a pod are not run: the console asks for no right to do so")

    async def list_machines(self) -> list[Machine]:
        await self.pods.api.ask("GET", "/version")
        nodes = sorted({c.host for c in await self.list_containers() if c.host})
        return [Machine(node, time.time()) for node in nodes]  # a node's own clock is not told

    async def take_snapshot(self) -> dict[str, Any]:
        objects = await list_objects(self.pods)
        seen: dict[str, Any] = {"helpers": sorted(str(o["metadata"]["name"]) for o in objects)}
        for pod in await self.list_containers():
            seen[pod.service] = {"container": pod.id, "state": (pod.state, pod.started_at), "image": pod.image}
        return seen

    async def disconnect(self) -> None:
        await self.close()
        await self.pods.close()
