"""Builds a running, balanced cluster, as if started by Docker Compose."""

from collections import Counter
from collections.abc import Callable

from console.model.clients.ycsb_keys import find_split_keys

from .engine.containers import ContainerLimits, Image, Network, NetworkEndpoint, SimContainer
from .engine.networks import build_mac_address, list_addresses
from .machine import Machine
from .pd.member import PdMember
from .sql.server import SQL_PORT, SQL_STATUS_PORT, TidbServer
from .store.numbers import STATUS_PORT, STORE_PORT
from .store.region import Region
from .store.store import HEARTBEAT_PERIOD_S, StoreNode

PD_PORT = 2379
UNASSIGNED_PORT = 0  # placeholder for a published port, which the wire layer replaces with a real one
STOP_GRACE_S = 30.0
# Tag, size in bytes and entrypoint.
IMAGE_SPECS = (
    ("pingcap/pd:v8.5.5", 214_000_000, ("/pd-server",)),
    ("pingcap/tikv:v8.5.5", 612_000_000, ("/tikv-server",)),
    ("pingcap/go-ycsb:latest", 97_000_000, ("/go-ycsb",)),
    ("busybox:1", 4_000_000, ()),
    ("chaos-console/nettools:2", 21_000_000, ("/usr/local/bin/chx",)),
)
TIDB_IMAGE_SPEC = ("pingcap/tidb:v8.5.5", 330_000_000, ("/tidb-server",))
FIRST_REGION_ID = 1000  # as in tests/records/pd-api-samples
FIRST_PEER_ID = 100_000


def build_cluster(world: Machine) -> None:
    """Create the images, networks, PD members, stores, regions and load generator, and start them."""
    _add_images(world)
    network = _add_networks(world)
    free_addresses = iter(list_addresses(world.spec.subnet))
    _add_members(world, network, free_addresses.__next__)
    _add_stores(world, network, free_addresses.__next__)
    _add_regions(world)
    _add_load(world, network, free_addresses.__next__)
    with world.kernel.change():
        _elect_pd_leader(world)
        if world.spec.tidb:
            _remove_load(world, network)
            _add_sql_servers(world, network, free_addresses.__next__)
        else:
            world.load.start_running()
    world.spread_containers(world.spec.hosts)


def _add_images(world: Machine) -> None:
    image_specs = (*IMAGE_SPECS, TIDB_IMAGE_SPEC) if world.spec.tidb else IMAGE_SPECS
    for tag, size, entrypoint in image_specs:
        id_ = "sha256:" + world.engine.new_id()
        world.engine.images[id_] = Image(id_, tag, world.now - 86_400, size, entrypoint=entrypoint)


def _add_networks(world: Machine) -> Network:
    """Create Docker's default networks and the Compose project network, and return the project network."""
    spec = world.spec
    for name, driver, subnet, gateway in (
        ("bridge", "bridge", "172.17.0", "172.17.0.1"),
        ("host", "host", "", ""),
        ("none", "null", "", ""),
    ):
        world.engine.networks[name] = Network(
            id=world.engine.new_id(), name=name, driver=driver, created=world.now, subnet=subnet, gateway=gateway
        )

    name = f"{spec.project}_chaos"
    labels = {
        "com.docker.compose.network": "chaos",
        "com.docker.compose.project": spec.project,
        "com.docker.compose.version": "2.29.0",
    }
    network = Network(
        id=world.engine.new_id(),
        name=name,
        driver="bridge",
        created=world.now,
        subnet=spec.subnet,
        gateway=f"{spec.subnet}.1",
        labels=labels,
    )
    world.engine.networks[name] = network
    return network


def _build_labels(world: Machine, service: str) -> dict[str, str]:
    return {
        "chaos-console.allow": "true",
        "com.docker.compose.config-hash": f"{world.kernel.chance('ids').getrandbits(256):064x}",
        "com.docker.compose.container-number": "1",
        "com.docker.compose.oneoff": "False",
        "com.docker.compose.project": world.spec.project,
        "com.docker.compose.service": service,
        "com.docker.compose.version": "2.29.0",
    }


def _mark_running(world: Machine, network: Network, container: SimContainer, service: str, address: str) -> None:
    """Attach the container to the network, and mark it as already running."""
    endpoint = NetworkEndpoint(
        network=network.name,
        aliases=(container.name, service),
        endpoint_id=world.engine.new_id(),
        reserved=address,
        address=address,
        mac=build_mac_address(address),
    )
    container.endpoints[network.name] = endpoint
    container.network_mode = network.name
    network.members.add(container.id)
    container.status = "running"
    container.started_at = world.now
    container.pid = 2000 + 97 * len(world.engine.containers)


def _find_image(world: Machine, tag_part: str) -> Image:
    for image in world.engine.images.values():
        if tag_part in image.tag:
            return image
    raise LookupError(f"no image tag contains {tag_part!r}")


def _add_members(world: Machine, network: Network, next_address: Callable[[], str]) -> None:
    chance = world.kernel.chance("pd-id")
    names = [f"pd{i}" for i in range(world.spec.members)]
    initial_cluster = ",".join(f"{name}=http://{name}:2380" for name in names)
    for number, name in enumerate(names):
        member_id = chance.getrandbits(63) | (1 << 62)  # always 63 bits long
        member = PdMember(world.kernel, world.engine, name, member_id)
        container = world.register_container(
            _build_container_name(world, name),
            _find_image(world, "/pd:"),
            labels={**_build_labels(world, name), **world.spec.build_zone_label(number)},
            limits=ContainerLimits(),
            process=member,
            kind="pd",
        )
        container.command = (
            f"--name={name}",
            f"--data-dir=/data/{name}",
            "--client-urls=http://0.0.0.0:2379",
            f"--advertise-client-urls=http://{name}:2379",
            "--peer-urls=http://0.0.0.0:2380",
            f"--advertise-peer-urls=http://{name}:2380",
            f"--initial-cluster={initial_cluster}",
        )
        container.ports[PD_PORT] = UNASSIGNED_PORT
        _mount_volume(world, container, name)
        container.stop_grace = STOP_GRACE_S
        member.container = container
        member.on_stop = world.pd.handle_stop
        world.pd.members[name] = member
        _mark_running(world, network, container, name, next_address())


def _add_stores(world: Machine, network: Network, next_address: Callable[[], str]) -> None:
    spec = world.spec
    endpoints = ",".join(f"pd{i}:2379" for i in range(spec.members))
    phases = world.kernel.chance("phases")
    for i in range(spec.stores):
        name = f"tikv{i}"
        labels = {**spec.build_zone_label(i), "host": name}
        id_ = 1 if i == 0 else i + 3  # 1, 4, 5, ...: PD assigns IDs 2 and 3 to the first region
        node = StoreNode(world.kernel, world.engine, id_, name)
        limits = ContainerLimits(
            memory=spec.store_memory, memory_swap=2 * spec.store_memory, nano_cpus=int(spec.store_cores * 1e9)
        )
        container = world.register_container(
            _build_container_name(world, name),
            _find_image(world, "/tikv:"),
            labels={**_build_labels(world, name), **spec.build_zone_label(i)},
            limits=limits,
            process=node,
            kind="store",
        )
        container.command = (
            "--addr=0.0.0.0:20160",
            f"--advertise-addr={name}:20160",
            "--status-addr=0.0.0.0:20180",
            f"--advertise-status-addr={name}:20180",
            "--data-dir=/data",
            f"--pd-endpoints={endpoints}",
            "--labels=" + ",".join(f"{key}={value}" for key, value in labels.items()),
        )
        container.ports[STATUS_PORT] = UNASSIGNED_PORT
        container.ports[STORE_PORT] = UNASSIGNED_PORT
        _mount_volume(world, container, name)
        container.stop_grace = STOP_GRACE_S

        node.on_join.append(lambda joined: world.inspections.reset_store(joined.id, world.now))
        node.container = container
        node.pd = world.pd
        node.raft = world.raft
        world.stores[id_] = node
        _mark_running(world, network, container, name, next_address())
        node.start_joined(phases.uniform(0.0, HEARTBEAT_PERIOD_S))

        meta = world.pd.stores.register_store(node)
        meta.last_heartbeat = world.now
        meta.persisted_heartbeat = world.now
        meta.labels = labels
        world.pd.stores.update_disk(meta, node)


def _place_replicas(region: int, stores: int, zones: int, replicas: int) -> list[int]:
    """Return the indexes of a region's stores: adjacent ones, in distinct zones where possible."""
    candidate_count = min(stores, 2 * max(zones, replicas))
    candidates = [(region + offset) % stores for offset in range(candidate_count)]
    if zones:
        # Take the first candidate of every zone, then the second of every zone, and so on.
        count_by_zone = Counter[int]()
        rank_in_zone = {}
        for store in candidates:
            zone = store % zones
            rank_in_zone[store] = count_by_zone[zone]
            count_by_zone[zone] += 1
        candidates.sort(key=lambda store: rank_in_zone[store])
    return candidates[:replicas]


def _add_regions(world: Machine) -> None:
    spec = world.spec
    store_ids = sorted(world.stores)
    split_keys = find_split_keys(spec.records, spec.regions)
    replicas = min(spec.replicas, len(store_ids))
    for i in range(spec.regions):
        chosen_ids = [store_ids[index] for index in _place_replicas(i, len(store_ids), spec.zones, replicas)]
        peers = {store: FIRST_PEER_ID + 10 * i + position for position, store in enumerate(chosen_ids)}
        start = split_keys[i - 1] if i > 0 else b""
        end = split_keys[i] if i < len(split_keys) else b""
        region = Region(FIRST_REGION_ID + i, start, end, peers)
        region.weight = 1.0 / spec.regions
        region.version = spec.regions + 1
        region.keys = max(1, spec.records // spec.regions)

        leader = chosen_ids[0]
        if not spec.balanced and store_ids[0] in chosen_ids:  # the first store leads every region that it can
            leader = store_ids[0]
        world.raft.add_region(region, leader)
        world.pd.stores.add_region(region)


def _add_load(world: Machine, network: Network, next_address: Callable[[], str]) -> None:
    process = world.load
    name = "ycsb"
    container = world.register_container(
        _build_container_name(world, name),
        _find_image(world, "go-ycsb"),
        labels=_build_labels(world, name),
        limits=ContainerLimits(),
        process=process,
        kind="load",
    )
    endpoints = ",".join(f"pd{i}:2379" for i in range(world.spec.members))
    container.command = (
        "run",
        "tikv",
        "-P",
        "/workloads/workloada",
        "-p",
        f"tikv.pd={endpoints}",
        "-p",
        f"tikv.type={world.spec.mode}",
        "-p",
        f"threadcount={world.spec.threads}",
        "-p",
        "measurement.interval=1",
    )
    process.container = container
    _mark_running(world, network, container, name, next_address())


def _remove_load(world: Machine, network: Network) -> None:
    """Remove go-ycsb before it starts, because RawKV clients must not share a cluster with TiDB."""
    container = world.load.container
    container.status = "exited"
    network.members.discard(container.id)
    del world.engine.containers[container.id]


def _add_sql_servers(world: Machine, network: Network, next_address: Callable[[], str]) -> None:
    spec = world.spec
    endpoints = ",".join(f"pd{i}:2379" for i in range(spec.members))
    for number in range(spec.tidb):
        name = f"tidb{number}"
        server = TidbServer(world.pd, name)
        container = world.register_container(
            _build_container_name(world, name),
            _find_image(world, "/tidb:"),
            labels={**_build_labels(world, name), **spec.build_zone_label(number % spec.hosts)},
            limits=ContainerLimits(),
            process=server,
            kind="tidb",
        )
        container.command = ("--store=tikv", f"--path={endpoints}", f"--advertise-address={name}", f"-P={SQL_PORT}")
        container.ports[SQL_STATUS_PORT] = UNASSIGNED_PORT
        server.container = container
        _mark_running(world, network, container, name, next_address())
        world.sql.add_server(server)


def _mount_volume(world: Machine, container: SimContainer, service: str) -> None:
    """Mount a dedicated data volume, named as Compose would name it."""
    name = f"{world.spec.project}_{service}"
    container.volumes["/data"] = name
    container.binds = (f"{name}:/data:rw",)


def _build_container_name(world: Machine, service: str) -> str:
    return world.spec.separator.join((world.spec.project, service, "1"))


def _elect_pd_leader(world: Machine) -> None:
    """Start all PD members and make a random one the leader."""
    for member in world.pd.members.values():
        member.start_serving()
    first = world.kernel.chance("pd").choice(sorted(world.pd.members))
    world.pd.elections.install_leader(world.pd.members[first])
