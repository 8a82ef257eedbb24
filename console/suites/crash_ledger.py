"""Collects the server crashes of a whole test, so that none is lost between two trials or counted twice."""

from collections.abc import Iterable

from console.model.crash import Crash
from console.monitor.detect.crashes import ExpectedExit
from console.session.live import Session


class CrashLedger:
    """Hands out each crash since its creation once.

    It always searches the whole test, because a crash can be recognized some time after it happened.
    """

    def __init__(self, session: Session) -> None:
        self._session = session
        self._since = session.now()
        self._expected_exits: list[ExpectedExit] = []
        self._collected: set[tuple[str, float]] = set()

    async def collect(self, expected_exits: Iterable[ExpectedExit] = ()) -> tuple[Crash, ...]:
        """Return the crashes that no earlier call returned.

        Args:
            expected_exits: The exits that faults have caused since the last call. They excuse no later exit.
        """
        now = self._session.now()
        self._expected_exits += [window._replace(until=min(window.until, now)) for window in expected_exits]
        crashes = await self._session.list_crashes(self._since, self._expected_exits, allows_kills=False)
        new_crashes = tuple(crash for crash in crashes if (crash.component, crash.t) not in self._collected)
        self._collected.update((crash.component, crash.t) for crash in new_crashes)
        return new_crashes
