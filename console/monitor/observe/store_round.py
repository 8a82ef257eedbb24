"""Round-robin probing for very large clusters behind one API server. Suspect stores are probed continuously.

The pod watch reports exits. An unresponsive store becomes a suspect as soon as a client or PD notices it.
"""

import asyncio
from collections.abc import Callable, Collection, Mapping
from contextlib import closing

from .clock import Clock
from .pace import Pace, Poll, PollRate
from .supervised_source import Tasks, repeat_every
from .tikv import ServerProbe

MAX_SINGLY_PROBED = 100  # clusters with more stores are probed round-robin
STORES_PER_BEAT = 3
SUSPECTS_PER_BEAT = 6


class RoundRobinProbe:
    """Probes the stores of a very large cluster round-robin.

    Args:
        urls: A live mapping of store names to URLs.
        list_suspects: Returns the components that have a finding.
    """

    def __init__(
        self,
        urls: Mapping[str, str],
        build_probe: Callable[[str], ServerProbe],
        list_suspects: Callable[[], Collection[str]],
        clock: Clock,
        pace: Pace,
    ) -> None:
        self._urls = urls
        self._build_probe = build_probe
        self._list_suspects = list_suspects
        self._clock = clock
        self._pace = pace
        self._probes: dict[str, ServerProbe] = {}
        self._requested_at: dict[str, float] = {}
        self._waiting: list[str] = []  # stores remaining in this round, popped from the end
        self._measured: set[str] = set()  # suspects whose metrics are being scraped
        self._tasks = Tasks()

    async def run(self) -> None:
        """Probe until canceled."""
        try:
            await repeat_every(self._clock, lambda: self._pace.get_period(Poll.ROUND_ROBIN), self._request_next)
        finally:
            await asyncio.shield(self._tasks.close())

    async def _request_next(self) -> None:
        suspects = sorted(name for name in {*self._list_suspects(), *self._pace.unhealthy} if name in self._urls)
        due = sorted(suspects, key=lambda name: self._requested_at.get(name, 0.0))[:SUSPECTS_PER_BEAT]
        self._waiting = self._waiting or list(self._urls)[::-1]
        in_turn = 1 if self._pace.poll_rate >= PollRate.IDLE else STORES_PER_BEAT
        due += [self._waiting.pop() for _ in range(min(in_turn, len(self._waiting)))]
        for name in due:
            self._requested_at[name] = self._clock.now()
            self._tasks.start(name, self._request_status(name))
        await self._choose_measured(set(suspects[:SUSPECTS_PER_BEAT]))

    async def _request_status(self, name: str) -> None:
        with closing(self._get_probe(name)) as probe:  # a connection to every store would exhaust the file descriptors
            await probe.request_status()

    async def _choose_measured(self, names: set[str]) -> None:
        for name in self._measured - names:
            await self._tasks.stop(f"{name} metrics")
        for name in names - self._measured:
            self._tasks.start(f"{name} metrics", self._get_probe(name).follow_metrics())
        self._measured = names

    def _get_probe(self, name: str) -> ServerProbe:
        if name not in self._probes:
            self._probes[name] = self._build_probe(name)
        return self._probes[name]
