"""Finds a store that the app's probe depends on, when other clients hide its requests in the metrics."""

from collections.abc import Iterable, Sequence

from console.experiments.runs.harness import RunHarness
from console.model.application import Period
from console.model.cluster import Cluster
from console.model.fault import Injection, InjectionRequest
from console.model.vocabulary import FaultType
from console.monitor.impact.lag import list_outages
from console.suites.progress import Progress
from console.suites.runner import InconclusiveError, Trial

from .recovery import has_affected_probe
from .watch import ApplicationWatch

PAUSE_S = 4.0  # Long enough to stall a probe, and too short for an election, so that no leader moves.
EXPIRY_S = 60.0
MAX_STORES = 12


def rank_stores(cluster: Cluster) -> list[str]:
    """Return the stores that report metrics, starting with the most requests."""
    rates = {store.name: store.metrics.rates.get("grpc_n", 0.0) for store in cluster.stores.values() if store.metrics}
    return sorted(sorted(rates), key=lambda name: -rates[name])


class StoreSearch(Trial):
    """Pauses the stores briefly, one at a time, until the probe notices. `found` is that store."""

    def __init__(self, harness: RunHarness, progress: Progress, watch: ApplicationWatch) -> None:
        super().__init__("", harness, progress)
        self._watch = watch
        self._paused_at = 0.0
        self.found = ""

    @property
    def has_tried_every_store(self) -> bool:
        paused = {injection.component for injection in self.evidence.injections}
        return self.evidence.is_complete and paused >= self.session.cluster.stores.keys()

    async def prepare(self) -> Iterable[InjectionRequest]:
        await self._watch.wait_for_steady_state()
        stores = rank_stores(self.session.cluster)[:MAX_STORES]
        return (InjectionRequest(FaultType.PAUSE, store, duration_s=EXPIRY_S) for store in stores if not self.found)

    async def hold(self, injections: Sequence[Injection]) -> None:
        self.progress.report(
            "probe", f"pausing {injections[0].component} for {PAUSE_S:g}s, to see if the probe needs it"
        )
        self._paused_at = self.session.now()
        if await self.harness.wait_until(self.has_fault_ended, PAUSE_S):
            raise InconclusiveError("the pause was reverted early")

    async def recover(self) -> str:
        pause = Period(self._paused_at, self._paused_at + PAUSE_S)
        await self.harness.clock.sleep(PAUSE_S)  # A delayed probe is reported once it returns.
        if has_affected_probe(self.session.cluster, list_outages(self._watch.impact), pause, self._watch.baseline):
            self.found = self.evidence.injections[-1].component
        else:
            await self._watch.wait_for_steady_state()
        return ""
