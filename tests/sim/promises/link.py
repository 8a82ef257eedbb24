"""The network link between one user's machine and the lab."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from random import Random

SLOW_ROUND_TRIP_S = 0.3
LOSS = 0.1
FIRST_RETRANSMISSION_S = 0.2
MAX_RETRANSMISSION_S = 6.4
MAX_CALL_S = 1.0  # until a normal platform call takes effect


@dataclass
class RequestTrigger:
    """Runs an action at the request that comes `skip` requests after the next one of a type."""

    request_type: str  # any, or a type that `Link.note_request` takes
    skip: int
    is_on_arrival: bool  # The request gets through, so only its response is affected.
    action: Callable[[], None]


class Link:
    """A link that can be slow, lossy and cut, in any combination."""

    def __init__(self, rng: Random) -> None:
        self._rng = rng
        self.problems: list[str] = []
        self.on_next_call: Callable[[], float] | None = None  # returns for how long the platform holds the call
        self.trigger: RequestTrigger | None = None
        self.abandoned_call_loss = 0.5  # the probability that a call never arrives once its caller has given up

    @property
    def round_trip_s(self) -> float:
        return SLOW_ROUND_TRIP_S if "slow" in self.problems else 0.0

    def note_request(self, request_type: str) -> Callable[[], None]:
        """Count a request that is about to be sent, and return the function to call when it has arrived.

        The types are `read` and `call` for the platform, and `marker-write`, `marker-delete` and `pd` for PD.
        """
        trigger = self.trigger
        if trigger is None or trigger.request_type not in ("any", request_type):
            return lambda: None
        if trigger.skip:
            trigger.request_type, trigger.skip = "any", trigger.skip - 1
            return lambda: None
        self.trigger = None
        if trigger.is_on_arrival:
            return trigger.action
        trigger.action()
        return lambda: None

    async def send_call(self, has_caller_left: Callable[[], bool]) -> bool:
        """Wait until a platform call arrives, and return True. It may be lost instead if its caller has given up."""
        trigger, self.on_next_call = self.on_next_call, None
        held_s = trigger() if trigger else self._rng.uniform(0, MAX_CALL_S)
        await self.cross()
        if has_caller_left() and self._rng.random() < self.abandoned_call_loss:
            return False
        await asyncio.sleep(held_s)
        return True

    async def cross(self) -> int:
        """Wait until a TCP segment has reached the other side, and return how often it was retransmitted."""
        retransmissions = 0
        while "cut" in self.problems or ("lossy" in self.problems and self._rng.random() < LOSS):
            delay_s = self.round_trip_s + FIRST_RETRANSMISSION_S * 2 ** min(retransmissions, 5)
            await asyncio.sleep(min(delay_s, MAX_RETRANSMISSION_S))
            retransmissions += 1
        if self.round_trip_s:
            await asyncio.sleep(self.round_trip_s / 2)
        return retransmissions
