"""Crashes a console during a fault and waits for the revert."""

from __future__ import annotations

import json
import signal
from typing import Any

import pytest

from . import crashing
from .bed import LOAD, MEMBERS, STORES, Bed
from .fixtures import KINDS
from .journal_file import map_states
from .shell import Shell

TARGET_BY_ROLE = {"store": STORES[1], "pd": MEMBERS[1], "load": LOAD}
ENDED_STATES = {
    "reverted",
    "gone-with-target",
    "watched",
}  # watched: reverted, but the dead console's call may still arrive
Case = tuple[str, str, str]


async def crash_console(bed: Bed, shell: Shell, case: Case, watched: bool) -> str:
    """Let a console inject and die at a step; return the target."""
    kind, role, step = case
    if kind in bed.cannot:
        pytest.skip(f"{kind}: {bed.cannot[kind]}")
    target = (await bed.read_pd_state())["leader"] if kind == "leader-transfer" else TARGET_BY_ROLE[role]
    if KINDS[kind].spec.majority:
        target = "majority"
    if kind == "memory" and not (await bed.inspect(target))["HostConfig"]["Memory"]:
        target = STORES[1]
    params = json.dumps(dict(bed.params.get(kind, {})))
    given = [str(shell.database), bed.docker_host, bed.project, kind, target, step, params]
    process = await shell.start("-m", crashing.__name__, *given, "watched" if watched else "alone")
    _, err = await process.communicate()
    assert process.returncode == -signal.SIGKILL, (case, err.decode())
    return target


async def wait_until_reverted(bed: Bed, shell: Shell) -> None:
    """Wait until every injection in the journal is reverted."""

    async def look() -> bool:
        found = map_states(shell.database)
        return bool(found) and set(found.values()) <= ENDED_STATES

    try:
        await bed.wait_until(look, "the end of every injection", 60)
    except AssertionError as late:
        raise AssertionError(f"{late}: {map_states(shell.database)}") from late


async def snapshot_cluster(bed: Bed, kind: str) -> tuple[Any, ...]:
    """Return everything that must be the same after a crash."""
    reported = await bed.read_pd_state() if KINDS[kind].spec.family == "control plane" else None
    return await bed.snapshot_all(), reported, await bed.list_helpers()


async def wait_until_restored(bed: Bed, kind: str, was: tuple[Any, ...]) -> None:
    """Wait until the original state is restored. The engine may still be removing a helper that has exited."""

    async def look() -> bool:
        return await snapshot_cluster(bed, kind) == was

    try:
        await bed.wait_until(look, "everything as before", 15)
    except AssertionError:
        assert await snapshot_cluster(bed, kind) == was
        raise
