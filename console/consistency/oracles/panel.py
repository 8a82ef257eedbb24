"""The oracles of one check: they are prepared, run and concluded together."""

from __future__ import annotations

import asyncio

from console.consistency.order import CheckOrder
from console.faults.lab import Lab
from console.model.oracles import Oracle, OracleResult
from console.model.platform import PlatformError
from console.model.text import clean_line

from .follower_reads import FollowerReadJudge
from .judge import Judge, OracleClients
from .replicas import ReplicaJudge
from .settling import SettlingJudge
from .timestamps import TimestampJudge

# They conclude in this order: replicas are compared when the cluster has settled.
JUDGES: tuple[type[Judge], ...] = (TimestampJudge, FollowerReadJudge, SettlingJudge, ReplicaJudge)
MAX_MESSAGE_LENGTH = 400


class OraclePanel:
    """The oracles that an order asks for. One that cannot test says why, and stops no other."""

    def __init__(self, order: CheckOrder, lab: Lab, clients: OracleClients) -> None:
        self._order = order
        self._clients = clients
        self._judges = [judge(order, lab, clients) for judge in JUDGES if judge.oracle in order.oracles]
        self._obstacles: dict[Oracle, str] = {}

    async def prepare(self) -> None:
        """Let each oracle note the state before the faults."""
        for judge in self._judges:
            if judge.oracle.needs_raw_keys and self._order.through_sql:
                self._obstacles[judge.oracle] = "it needs raw keys, and this check goes through TiDB"
                continue
            try:
                await judge.prepare()
            except PlatformError as error:
                self._obstacles[judge.oracle] = str(error)

    async def watch(self) -> None:
        """Let the oracles test the cluster, until cancelled."""
        await asyncio.gather(*(judge.watch() for judge in self._judges if judge.oracle not in self._obstacles))

    async def conclude(self) -> tuple[OracleResult, ...]:
        """Return the result of each oracle. This may take as long as the cluster is given to settle."""
        results = [await self._conclude_one(judge) for judge in self._judges]
        return tuple(OracleResult(r.oracle, r.breaches, clean_line(r.message, MAX_MESSAGE_LENGTH)) for r in results)

    async def _conclude_one(self, judge: Judge) -> OracleResult:
        if judge.oracle in self._obstacles:
            return OracleResult(judge.oracle, None, self._obstacles[judge.oracle])
        try:
            return await judge.conclude()
        except PlatformError as error:
            return OracleResult(judge.oracle, None, str(error))

    async def close(self) -> None:
        """Close the oracles' connections."""
        self._clients.timestamps.close()
        await self._clients.raw.close()
