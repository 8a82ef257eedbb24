"""Limits of one process by control groups of either version: CPU time, memory, and the rate of writes."""

from __future__ import annotations

from shlex import quote
from typing import ClassVar

from console.faults.fault_catalogue import FAULTS
from console.faults.kind import Order, Undo, require_container
from console.model.finite_number import parse_whole
from console.model.platform import PlatformError
from console.model.vocabulary import FaultWord
from console.observe.container_facts import ContainerFacts

from .held_fault import DISSOLVE_GROUP, NAME_PREFIX, HostFault
from .lab import ProcessLab, parse_blocks
from .shell import Shell

DEFAULT_PERIOD_US = 100_000
# By fault: the controller and the file of its limit, in version 1 and in version 2.
_LIMIT_FILES = {
    FaultWord.CPU: (("cpu", "cpu.cfs_quota_us"), ("cpu", "cpu.max")),
    FaultWord.MEMORY: (("memory", "memory.limit_in_bytes"), ("memory", "memory.max")),
    FaultWord.DISK_SLOW: (("blkio", "blkio.throttle.write_bps_device"), ("io", "io.max")),
}
# A limit is for a whole disk, and not for one of its partitions.
_READ_GROUP = """find_group {pid:d} {old}; file={old_file}; [ "$root" != $unified ] || file={new_file}
echo "root=$root"; echo "group=$group"; echo "file=$file"; echo "offered= $(cat $unified/cgroup.subtree_control 2>&1) "
echo "processes=$(wc -l <"$group/cgroup.procs")"; echo "period=$(cat "$group/cpu.cfs_period_us" 2>/dev/null)"
disk=$(findmnt -rno MAJ:MIN -T {data} | tail -n 1); block=/sys/dev/block/$disk
[ ! -e $block/partition ] || disk=$(cat $block/../dev); [ ! -e "$block/dev" ] || echo "disk=$disk"
[ ! -e "$group/$file" ] || echo "before=$(grep {chosen} "$group/$file")"; echo '#'"""


class Limit(HostFault):
    """A process that is alone in its control group gets the limit there. Another is moved to a group of its own."""

    slows_store: ClassVar[bool] = True

    async def plan(self, lab: ProcessLab, target: ContainerFacts, order: Order) -> Undo:
        word, data = FaultWord(self.spec.kind), quote(lab.get_instance(target.id).data or ".")
        (old, old_file), (new, new_file) = _LIMIT_FILES[word]
        chosen = '"^$disk "' if word is FaultWord.DISK_SLOW else "."
        script = _READ_GROUP.format(
            pid=target.pid, old=old, old_file=old_file, new_file=new_file, data=data, chosen=chosen
        )
        shown = next(iter(parse_blocks(await lab.get_shell(target.host).run(script))), {})
        is_new, is_alone = shown.get("file") == new_file, shown.get("processes") == "1" and "before" in shown
        if not shown.get("processes") or (is_new and not is_alone and f" {new} " not in shown["offered"]):
            raise PlatformError(f"the host of {target.service} has no control groups with the controller {new}")
        if word is FaultWord.MEMORY and not is_alone:
            raise PlatformError(
                f"{target.service} shares its control group, and memory that it has cannot be moved to another"
            )
        if word is FaultWord.DISK_SLOW and "disk" not in shown:
            raise PlatformError(f"the data of {target.service} is on no block device")
        limit, none = _format_limit(word, order, shown, is_new=is_new, is_alone=is_alone)
        # In version 2 a group with processes hands no controller down.
        own = f"{shown['root' if is_new else 'group']}/{NAME_PREFIX}{order.id}"
        place = {"home": shown["group"], "group": shown["group"] if is_alone else own, "file": shown["file"]}
        return {**self.plan_timer(target, order), **place, "limit": limit, "before": shown.get("before") or none}

    async def apply_on(self, shell: Shell, undo: Undo) -> None:
        group, limiting = quote(undo["group"]), f"echo {quote(undo['limit'])} >{_quote_file(undo)}"
        moving = f"mkdir {group}\n{limiting}\necho {undo['pid']:d} >{group}/cgroup.procs"
        await shell.run(limiting if undo["group"] == undo["home"] else moving, as_root=True)

    def build_undoing(self, undo: Undo) -> str:
        if undo["group"] == undo["home"]:
            return f"[ ! -e {_quote_file(undo)} ] || echo {quote(undo['before'])} >{_quote_file(undo)}"
        home = f'home={quote(undo["home"])}; while [ ! -d "$home" ]; do home=${{home%/*}}; done'  # it may have ended
        return f'{DISSOLVE_GROUP}{home}\ndissolve {quote(undo["group"])} "$home"'

    def build_showing(self, undo: Undo) -> str:
        return f"grep -sw -- {quote(undo['limit'].rpartition('=')[2])} {_quote_file(undo)} || :"

    async def check_effect(self, lab: ProcessLab, undo: Undo) -> str:
        if self.spec.kind == FaultWord.MEMORY and not (await require_container(lab, undo)).running:
            return f"{undo['service']} has died at the limit"
        return await super().check_effect(lab, undo)

    async def revert(self, lab: ProcessLab, undo: Undo) -> None:
        await super().revert(lab, undo)
        if self.spec.kind == FaultWord.MEMORY and not (await require_container(lab, undo)).running:
            await lab.start(undo["container"])

    def describe_revert(self, undo: Undo) -> str:
        how = f"{undo['file']} is set back" if undo["group"] == undo["home"] else "it returns to its control group"
        return f"{how}; a timer on the host does that after {undo['seconds']} s in any case"


def _quote_file(undo: Undo) -> str:
    return quote(f"{undo['group']}/{undo['file']}")


def _format_limit(
    word: FaultWord, order: Order, shown: dict[str, str], *, is_new: bool, is_alone: bool
) -> tuple[str, str]:
    """Return the text of a limit for its file, and that of none where the file is empty then."""
    if word is FaultWord.CPU:
        period = (is_alone and parse_whole(shown.get("period"))) or DEFAULT_PERIOD_US
        quota = int(period * order.params["percent"] / 100)
        return f"{quota} {period}" if is_new else str(quota), ""
    if word is FaultWord.MEMORY:
        return str(int(order.params["megabytes"]) << 20), ""
    disk, rate = shown["disk"], int(order.params["kilobytes"] * 1024)
    return (f"{disk} wbps={rate}", f"{disk} wbps=max") if is_new else (f"{disk} {rate}", f"{disk} 0")


LIMIT_KINDS = (
    Limit(FAULTS[FaultWord.CPU].done_by("a CPU quota on a control group")),
    Limit(
        FAULTS[FaultWord.MEMORY].done_by(
            "a memory limit on its control group",
            about="The memory limit is lowered, of a process that is alone in its control group.",
        )
    ),
    Limit(
        FAULTS[FaultWord.DISK_SLOW].done_by(
            "a limit of writes on a control group", about="Direct and synchronous writes are slowed."
        )
    ),
)
