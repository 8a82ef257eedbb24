"""The base class for faults that need root on a host. A revert timer is set on each host before the fault starts."""

import asyncio
from abc import abstractmethod
from functools import partial
from typing import ClassVar, NamedTuple, cast

from console.faults.cross_platform.process import SignalUndo
from console.faults.kind import (
    Check,
    FaultKind,
    InjectionSpec,
    InstanceUndo,
    MarkedUndo,
    NoEffectError,
    TargetGoneError,
    UnmetHostNeed,
    build_undo,
    check_running,
    find_restart,
    require_instance,
)
from console.model.fault import Availability
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import InstanceFacts
from console.platforms.processes.lab import ProcessLab
from console.platforms.processes.shell import LoginError, ScriptError, Shell
from console.platforms.processes.tiup.lab import TIMER_MARGIN_S


class HostNeed(NamedTuple):
    """A host requirement. `present` and `missing` are messages that follow the host name, as in "has strace"."""

    script: str  # succeeds if the requirement is met
    present: str
    missing: str
    remedy: str


HOST_NEEDS = {
    "root": HostNeed(
        "[ -r /proc/uptime ]",
        "grants root access",
        "does not grant root access on Linux",
        "run as root, or allow this user `sudo -n sh`",
    ),
    "nftables": HostNeed(
        "nft list tables && command -v ss && flock --version",
        "has nft, ss and flock, which network faults need",
        "lacks a working nft, ss or flock",
        "install nftables, iproute2 and util-linux",
    ),
    "queue": HostNeed(
        "iptables -t mangle -S && command -v python3",
        "has iptables and python3, which latency needs",
        "lacks a working iptables or python3",
        "install both; they delay the packets of one process",
    ),
    "strace": HostNeed(
        "strace -qq -o /dev/null -e trace=fsync -e inject=fsync:delay_enter=1 true",
        "has strace, which disk-hang needs",
        "lacks a working strace 4.22 or later",
        "install strace; the kernel must let root trace a process",
    ),
}
# `dissolve GROUP HOME` moves all processes in the GROUP cgroup tree to HOME, then removes the tree.
DISSOLVE_GROUP = """dissolve() {
  [ -d "$1" ] || return 0
  for pid in $(find "$1" -name cgroup.procs -exec cat {} +); do
    echo $pid >"$2/cgroup.procs" || [ ! -e /proc/$pid ]
  done
  find "$1" -depth -type d -exec rmdir {} +
}
"""


class HostUndo(MarkedUndo):
    """The revert plan of a fault that is applied by scripts on hosts."""

    seconds: int  # delay until each host's timer reverts the fault
    hosts: list[str]  # where the scripts run
    pid: int  # the target process


class _CommonPlan(HostUndo, closed=True):
    """The keys of `HostUndo`. The dict is closed so that mypy can check `**` unpacking."""


async def check_need(shell: Shell, need: str) -> Availability:
    """Check one of `HOST_NEEDS` on a host. Raises PlatformError if the host is unreachable.

    Pass the result through `add_host_name` before showing its reason.
    """
    requirement = HOST_NEEDS[need]
    try:
        await shell.run(f"{requirement.script} || exit 1", as_root=True)
    except PlatformError as error:
        if error.retryable or isinstance(error, LoginError):
            raise
        cause = error.cause if isinstance(error, ScriptError) else str(error)
        reason = requirement.missing
        if cause:
            reason += f" ({cause})"
        if "must have a tty" in cause:
            return UnmetHostNeed(ok=False, reason=reason, remedy="turn off `requiretty` for this user in sudoers")
        return UnmetHostNeed(ok=False, reason=reason, remedy=requirement.remedy)
    return Availability(ok=True)


async def check_needs(lab: ProcessLab, needs: tuple[str, ...]) -> Availability:
    """Return the first unmet need of the selected host. All fault types share one script per need."""
    shell = lab.get_shell(lab.selected_host)
    for need in needs:
        availability = await lab.request_once(f"{need} on {shell.title}", partial(check_need, shell, need))
        if not availability.ok:
            return availability
    return Availability(ok=True)


# If a step fails, this runs the remaining ones, and exits before the timer removes its directory. Other users take that
# directory as a sign that the fault may be active.
_TIMED_REVERT = "(set -e; {script}\n)\n[ $? = 0 ] || {{ {script}\nexit 1; }}"


class HostFault[HostUndoT: HostUndo](FaultKind[ProcessLab, HostUndoT]):
    """A fault that is applied, inspected and reverted by root scripts on each affected host."""

    ends_by_itself: ClassVar[bool] = True
    needs: tuple[str, ...] = ("root",)  # keys of `HOST_NEEDS`

    async def check_availability(self, lab: ProcessLab) -> Availability:
        return await check_needs(lab, self.needs)

    def plan_common_keys(self, target: InstanceFacts, spec: InjectionSpec) -> _CommonPlan:
        """Return the revert plan keys common to all host faults."""
        seconds = int(spec.duration_s) + TIMER_MARGIN_S
        return {**build_undo(target), "id": spec.id, "seconds": seconds, "hosts": [target.host], "pid": target.pid}

    @abstractmethod
    async def apply_on(self, shell: Shell, undo: HostUndoT) -> None:
        """Apply the fault on one host."""

    @abstractmethod
    def build_revert_script(self, undo: HostUndoT) -> str:
        """Return an idempotent script that removes the fault from a host."""

    @abstractmethod
    def build_check_script(self, undo: HostUndoT) -> str:
        """Return a script that produces output only while the fault is present on a host."""

    def build_helper(self, undo: HostUndoT) -> str:
        """Return a command that must keep running on the host during the fault, or an empty string."""
        return ""

    async def apply(self, lab: ProcessLab, undo: HostUndoT) -> None:
        await require_same_process(lab, undo)
        shells = _list_shells(lab, undo)
        revert_script = _TIMED_REVERT.format(script=self.build_revert_script(undo))
        # Set all timers before applying anything, so that the fault is reverted even if the console dies midway.
        for shell in shells:
            await shell.arm_timer(
                undo["id"], undo["seconds"], revert_script, as_root=True, helper=self.build_helper(undo)
            )
        for shell in shells:
            await self.apply_on(shell, undo)

    async def _list_affected_shells(self, lab: ProcessLab, undo: HostUndoT) -> list[Shell]:
        """Return the shells of the hosts on which the fault is present."""
        shells = _list_shells(lab, undo)
        outputs = await asyncio.gather(*(shell.run(self.build_check_script(undo), as_root=True) for shell in shells))
        return [shell for shell, text in zip(shells, outputs, strict=True) if text.strip()]

    async def check_effect(self, lab: ProcessLab, undo: HostUndoT) -> str:
        affected_shells = await self._list_affected_shells(lab, undo)
        if len(affected_shells) < len(undo["hosts"]):
            raise NoEffectError("the fault is not present on the host")
        host_names = ", ".join(shell.title for shell in affected_shells)
        return f"{self.spec.title.lower()} is active on {host_names}"

    async def find_end(self, lab: ProcessLab, undo: HostUndoT) -> str:
        return await find_restart(lab, undo)

    async def revert(self, lab: ProcessLab, undo: HostUndoT) -> None:
        shells = _list_shells(lab, undo)
        revert_script = self.build_revert_script(undo)
        reverts = (shell.cancel_timer(undo["id"], as_root=True, undo=revert_script) for shell in shells)
        for result in await asyncio.gather(*reverts, return_exceptions=True):  # one hung host must not block the rest
            if result is not None:
                raise result

    async def restart_exited_target(self, lab: ProcessLab, undo: HostUndoT) -> None:
        """Restart a target that exited during the fault, in the same way as the revert of a `kill`.

        The revert plan must include the keys from `ProcessLab.plan_signal`. The type `HostUndoT` does not enforce this.
        """
        restart_plan = cast("SignalUndo", {**undo, "ends_process": True})
        lab.keep_pre_fault_server(restart_plan)  # `start` uses this snapshot, and `end_signal` discards it
        await lab.start(undo["container"])
        await lab.end_signal(restart_plan)

    async def verify(self, lab: ProcessLab, undo: HostUndoT) -> list[Check]:
        if affected_shells := await self._list_affected_shells(lab, undo):
            return [Check(ok=False, message=f"it still exists on {affected_shells[0].title}", final=False)]
        if not (facts := await require_instance(lab, undo)).running:
            raise TargetGoneError(f"the fault was removed, and {facts.service} is {facts.state_text} (external cause)")
        return [Check(ok=True, message="no leftovers on the host"), *await check_running(lab, undo)]


def _list_shells(lab: ProcessLab, undo: HostUndo) -> list[Shell]:
    return [lab.get_shell(host) for host in undo["hosts"]]


async def require_same_process(lab: ProcessLab, undo: InstanceUndo) -> None:
    """Raise PlatformError unless the selected process is still running."""
    facts = await lab.inspect_instance(undo["container"])
    if facts is None or not facts.running or facts.started_at != undo["started_at"]:
        raise PlatformError(f"the selected {undo['name']} process has exited")
