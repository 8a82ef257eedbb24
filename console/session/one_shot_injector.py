"""A lightweight path for `inject` that observes the cluster but skips detection, diagnosis and recording.

The guard uses only the cluster snapshot, so it is as strict here as in a full session.
"""

import contextlib
import logging
from collections.abc import AsyncIterator, Callable

from console.faults.actor import Actor
from console.faults.injection_planner import build_refused_preview
from console.faults.lab import Lab
from console.model.cluster import Cluster
from console.model.fault import Injection, InjectionRequest, Preview, Refusal
from console.model.injections.refusal_code import RefusalCode
from console.model.observation import Observation
from console.model.platform import PlatformError
from console.monitor.observe.clock import Clock
from console.monitor.observe.plan import Plan, Sources
from console.monitor.observe.supervised_source import clean_observation
from console.monitor.state.fold import fold
from console.util.correlation import correlate_call

from .change_counter import ChangeCounter
from .lab_opening import find_wanted_lab, open_actor
from .options import Options

LOG = logging.getLogger(__name__)


class OneShotInjector:
    """Observes a lab for the duration of one injection request. The watchdog reverts the fault later."""

    has_instances = True

    def __init__(self, actor: Actor, clock: Clock, poll_s: float) -> None:
        self.actor = actor
        self.cluster = Cluster()
        self._clock = clock
        self._changes = ChangeCounter()
        plan = Plan(instances=actor.lab, poll_s=poll_s, tls=actor.lab.pd.tls)
        self.sources = Sources(plan, clock, self._feed, lambda: self.cluster.leader)
        actor.lab.pd.deadlines = self.sources.deadlines
        actor.is_probed = self.sources.is_probed

    def _feed(self, obs: Observation) -> None:
        self.cluster = fold(self.cluster, clean_observation(obs, max(obs.t, self.cluster.t)))
        self._changes.note_change()

    def _read_cluster(self) -> tuple[Cluster, float]:
        return self.cluster, self._clock.now()

    async def wait_until(self, condition: Callable[[], bool], seconds: float) -> bool:
        """Wait until a condition is true; return False if it is still false after `seconds`."""
        return await self._changes.wait_until(condition, seconds)

    def is_probed(self, component: str) -> bool:
        """Return whether a store's status port is probed at least every few seconds."""
        return self.sources.is_probed(component)

    async def preview(self, request: InjectionRequest) -> Preview:
        """Describe what an injection would do, without changing the cluster."""
        try:
            return await self.actor.preview(request, self._read_cluster)
        except PlatformError as error:
            return build_refused_preview(request.kind, Refusal(RefusalCode.CANNOT_CHECK, str(error)))

    @correlate_call
    async def inject(self, request: InjectionRequest) -> tuple[Injection, ...] | Refusal:
        """Check, journal, inject and verify a fault."""
        result = await self.actor.inject(request, self._read_cluster)
        if not isinstance(result, Refusal):
            for injection in result:
                LOG.info("injected %s: %s on %s", injection.id, injection.kind, injection.component)
        return result


@contextlib.asynccontextmanager
async def open_one_shot_injector(options: Options) -> AsyncIterator[OneShotInjector]:
    """Observe the lab that the options specify for the duration of the block. Raises OpenError."""
    clock = Clock()
    async with contextlib.AsyncExitStack() as stack:
        lab = await find_wanted_lab(options)
        stack.push_async_callback(_disconnect, lab)
        actor = await open_actor(options, lab, clock)
        stack.push_async_callback(actor.db.close)
        stack.push_async_callback(lab.close)
        injector = OneShotInjector(actor, clock, options.settings.observe.poll)
        stack.push_async_callback(injector.sources.close)
        injector.sources.start()
        await actor.refresh()
        yield injector


async def _disconnect(lab: Lab) -> None:
    with contextlib.suppress(OSError, PlatformError, TimeoutError):
        await lab.disconnect()
