"""Progress lines for the long steps of `app test`."""

from __future__ import annotations

from collections.abc import Callable

from console.model.fault_catalogue import FAULTS
from console.model.vocabulary import FaultWord

from .harness import POLL_S, RunHarness

MAX_SILENCE_S = 15.0


class ProgressReporter:
    """Forwards progress steps to a listener, and reports the current state during long waits."""

    def __init__(self, harness: RunHarness, listener: Callable[[str, str], None]) -> None:
        self._harness = harness
        self._listener = listener
        self._reported_at = harness.clock.now()

    def report(self, step: str, detail: str) -> None:
        self._reported_at = self._harness.clock.now()
        self._listener(step, detail)

    async def report_periodically(self, describe_state: Callable[[], str], *, reports_restarts: bool) -> None:
        """Report the state after every `MAX_SILENCE_S` without other output, until canceled.

        Args:
            reports_restarts: Also report each server as it restarts.
        """
        clock = self._harness.clock
        began = clock.now()
        restarted: list[str] = []
        roles = FAULTS[FaultWord.ROLLING_RESTART].targets
        while True:
            await clock.sleep(POLL_S)
            servers = [each for each in self._harness.session.cluster.instances.values() if each.role in roles]
            for server in servers if reports_restarts else ():
                last_change = max(server.died_at or 0.0, server.started_at or 0.0)
                if server.service not in restarted and last_change > began:
                    restarted.append(server.service)
                    self.report("restarting", f"{server.service} ({len(restarted)} of {len(servers)})")
            if clock.now() - self._reported_at >= MAX_SILENCE_S:
                self.report("waiting", describe_state())
