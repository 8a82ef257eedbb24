"""The three client faults that target the built-in workload. They work on every platform."""

import asyncio
import math
from collections.abc import Mapping
from pathlib import Path
from typing import Any, ClassVar

from console.faults.kind import Check, FaultKind, InjectionSpec, NoEffectError, TargetGoneError, Undo, find_lost_effect
from console.faults.lab import Lab, read_loop_time
from console.faults.platform import get_platform
from console.faults.user_commands.command_kind import choose_command_kind
from console.model.clients.builtin_load import LOAD_COMPONENT, LoadPhase, is_load_run
from console.model.component import Role
from console.model.fault import Injection
from console.model.fault_types import FAULTS
from console.model.injections.user_command import COMMAND
from console.model.platform import PlatformError
from console.model.vocabulary import FaultType
from console.monitor.observe.instance_facts import ALLOW_LABEL, InstanceFacts
from console.storage.load_files import Heartbeat, LoadFault, LoadFiles

NEEDS_BUILTIN_LOAD = "it requires the built-in workload; press `y` or run `chaos-console load`"
OBEY_TIMEOUT_S = 30.0  # A second client needs a new process, which starts slowly on a busy host.
POLL_S = 0.1


def read_builtin_load(lab: Lab) -> Heartbeat | None:
    """Return the latest heartbeat of the built-in workload, started by any console that shares this data directory."""
    return None if lab.folder is None else LoadFiles(lab.folder, lab.id).read_heartbeat()


def find_builtin_load(lab: Lab) -> InstanceFacts | None:
    """Return the built-in workload as a fault target, or None if it is not running.

    The result has the label that permits faults (`ALLOW_LABEL`), because the user already gave consent when starting
    the workload.
    """
    heartbeat = read_builtin_load(lab)
    if heartbeat is None or heartbeat.state.phase is not LoadPhase.RUNNING:
        return None
    return InstanceFacts(
        heartbeat.state.run, LOAD_COMPONENT, LOAD_COMPONENT, Role.LOAD, lab.project, labels={ALLOW_LABEL: "true"}
    )


def find_kind(lab: Lab, injection: Injection) -> FaultKind[Any, Any] | None:
    """Return the implementation that applies and reverts an injection, or None if the fault type is unknown."""
    if injection.kind == COMMAND:
        return choose_command_kind(lab)
    if any(is_load_run(target.container_id) for target in injection.targets):
        return BUILTIN_LOAD_KINDS.get(injection.kind)
    kind = get_platform(lab).kinds.get(injection.kind)
    if kind is None:
        return None
    return kind.get_domain_variant() if injection.domain else kind.get_planned_variant(injection.undo)


class BuiltinLoadUndo(Undo):
    id: str  # the injection ID
    run: str  # the workload's run ID
    folder: str  # the data directory that holds the workload's files
    threads: int  # the second client's thread count; 0 if there is no second client
    rate: int


class BuiltinLoadKind(FaultKind[Lab, BuiltinLoadUndo]):
    """A fault on the built-in workload.

    The console writes the fault to a control file, and the workload process applies it for as long as it is there.
    """

    interruptible: ClassVar[bool] = True

    async def plan(self, lab: Lab, target: InstanceFacts, spec: InjectionSpec) -> BuiltinLoadUndo:
        return {
            "id": spec.id,
            "run": target.id,
            "name": target.name,
            "service": target.service,
            "role": target.role.value,
            "folder": _name_folder(lab),
            "threads": int(spec.params.get("threads", 0)),
            "rate": math.ceil(spec.params.get("rate", 0)),
        }

    async def apply(self, lab: Lab, undo: BuiltinLoadUndo) -> None:
        fault = LoadFault(undo["run"], undo["id"], self.spec.kind, undo["threads"], undo["rate"])
        try:
            _open_files(lab, undo).write_fault(fault)
        except OSError as error:
            raise PlatformError(f"failed to signal the workload: {error}") from error
        deadline = read_loop_time() + OBEY_TIMEOUT_S
        while not _is_in_force(lab, undo):
            if read_loop_time() > deadline:
                raise PlatformError(f"the workload did not respond within {OBEY_TIMEOUT_S:g}s")
            await asyncio.sleep(POLL_S)

    async def check_effect(self, lab: Lab, undo: BuiltinLoadUndo) -> str:
        if not _is_in_force(lab, undo):
            raise NoEffectError("the workload is unaffected")
        return "a second client is running" if undo["threads"] else "the workload is paused"

    async def find_end(self, lab: Lab, undo: BuiltinLoadUndo) -> str:
        return await find_lost_effect(self, lab, undo)

    async def revert(self, lab: Lab, undo: BuiltinLoadUndo) -> None:
        try:
            _open_files(lab, undo).remove_fault(undo["id"])
        except OSError as error:
            raise PlatformError(f"failed to signal the workload: {error}") from error

    async def verify(self, lab: Lab, undo: BuiltinLoadUndo) -> list[Check]:
        if _is_in_force(lab, undo):
            return [Check(ok=False, message=f"{self.spec.kind} is still active in the workload", final=False)]
        return [
            Check(ok=True, message="the second client has stopped" if undo["threads"] else "the workload has resumed")
        ]

    def describe_revert(self, undo: BuiltinLoadUndo) -> str:
        return "stopping the second client" if undo["threads"] else "resuming the workload"


class SecondClientKind(BuiltinLoadKind):
    """A fault that adds load by starting a second workload process."""

    slows_store: ClassVar[bool] = True


def _name_folder(lab: Lab) -> str:
    """Return the data directory as an absolute path, since a revert may run from another working directory."""
    assert lab.folder is not None, "a load was found there"
    return str(lab.folder.absolute())


def _open_files(lab: Lab, undo: BuiltinLoadUndo) -> LoadFiles:
    return LoadFiles(Path(undo["folder"]), lab.id)


def _is_in_force(lab: Lab, undo: BuiltinLoadUndo) -> bool:
    """Return whether the workload reports this fault as active. Raises TargetGoneError."""
    heartbeat = _open_files(lab, undo).read_heartbeat()
    if heartbeat is None or heartbeat.state.run != undo["run"]:
        raise TargetGoneError("the workload stopped, which ended the fault")
    return bool(heartbeat.fault == undo["id"])


_SECOND_PROCESS = "a second built-in workload process (one core at most)"
BUILTIN_LOAD_KINDS: Mapping[str, FaultKind[Any, Any]] = {
    kind.spec.kind: kind
    for kind in (
        SecondClientKind(FAULTS[FaultType.OVERLOAD].with_mechanism(f"{_SECOND_PROCESS}, with many threads")),
        SecondClientKind(FAULTS[FaultType.HOT_KEYS].with_mechanism(f"{_SECOND_PROCESS}, on one record")),
        BuiltinLoadKind(
            FAULTS[FaultType.CLIENT_PAUSED].with_mechanism("pause the built-in workload and its reporting")
        ),
    )
}
