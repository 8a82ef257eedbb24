"""Creates and removes scratch labs on a Docker engine. The containers get Compose project labels."""

import asyncio
import contextlib
import logging
import os
import re
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from typing import Any

from console.faults.lab import Lab
from console.faults.scratch.host import ProgressListener, ScratchHost, ScratchPlace
from console.faults.scratch.record import ScratchRecord
from console.faults.scratch.start_failure import ServerExit
from console.model.labs.lab_sizing import OPEN_FILES_KEYS, estimate_lab_memory
from console.model.platform import PlatformError
from console.model.scratch import MEMBER_NAMES, PROXY_NAME, ScratchSpec, get_kind
from console.model.servers.domains import select_site_labels
from console.monitor.observe.instance_facts import (
    ALLOW_LABEL,
    ENVIRONMENT_LABEL,
    HELPER_LABEL,
    ZONE_LABEL,
    InstanceFacts,
)
from console.util.finite_number import parse_int
from console.util.input.shapes import read_list, read_mapping
from console.util.structs import replace

from . import preflight, scratch_proxy
from .engine import Engine, EngineError, find_endpoint
from .engine.facts import PROJECT_LABEL, SERVICE_LABEL
from .engine.project import ComposeProject, read_container_facts
from .faults.helper import HelperSpec, run_once
from .fixed_addresses import find_own_address, provide_network
from .images import provide_helper, pull_missing
from .lab import ADDRESS_LABEL, DockerLab

LOG = logging.getLogger(__name__)
DEFAULT_TAG = "v8.5.8"  # matches the bundled lab
ENGINE_DEADLINE_S = 20.0  # the engine responds slowly while it starts or removes a whole lab
MEMBER_MEMORY_BYTES = 1 << 30
OPEN_FILES = 20_000
RESERVED_FILES = 2_000  # in addition to RocksDB's open files
VOLUME = "/data"
FULL_FOLDER = "/full"
_PUBLISHED_PORTS = {"pd": ("2379/tcp",), "tikv": ("20160/tcp", "20180/tcp"), "tidb": ("4000/tcp", "10080/tcp")}
# The config is passed in an environment variable to avoid a bind mount. The script creates `FULL_FOLDER` because the
# copy started by `duplicate-store` has no tmpfs.
_START = f"""set -e; mkdir -p {FULL_FOLDER}; head -c 4096 /dev/zero >{FULL_FOLDER}/filler
mkdir -p "$DATA"; printf %s "$CONFIG" >{VOLUME}/config.toml; exec "$@"
"""
# Matches the errors of an engine that cannot assign a static address.
_ADDRESS_REFUSAL = re.compile(r"\b(ip|ipv4|ipam|subnets?)\b", re.IGNORECASE)


class DockerScratchHost(ScratchHost):
    """Hosts each scratch lab on a dedicated network, with an anonymous volume per server.

    Servers advertise static IP addresses, or their names if the network or engine does not support static addresses.
    """

    async def choose_place(self, name: str, spec: ScratchSpec, folder: str) -> ScratchPlace:
        images = {kind: _choose_image(kind, spec) for kind in spec.kinds}
        if spec.proxy_names:
            images[PROXY_NAME] = scratch_proxy.choose_image()
        try:
            async with _open_engine("") as engine:
                if not engine.where.url.startswith("unix://"):
                    raise EngineError(f"a scratch lab listens on loopback, and {engine.where.url} is not local")
                budget = preflight.build_budget(await engine.read_info(), preflight.read_store_limit())
                if spec.tidb:
                    budget = replace(budget, tidb_bytes=preflight.read_tidb_limit())
                return ScratchPlace(engine.where.url, images, budget)
        except EngineError as error:
            raise PlatformError(f"Docker cannot run the scratch lab ({error})") from error

    async def check_host_access(self, record: ScratchRecord) -> None:
        async with _open_engine(record.address) as engine:
            preflight.check_host_access(await engine.read_info())

    async def prepare(self, record: ScratchRecord, emit: ProgressListener, stall_s: float) -> None:
        need_bytes = estimate_lab_memory(record.spec.stores, tidb=record.spec.tidb)
        if warning := preflight.check_memory(record.memory, need_bytes, record.programs["tikv"]):
            emit(warning)
        async with _open_engine(record.address) as engine:
            if record.spec.proxy_names:
                await scratch_proxy.provide_image(engine, record.programs[PROXY_NAME], emit, stall_s)
            await pull_missing(engine, (record.programs[kind] for kind in record.spec.kinds), emit, stall_s)
            await provide_helper(engine, emit, stall_s)

    async def start_servers(self, record: ScratchRecord) -> tuple[str, ...]:
        async with _open_engine(record.address) as engine:
            addresses = dict(zip(record.spec.server_names, await provide_network(engine, record.name), strict=False))
            if len(addresses) < len(record.spec.server_names):  # The subnet is too small.
                addresses = {}
            try:
                return await _start_containers(engine, record, addresses)
            except EngineError as error:
                if not addresses or error.retryable or not _ADDRESS_REFUSAL.search(str(error)):
                    raise
                LOG.warning("the servers of %s advertise their names, not fixed addresses: %s", record.name, error)
            await _remove_containers(engine, record)
            return await _start_containers(engine, record, {})

    async def start_sql_layer(self, record: ScratchRecord, names: Sequence[str]) -> None:
        async with _open_engine(record.address) as engine:
            await _start_all(engine, (_name_container(record, name) for name in names))

    async def replace_proxy(self, record: ScratchRecord) -> None:
        """Recreate the container, because its config is in an environment variable."""
        name = _name_container(record, PROXY_NAME)
        async with _open_engine(record.address) as engine:
            addresses = await _read_tidb_addresses(engine, record)
            for row in await engine.list_containers({scratch_proxy.PROXY_LABEL: record.name}):
                await engine.remove(str(row["Id"]), with_volumes=True)
            await scratch_proxy.create_container(engine, record, name, addresses)
            await engine.start(name)

    async def destroy_servers(self, record: ScratchRecord) -> None:
        async with _open_engine(record.address) as engine:
            await _remove_containers(engine, record)

    async def forget_lab(self, record: ScratchRecord) -> None:
        async with _open_engine(record.address) as engine:
            await engine.remove_network(record.name)

    async def list_exits(self, record: ScratchRecord) -> list[ServerExit]:
        servers = record.spec.process_names
        async with _open_engine(record.address) as engine:
            containers = await asyncio.gather(
                *(read_container_facts(engine, _name_container(record, s)) for s in servers)
            )
        pairs = zip(servers, containers, strict=True)
        return [preflight.read_exit(server, facts) for server, facts in pairs if facts is None or not facts.running]

    async def run_config_check(self, record: ScratchRecord, server: str) -> str:
        """Run `--config-check` in a separate container.

        It has the same memory limit as the server, because TiKV validates size settings against that limit.
        """
        kind = get_kind(server)
        script = f"/{kind}-server --config-check --config={VOLUME}/config.toml --data-dir={VOLUME}/config-check || true"
        spec = HelperSpec(
            capabilities=(),
            volumes_from=_name_container(record, server),
            shell_image=record.programs[kind],
            memory_bytes=_compute_memory_limit(record, server),
        )
        async with _open_engine(record.address) as engine:
            lab = DockerLab(record.name, ComposeProject(record.name, [engine]))
            return await run_once(lab, record.name, (script,), spec)

    async def read_outputs(self, record: ScratchRecord, server: str, lines: int) -> list[str]:
        async with _open_engine(record.address) as engine:
            return [await engine.read_log_tail(_name_container(record, server), lines)]

    def format_option(self, record: ScratchRecord) -> str:
        return "--docker"

    def has_made(self, record: ScratchRecord, target: InstanceFacts) -> bool:
        return _map_ids(record).get(target.service) == target.id

    async def run_script(self, lab: Lab, record: ScratchRecord, server: str, script: str) -> str:
        """Run the script in the server's container, or in a helper that mounts its volume if it is paused or down."""
        assert isinstance(lab, DockerLab)
        container = _map_ids(record)[server]
        in_folder = f"cd {VOLUME}/{server} || exit\n{script}"
        facts = await lab.inspect_instance(container)
        if facts is not None and facts.running and not facts.paused:
            # A corrupted store may exit during the script. Scripts for running stores are safe to retry.
            with contextlib.suppress(EngineError):
                code, output = await lab.execute(container, ["/bin/sh", "-c", in_folder])
                if not code:
                    return output
        spec = HelperSpec(capabilities=(), volumes_from=container, shell_image=record.programs["tikv"])
        return await run_once(lab, record.name, (in_folder,), spec)

    async def provide_full_folder(self, record: ScratchRecord, server: str) -> str:
        return FULL_FOLDER


@contextlib.asynccontextmanager
async def _open_engine(address: str) -> AsyncIterator[Engine]:
    endpoint = find_endpoint(address or None)
    engine = Engine(replace(endpoint, deadline_s=max(endpoint.deadline_s, ENGINE_DEADLINE_S)))
    try:
        yield engine
    finally:
        await engine.close()


async def _start_containers(engine: Engine, record: ScratchRecord, addresses: Mapping[str, str]) -> tuple[str, ...]:
    """Create all containers, start the PD members and stores, and return the IDs of all servers.

    Args:
        addresses: The static address of each server, or an empty mapping to advertise names.
    """
    ids = {}
    for server in record.spec.server_names:
        image = record.programs[get_kind(server)]
        body = _build_body(record, server, addresses.get(server))
        command = _build_command(server, addresses)
        ids[server] = await engine.create(_name_container(record, server), image, command, body)
    if record.spec.proxy_names:
        await scratch_proxy.create_container(engine, record, _name_container(record, PROXY_NAME), addresses)
    await _start_all(engine, (ids[server] for server in (*MEMBER_NAMES, *record.spec.store_names)))
    return tuple(ids.values())


async def _read_tidb_addresses(engine: Engine, record: ScratchRecord) -> dict[str, str]:
    """Return the static address of each TiDB server, or an empty mapping if they advertise names."""
    addresses = {}
    for server in record.spec.tidb_names:
        facts = await read_container_facts(engine, _name_container(record, server))
        if facts is None:
            raise EngineError(f"the container of {server} no longer exists")
        if address := await find_own_address(engine, record.name, facts):
            addresses[server] = address
    return addresses


async def _start_all(engine: Engine, containers: Iterable[str]) -> None:
    # Wait for all starts before raising, so that none races with the removal of its container.
    for failure in await asyncio.gather(*map(engine.start, containers), return_exceptions=True):
        if failure is not None:
            raise failure


async def _remove_containers(engine: Engine, record: ScratchRecord) -> None:
    # A leftover helper from a killed console would keep a server's volume in use.
    for row in await engine.list_containers({HELPER_LABEL: record.name}):
        await engine.remove(str(row["Id"]))
    ids = await _list_own_containers(engine, record)
    await asyncio.gather(*(engine.remove(container, with_volumes=True) for container in ids))


async def _list_own_containers(engine: Engine, record: ScratchRecord) -> set[str]:
    """Return the container IDs of the lab's servers, its proxy, and any stores added by `scale-out`."""
    ids = set(record.instances)
    # An interrupted start has no recorded IDs, so also match containers by project label and name.
    names = {f"/{_name_container(record, server)}" for server in record.spec.server_names}
    for row in await engine.list_containers({PROJECT_LABEL: record.name}):
        if names.intersection(read_list(row.get("Names"))):
            ids.add(str(row["Id"]))
    ids.update(str(row["Id"]) for row in await engine.list_containers({scratch_proxy.PROXY_LABEL: record.name}))
    for row in await engine.list_containers({ADDRESS_LABEL: None}):
        if read_mapping(row.get("HostConfig")).get("NetworkMode") == record.name:
            ids.add(str(row["Id"]))
    return ids


def _choose_image(kind: str, spec: ScratchSpec) -> str:
    """Return the image for a server type. A variable such as TIKV_IMAGE is used unless the spec sets a version."""
    named_image = "" if spec.version else os.environ.get(f"{kind.upper()}_IMAGE")
    return named_image or f"pingcap/{kind}:{spec.tag or DEFAULT_TAG}"


def _name_container(record: ScratchRecord, server: str) -> str:
    return f"{record.name}-{server}-1"


def _map_ids(record: ScratchRecord) -> dict[str, str]:
    return dict(zip(record.spec.server_names, record.instances, strict=False))


def _build_command(server: str, addresses: Mapping[str, str]) -> list[str]:
    host = addresses.get(server, server)
    pd_endpoints = ",".join(f"{addresses.get(name, name)}:2379" for name in MEMBER_NAMES)
    config = f"--config={VOLUME}/config.toml"
    if get_kind(server) == "tidb":
        return ["/tidb-server", f"--advertise-address={host}", "--store=tikv", f"--path={pd_endpoints}", config]
    files = [config, f"--data-dir={VOLUME}/{server}"]
    if server in MEMBER_NAMES:
        return [
            "/pd-server",
            f"--name={server}",
            "--client-urls=http://0.0.0.0:2379",
            f"--advertise-client-urls=http://{host}:2379",
            "--peer-urls=http://0.0.0.0:2380",
            f"--advertise-peer-urls=http://{server}:2380",
            "--initial-cluster=" + ",".join(f"{name}=http://{name}:2380" for name in MEMBER_NAMES),
            *files,
        ]
    return [
        "/tikv-server",
        "--addr=0.0.0.0:20160",
        f"--advertise-addr={host}:20160",
        "--status-addr=0.0.0.0:20180",
        f"--advertise-status-addr={host}:20180",
        f"--pd-endpoints={pd_endpoints}",
        *files,
    ]


def _count_open_files(chosen: Mapping[str, object]) -> int:
    """Return an open file limit that is high enough for the given settings.

    TiKV exits if the limit is below its `max-open-files` settings, or below twice that number when Titan is enabled.
    """
    configured = sum(parse_int(chosen.get(key)) or 0 for key in OPEN_FILES_KEYS)
    return max(OPEN_FILES, 2 * configured + RESERVED_FILES)


def _compute_memory_limit(record: ScratchRecord, server: str) -> int:
    if server in MEMBER_NAMES:
        return MEMBER_MEMORY_BYTES
    if server in record.spec.tidb_names:
        return record.memory.tidb_bytes
    return record.memory.compute_store_limit(record.spec.list_chosen(server))


def _build_body(record: ScratchRecord, server: str, address: str | None) -> dict[str, Any]:
    endpoint: dict[str, Any] = {"Aliases": [server]}
    if address:
        endpoint["IPAMConfig"] = {"IPv4Address": address}
    ports = record.ports[server]
    published_ports = dict(zip(_PUBLISHED_PORTS[get_kind(server)], (ports.client, ports.second), strict=False))
    memory = _compute_memory_limit(record, server)
    open_files = _count_open_files(record.spec.list_chosen(server))
    labels = {PROJECT_LABEL: record.name, SERVICE_LABEL: server, ALLOW_LABEL: "true", ENVIRONMENT_LABEL: "lab"}
    if zone := record.spec.find_zone(server):
        labels[ZONE_LABEL] = zone
    labels = dict(select_site_labels(record.spec.find_labels(server))) | labels
    return {
        "Entrypoint": ["/bin/sh", "-c", _START, server],
        "Env": [f"CONFIG={record.format_config(server)}", f"DATA={VOLUME}/{server}"],
        "Labels": labels,
        "ExposedPorts": {port: {} for port in published_ports},
        "Volumes": {VOLUME: {}},
        "NetworkingConfig": {"EndpointsConfig": {record.name: endpoint}},
        "HostConfig": {
            "NetworkMode": record.name,
            "PortBindings": {
                port: [{"HostIp": "127.0.0.1", "HostPort": str(host_port)}]
                for port, host_port in published_ports.items()
            },
            "Memory": memory,
            "MemorySwap": memory,
            "Ulimits": [{"Name": "nofile", "Soft": open_files, "Hard": open_files}],
            "Tmpfs": {FULL_FOLDER: "size=4k"},
            "RestartPolicy": {"Name": "no"},
        },
    }
