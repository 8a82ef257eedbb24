"""Disk faults that use strace to block or fail one process's sync calls. The fault ends when strace exits."""

from abc import abstractmethod
from typing import ClassVar

from console.faults.cross_platform.process import RestartPlan
from console.faults.cross_platform.self_end import (
    SelfEndPlan,
    SelfEndUndo,
    describe_ended,
    describe_self_end,
    has_ended_itself,
    plan_end_at_next_sync,
    plan_end_over_hung_disk,
)
from console.faults.kind import InjectionSpec
from console.model.fault_types import FAULTS
from console.model.platform import PlatformError
from console.model.vocabulary import FaultType
from console.monitor.observe.instance_facts import InstanceFacts
from console.platforms.processes.lab import ProcessLab
from console.platforms.processes.shell import Shell

from .host_fault import HostFault, HostUndo

# Sets $tracer to the PID of the process's tracer, or to an empty string.
_FIND_TRACER = "tracer=$(sed -n 's/^TracerPid:[^0-9]*\\([1-9][0-9]*\\)$/\\1/p' /proc/{pid:d}/status 2>/dev/null || :)"
# The -E variable has no effect when attaching. It tags this strace so that a revert never kills another tracer.
_CHANGE_SYNCS = (
    "(echo ready; exec strace -f -qq -I1 -o /dev/null -E {mark} -p {pid:d}"
    " -e trace=fsync,fdatasync -e inject=fsync,fdatasync:{change})"
)


class HostSyncUndo(HostUndo, SelfEndUndo, RestartPlan):
    """The revert plan of a sync fault. It includes restart data if the target is expected to exit."""


class SyncFault(HostFault[HostSyncUndo]):
    """Intercepts every `fsync` and `fdatasync` of one process. Other processes on the same disk are not affected."""

    needs = ("root", "strace")

    @abstractmethod
    def build_change(self, undo: HostSyncUndo) -> str:
        """Return the action for strace's `inject` option."""

    @abstractmethod
    async def plan_self_end(self, lab: ProcessLab, target: InstanceFacts) -> SelfEndPlan:
        """Return the part of the revert plan that describes the target's expected exit.

        It is empty if none is expected.
        """

    async def plan(self, lab: ProcessLab, target: InstanceFacts, spec: InjectionSpec) -> HostSyncUndo:
        script = f"{_FIND_TRACER.format(pid=target.pid)}\necho $tracer"
        if (await lab.get_shell(target.host).run(script, as_root=True)).strip():
            raise PlatformError(f"a debugger or tracer is already attached to {target.service}")
        plan: HostSyncUndo = {**self.plan_common_keys(target, spec), **await self.plan_self_end(lab, target)}
        if "self_end" not in plan:
            return plan
        return {**plan, **await lab.plan_signal(target, spec, ends_process=True)}

    def build_helper(self, undo: HostSyncUndo) -> str:
        return _CHANGE_SYNCS.format(mark=_build_mark(undo), pid=undo["pid"], change=self.build_change(undo))

    async def apply_on(self, shell: Shell, undo: HostSyncUndo) -> None:
        """Do nothing, because strace was already started together with the revert timer (see `Shell.arm_timer`)."""

    def build_revert_script(self, undo: HostSyncUndo) -> str:
        return _build_for_own_tracer(undo, 'kill -9 "$tracer" || :')

    def build_check_script(self, undo: HostSyncUndo) -> str:
        return _build_for_own_tracer(undo, 'echo "$tracer"')

    async def revert(self, lab: ProcessLab, undo: HostSyncUndo) -> None:
        await super().revert(lab, undo)
        lab.restore_server(undo)
        if await has_ended_itself(lab, undo):
            await self.restart_exited_target(lab, undo)

    def describe_revert(self, undo: HostSyncUndo) -> str:
        return f"stopping strace (fallback: a host timer after {undo['seconds']}s); {describe_self_end(undo)}"


class DiskHang(SyncFault):
    """Blocks every sync call."""

    slows_store: ClassVar[bool] = True
    spec = FAULTS[FaultType.DISK_HANG].with_mechanism("strace blocks every fsync and fdatasync")

    def build_change(self, undo: HostSyncUndo) -> str:
        return f"delay_enter={undo['seconds']:d}000000"

    async def plan_self_end(self, lab: ProcessLab, target: InstanceFacts) -> SelfEndPlan:
        return await plan_end_over_hung_disk(lab, target)


class DiskError(SyncFault):
    """Fails every sync call with EIO."""

    spec = FAULTS[FaultType.DISK_ERROR].with_mechanism("strace fails each fsync and fdatasync of the process with EIO")

    def build_change(self, undo: HostSyncUndo) -> str:
        return "error=EIO"

    async def plan_self_end(self, lab: ProcessLab, target: InstanceFacts) -> SelfEndPlan:
        return plan_end_at_next_sync(lab)

    async def check_effect(self, lab: ProcessLab, undo: HostSyncUndo) -> str:
        """Describe the fault's effect, checking first whether the target has exited.

        The target may crash immediately, in which case strace has exited too.
        """
        return await describe_ended(lab, undo) or await super().check_effect(lab, undo)


SYNC_KINDS = (DiskHang(), DiskError())


def _build_mark(undo: HostSyncUndo) -> str:
    return f"CHAOS_CONSOLE={undo['id']}"


def _build_for_own_tracer(undo: HostSyncUndo, command: str) -> str:
    """Return a script that runs a command only if this injection's strace is attached to the process."""
    is_own = f'[ -n "$tracer" ] && grep -qsa {_build_mark(undo)} "/proc/$tracer/cmdline"'
    return f"{_FIND_TRACER.format(pid=undo['pid'])}\nif {is_own}; then {command}; fi"
