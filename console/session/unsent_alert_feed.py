"""Shows in a session that a watch over the same lab could tell nobody of a critical incident."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING

from console.model.own_process import calculate_beat_delay
from console.model.session_events import Noted, SessionEvent
from console.storage.unsent_alerts import UnsentAlert, read_unsent_alerts

if TYPE_CHECKING:
    from .components import Components

CHECK_PERIOD_S = 4.0


class UnsentAlertFeed:
    """`lab`: the name under which the watch writes; `tell`: passes an event to every sink; `has_secret`: whether
    somebody must find the fault here without hints."""

    def __init__(
        self, components: Components, lab: str, tell: Callable[[SessionEvent], None], has_secret: Callable[[], bool]
    ) -> None:
        self._components, self._lab, self._tell, self._has_secret = components, lab, tell, has_secret
        self._unsent: tuple[UnsentAlert, ...] = ()

    @property
    def message(self) -> str:
        """The newest alert that reached nobody, with the reason; empty if there is none."""
        return str(self._unsent[-1]) if self._unsent and not self._has_secret() else ""

    async def run(self) -> None:
        """Follow the watch until cancelled. A simulated cluster within this process has none."""
        while not self._components.embedded:
            await self.report_news()
            await asyncio.sleep(calculate_beat_delay(CHECK_PERIOD_S))

    async def report_news(self) -> None:
        """Report the alerts that have reached nobody since the last call."""
        home = self._components.database.path.parent
        found = await asyncio.to_thread(read_unsent_alerts, home, self._lab)
        if found == self._unsent or self._has_secret():
            return
        known, self._unsent = {a.at for a in self._unsent}, found
        for alert in found:
            if alert.at not in known:
                self._tell(Noted(self._components.clock.now(), "alerts", str(alert), "bad"))
