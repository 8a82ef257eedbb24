"""The `FaultKind` of a user's command. Only a request that carries a `UserCommand` can select it."""

import asyncio
import os
import uuid
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Any, NotRequired

from console.faults.kind import Check, FaultKind, InjectionSpec, RevertUnderWayError, Undo
from console.faults.lab import Lab, read_loop_time
from console.model.component import SERVER_ROLES, Role
from console.model.fault import UNTIL_REVERTED
from console.model.fault_types.command import COMMAND_FAULT
from console.model.incidents.ticket import WHOLE_CLUSTER
from console.model.injections.user_command import COMMAND
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import ALLOW_LABEL, InstanceFacts
from console.util.data_folder import make_private_folder

from .command_run import CommandRun, ShellPlan
from .shell_text import describe_unrunnable, find_program

COMMANDS_FOLDER = "commands"  # in the data directory
START_S = 1.0  # A command that fails within this time is reported as not injected.
UNDO_WAIT_S = 1.0  # Each attempt waits this long for the undo, which continues in the background.
POLL_S = 0.1


class CommandUndo(Undo):
    id: str
    program: str  # the name of the command's first program, without its arguments
    uid: int
    simulated_outage: str
    until_reverted: NotRequired[ShellPlan]  # absent on the built-in simulator


def build_command_target(lab: Lab, instances: Sequence[InstanceFacts]) -> InstanceFacts:
    """Return a target that stands for the whole cluster. It allows faults only if every server does."""
    servers = [each for each in instances if each.role in SERVER_ROLES]
    is_allowed = bool(servers) and all(each.labels.get(ALLOW_LABEL, "").strip().lower() == "true" for each in servers)
    name = f"{COMMAND}-{uuid.uuid4().hex[:8]}"  # Two commands count as two targets.
    return InstanceFacts(name, name, WHOLE_CLUSTER, Role.LOAD, lab.project, labels={ALLOW_LABEL: str(is_allowed)})


class CommandKind(FaultKind[Lab, CommandUndo]):
    """Runs a command on the console's host. It stays active until its revert, unless the command fails."""

    spec = COMMAND_FAULT

    async def plan(self, lab: Lab, target: InstanceFacts, spec: InjectionSpec) -> CommandUndo:
        command = spec.command
        assert command is not None
        undo: CommandUndo = {
            "id": spec.id,
            "name": target.service,
            "service": target.service,
            "role": target.role.value,
            "program": os.path.basename(find_program(command.run)),
            "uid": os.geteuid(),
            "simulated_outage": command.simulated_outage,
        }
        if lab.is_embedded:
            return undo
        for name, text in (("run", command.run), ("undo", command.undo)):
            if reason := await asyncio.to_thread(describe_unrunnable, text, command.directory, command.environment):
                raise PlatformError(f"{name}: {reason}")
        try:
            make_private_folder(_find_folder(lab))
        except OSError as error:
            raise PlatformError(f"failed to create a directory for the command: {error}") from error
        undo["until_reverted"] = ShellPlan(
            run=command.run, undo=command.undo, directory=command.directory, environment=command.environment
        )
        return undo

    async def apply(self, lab: Lab, undo: CommandUndo) -> None:
        run = _open_run(lab, undo)
        await asyncio.to_thread(run.start)
        for _ in range(round(START_S / POLL_S)):
            if run.has_exited():
                break
            await asyncio.sleep(POLL_S)
        if failure := await asyncio.to_thread(run.describe_failure):
            raise PlatformError(failure)

    async def check_effect(self, lab: Lab, undo: CommandUndo) -> str:
        return "the command exited with code 0" if _open_run(lab, undo).has_exited() else "the command is running"

    async def find_end(self, lab: Lab, undo: CommandUndo) -> str:
        return await asyncio.to_thread(_open_run(lab, undo).describe_failure)

    async def revert(self, lab: Lab, undo: CommandUndo) -> None:
        if UNTIL_REVERTED not in undo:  # The journal removes the plan once the injection has ended.
            return None
        if undo["uid"] != os.geteuid():
            raise PlatformError(f"its undo runs only as the user who ran the command (UID {undo['uid']})")
        run = _open_run(lab, undo)
        # Only a process that outlives its data directory runs an undo without that evidence. A journal that was copied
        # here must not run anything.
        folder = _find_folder(lab)
        is_state_lost = not folder.parent.is_dir()
        if not is_state_lost and not folder.is_dir():
            raise PlatformError(f"{folder} is missing, so the command may not have run here; undo it manually")
        deadline = None
        while True:
            try:
                return await asyncio.to_thread(partial(run.advance_undo, is_state_lost=is_state_lost))
            except RevertUnderWayError:
                deadline = deadline or read_loop_time() + UNDO_WAIT_S
                if read_loop_time() > deadline:
                    raise
            await asyncio.sleep(POLL_S)

    async def verify(self, lab: Lab, undo: CommandUndo) -> list[Check]:
        if UNTIL_REVERTED in undo and not _open_run(lab, undo).is_undone:
            return [Check(ok=False, message="the undo has not succeeded")]
        return [Check(ok=True, message="the command has ended, and its undo exited with code 0")]

    def describe_revert(self, undo: CommandUndo) -> str:
        return "ending the command's processes, and running its undo"


class SimulatedCommandKind(CommandKind):
    """Runs nothing. A command would reach a real cluster that the guard has not checked, and have no watchdog."""

    async def apply(self, lab: Lab, undo: CommandUndo) -> None:
        await _set_outage(lab, undo, is_active=True)

    async def check_effect(self, lab: Lab, undo: CommandUndo) -> str:
        return "the command was not run, because the cluster is simulated"

    async def find_end(self, lab: Lab, undo: CommandUndo) -> str:
        return ""

    async def revert(self, lab: Lab, undo: CommandUndo) -> None:
        await _set_outage(lab, undo, is_active=False)

    async def verify(self, lab: Lab, undo: CommandUndo) -> list[Check]:
        return [Check(ok=True, message="the undo was not run, because the cluster is simulated")]


def choose_command_kind(lab: Lab) -> FaultKind[Any, Any]:
    return SimulatedCommandKind() if lab.is_embedded else CommandKind()


async def _set_outage(lab: Lab, undo: CommandUndo, *, is_active: bool) -> None:
    if lab.set_simulated_outage is not None and undo["simulated_outage"]:
        await lab.set_simulated_outage(undo["simulated_outage"], is_active)


def _find_folder(lab: Lab) -> Path:
    assert lab.folder is not None, "whoever reads a journal sets it"
    return lab.folder.resolve() / COMMANDS_FOLDER


def _open_run(lab: Lab, undo: CommandUndo) -> CommandRun:
    return CommandRun(_find_folder(lab) / undo["id"], undo["until_reverted"])
