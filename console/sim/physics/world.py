"""Assembles the simulation."""

from collections.abc import Callable, Mapping

from console.model.servers.election_settings import RaftSettings
from console.sim.physics.engine.calls import SIGKILL_EXIT_CODE
from console.sim.physics.engine.containers import (
    ContainerLimits,
    Image,
    Network,
    SimContainer,
)
from console.sim.physics.engine.execs import ExecRegistry
from console.sim.physics.kernel.kernel import PlantedBug
from console.sim.physics.machine import Machine
from console.sim.physics.panics import plant_snapshot_panic
from console.sim.physics.programs.chx import run_chx
from console.sim.physics.programs.commands import build_standard_programs
from console.sim.physics.programs.helper import HelperProcess
from console.sim.physics.store.snapshots import Snapshots
from console.sim.physics.store.store import StoreNode

from .initial_cluster import build_cluster
from .kernel.kernel import ClusterSpec

MAX_PROMPT_STORES = 100  # in larger clusters, workload counters are updated only once per second


class World(Machine):
    """A complete simulated cluster with PD, TiKV stores, a load generator and a container engine.

    Create a world from a `ClusterSpec`, and call `advance` to move simulated time forward. All other methods act on or
    query the current state. The same spec and the same commands at the same times always produce the same events.

        world = World(ClusterSpec(seed=7))
        world.calls.kill(world.find_container("tikv0"))
        world.advance(30.0)
    """

    def __init__(self, spec: ClusterSpec | None = None) -> None:
        super().__init__(spec or ClusterSpec())
        self.programs.update(build_standard_programs(), chx=run_chx)
        self.execs = ExecRegistry(self)
        self.pd.stores.list_link_scores = lambda store: self.inspections.list_scores(store, self.now)
        self.kernel.counter_updaters.append(self.workload.catch_up)
        self.kernel.refreshers += [
            self.fabric.refresh,
            self._update_containers,
            self.pd.elections.refresh,
            self.pd.stores.update_absences,
            self.raft.refresh,
            self.workload.refresh,
            Snapshots(self.kernel, self.raft).refresh,
            self._schedule_oom_kills,
            lambda: self.inspections.refresh(self.raft, self.now),
        ]
        build_cluster(self)
        if self.spec.bug is PlantedBug.SNAPSHOT_PANIC:
            plant_snapshot_panic(self.engine, self.raft, list(self.stores.values()))

    # -- time ------------------------------------------------------------------------------------------------------

    def tune_stores(self, settings: RaftSettings) -> None:
        """Apply Raft settings to all stores, without the restart that real stores need."""
        self.kernel.raft_settings = settings

    def advance(self, end_time: float) -> None:
        """Run the simulation until `end_time`, in seconds since the start. A time in the past has no effect."""
        self.kernel.advance(end_time)

    def get_next_time(self) -> float | None:
        return self.kernel.get_next_time()

    def update_counters(self) -> None:
        """Bring the workload counters up to date before reading them.

        This is skipped in large clusters because it is expensive. Their counters can be up to a second old.
        """
        if len(self.stores) <= MAX_PROMPT_STORES:
            self.workload.catch_up()

    # -- lookups -----------------------------------------------------------------------------------------------------

    def find_container(self, ref: str) -> SimContainer:
        """Find a container by Compose service, ID, ID prefix or name. Raises `EngineRefusalError` if not found."""
        for container in self.engine.containers.values():
            if container.service == ref and "com.docker.compose.service" in container.labels:
                return container
        return self.engine.find_container(ref)

    # -- container creation ------------------------------------------------------------------------------------------

    def create_container(
        self, name: str, image: Image, labels: Mapping[str, str], limits: ContainerLimits, kind: str = "other"
    ) -> SimContainer:
        """Create a helper container without starting it. The caller sets its command and other fields."""
        helper = HelperProcess(self)
        container = self.register_container(name, image, labels=dict(labels), limits=limits, process=helper, kind=kind)
        helper.container = container
        self.engine.emit(container, "create")
        return container

    def find_network(self, name: str) -> Network:
        """Find a network by name or ID. Raises `EngineRefusalError` (404) if not found."""
        return self.engine.find_network(name)

    # -- faults that have no engine call -----------------------------------------------------------------------------

    def crash(self, container: SimContainer, code: int = SIGKILL_EXIT_CODE, oom: bool = False) -> None:
        """Terminate a process outside of the engine's control.

        No `kill` event is sent, and the restart policy applies.
        """
        self.engine.end_process(container, code, oom)

    # -- updates -----------------------------------------------------------------------------------------------------

    def _update_containers(self) -> None:
        """Discard the state of removed containers and the cgroup settings of exited ones, then refresh usage."""
        removed_ids = [id_ for id_ in self.usages if id_ not in self.engine.containers]
        for id_ in removed_ids:
            del self.usages[id_]
            self.files.pop(id_, None)

        for file in list(self.control_files):  # a cgroup is removed when its process exits
            owner = self._find_control_file_owner(file)
            if owner is None or not owner.alive:
                del self.control_files[file]
                if owner is not None and isinstance(owner.process, StoreNode):
                    owner.process.set_disk(write_rate=float("inf"))

        for usage in self.usages.values():
            usage.refresh()

    def _find_control_file_owner(self, file: str) -> SimContainer | None:
        for container in self.engine.containers.values():
            if container.id in file:
                return container
        return None

    def _schedule_oom_kills(self) -> None:
        for usage in self.usages.values():
            if usage.container.limits.memory > 0:
                usage.schedule_oom_kill(self._build_oom_killer(usage.container))

    def _build_oom_killer(self, container: SimContainer) -> Callable[[], None]:
        def kill_if_out_of_memory() -> None:
            usage = self.usages.get(container.id)
            wait = usage.estimate_oom_delay() if usage else None
            if wait is None:
                return
            if wait > 0.1 or not container.running:
                self.kernel.call_later(max(0.5, wait), kill_if_out_of_memory)
            else:
                self.engine.end_process(container, SIGKILL_EXIT_CODE, oom=True)

        return kill_if_out_of_memory
