"""Test polling a very large cluster: stores are probed round-robin, and one PD member at a time lists them."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from typing import cast

from console.observe.clock import Clock
from console.observe.pace import Pace
from console.observe.pd import StoreListTurn
from console.observe.store_round import STORES_PER_BEAT, RoundRobinProbe
from console.observe.supervised_source import run_meanwhile
from console.observe.tikv import ServerProbe


@dataclass
class NotedProbe:
    """A probe that only notes its requests."""

    name: str
    requested: asyncio.Queue[str]

    async def request_status(self) -> None:
        self.requested.put_nowait(self.name)

    async def follow_metrics(self) -> None:
        self.requested.put_nowait(f"{self.name} metrics")


async def test_suspects_are_polled_every_tick_and_others_once_per_round() -> None:
    beats, queue, pace = 10, asyncio.Queue[str](), Pace(lambda: 3)
    urls = {f"tikv{n}": "" for n in range(beats * STORES_PER_BEAT)}
    pace.note_response("tikv7", {"error": "ReadTimeout"})
    stores = RoundRobinProbe(
        urls, lambda n: cast(ServerProbe, NotedProbe(n, queue)), lambda: ["tikv8", "pd0"], Clock(50), pace
    )
    requested: list[str] = []
    async with run_meanwhile("round", stores.run()):
        while not urls.keys() <= set(requested):
            requested.append(await queue.get())
    assert {name: requested.count(name) for name in requested if requested.count(name) > 1} == {
        "tikv7": beats,
        "tikv8": beats,
    }
    assert set(requested) - urls.keys() == {"tikv7 metrics", "tikv8 metrics"}


def test_large_store_list_is_read_from_one_responsive_member() -> None:
    turn = StoreListTurn(lambda: 1000)
    assert not turn.take_turn(0.0, has_answered=False)
    assert [turn.take_turn(t, has_answered=True) for t in (0.0, 0.0, 2.0, 4.0)] == [True, False, False, True]
    assert [turn.take_turn(t, has_answered=True, is_idle=True) for t in (8.0, 24.0)] == [False, True]
    assert turn.take_turn(28.0, has_answered=True), "the first failure restores the normal period"
    assert StoreListTurn(lambda: 3).take_turn(0.0, has_answered=False)
