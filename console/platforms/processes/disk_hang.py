"""A hung disk of one process: strace holds every thread that syncs a file. The kernel lets go when strace ends."""

from __future__ import annotations

from typing import ClassVar

from console.faults.disk_hang import HangUndo, describe_self_end, has_ended_itself, plan_self_end
from console.faults.kind import InjectionSpec
from console.faults.process import ReturnPlan
from console.model.fault_catalogue import FAULTS
from console.model.platform import PlatformError
from console.model.vocabulary import FaultWord
from console.observe.instance_facts import InstanceFacts

from .held_fault import HostFault, HostUndo
from .lab import ProcessLab
from .shell import Shell

# It sets $tracer to the process that traces one, or to nothing.
_FIND_TRACER = "tracer=$(sed -n 's/^TracerPid:[^0-9]*\\([1-9][0-9]*\\)$/\\1/p' /proc/{pid:d}/status 2>/dev/null || :)"
# The variable of -E reaches no process. It marks this strace, so that a revert ends no other tracer.
_HOLD_SYNCS = (
    "(echo ready; exec strace -f -qq -I1 -o /dev/null -E {mark} -p {pid:d}"
    " -e trace=fsync,fdatasync -e inject=fsync,fdatasync:delay_enter={seconds:d}000000)"
)


class HostHangUndo(HostUndo, HangUndo, ReturnPlan):
    """The plan of a hung disk. For a store that will end itself, it also says how that comes back."""


class DiskHang(HostFault[HostHangUndo]):
    """Holds every `fsync` and `fdatasync` of one process. Other users of its disk feel nothing."""

    slows_store: ClassVar[bool] = True
    needs = ("root", "strace")
    spec = FAULTS[FaultWord.DISK_HANG].done_by("strace holds each fsync and fdatasync of the process")

    async def plan(self, lab: ProcessLab, target: InstanceFacts, spec: InjectionSpec) -> HostHangUndo:
        script = f"{_FIND_TRACER.format(pid=target.pid)}\necho $tracer"
        if (await lab.get_shell(target.host).run(script, as_root=True)).strip():
            raise PlatformError(f"a debugger or a tracer is attached to {target.service}, and there can be only one")
        plan: HostHangUndo = {**self.plan_timer(target, spec), **await plan_self_end(lab, target)}
        if "self_end" not in plan:
            return plan
        return {**plan, **await lab.plan_signal(target, spec, ends_process=True)}

    def build_helper(self, undo: HostHangUndo) -> str:
        return _HOLD_SYNCS.format(mark=_build_mark(undo), pid=undo["pid"], seconds=undo["seconds"])

    async def apply_on(self, shell: Shell, undo: HostHangUndo) -> None:
        """The timer has started strace, so nothing is left to do."""

    def build_undoing(self, undo: HostHangUndo) -> str:
        return _build_for_own_tracer(undo, 'kill -9 "$tracer" || :')

    def build_showing(self, undo: HostHangUndo) -> str:
        return _build_for_own_tracer(undo, 'echo "$tracer"')

    async def revert(self, lab: ProcessLab, undo: HostHangUndo) -> None:
        await super().revert(lab, undo)
        lab.recall_server(undo)
        if await has_ended_itself(lab, undo):
            await self.start_ended(lab, undo)

    def describe_revert(self, undo: HostHangUndo) -> str:
        return (
            f"strace is ended, by a timer on the host after {undo['seconds']} s in any case; {describe_self_end(undo)}"
        )


def _build_mark(undo: HostHangUndo) -> str:
    return f"CHAOS_CONSOLE={undo['id']}"


def _build_for_own_tracer(undo: HostHangUndo, command: str) -> str:
    """Return a script that runs a command if the strace of this injection holds the process."""
    is_own = f'[ -n "$tracer" ] && grep -qsa {_build_mark(undo)} "/proc/$tracer/cmdline"'
    return f"{_FIND_TRACER.format(pid=undo['pid'])}\nif {is_own}; then {command}; fi"
