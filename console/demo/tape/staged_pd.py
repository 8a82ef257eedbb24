"""Asks the PD of a simulated world without sockets, as a session asks a real one."""

from __future__ import annotations

import asyncio
from urllib.parse import parse_qs

from console.sim.physics.world import World
from console.sim.virtual_client import Outcome, VirtualClient
from console.sim.wire.http import WireRequest
from console.tikv.address import PD_API
from console.tikv.pd_client import DEADLINE_S, NO_MEMBER, PdAnswer, decode_answer


class StagedPd:
    """The members of a simulated PD. Somebody else has to advance the world."""

    def __init__(self, world: World) -> None:
        self._world, self._client = world, VirtualClient(world)

    async def ask_any(self, path: str, count_only: bool) -> PdAnswer:
        """Return the first good answer of a member, else the last one."""
        del count_only
        page, _, query = path.partition("?")
        request, answer = WireRequest("GET", PD_API + page, parse_qs(query), {}, b""), NO_MEMBER
        for member in list(self._world.pd.members.values()):
            outcomes = asyncio.Queue[Outcome]()
            self._client.ask_member(member, request, DEADLINE_S, outcomes.put_nowait)
            outcome = await outcomes.get()
            if "error" in outcome:
                answer = PdAnswer(member.name, error=outcome["error"])
            elif (answer := decode_answer(member.name, outcome["status"], outcome["body"])).ok:
                break
        return answer
