"""Workload faults that add load by running a second client from the load generator's image."""

import math
from collections.abc import Sequence
from typing import ClassVar

from console.faults.kind import Check, FaultKind, InjectionSpec, NoEffectError, find_lost_effect
from console.model.fault_types import FAULTS
from console.model.vocabulary import FaultType
from console.monitor.observe.instance_facts import HELPER_LABEL, InstanceFacts
from console.platforms.docker.engine import EngineError

from ..lab import DockerLab
from . import second_container
from .helper import build_helper_name
from .second_container import SecondContainerUndo

CLIENT_MEMORY_BYTES = 512 << 20


class _SecondClient(FaultKind[DockerLab, SecondContainerUndo]):
    """Base class for faults that start a copy of the load generator with different properties."""

    slows_store: ClassVar[bool] = True

    def build_properties(self, spec: InjectionSpec) -> list[str]:
        """Return the go-ycsb properties to override. go-ycsb uses the last value given for a property."""
        raise NotImplementedError

    async def plan(self, lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> SecondContainerUndo:
        undo = await second_container.plan_container(lab, target, spec)
        command = add_properties(undo["entrypoint"], undo["command"], self.build_properties(spec))
        return {**undo, "command": command}

    async def apply(self, lab: DockerLab, undo: SecondContainerUndo) -> None:
        await second_container.start_container(lab, undo, "load", CLIENT_MEMORY_BYTES)

    async def check_effect(self, lab: DockerLab, undo: SecondContainerUndo) -> str:
        state = await second_container.read_state(lab, undo, "load")
        if not state.get("Running"):
            raise NoEffectError(f"the second client exited with code {state.get('ExitCode')}")
        return "a second client is running"

    async def find_end(self, lab: DockerLab, undo: SecondContainerUndo) -> str:
        return await find_lost_effect(self, lab, undo)

    async def revert(self, lab: DockerLab, undo: SecondContainerUndo) -> None:
        await lab.engine.remove(build_helper_name(undo["id"], "load"))

    async def verify(self, lab: DockerLab, undo: SecondContainerUndo) -> list[Check]:
        helpers = await lab.engine.list_containers({HELPER_LABEL: undo["id"]})
        message = "the second client still exists" if helpers else "the second client has stopped"
        return [Check(not helpers, message, final=not helpers)]

    def describe_revert(self, undo: SecondContainerUndo) -> str:
        return f"docker rm -f {build_helper_name(undo['id'], 'load')}"


def add_properties(entry: Sequence[str], command: Sequence[str], properties: Sequence[str]) -> list[str]:
    """Add properties to a go-ycsb command. Raises EngineError if the command does not run go-ycsb.

    For `sh -c "... exec go-ycsb run ..."`, they are appended to the script. Otherwise, they become extra arguments.
    """
    words = [*entry, *command]
    flags = []
    for assignment in properties:
        flags += ["-p", assignment]
    is_shell = len(words) >= 3 and words[0].rsplit("/", 1)[-1] in ("sh", "bash", "ash")
    if is_shell and "-c" in words[:-1]:
        if not command or "go-ycsb" not in command[-1]:
            raise EngineError("the load generator is not running go-ycsb")
        run_phase = command[-1].rsplit(";", 1)[-1].strip()  # skip the load phase, since the records already exist
        return [*command[:-1], f"{run_phase} {' '.join(flags)}"]
    if not any("go-ycsb" in word for word in words):
        raise EngineError("the load generator is not running go-ycsb")
    return [*command, *flags]


class Overload(_SecondClient):
    """A second client with many more threads, unthrottled or at a given rate."""

    spec = FAULTS[FaultType.OVERLOAD].with_mechanism(
        "a second go-ycsb (same image) with many threads, unthrottled unless a rate is set"
    )

    def build_properties(self, spec: InjectionSpec) -> list[str]:
        return [f"threadcount={int(spec.params['threads'])}", f"target={math.ceil(spec.params['rate'])}"]


class HotKeys(_SecondClient):
    """A second client whose requests all go to one record, and so to one region and one store."""

    spec = FAULTS[FaultType.HOT_KEYS].with_mechanism("a second go-ycsb whose requests all go to one record")

    def build_properties(self, spec: InjectionSpec) -> list[str]:
        # go-ycsb's hotspot distribution picks a fraction of the hashed keys, which would spread over all regions.
        hot = ["recordcount=1", "insertstart=0", "insertcount=1", "requestdistribution=uniform"]
        return [f"threadcount={int(spec.params['threads'])}", "target=0", *hot]


WORKLOAD_KINDS: tuple[FaultKind[DockerLab, SecondContainerUndo], ...] = (Overload(), HotKeys())
