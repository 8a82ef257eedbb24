"""Verifies and reverts faults that a helper container keeps active.

Commands run inside the existing helper, because a slow or full disk may prevent the engine from starting a new one.
"""

import logging
from collections.abc import Callable
from typing import Any

from msgspec import Struct

from console.faults.kind import Check, NoEffectError, check_running
from console.platforms.docker.engine import EngineError

from ..lab import DockerLab
from . import helper
from .helper import HelperUndo

_log = logging.getLogger(__name__)


def _list_lines(output: str) -> list[str]:
    return [line for line in output.splitlines() if line.strip()]


class HeldFault(Struct, frozen=True):
    """The `chx` commands that show and revert a fault that a helper container keeps active."""

    show: tuple[str, ...]
    revert: tuple[str, ...]
    spec: helper.HelperSpec  # the fallback helper, used if the original one was killed
    find_traces: Callable[[str], list[str]] = _list_lines  # returns the lines of `show` that belong to the fault


async def check_effect(lab: DockerLab, undo: HelperUndo, held_fault: HeldFault, absent: str) -> list[str]:
    """Return the `chx` output lines that show the fault is active. Raises `NoEffectError(absent)` if there are none."""
    traces = held_fault.find_traces(await _run_command(lab, undo, held_fault, held_fault.show))
    if not traces:
        raise NoEffectError(absent)
    return traces


async def revert(lab: DockerLab, undo: HelperUndo, held_fault: HeldFault) -> None:
    """Revert the fault, verify that it is gone, and only then remove its helper. Raises EngineError."""
    name = helper.build_helper_name(undo["id"])
    if not undo.get("seen_clean") and not await _has_ended_itself(lab, name):
        await _run_command(lab, undo, held_fault, held_fault.revert)
        if traces := held_fault.find_traces(await _run_command(lab, undo, held_fault, held_fault.show)):
            raise EngineError(f"still present: {traces[0][:120]}")
    undo["seen_clean"] = True
    await lab.engine.remove(name)


async def verify(lab: DockerLab, undo: HelperUndo, held_fault: HeldFault, clean: str) -> list[Check]:
    """Check that the fault and its helper are gone, and that the target is healthy.

    If `revert` already verified the removal, the fault is not checked again, since only its helper could reapply it.

    Args:
        clean: The message to report on success.
    """
    if await _read_state(lab, helper.build_helper_name(undo["id"])):
        return [Check(ok=False, message="its helper still exists", final=False)]
    if not undo.get("seen_clean"):
        if traces := held_fault.find_traces(await helper.run_once(lab, undo["id"], held_fault.show, held_fault.spec)):
            return [Check(ok=False, message=f"still present: {traces[0][:120]}", final=False)]
        undo["seen_clean"] = True
    return [Check(ok=True, message=clean), *await check_running(lab, undo)]


async def _run_command(lab: DockerLab, undo: HelperUndo, held_fault: HeldFault, command: tuple[str, ...]) -> str:
    """Run a `chx` command in the helper that holds the fault, or in a new one if that helper was killed."""
    name = helper.build_helper_name(undo["id"])
    if not (await _read_state(lab, name)).get("Running"):
        _log.info("%s is not running; running chx %s in a new helper", name, command[0])
        return await helper.run_once(lab, undo["id"], command, held_fault.spec)
    code, output = await lab.engine.execute(name, ["chx", *command])
    if code:
        raise EngineError(f"{name}: {output.strip()[-200:] or f'chx {command[0]} exited with code {code}'}")
    return output


async def _has_ended_itself(lab: DockerLab, name: str) -> bool:
    """Return whether the helper expired and reverted its fault automatically."""
    state = await _read_state(lab, name)
    if not state or state.get("Running") or state.get("ExitCode"):
        return False
    return "undone" in (await lab.engine.read_log_tail(name, 20)).splitlines()


async def _read_state(lab: DockerLab, name: str) -> dict[str, Any]:
    """Return a container's `State` from the engine, or an empty dict if the container does not exist."""
    try:
        return dict((await lab.engine.inspect(name, urgent=True)).get("State") or {})
    except EngineError as error:
        if error.missing:
            return {}
        raise
