"""The preflight of all fault kinds: it determines which kinds work in a lab, each once and only on demand."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from dataclasses import replace
from typing import Any

from console.model.fault import Availability
from console.model.platform import PlatformError

from .kind import FaultKind
from .lab import Lab
from .platform import get_platform

PREFLIGHT_TIMEOUT_S = 20.0
_FAILURE_PREFIX = "preflight failed"


class Preflights:
    """The availability of each kind. Simultaneous callers share one preflight."""

    def __init__(self, lab: Lab) -> None:
        self._lab, self._kinds = lab, get_platform(lab).kinds

    async def check_all(self) -> dict[str, Availability]:
        """Return for each kind whether it works here."""
        async with asyncio.TaskGroup() as group:  # when cancelled, it waits until every check has cleaned up
            asking = {kind: group.create_task(self.check(kind)) for kind in self._kinds}
        return {kind: task.result() for kind, task in asking.items()}

    async def check(self, kind: str, hosts: Collection[str] = ()) -> Availability:
        """Return whether one kind works on all of these hosts, or without them on any of the lab."""
        asked = list(hosts) or list(self._lab.hosts)
        answers = await asyncio.gather(*(self._check_host(kind, host) for host in asked))
        failed = [a for a in answers if not a.ok]
        return failed[0] if failed and (hosts or len(failed) == len(answers)) else Availability(True)

    async def _check_host(self, kind: str, host: str) -> Availability:
        """Return whether one kind works on a host. If the check failed, the next call repeats it."""
        question = f"does {kind} work here {host}"
        answer = await self._lab.ask_once(question, lambda: self._check_kind(self._kinds[kind], host))
        if answer.reason.startswith(_FAILURE_PREFIX):
            self._lab.forget(question)
        return answer if answer.ok or not host else replace(answer, reason=f"on {host}: {answer.reason}")

    async def _check_kind(self, kind: FaultKind[Any], host: str) -> Availability:
        try:
            async with asyncio.timeout(PREFLIGHT_TIMEOUT_S):
                return await kind.check_availability(self._lab.at_host(host))
        except (PlatformError, TimeoutError) as error:
            return Availability(False, f"{_FAILURE_PREFIX}: {error or 'the engine did not answer in time'}")
