"""Measures the cost of a lab's election settings: idle CPU usage, and elections triggered by short pauses."""

from collections import Counter
from collections.abc import Sequence

from console.experiments.runs.harness import RunHarness
from console.faults.scratch.readiness import list_regions
from console.model.cluster import Cluster
from console.model.component import Role
from console.model.fault import Injection, InjectionRequest
from console.model.health.cluster_level import Level
from console.model.servers.election_advice import ElectionSettings
from console.model.vocabulary import FaultType
from console.suites.progress import Progress
from console.suites.runner import InconclusiveError, Trial

from .result import PauseResult

SETTINGS_TIMEOUT_S = 30.0
IDLE_SETTLE_S = 5.0  # A new lab is still splitting regions and moving leaders.
IDLE_S = 15.0
PAUSES_S = (1.0, 3.0)
MAX_PAUSE_S = 30.0  # The pause expires after this long if this process dies.
ELECTION_REPORT_S = 3.0  # Time for an election in progress to finish and be reported to PD.
HEALTHY_TIMEOUT_S = 60.0


async def read_settings(harness: RunHarness) -> ElectionSettings:
    """Wait for PD and all stores to report their election settings. On timeout, return those known so far."""
    session = harness.session

    def is_complete() -> bool:
        settings = ElectionSettings.read(session.cluster)
        has_all_stores = bool(settings.stores) and len(settings.stores) == len(session.cluster.stores)
        return settings.pd is not None and has_all_stores

    await harness.wait_until(is_complete, SETTINGS_TIMEOUT_S)
    return ElectionSettings.read(session.cluster)


async def measure_idle_cpu(harness: RunHarness) -> float | None:
    """Return the total idle CPU usage of all servers, in percent of a core, or None if it is not reported."""
    if harness.is_embedded:  # The simulator does not model the cost of Raft ticks.
        return None
    await harness.clock.sleep(IDLE_SETTLE_S)
    before = harness.session.cluster
    await harness.clock.sleep(IDLE_S)
    return calculate_cpu_percent(before, harness.session.cluster)


def calculate_cpu_percent(before: Cluster, after: Cluster) -> float | None:
    """Return the CPU usage of all PD members and stores between two snapshots, or None if any is missing."""
    cores = 0.0
    for name in (*after.members, *after.stores):
        if name not in before.instances or name not in after.instances:
            return None
        first = before.instances[name].stats
        last = after.instances[name].stats
        if first is None or last is None:
            return None
        cpu_s = (last.cpu_total_ns - first.cpu_total_ns) / 1e9
        elapsed_s = last.at - first.at
        if elapsed_s <= 0 or cpu_s < 0:  # There is no new reading, or a restart has reset the counter.
            return None
        cores += cpu_s / elapsed_s
    return 100 * cores if cores else None


class PauseTrial(Trial):
    """Briefly pauses the store with the most leaders, or the PD leader, and counts the leader changes in `result`.

    A workload must be running, because hibernated regions hold no elections. `run` raises PlatformError.
    """

    revert_reason = "short pause finished"

    def __init__(self, harness: RunHarness, progress: Progress, role: Role, seconds: float) -> None:
        super().__init__(f"{seconds:g}s {role.value} pause", harness, progress)
        self.result: PauseResult | None = None
        self._role = role
        self._seconds = seconds
        self._target = ""
        self._leader_by_region: dict[int, int | None] = {}  # Only the regions that the target led.

    async def prepare(self) -> Sequence[InjectionRequest]:
        await self._wait_until_healthy()
        target = self.session.cluster.leader if self._role is Role.PD else await self._choose_store()
        if target is None:
            raise InconclusiveError("PD has no leader")
        self._target = target
        return [InjectionRequest(FaultType.PAUSE, target, duration_s=MAX_PAUSE_S)]

    async def hold(self, injections: Sequence[Injection]) -> None:  # noqa: ARG002 - required by `Trial`
        await self.harness.clock.sleep(self._seconds)

    async def recover(self) -> str:
        await self.harness.clock.sleep(ELECTION_REPORT_S)
        if self._role is Role.PD:
            await self._wait_until_healthy()
            self.result = PauseResult(Role.PD, self._seconds, 1, int(self.session.cluster.leader != self._target))
        else:
            before = self._leader_by_region
            regions = await list_regions(self.harness.actor.lab.pd)
            lost_count = sum(region.id in before and region.leader != before[region.id] for region in regions)
            self.result = PauseResult(Role.STORE, self._seconds, len(before), lost_count)
        return ""

    async def _wait_until_healthy(self) -> None:
        await self.harness.wait_until(lambda: self.session.view().level is Level.GREEN, HEALTHY_TIMEOUT_S)

    async def _choose_store(self) -> str:
        names = {store.pd.id: name for name, store in self.session.cluster.stores.items() if store.pd is not None}
        regions = [region for region in await list_regions(self.harness.actor.lab.pd) if region.leader in names]
        if not regions:
            raise InconclusiveError("PD lists no region leaders")
        store_id, _ = Counter(region.leader for region in regions).most_common(1)[0]
        self._leader_by_region = {region.id: region.leader for region in regions if region.leader == store_id}
        return names[store_id]
