"""Composite faults: several targets in one experiment, all at once or one after the other."""

from __future__ import annotations

import asyncio
import time
from typing import ClassVar

from console.faults.client_progress import (
    MAX_STUCK_SHARE,
    MIN_STUCK_S,
    calculate_rate,
    calculate_usual_rate,
    read_summaries,
)
from console.faults.fault_catalogue import FAULTS
from console.faults.kind import NoEffect, Order, Undo, check_running
from console.faults.load_generator import STOP_GRACE_S
from console.model.component import Role
from console.model.fault import Fault
from console.model.vocabulary import FaultWord
from console.observe.container_facts import ContainerFacts
from console.observe.own_labels import ALLOW_LABEL

from ..lab import DockerLab
from .process import Pause, Restart

RECOVERY_TIMEOUT_S = 120.0  # time for a target to recover before the next one is restarted
RECOVERED_SHARE = 0.8  # of the leaders and of the throughput before
BALANCED_S = 15.0  # PD moves no more leaders if their number has not changed for so long
POLL_S = 0.5


class QuorumLoss(Pause):
    """A fault that freezes so many PD members that no majority is left."""

    spec: ClassVar[Fault] = FAULTS[FaultWord.QUORUM_LOSS].done_by(
        "docker pause on a majority of the PD members at once"
    )


class RollingRestart(Restart):
    """A restart of one target after the other, each only when the one before has recovered, as a careful operator
    does."""

    spec: ClassVar[Fault] = FAULTS[FaultWord.ROLLING_RESTART].done_by(
        "docker restart of each target in turn, the next once leaders and clients have recovered"
    )

    async def plan(self, lab: DockerLab, target: ContainerFacts, order: Order) -> Undo:
        row = await lab.find_store(target.service) or {}
        rate = calculate_usual_rate(await read_summaries(lab))
        return {**await super().plan(lab, target, order), "leaders": row.get("leaders") or 0, "client_rate": rate}

    async def check_effect(self, lab: DockerLab, undo: Undo) -> str:
        effect = await super().check_effect(lab, undo)
        recovery, deadline = _Recovery(lab, undo), time.monotonic() + RECOVERY_TIMEOUT_S
        note = ""
        while missing := await recovery.find_missing():
            if time.monotonic() > deadline:
                raise NoEffect(f"{undo['service']} has not recovered within {RECOVERY_TIMEOUT_S:g} s: {missing}{note}")
            if not note and recovery.is_client_stuck() and await _restart_client(lab):
                note = "; the load generator did not reconnect and was started again"
                deadline = time.monotonic() + RECOVERY_TIMEOUT_S
            await asyncio.sleep(POLL_S)
        return f"{effect}; it has recovered{note}"


async def _restart_client(lab: DockerLab) -> bool:
    """Restart the load generator, if its label allows it. Return whether it was restarted."""
    client = next((c for c in await lab.list_reachable() if c.role is Role.LOAD and c.running and not c.paused), None)
    if client is None or client.labels.get(ALLOW_LABEL, "").lower() != "true":
        return False
    await lab.compose.find_engine(client.id).restart(client.id, STOP_GRACE_S)
    return True


class _Recovery:
    """The recovery of one restarted target: first the store itself, then its leaders, then the clients."""

    def __init__(self, lab: DockerLab, undo: Undo) -> None:
        self._lab, self._undo = lab, undo
        self._leaders, self._leaders_since = -1, 0.0
        self._clients_since: float | None = None  # on the client's own clock
        self._stuck_since: float | None = None

    def is_client_stuck(self) -> bool:
        """Return whether the clients have done next to nothing for long, although the target is back."""
        return self._stuck_since is not None and time.monotonic() - self._stuck_since >= MIN_STUCK_S

    async def find_missing(self) -> str:
        """Return the reason why the next target has to wait, or an empty string."""
        failed = [c.message for c in await check_running(self._lab, self._undo) if not c.ok]
        if failed:
            self._stuck_since = None
        return failed[0] if failed else await self._find_missing_leaders() or await self._find_missing_clients()

    async def _find_missing_leaders(self) -> str:
        """Leaders are back if there are about as many as before, or if PD has stopped to move them."""
        before = int(self._undo["leaders"])
        if not before:
            return ""
        row, now = await self._lab.find_store(self._undo["service"]) or {}, time.monotonic()
        leaders = int(row.get("leaders") or 0)
        if leaders != self._leaders:
            self._leaders, self._leaders_since = leaders, now
        if leaders >= RECOVERED_SHARE * before or now - self._leaders_since > BALANCED_S:
            return ""
        return f"it leads {leaders} regions, {before} before"

    async def _find_missing_clients(self) -> str:
        before = float(self._undo["client_rate"])
        summaries = await read_summaries(self._lab) if before else []
        if not summaries:
            return ""
        if self._clients_since is None or summaries[-1][0] < self._clients_since:  # or a new run has begun
            self._clients_since = summaries[-1][0]
        rate = calculate_rate(summaries, self._clients_since)
        if rate is not None and rate < RECOVERED_SHARE * before:
            self._clients_since = summaries[-1][0]
            self._stuck_since = (self._stuck_since or time.monotonic()) if rate < MAX_STUCK_SHARE * before else None
        elif rate is not None:
            return ""
        return f"the clients do {rate or 0:.0f} operations/s, {before:.0f} before"


COMPOSITE_KINDS = (QuorumLoss(), RollingRestart())
