"""The crash-loop fault: it kills its target again each time the target has started."""

from __future__ import annotations

import asyncio
import time
from typing import ClassVar

from console.faults.fault_catalogue import FAULTS
from console.faults.kind import Order, Undo, build_undo, finish_despite_cancel
from console.model.fault import Fault
from console.model.vocabulary import FaultWord
from console.observe.container_facts import ContainerFacts
from console.platforms.docker.engine import EngineError

from ..lab import DockerLab
from .process import Kill

MIN_UPTIME_S = 1.0


class CrashLoop(Kill):
    """A fault that kills and starts the container a fixed number of times and leaves it dead after the last kill."""

    interruptible: ClassVar[bool] = True
    spec: ClassVar[Fault] = FAULTS[FaultWord.CRASH_LOOP].done_by("docker kill and docker start in turn")

    async def plan(self, lab: DockerLab, target: ContainerFacts, order: Order) -> Undo:
        del lab
        times, every = int(order.params["times"]), order.params["every"]
        if times * every > order.duration_s:
            raise EngineError(f"{times} deaths every {every:g} s do not fit into {order.duration_s:g} s")
        return {**build_undo(target), "params": dict(order.params)}

    async def apply(self, lab: DockerLab, undo: Undo) -> None:
        times, every = int(undo["params"]["times"]), float(undo["params"]["every"])
        for number in range(times):
            began = time.monotonic()
            await finish_despite_cancel(lab.engine.kill(undo["container"], "SIGKILL"))
            if number == times - 1:
                return
            await asyncio.sleep(0.3)
            await finish_despite_cancel(lab.engine.start(undo["container"]))
            await asyncio.sleep(max(MIN_UPTIME_S, every - (time.monotonic() - began)))
