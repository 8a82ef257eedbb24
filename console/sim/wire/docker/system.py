"""Docker API handlers for the system endpoints: ping, version, info and events."""

from typing import Any

from aiohttp import web

from console.sim.physics.kernel.kernel import format_rfc3339
from console.sim.physics.world import World

from .call import ENGINE_HEADERS, ApiPart, DockerCall, Route, build_json_response
from .events import parse_timestamp_ns, stream_events
from .filters import parse_filters

API_VERSION = "1.41"
MIN_API_VERSION = "1.12"
ENGINE_VERSION = "20.10.24"
KERNEL_VERSION = "6.1.0-simulated"
BUILD_TIME = "2023-04-04T18:21:03.000000000+00:00"


def build_version() -> dict[str, Any]:
    """Build the `GET /version` response."""
    return {
        "Platform": {"Name": "Chaos Console simulated cluster"},
        "Components": [
            {
                "Name": "Engine",
                "Version": ENGINE_VERSION,
                "Details": {
                    "ApiVersion": API_VERSION,
                    "Arch": "amd64",
                    "BuildTime": BUILD_TIME,
                    "Experimental": "false",
                    "GitCommit": "simulated",
                    "GoVersion": "go1.19.8",
                    "KernelVersion": KERNEL_VERSION,
                    "MinAPIVersion": MIN_API_VERSION,
                    "Os": "linux",
                },
            }
        ],
        "Version": ENGINE_VERSION,
        "ApiVersion": API_VERSION,
        "MinAPIVersion": MIN_API_VERSION,
        "GitCommit": "simulated",
        "GoVersion": "go1.19.8",
        "Os": "linux",
        "Arch": "amd64",
        "KernelVersion": KERNEL_VERSION,
        "BuildTime": BUILD_TIME,
    }


def build_info(world: World) -> dict[str, Any]:
    """Build the `GET /info` response."""
    containers = list(world.engine.containers.values())
    running = sum(c.running for c in containers)
    paused_count = sum(c.status == "paused" for c in containers)
    flags = (
        "MemoryLimit",
        "SwapLimit",
        "KernelMemory",
        "KernelMemoryTCP",
        "CpuCfsPeriod",
        "CpuCfsQuota",
        "CPUShares",
        "CPUSet",
        "PidsLimit",
        "IPv4Forwarding",
        "BridgeNfIptables",
        "BridgeNfIp6tables",
        "OomKillDisable",
    )
    return {
        "ID": "SIMU:LATE:DCLU:STER:SIMU:LATE:DCLU:STER:SIMU:LATE:DCLU:STER",
        "Containers": len(containers),
        "ContainersRunning": running,
        "ContainersPaused": paused_count,
        "ContainersStopped": len(containers) - running - paused_count,
        "Images": len(world.engine.images),
        "Driver": "overlay2",
        "DriverStatus": [["Backing Filesystem", "extfs"]],
        "Plugins": {
            "Volume": ["local"],
            "Network": ["bridge", "host", "null"],
            "Authorization": None,
            "Log": ["json-file"],
        },
        **dict.fromkeys(flags, True),
        "Debug": False,
        "NFd": 27,
        "NGoroutines": 39,
        "SystemTime": format_rfc3339(world.kernel.get_wall_time()),
        "LoggingDriver": "json-file",
        "CgroupDriver": "cgroupfs",
        "CgroupVersion": "1",
        "NEventsListener": len(world.engine.bus.listeners),
        "KernelVersion": KERNEL_VERSION,
        "OperatingSystem": "Chaos Console simulated cluster",
        "OSVersion": "1",
        "OSType": "linux",
        "Architecture": "x86_64",
        "IndexServerAddress": "https://index.docker.io/v1/",
        "RegistryConfig": {"InsecureRegistryCIDRs": ["127.0.0.0/8"], "IndexConfigs": {}, "Mirrors": []},
        "NCPU": world.spec.host_cores,
        "MemTotal": max(world.spec.host_memory, 2 * world.spec.stores * world.spec.store_memory),
        "GenericResources": None,
        "DockerRootDir": "/var/lib/docker",
        "HttpProxy": "",
        "HttpsProxy": "",
        "NoProxy": "",
        "Name": f"sim-{world.spec.project}",
        "Labels": [],
        "ExperimentalBuild": False,
        "ServerVersion": ENGINE_VERSION,
        "Runtimes": {"runc": {"path": "runc"}},
        "DefaultRuntime": "runc",
        "Swarm": {
            "NodeID": "",
            "NodeAddr": "",
            "LocalNodeState": "inactive",
            "ControlAvailable": False,
            "Error": "",
            "RemoteManagers": None,
        },
        "LiveRestoreEnabled": False,
        "Isolation": "",
        "InitBinary": "docker-init",
        "ContainerdCommit": {"ID": "", "Expected": ""},
        "RuncCommit": {"ID": "", "Expected": ""},
        "InitCommit": {"ID": "", "Expected": ""},
        "SecurityOptions": ["name=seccomp,profile=default"],
        "Warnings": None,
    }


class SystemApi(ApiPart):
    """Handles `/_ping`, `/version`, `/info` and `/events`."""

    def list_routes(self) -> list[Route]:
        return [
            ("GET", r"/_ping", self.answer_ping),
            ("HEAD", r"/_ping", self.answer_ping),
            ("GET", r"/version", self.answer_version),
            ("GET", r"/info", self.answer_info),
            ("GET", r"/events", self.send_events),
        ]

    async def answer_ping(self, call: DockerCall) -> web.Response:
        headers = {**ENGINE_HEADERS, "Cache-Control": "no-cache, no-store, must-revalidate", "Pragma": "no-cache"}
        return web.Response(text="OK" if call.wire_request.method == "GET" else "", headers=headers)

    async def answer_version(self, _call: DockerCall) -> web.Response:
        return build_json_response(build_version())

    async def answer_info(self, _call: DockerCall) -> web.Response:
        info = build_info(self.world)
        return build_json_response(
            {**info, "ID": f"{info['ID']}:{self.host}", "Name": self.host} if self.host else info
        )

    async def send_events(self, call: DockerCall) -> web.StreamResponse:
        filters = parse_filters(call.wire_request.get_parameter("filters"))
        since = parse_timestamp_ns(call.wire_request.get_parameter("since"))
        until = parse_timestamp_ns(call.wire_request.get_parameter("until"))
        response = web.StreamResponse(headers={**ENGINE_HEADERS, "Content-Type": "application/json"})
        await response.prepare(call.request)
        await stream_events(self.world, self.clock, response, since, until=until, filters=filters, serves=self.serves)
        return response
