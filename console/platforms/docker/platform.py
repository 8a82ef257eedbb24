"""Docker as a platform: a Compose project on an engine."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import Any, ClassVar

from console.faults.kind import FaultKind
from console.faults.orphan import Orphan, Sweep
from console.faults.platform import Platform
from console.model.vocabulary import FaultWord
from console.settings import Settings

from .engine import Engine, EngineError, find_endpoints
from .faults import drift, orphans
from .faults.kinds import KINDS
from .lab import DOCKER_PLATFORM, DockerLab


class DockerPlatform(Platform[DockerLab]):
    """Docker, and Podman by its Docker-compatible service."""

    name: ClassVar[str] = DOCKER_PLATFORM
    kinds: Mapping[str, FaultKind[Any]] = KINDS
    missing: ClassVar[Mapping[str, str]] = {
        FaultWord.CLOCK_SKEW: "all containers share the clock of their host; on Kubernetes, Chaos Mesh can do it"
    }

    def owns(self, address: str) -> bool:
        return address.partition("://")[0].rpartition("=")[2] in ("unix", "tcp", "http", "https", "ssh", "npipe")

    def open_lab(self, lab_id: str, address: str, project: str, settings: Settings) -> DockerLab:
        return DockerLab.create_from_settings(lab_id, map(Engine, find_endpoints(address)), project, settings)

    async def sweep(self, lab: DockerLab, live: Collection[str], containers: Collection[str]) -> Sweep:
        return await _ask_hosts(lab, lambda here: orphans.sweep(here, live, containers))

    async def sweep_helpers(self, lab: DockerLab, live: Collection[str]) -> Sweep:
        return await _ask_hosts(lab, lambda here: orphans.sweep_helpers(here, live))

    async def find_orphans(self, lab: DockerLab, live: Collection[str], containers: Collection[str]) -> Sweep:
        async def look(here: DockerLab) -> Sweep:
            return [(o, "") for o in await orphans.list_orphans(here, live, containers)]

        return await _ask_hosts(lab, look)

    async def find_drift(self, lab: DockerLab) -> list[str]:
        return await drift.find_drift(lab)


async def _ask_hosts(lab: DockerLab, ask: Callable[[DockerLab], Awaitable[Sweep]]) -> Sweep:
    """Return the answers of all hosts. One that does not answer is reported among them; raises EngineError if none
    does."""
    answers = await asyncio.gather(*(ask(lab.at_host(h)) for h in lab.hosts), return_exceptions=True)
    swept: Sweep = []
    for host, answer in zip(lab.hosts, answers, strict=True):
        if isinstance(answer, BaseException):
            if not isinstance(answer, EngineError) or len(answers) == 1:
                raise answer
            swept.append((Orphan("unseen", "", f"the host {host}", unchecked_reason=str(answer)), str(answer)))
        else:
            swept += answer
    if all(isinstance(a, EngineError) for a in answers):
        raise next(a for a in answers if isinstance(a, EngineError))
    return swept
