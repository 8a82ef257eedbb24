"""The mock cluster on the guest's Docker engine, which uses cgroup v2, the systemd driver and AppArmor."""

import asyncio
from typing import Any

from tests.engine.docker_environment import DockerEnv
from tests.engine.owned_container import OwnedContainer

from .deployment import GAUGE, PD, Deployment
from .guest import Guest


class GuestEnv(DockerEnv):
    """The test environment of `tests/engine`, with one PD member and a light load."""

    members = (PD,)
    launcher = GAUGE
    load_options = ("-p", "threadcount=1", "-p", "target=1")

    def __init__(self, guest: Guest) -> None:
        super().__init__(guest.docker_host)
        self.guest = guest

    def reserve_host_port(self) -> int:
        port = super().reserve_host_port()
        self.guest.forward_port(port)
        return port

    async def run_on_host(self, script: str) -> str:
        return await self.guest.run(script)

    async def list_files(self, service: str, raw: Any = None) -> list[str]:
        names = await self.guest.run(f"ls -A /var/lib/docker/volumes/{self.name_volume(service)}/_data")
        return [name for name in names.split() if name.startswith(".chaos")]


class Containers(Deployment):
    """The containers of a `GuestEnv`."""

    has_own_networks = True

    def __init__(self, lab_env: GuestEnv) -> None:
        super().__init__(lab_env.guest, "--project", lab_env.project, "--docker-host", lab_env.docker_host)
        self._lab_env = lab_env
        self._target = OwnedContainer(lab_env)
        self._last_ips: dict[str, str] = {}  # A stopped or disconnected container has no address.

    async def find_pid(self, server: str) -> int:
        return int((await self._lab_env.inspect(server))["State"]["Pid"])

    async def find_address(self, server: str) -> tuple[str, int]:
        for endpoint in (await self._lab_env.inspect(server))["NetworkSettings"]["Networks"].values():
            self._last_ips[server] = endpoint["IPAddress"] or self._last_ips[server]
        return self._last_ips[server], 2379 if server == PD else 20160

    async def configure(self, kind: str) -> None:
        await self._target.configure(kind)

    async def capture(self) -> dict[str, Any]:
        return await self._target.capture()

    async def has_timer(self) -> bool:
        return bool(await self._lab_env.run_docker("ps", "--quiet", "--filter", "name=chaos-console-hold"))

    async def wait_until_up(self) -> None:
        await self._lab_env.wait_until_well()

    async def reboot(self) -> None:
        policies = {
            raw["Id"]: "{Name}:{MaximumRetryCount}".format(**raw["HostConfig"]["RestartPolicy"])
            for raw in (await self._lab_env.inspect_all()).values()
        }
        await self._lab_env.run_docker("update", "--restart", "unless-stopped", *policies)
        await asyncio.to_thread(self.guest.reboot)
        for container, policy in policies.items():
            await self._lab_env.run_docker("update", "--restart", policy, container)
