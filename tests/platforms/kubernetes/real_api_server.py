"""Runs a real kube-apiserver and etcd, with a simulated cluster acting as the kubelet, pods and Chaos Mesh.

Pod IP addresses are fake. The API server sends all pod requests through a loopback proxy to the simulator.
"""

import asyncio
import contextlib
import json
import os
import subprocess
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

from aiohttp import web

from console.model.platform import PlatformError
from console.platforms.kubernetes.api.client import KubeApi
from console.platforms.kubernetes.api.config import load_access
from console.platforms.kubernetes.faults.chaos_objects import GROUP_PATH, RESOURCE_BY_KIND
from tests.support.pki import create_certificates
from tests.support.ports import reserve_port

TIMEOUT_S, POLL_S = 180, 0.2
PODS, CUTS = "/api/v1/namespaces/tidb/pods", f"{GROUP_PATH}/namespaces/tidb/networkchaos"
POD_ADDRESS = "198.18.0.1"  # the API server rejects loopback addresses
USER = "YOUR-USER"  # the user name in the bundled RBAC role


async def wait_until(look: Callable[[], Awaitable[Any]]) -> None:
    """Poll `look` until it returns a truthy value, ignoring API server errors."""
    async with asyncio.timeout(TIMEOUT_S):
        while True:
            with contextlib.suppress(PlatformError):
                if await look():
                    return
            await asyncio.sleep(POLL_S)


class RealApiServer:
    """Manages the etcd and kube-apiserver processes.

    Args:
        programs: The directory that contains the `etcd` and `kube-apiserver` binaries.
        folder: The working directory for certificates, data and logs.
        simulated: The path of the simulated cluster's kubeconfig.
    """

    def __init__(self, programs: Path, folder: Path, simulated: Path) -> None:
        self._programs, self._folder = programs, folder
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self._cleanup = contextlib.AsyncExitStack()
        self._port = self._cleanup.enter_context(reserve_port())
        self._etcd_port = self._cleanup.enter_context(reserve_port())
        self._peer_port = self._cleanup.enter_context(reserve_port())
        self._proxy_port = self._cleanup.enter_context(reserve_port())
        create_certificates(folder)
        self.admin = KubeApi(load_access(files=[self._add_user("admin", "system:masters")]))
        self.kubeconfig = self._add_user(USER, "people")
        self._simulated = KubeApi(load_access(files=[simulated]))

    def _add_user(self, name: str, group: str) -> Path:
        token, path = os.urandom(16).hex(), self._folder / f"{name}.kubeconfig"
        with (self._folder / "tokens.csv").open("a") as tokens:
            tokens.write(f"{token},{name},{name},{group}\n")
        cluster = {"server": f"https://127.0.0.1:{self._port}", "certificate-authority": str(self._folder / "ca.pem")}
        config = {
            "current-context": "real",
            "clusters": [{"name": "real", "cluster": cluster}],
            "users": [{"name": name, "user": {"token": token}}],
            "contexts": [{"name": "real", "context": {"cluster": "real", "user": name, "namespace": "tidb"}}],
        }
        path.write_text(json.dumps(config))
        return path

    async def start(self) -> None:
        """Start etcd and the API server, and create the namespace, pods and Chaos Mesh CRDs."""
        client, peer = (f"http://127.0.0.1:{port}" for port in (self._etcd_port, self._peer_port))
        self._run_program(
            "etcd", f"--listen-client-urls={client}", f"--advertise-client-urls={client}", f"--listen-peer-urls={peer}",
            f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=default={peer}", "--unsafe-no-fsync",
        )  # fmt: skip
        proxy = web.Server(self._ask_pod, access_log=None, handler_cancellation=True)
        listener = await asyncio.get_running_loop().create_server(proxy, "127.0.0.1", self._proxy_port)
        self._cleanup.callback(listener.close)
        await self.start_server()
        namespace = await self._simulated.request("GET", "/api/v1/namespaces/tidb")
        await self.admin.request("POST", "/api/v1/namespaces", namespace)
        for kind, resource in RESOURCE_BY_KIND.items():
            await self._define_resource(kind, resource)
        for pod in (await self._simulated.request("GET", PODS))["items"]:
            await self._create_pod(pod)
        self._cleanup.callback(asyncio.create_task(self._play_chaos_mesh()).cancel)

    async def start_server(self) -> None:
        """Start the API server, and wait until it is ready."""
        self._run_program(
            "kube-apiserver", f"--etcd-servers=http://127.0.0.1:{self._etcd_port}", "--bind-address=127.0.0.1",
            f"--secure-port={self._port}", "--advertise-address=198.18.0.2", "--endpoint-reconciler-type=none",
            "--tls-cert-file=server.pem", "--tls-private-key-file=server.key", "--token-auth-file=tokens.csv",
            "--authorization-mode=RBAC", "--disable-admission-plugins=ServiceAccount", "--service-account-issuer=test",
            "--service-account-key-file=key.pem", "--service-account-signing-key-file=key.pem",
        )  # fmt: skip

        async def is_ready() -> bool:
            for name, process in self._processes.items():
                assert process.poll() is None, (self._folder / f"{name}.log").read_text()[-2000:]
            async with self.admin.open("GET", "/readyz") as answer:
                return answer.status_code == 200

        await wait_until(is_ready)

    def kill_program(self, name: str) -> None:
        """Kill `etcd` or `kube-apiserver`."""
        process = self._processes.pop(name)
        process.kill()
        process.wait()

    def _run_program(self, name: str, *words: str) -> None:
        environment = {"HTTP_PROXY": f"http://127.0.0.1:{self._proxy_port}", "GOMEMLIMIT": "600MiB"}
        with (self._folder / f"{name}.log").open("ab") as log:
            self._processes[name] = subprocess.Popen(
                [self._programs / name, *words], cwd=self._folder, env=environment, stdout=log, stderr=log
            )

    async def _define_resource(self, kind: str, resource: str) -> None:
        schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
        spec = {
            "group": "chaos-mesh.org",
            "scope": "Namespaced",
            "names": {"kind": kind, "plural": resource},
            "versions": [{"name": "v1alpha1", "served": True, "storage": True, "schema": schema}],
        }
        definition = {"metadata": {"name": f"{resource}.chaos-mesh.org"}, "spec": spec}
        await self.admin.request("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)
        await wait_until(lambda: self.admin.request("GET", f"{GROUP_PATH}/{resource}"))

    async def _create_pod(self, pod: dict[str, Any]) -> None:
        metadata = {key: pod["metadata"][key] for key in ("name", "labels")}
        volumes = [{"name": mount["name"]} for mount in pod["spec"]["containers"][0]["volumeMounts"]]
        await self.admin.request("POST", PODS, {"metadata": metadata, "spec": {**pod["spec"], "volumes": volumes}})
        status = {**pod["status"], "podIP": POD_ADDRESS}
        await self.admin.request("PATCH", f"{PODS}/{metadata['name']}/status", {"status": status})

    async def _ask_pod(self, request: web.BaseRequest) -> web.StreamResponse:
        path = f"{request.headers['X-Forwarded-Uri']}?{request.query_string}"
        async with self._simulated.open(request.method, path, await request.read() or None) as answer:
            body = b"".join([piece async for piece in answer.aiter_raw()])
            content_type = answer.headers.get("content-type", "application/octet-stream")
            return web.Response(status=answer.status_code, body=body, headers={"Content-Type": content_type})

    async def _play_chaos_mesh(self) -> None:
        """Sync NetworkChaos objects to the simulated Chaos Mesh, and copy their status back."""
        while True:
            await asyncio.sleep(POLL_S)
            with contextlib.suppress(PlatformError):
                mocked = {o["metadata"]["name"]: o for o in (await self._simulated.request("GET", CUTS))["items"]}
                for real in (await self.admin.request("GET", CUTS))["items"]:
                    name = real["metadata"]["name"]
                    if name not in mocked:
                        await self._simulated.request("POST", CUTS, real)
                    elif real["metadata"]["annotations"] != mocked[name]["metadata"]["annotations"]:
                        await self._simulated.request("PATCH", f"{CUTS}/{name}", {"metadata": real["metadata"]})
                    elif real.get("status") != mocked[name]["status"]:
                        await self.admin.request("PATCH", f"{CUTS}/{name}", {"status": mocked[name]["status"]})

    async def close(self) -> None:
        """Kill the processes and close the proxy and clients."""
        for name in list(self._processes):
            self.kill_program(name)
        await self._cleanup.aclose()
        await self.admin.close()
        await self._simulated.close()
