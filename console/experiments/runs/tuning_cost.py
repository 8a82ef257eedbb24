"""Measures the cost of a lab's election settings: idle CPU usage, and elections triggered by short pauses."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection

from console.faults.scratch.readiness import list_regions
from console.model.cluster import Cluster
from console.model.component import Role
from console.model.election_advice import ElectionSettings
from console.model.fault import InjectionRequest, Outcome, Refusal
from console.model.health.cluster_level import Level
from console.model.session_api import RefusedError
from console.model.tuning import PauseResult
from console.model.vocabulary import FaultWord

from .harness import RunHarness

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


async def measure_pauses(
    harness: RunHarness, roles: Collection[Role], report: Callable[[PauseResult], None]
) -> tuple[PauseResult, ...]:
    """Briefly pause the store with the most leaders, or the PD leader, and count the leader changes.

    A workload must be running, because hibernated regions hold no elections. Raises RefusedError or PlatformError.
    """
    results = list[PauseResult]()
    for role in roles:
        for seconds in PAUSES_S:
            await harness.wait_until(lambda: harness.session.view().level is Level.GREEN, HEALTHY_TIMEOUT_S)
            measure = _pause_pd_leader if role is Role.PD else _pause_store
            results.append(await measure(harness, seconds))
            report(results[-1])
    return tuple(results)


async def _pause_store(harness: RunHarness, seconds: float) -> PauseResult:
    pd = harness.actor.lab.pd
    names = {store.pd.id: name for name, store in harness.session.cluster.stores.items() if store.pd is not None}
    regions = [region for region in await list_regions(pd) if region.leader in names]
    if not regions:
        raise RefusedError("PD lists no region leaders")
    leader_counts = Counter(region.leader for region in regions)
    store_id, _ = leader_counts.most_common(1)[0]
    led_region_ids = {region.id for region in regions if region.leader == store_id}

    await _pause(harness, names[store_id], seconds)
    regions_after = await list_regions(pd)
    lost_count = sum(region.id in led_region_ids and region.leader != store_id for region in regions_after)
    return PauseResult(Role.STORE, seconds, len(led_region_ids), lost_count)


async def _pause_pd_leader(harness: RunHarness, seconds: float) -> PauseResult:
    leader = harness.session.cluster.leader
    if leader is None:
        raise RefusedError("PD has no leader")
    await _pause(harness, leader, seconds)
    await harness.wait_until(lambda: harness.session.view().level is Level.GREEN, HEALTHY_TIMEOUT_S)
    return PauseResult(Role.PD, seconds, 1, int(harness.session.cluster.leader != leader))


async def _pause(harness: RunHarness, target: str, seconds: float) -> None:
    request = InjectionRequest(FaultWord.PAUSE, target, duration_s=MAX_PAUSE_S)
    cycle = await harness.run_fault(request, lambda _: harness.clock.sleep(seconds), "short pause finished")
    if isinstance(cycle, Refusal):
        raise RefusedError(f"failed to pause {target}: {cycle.reason}")
    for revert in cycle.reverts:
        if revert.outcome is not Outcome.COMPLETE:
            raise RefusedError(f"failed to resume {target}: {revert.detail}")
    await harness.clock.sleep(ELECTION_REPORT_S)
