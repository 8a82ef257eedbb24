"""Crashes a console during a fault and waits for the revert."""

import json
import signal
from typing import Any

import pytest

from tests.faults.environment import LOAD, MEMBERS, STORES, LabEnv
from tests.faults.fixtures import KINDS
from tests.faults.journal_file import map_states
from tests.faults.shell import Shell

from . import crashing

TARGET_BY_ROLE = {"store": STORES[1], "pd": MEMBERS[1], "load": LOAD}
ENDED_STATES = {
    "reverted",
    "gone-with-target",
    "watched",
}  # watched: reverted, but the dead console's call may still arrive
Case = tuple[str, str, str]


async def crash_console(lab_env: LabEnv, shell: Shell, case: Case, watched: bool) -> str:
    """Let a console inject and die at a step; return the target."""
    kind, role, step = case
    if kind in lab_env.cannot:
        pytest.skip(f"{kind}: {lab_env.cannot[kind]}")
    target = (await lab_env.read_pd_state())["leader"] if kind == "leader-transfer" else TARGET_BY_ROLE[role]
    if KINDS[kind].spec.majority:
        target = "majority"
    if kind == "memory" and not (await lab_env.inspect(target))["HostConfig"]["Memory"]:
        target = STORES[1]
    params = json.dumps(dict(lab_env.params.get(kind, {})))
    given = [str(shell.database), lab_env.docker_host, lab_env.project, kind, target, step, params]
    process = await shell.start("-m", crashing.__name__, *given, "watched" if watched else "alone")
    _, err = await process.communicate()
    assert process.returncode == -signal.SIGKILL, (case, err.decode())
    return target


async def wait_until_reverted(lab_env: LabEnv, shell: Shell) -> None:
    """Wait until every injection in the journal is reverted."""

    async def look() -> bool:
        found = map_states(shell.database)
        return bool(found) and set(found.values()) <= ENDED_STATES

    try:
        await lab_env.wait_until(look, "the end of every injection", 60)
    except AssertionError as late:
        raise AssertionError(f"{late}: {map_states(shell.database)}") from late


async def snapshot_cluster(lab_env: LabEnv, kind: str) -> tuple[Any, ...]:
    """Return everything that must be the same after a crash."""
    reported = await lab_env.read_pd_state() if KINDS[kind].spec.family == "control plane" else None
    return await lab_env.snapshot_all(), reported, await lab_env.list_helpers()


async def wait_until_restored(lab_env: LabEnv, kind: str, was: tuple[Any, ...]) -> None:
    """Wait until the original state is restored. The engine may still be removing a helper that has exited."""

    async def look() -> bool:
        return await snapshot_cluster(lab_env, kind) == was

    try:
        await lab_env.wait_until(look, "everything as before", 15)
    except AssertionError:
        assert await snapshot_cluster(lab_env, kind) == was
        raise
