"""Test polling a very large cluster: stores are probed round-robin, and one PD member at a time lists them."""

import asyncio
from collections import Counter
from dataclasses import dataclass
from typing import cast

from console.monitor.observe.clock import Clock
from console.monitor.observe.pace import Pace
from console.monitor.observe.pd import StoreListTurn
from console.monitor.observe.store_round import STORES_PER_BEAT, RoundRobinProbe
from console.monitor.observe.supervised_source import run_concurrently
from console.monitor.observe.tikv import ServerProbe


@dataclass
class RecordingProbe:
    """A probe that only notes its requests."""

    name: str
    requested: asyncio.Queue[str]

    async def request_status(self) -> None:
        self.requested.put_nowait(self.name)

    def close(self) -> None:
        pass

    async def follow_metrics(self) -> None:
        self.requested.put_nowait(f"{self.name} metrics")


async def test_suspects_are_polled_every_tick_and_others_once_per_round() -> None:
    ticks = 10
    queue = asyncio.Queue[str]()
    pace = Pace(count_processes=lambda: 3)
    urls = {f"tikv{n}": "" for n in range(ticks * STORES_PER_BEAT)}  # one round takes exactly `ticks` ticks
    pace.note_response("tikv7", {"error": "ReadTimeout"})
    # There are two suspect stores: tikv7 timed out, and tikv8 is on the suspect list. pd0 is not a store.
    stores = RoundRobinProbe(
        urls,
        build_probe=lambda name: cast(ServerProbe, RecordingProbe(name, queue)),
        list_suspects=lambda: ["tikv8", "pd0"],
        clock=Clock(speed=50),
        pace=pace,
    )

    requested: list[str] = []
    async with run_concurrently("round", stores.run()):
        while not urls.keys() <= set(requested):
            requested.append(await queue.get())

    repeated = {name: count for name, count in Counter(requested).items() if count > 1}
    assert repeated == {"tikv7": ticks, "tikv8": ticks}
    assert set(requested) - urls.keys() == {"tikv7 metrics", "tikv8 metrics"}  # only suspects are scraped


def test_large_store_list_is_read_from_one_responsive_member() -> None:
    """Each call asks whether a PD member may list the stores. `has_answered` is whether its last request succeeded."""
    turn = StoreListTurn(count_stores=lambda: 1000)  # at 250 stores/s: every 4s, or every 20s while idle
    assert not turn.take_turn(now=0.0, has_answered=False)
    assert turn.take_turn(now=0.0, has_answered=True)
    assert not turn.take_turn(now=0.0, has_answered=True), "another member already has this turn"
    assert not turn.take_turn(now=2.0, has_answered=True)
    assert turn.take_turn(now=4.0, has_answered=True)

    assert not turn.take_turn(now=8.0, has_answered=True, is_idle=True)
    assert turn.take_turn(now=24.0, has_answered=True, is_idle=True)
    assert turn.take_turn(now=28.0, has_answered=True), "leaving the idle state restores the normal period"


def test_small_store_list_is_read_from_any_member() -> None:
    assert StoreListTurn(count_stores=lambda: 3).take_turn(now=0.0, has_answered=False)
