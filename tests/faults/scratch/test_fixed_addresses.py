"""Test the addresses that a Docker scratch lab advertises, with and without static IP support.

A scratch lab is a disposable cluster. Its servers get static IPs from the lower half of the subnet: .2 to .4 for PD,
and .5 onward for the stores. If that is impossible, they advertise their names.
"""

import contextlib
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import AsyncMock

import pytest

from console.faults.kind import InjectionSpec
from console.faults.scratch.record import ScratchRecord, ServerPorts
from console.model.observation import PLATFORM, Observation
from console.model.scratch import MAX_STORES, ScratchSpec
from console.monitor.detect.detection import Detection
from console.monitor.observe.instance_facts import InstanceFacts
from console.monitor.observe.instance_source import build_row
from console.platforms.docker import scratch_host
from console.platforms.docker.engine import EngineEndpoint, EngineError, parse_container
from console.platforms.docker.faults import scale_out, shaping
from console.platforms.docker.lab import DockerLab
from console.tikv.address import resolve_component
from console.tikv.command_line import list_advertised_addresses
from console.util.structs import replace

LAB = "scratch-abcdef"
SPEC = InjectionSpec("test", params={}, duration_s=60)


class StubEngine:
    """An engine with one network. It offers the subnet 172.18.0.0 first, then 172.19.0.0, and so on."""

    where = EngineEndpoint("unix:///x.sock", "test")

    def __init__(
        self, *, subnet_conflicts: int = 0, prefix_length: int = 16, has_ranges: bool = True, refusal: str = ""
    ) -> None:
        self.subnet_conflicts = subnet_conflicts  # how many requests for a specific subnet fail
        self.prefix_length = prefix_length
        self.has_ranges = has_ranges  # whether `IPRange` can keep dynamic IPs out of the lower half
        self.refusal = refusal  # the error when a container with a static IP starts
        self.subnets = iter(range(18, 32))
        self.network: dict[str, Any] | None = None
        self.containers: dict[str, dict[str, Any]] = {}

    async def inspect_network(self, name: str) -> dict[str, Any]:
        if self.network is None:
            raise EngineError("no such network", 404)
        return self.network

    async def create_network(self, name: str, ipam: Any = None, labels: Any = None) -> None:
        if ipam and self.subnet_conflicts:
            self.subnet_conflicts -= 1
            raise EngineError("Pool overlaps with other one on this address space", 403)
        pool = ipam["Config"][0] if ipam else {"Subnet": f"172.{next(self.subnets)}.0.0/{self.prefix_length}"}
        pool = pool if self.has_ranges else {"Subnet": pool["Subnet"]}
        self.network = {"IPAM": {"Config": [{"Subnet": "fd00::/64"}, pool]}, "Labels": labels}

    async def remove_network(self, name: str) -> None:
        self.network = None

    async def create(self, name: str, image: str, command: list[str], body: dict[str, Any]) -> str:
        assert name not in self.containers
        settings = {"Networks": body.get("NetworkingConfig", {}).get("EndpointsConfig", {})}
        config = {**body, "Cmd": command}
        self.containers[name] = {"Id": name, "Name": f"/{name}", "Config": config, "NetworkSettings": settings}
        return name

    async def start(self, name: str) -> None:
        if self.refusal and "IPAMConfig" in self.containers[name]["NetworkSettings"]["Networks"][LAB]:
            raise EngineError(self.refusal, 500)

    async def list_containers(self, labels: dict[str, str | None]) -> list[dict[str, Any]]:
        labeled = [name for name, each in self.containers.items() if labels.keys() <= each["Config"]["Labels"].keys()]
        return [{"Id": name, "Names": [f"/{name}"]} for name in labeled]

    async def inspect(self, name: str, *, urgent: bool) -> dict[str, Any]:
        return self.containers[name]

    async def remove(self, name: str, *, with_volumes: bool) -> None:
        del self.containers[name]

    def list_servers(self) -> list[InstanceFacts]:
        """Return the containers as a real engine shows stopped ones: without `IPAddress`."""
        return [parse_container(each, self.where) for each in self.containers.values()]


async def build_lab(engine: StubEngine, stores: int = 1) -> list[InstanceFacts]:
    """Build or rebuild a lab, and return its servers: three PD members, then the stores."""
    spec = ScratchSpec(stores)
    ports = dict.fromkeys(spec.server_names, ServerPorts(1, 2))
    record = ScratchRecord(LAB, "docker", spec, ports, {"pd": "pd", "tikv": "tikv"}, address="")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(scratch_host, "_open_engine", lambda _: contextlib.nullcontext(engine))
        await scratch_host.DockerScratchHost().destroy_servers(record)
        await scratch_host.DockerScratchHost().start_servers(record)
    return engine.list_servers()


@pytest.mark.parametrize(
    ("quirks", "host"),
    [
        pytest.param({}, "172.18.0.5", id="default"),
        pytest.param({"subnet_conflicts": 2}, "172.20.0.5", id="third subnet is free"),
        pytest.param({"subnet_conflicts": 99}, "tikv0", id="no subnet is free"),
        pytest.param({"prefix_length": 27}, "172.18.0.5", id="smallest subnet"),
        pytest.param({"prefix_length": 28}, "tikv0", id="subnet too small"),  # for 3 PD members and 9 stores
        pytest.param({"has_ranges": False}, "tikv0", id="no IP ranges"),
        pytest.param({"refusal": "static ip is not supported"}, "tikv0", id="no static IPs"),
    ],
)
async def test_lab_advertises_fixed_addresses_or_falls_back_to_names(quirks: dict[str, Any], host: str) -> None:
    engine = StubEngine(**quirks)
    servers = await build_lab(engine, MAX_STORES)

    first_store = servers[3]
    assert list_advertised_addresses(first_store.command) == (f"{host}:20160", f"{host}:20180")

    uses_names = host == "tikv0"
    for server in servers:
        advertised_host = list_advertised_addresses(server.command)[0].partition(":")[0]
        assert resolve_component(advertised_host, servers) == server.service
        assert (advertised_host == server.service) == uses_names

    rebuilt = await build_lab(engine, MAX_STORES)
    assert rebuilt == servers


async def test_lab_on_a_network_of_an_earlier_version_keeps_its_names() -> None:
    engine = StubEngine()
    await engine.create_network(LAB)  # without a range reserved for static IPs

    pd0, *_ = await build_lab(engine)

    assert list_advertised_addresses(pd0.command) == ("pd0:2379",)


async def test_unrelated_error_does_not_fall_back_to_names() -> None:
    with pytest.raises(EngineError, match="already in use"):
        await build_lab(StubEngine(refusal="listen tcp4 127.0.0.1:21000: bind: address already in use"))


async def test_partition_includes_fixed_address_of_stopped_peer() -> None:
    *members, store = await build_lab(StubEngine())
    assert shaping.list_addresses(store, members, SPEC) == ["172.18.0.2", "172.18.0.3", "172.18.0.4"]


async def test_blind_detection_resolves_store_by_advertised_address() -> None:
    """Blind detection hides Docker's network state, but must still map an address from PD to its store."""
    detection = Detection(blind=True)
    rows = [build_row(server) for server in await build_lab(StubEngine())]
    detection.feed(Observation(0, PLATFORM, "containers", rows))
    assert resolve_component("172.18.0.5:20160", [detection.cluster.instances["tikv0"]]) == "tikv0"
    assert "172.18.0.5" not in detection.cluster.instances["tikv0"].addresses


@pytest.mark.parametrize(("has_ranges", "host"), [(True, "172.18.0.7"), (False, "tikv1")], ids=["static IPs", "names"])
async def test_added_store_gets_unused_host(has_ranges: bool, host: str) -> None:
    """The servers use .2 to .5 and PD lists another store at .6. The only store name in use is tikv0."""
    engine = StubEngine(has_ranges=has_ranges)
    servers = await build_lab(engine)
    queries = SimpleNamespace(list_stores=AsyncMock(return_value=[{"addr": "172.18.0.6:20160"}]))
    lab = cast("DockerLab", SimpleNamespace(engine=engine, pd_queries=queries))
    spec = InjectionSpec("test", params={}, duration_s=60, others=tuple(servers))
    assert await scale_out._choose_host(lab, servers[-1], spec, LAB) == host


@pytest.mark.parametrize(("has_ranges", "host"), [(True, "172.18.0.7"), (False, "tidb1")], ids=["static IPs", "names"])
async def test_replaced_proxy_keeps_its_backends_and_port(
    has_ranges: bool, host: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    engine = StubEngine(has_ranges=has_ranges)
    monkeypatch.setattr(scratch_host, "_open_engine", lambda _: contextlib.nullcontext(engine))
    spec = ScratchSpec(stores=1, tidb=2)
    ports = dict.fromkeys(spec.process_names, ServerPorts(1, 2))
    record = ScratchRecord(LAB, "docker", spec, ports, dict.fromkeys((*spec.kinds, "haproxy"), "image"), address="")
    await scratch_host.DockerScratchHost().start_servers(record)
    servers = dict(engine.containers)
    old_proxy = servers.pop(f"{LAB}-haproxy-1")["Config"]

    changed = replace(record, spec=spec.replace_proxy_settings(["proxy.health-check=http"]))
    await scratch_host.DockerScratchHost().replace_proxy(changed)

    proxy = engine.containers[f"{LAB}-haproxy-1"]["Config"]
    assert f"server tidb1 {host}:4000 check port 10080" in proxy["Env"][0]
    assert proxy["HostConfig"] == old_proxy["HostConfig"]
    assert all(engine.containers[name] is server for name, server in servers.items())
