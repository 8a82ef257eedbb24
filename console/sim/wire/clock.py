"""Keeps simulated time in step with real time, scaled by a speed factor."""

import asyncio
import time

from console.sim.physics.kernel.event_queue import SimOperation
from console.sim.physics.world import World

MAX_STEP_S = 1.0  # simulated seconds per step, so that a fast simulation leaves time for requests
MAX_PHYSICS_S = 0.02  # maximum real time spent simulating before yielding to the event loop
MAX_SLEEP_S = 0.05  # maximum real time between updates
MIN_SLEEP_S = 0.001


class SimClock:
    """Advances the world as real time passes. Use it only from the simulator's event loop."""

    def __init__(self, world: World, speed: float) -> None:
        if speed <= 0:
            raise ValueError("speed must be greater than 0")
        self.world = world
        self.speed = speed
        self._base = world.now
        self._began = time.monotonic()
        self._woken = asyncio.Event()

    def get_target_time(self) -> float:
        """Return the simulated time that corresponds to the current real time."""
        return self._base + (time.monotonic() - self._began) * self.speed

    def sync(self) -> float:
        """Advance the world toward the target time within the time budget, and return the simulated time."""
        deadline = time.monotonic() + MAX_PHYSICS_S
        target = self.get_target_time()
        while target > self.world.now:
            self.world.advance(min(target, self.world.now + MAX_STEP_S))
            if target > self.world.now and time.monotonic() > deadline:
                # The simulation cannot keep up at this speed, so let it fall behind.
                behind_s = self.get_target_time() - self.world.now
                self._base -= behind_s
                break
        return self.world.now

    def wake(self) -> None:
        """Wake the clock task, because a new event may be due before its sleep ends."""
        self._woken.set()

    async def advance_forever(self) -> None:
        """Advance the world until canceled."""
        while True:
            self.sync()
            next_time = self.world.get_next_time()
            wait = MAX_SLEEP_S if next_time is None else (next_time - self.get_target_time()) / self.speed
            self._woken.clear()
            try:
                async with asyncio.timeout(min(MAX_SLEEP_S, max(MIN_SLEEP_S, wait))):
                    await self._woken.wait()
            except TimeoutError:
                continue

    async def sleep(self, seconds: float) -> None:
        """Sleep for `seconds` of simulated time."""
        await asyncio.sleep(max(0.0, seconds) / self.speed)

    async def wait_for(self, op: SimOperation) -> int:
        """Wait for the operation to complete, and return its value."""
        if not op.done:
            ended_event = asyncio.Event()
            op.on_done(ended_event.set)
            self.wake()
            await ended_event.wait()
        return op.value
