"""Process faults: kill, stop, restart and pause, done by the engine."""

from __future__ import annotations

import shlex
from typing import ClassVar

from console.faults.fault_catalogue import FAULTS
from console.faults.kind import (
    Check,
    FaultKind,
    NoEffect,
    Order,
    TargetGone,
    Undo,
    build_undo,
    check_running,
    find_lost_effect,
    find_restart,
    require_container,
)
from console.model.fault import Fault
from console.model.vocabulary import FaultWord
from console.observe.container_facts import ContainerFacts
from console.platforms.docker.engine import EngineError

from ..lab import DockerLab


class _ProcessEnd(FaultKind[DockerLab]):
    """The base of kinds that end the process; reverting starts the container."""

    async def plan(self, lab: DockerLab, target: ContainerFacts, order: Order) -> Undo:
        del lab
        return {**build_undo(target), "params": dict(order.params)}

    async def check_effect(self, lab: DockerLab, undo: Undo) -> str:
        facts = await require_container(lab, undo)
        if facts.running and facts.started_at == undo["started_at"]:
            raise NoEffect(f"{facts.service} is still {facts.state_text}")
        return f"{facts.service} is {facts.state_text}"

    async def find_end(self, lab: DockerLab, undo: Undo) -> str:
        return await find_restart(lab, undo)

    async def revert(self, lab: DockerLab, undo: Undo) -> None:
        facts = await require_container(lab, undo)
        if facts.paused and facts.started_at != undo["started_at"]:
            return  # started and frozen again by somebody else, so this console does not resume it
        if not facts.running:
            await lab.engine.start(facts.id)

    async def verify(self, lab: DockerLab, undo: Undo) -> list[Check]:
        return await check_running(lab, undo)

    def describe_revert(self, undo: Undo) -> str:
        return f"docker start {shlex.quote(undo['name'])}"


class Kill(_ProcessEnd):
    """A SIGKILL, as sudden as a crash."""

    spec: ClassVar[Fault] = FAULTS[FaultWord.KILL].done_by("docker kill (SIGKILL)")

    async def apply(self, lab: DockerLab, undo: Undo) -> None:
        await lab.engine.kill(undo["container"], "SIGKILL")


class Stop(_ProcessEnd):
    """A SIGTERM with a grace period: an orderly but unannounced stop."""

    spec: ClassVar[Fault] = FAULTS[FaultWord.STOP].done_by("docker stop (SIGTERM, then SIGKILL after the grace)")

    async def apply(self, lab: DockerLab, undo: Undo) -> None:
        await lab.engine.stop(undo["container"], int(undo["params"]["grace"]))


class Restart(FaultKind[DockerLab]):
    """A stop and a start in one call, like a deployment or a crash under a restart policy."""

    spec: ClassVar[Fault] = FAULTS[FaultWord.RESTART].done_by("docker restart (SIGTERM, then SIGKILL after the grace)")

    async def plan(self, lab: DockerLab, target: ContainerFacts, order: Order) -> Undo:
        del lab
        return {**build_undo(target), "params": dict(order.params)}

    async def apply(self, lab: DockerLab, undo: Undo) -> None:
        await lab.engine.restart(undo["container"], int(undo["params"]["grace"]))

    async def check_effect(self, lab: DockerLab, undo: Undo) -> str:
        facts = await require_container(lab, undo)
        if facts.started_at == undo["started_at"]:
            raise NoEffect(f"{facts.service} still has the start time {facts.started_at[:19]}Z")
        return f"{facts.service} has a new start time, {facts.started_at[:19]}Z"

    async def revert(self, lab: DockerLab, undo: Undo) -> None:
        facts = await require_container(lab, undo)
        if not facts.running:  # the restart was interrupted between stop and start
            await lab.engine.start(facts.id)

    async def verify(self, lab: DockerLab, undo: Undo) -> list[Check]:
        return await check_running(lab, undo)

    def describe_revert(self, undo: Undo) -> str:
        return f"nothing to revert; {undo['name']} is started if the restart is interrupted"


class Pause(FaultKind[DockerLab]):
    """A freeze of all threads: sockets stay open and nobody answers, which is worse for waiting clients than a kill."""

    spec: ClassVar[Fault] = FAULTS[FaultWord.PAUSE].done_by("docker pause (freezer)")

    async def plan(self, lab: DockerLab, target: ContainerFacts, order: Order) -> Undo:
        del lab, order
        return build_undo(target)

    async def apply(self, lab: DockerLab, undo: Undo) -> None:
        await lab.engine.pause(undo["container"])

    async def check_effect(self, lab: DockerLab, undo: Undo) -> str:
        facts = await require_container(lab, undo)
        if not facts.paused:
            raise NoEffect(f"{facts.service} is {facts.state_text}")
        return f"{facts.service} is paused"

    async def find_end(self, lab: DockerLab, undo: Undo) -> str:
        return await find_lost_effect(self, lab, undo)

    async def revert(self, lab: DockerLab, undo: Undo) -> None:
        facts = await self._require_same_process(lab, undo)
        if facts.paused:
            try:
                await lab.engine.unpause(facts.id)
            except EngineError as error:
                if "not paused" not in str(error):
                    raise

    async def verify(self, lab: DockerLab, undo: Undo) -> list[Check]:
        await self._require_same_process(lab, undo)
        return await check_running(lab, undo)

    async def _require_same_process(self, lab: DockerLab, undo: Undo) -> ContainerFacts:
        """Return the target if its frozen process still exists. Raises TargetGone if it has exited or was restarted."""
        facts = await require_container(lab, undo)
        if facts.started_at != undo["started_at"] and not facts.paused:
            raise TargetGone(f"the process that was frozen in {undo['name']} is gone: the container was restarted")
        if not facts.running:
            raise TargetGone(
                f"the process that was frozen in {undo['name']} is gone: {facts.state_text}, not by this console"
            )
        return facts

    def describe_revert(self, undo: Undo) -> str:
        return f"docker unpause {shlex.quote(undo['name'])}"
