"""The simulated host environment that programs in containers act on, including files and cgroups."""

import re
from collections.abc import Callable, Sequence

from console.sim.physics.client.pd_client import PdConnection
from console.sim.physics.client.routes import Routes
from console.sim.physics.client.workload import SimWorkload
from console.sim.physics.client.ycsb_process import LoadProcess
from console.sim.physics.engine.calls import EngineCalls
from console.sim.physics.engine.containers import ContainerLimits, ContainerProcess, Image, SimContainer
from console.sim.physics.engine.engine import SimEngine
from console.sim.physics.engine.networks import NetworkCalls
from console.sim.physics.engine.usage import ContainerUsage
from console.sim.physics.kernel.kernel import SimKernel
from console.sim.physics.network.fabric import Fabric
from console.sim.physics.network.netns import Netns
from console.sim.physics.pd.cluster import PdCluster
from console.sim.physics.pd.member import PdMember
from console.sim.physics.programs.chx_rules import parse_throttle
from console.sim.physics.programs.program import NoSuchProgramError, Result
from console.sim.physics.sql.layer import SqlLayer
from console.sim.physics.store.raft import Raft
from console.sim.physics.store.raw_data import RawData
from console.sim.physics.store.service import ServiceModel
from console.sim.physics.store.statistics import Inspections
from console.sim.physics.store.store import StoreNode

from .kernel.kernel import ClusterSpec

Program = Callable[["Machine", SimContainer, Sequence[str]], Result]


class Machine:
    """The simulated host: the engine, network, cluster and workload that programs in containers can act on.

    The `World` subclass registers the programs and builds the cluster.
    """

    def __init__(self, spec: ClusterSpec) -> None:
        self.spec = spec
        self.kernel = SimKernel(self.spec)
        self.engine = SimEngine(self.kernel)
        self.calls = EngineCalls(self.engine)
        self.network_calls = NetworkCalls(self.engine)
        self.fabric = Fabric(self.engine)
        self.stores: dict[int, StoreNode] = {}
        self.raft = Raft(self.kernel, self.fabric, self.stores)
        self.raw = RawData(self.kernel, self.raft)
        self.pd = PdCluster(self.kernel, self.engine, self.fabric, self.raft)
        self.sql = SqlLayer(self.pd, self.raw)
        self.usages: dict[str, ContainerUsage] = {}
        self.programs: dict[str, Program] = {}
        self.files: dict[str, dict[str, int]] = {}  # volume or container ID -> path -> size in bytes
        self.records: dict[str, dict[str, str]] = {}  # records written manually through the store protocol
        self.control_files: dict[str, str] = {}  # the last value written to each cgroup file
        # `write_control_file` stores an empty string when a throttle is lifted.
        self.calls.is_disk_held = lambda: any(self.control_files.values())
        self.load = LoadProcess(self.kernel, self.engine)
        self.routes = Routes(self.kernel, self.raft, self.fabric, lambda: self.load.container, self.load.write_log)
        self.workload = SimWorkload(
            kernel=self.kernel,
            raft=self.raft,
            routes=self.routes,
            service_model=ServiceModel(self.spec, self.fabric, self.raft),
            pd=PdConnection(self.kernel, self.pd, lambda: self.load.container, self.load.write_log),
            usages=self.usages,
            client=lambda: self.load.container,
            write_log=self.load.write_log,
        )
        self.load.workload = self.workload
        self.load.pd = self.pd
        self.inspections = Inspections()

    @property
    def now(self) -> float:
        """Seconds since the simulation started."""
        return self.kernel.now

    def register_container(
        self,
        name: str,
        image: Image,
        labels: dict[str, str],
        limits: ContainerLimits,
        process: ContainerProcess,
        kind: str,
    ) -> SimContainer:
        container = SimContainer(
            id=self.engine.new_id(),
            name=name,
            image=image,
            created=self.now,
            labels=labels,
            process=process,
            netns=Netns(self.kernel.note_change),
            limits=limits,
        )
        container.hostname = container.id[:12]
        self.engine.containers[container.id] = container
        self.usages[container.id] = ContainerUsage(self.kernel, container, kind)
        return container

    def spread_containers(self, host_count: int) -> list[str]:
        """Assign containers to hosts round-robin, by the number that ends the service name, and return the hosts."""
        hosts = [f"host{n}" for n in range(1, host_count + 1)] if host_count > 1 else [""]  # A single host has no name.
        for container in self.engine.containers.values():
            match = re.search(r"\d+$", container.service)
            container.host = hosts[int(match[0]) % host_count if match else 0]
        return hosts

    def find_store(self, container: SimContainer) -> StoreNode | None:
        """Return the store that runs in a container, or whose volumes a helper container shares, or None."""
        owner = self.engine.containers.get(container.volumes_from or container.shares_netns_of, container)
        if isinstance(owner.process, StoreNode):
            return owner.process
        shared_volumes = set(container.volumes.values())
        for node in self.stores.values():
            if shared_volumes & set(node.container.volumes.values()):
                return node
        return None

    def hang_disk(self, container: SimContainer) -> Callable[[], None]:
        """Block all disk syncs of the server in a container, and return a function that unblocks them."""
        server = container.process
        if not isinstance(server, StoreNode | PdMember):
            return lambda: None
        server.set_disk(hung=True)
        return lambda: server.set_disk(hung=False)

    # -- files -----------------------------------------------------------------------------------------------------

    def _locate_file(self, container: SimContainer, path: str) -> tuple[str, str]:
        """Resolve a container path to (volume, path in the volume), or to (container ID, path) outside of volumes."""
        owner = self.engine.containers.get(container.volumes_from, container)
        for mount_point, volume in owner.volumes.items():
            if path.startswith(f"{mount_point}/"):
                return volume, path.removeprefix(mount_point)
        return owner.id, path

    def write_file(self, container: SimContainer, path: str, size: int) -> None:
        """Create a file of `size` bytes on the container's disk."""
        disk, path = self._locate_file(container, path)
        files = self.files.setdefault(disk, {})
        node = self.find_store(container)
        if node is not None:
            node.set_disk(filler=node.disk.filler + size - files.get(path, 0))
        files[path] = size

    def has_file(self, container: SimContainer, path: str) -> bool:
        disk, path = self._locate_file(container, path)
        return path in self.files.get(disk, {})

    def list_files(self, container: SimContainer, folder: str) -> list[str]:
        """Return the sorted names of the files created in a directory."""
        disk, prefix = self._locate_file(container, f"{folder.rstrip('/')}/")
        return sorted(path.removeprefix(prefix) for path in self.files.get(disk, {}) if path.startswith(prefix))

    def remove_file(self, container: SimContainer, path: str) -> bool:
        """Remove the file, or return False if it does not exist."""
        disk, path = self._locate_file(container, path)
        files = self.files.get(disk, {})
        node = self.find_store(container)
        size = files.pop(path, None)
        if size is not None and node is not None:
            node.set_disk(filler=max(0, node.disk.filler - size))
        return size is not None

    # -- CPU and cgroups -------------------------------------------------------------------------------------------

    def burn_cpu(self, container: SimContainer, workers: int) -> Callable[[], None]:
        """Start CPU stress workers in the target container's cgroup, and return a function that stops them."""
        usage = self.usages.get(self._find_cgroup_owner(container).id)
        if usage is None:
            return lambda: None
        with self.kernel.change():
            usage.burners += workers

        def stop_burning() -> None:
            nonlocal workers
            with self.kernel.change():
                usage.burners = max(0, usage.burners - workers)
            workers = 0  # a second call has no effect

        return stop_burning

    def _find_cgroup_owner(self, container: SimContainer) -> SimContainer:
        """Return the container whose cgroup `container` runs in.

        This is `container` itself unless it joined another's.
        """
        for candidate in self.engine.containers.values():
            if candidate.id in container.cgroup_parent:
                return candidate
        return container

    def write_control_file(self, file: str, text: str) -> None:
        """Write to a cgroup file. Only a store's disk throttle has any effect."""
        throttle = parse_throttle(file, text)
        if throttle is None:
            self.control_files[file] = text
            return

        id_prefix, write_rate = throttle
        is_unlimited = write_rate == float("inf")
        self.control_files[file] = "" if is_unlimited else text
        for node in self.stores.values():
            if node.container.id.startswith(id_prefix):
                node.set_disk(write_rate=write_rate)
                return


def run_program(machine: Machine, container: SimContainer, argv: Sequence[str]) -> Result:
    """Run the simulated program named by `argv[0]`. Raises `NoSuchProgramError` if it does not exist."""
    if not argv:
        raise NoSuchProgramError("")
    name = argv[0].rsplit("/", 1)[-1]
    program = machine.programs.get(name)
    if program is None:
        raise NoSuchProgramError(argv[0])
    return program(machine, container, argv)
