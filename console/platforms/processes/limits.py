"""Limits of one process by control groups of either version: CPU time, memory, and the rate of writes."""

from __future__ import annotations

import re
import shlex
from shlex import quote
from typing import ClassVar, NamedTuple, NotRequired

from console.faults.kind import InjectionSpec, require_instance
from console.faults.process import ReturnPlan
from console.model.fault_catalogue import FAULTS
from console.model.platform import PlatformError
from console.model.vocabulary import FaultWord
from console.observe.instance_facts import InstanceFacts
from console.util.finite_number import parse_int

from .control_groups import MOUNT, NAME_PREFIX, check_group, find_unit
from .held_fault import DISSOLVE_GROUP, HostFault, HostUndo
from .lab import DEVICE_PATTERN, ProcessLab, parse_blocks
from .shell import Shell

DEFAULT_PERIOD_US = 100_000


class _LimitFile(NamedTuple):
    """The place of a limit in one version of control groups."""

    controller: str
    name: str


class _LimitFiles(NamedTuple):
    """The places of a limit in both versions."""

    v1: _LimitFile
    v2: _LimitFile


class _LimitText(NamedTuple):
    """The texts for the file of a limit."""

    limit: str
    no_limit: str = ""  # lifts it, where a file without a limit is empty


_LIMIT_FILES = {
    FaultWord.CPU: _LimitFiles(_LimitFile("cpu", "cpu.cfs_quota_us"), _LimitFile("cpu", "cpu.max")),
    FaultWord.MEMORY: _LimitFiles(_LimitFile("memory", "memory.limit_in_bytes"), _LimitFile("memory", "memory.max")),
    FaultWord.DISK_SLOW: _LimitFiles(
        _LimitFile("blkio", "blkio.throttle.write_bps_device"), _LimitFile("io", "io.max")
    ),
}
# The properties by which systemd sets the same limits.
_UNIT_PROPERTIES = {FaultWord.CPU: "CPUQuota", FaultWord.DISK_SLOW: "IOWriteBandwidthMax"}
_LIMIT_PATTERN = re.compile(r"[\w:= -]*", re.ASCII)
# A limit is for a whole disk, and not for one of its partitions. `giver` is the nearest group above that hands the
# controller down: in version 2 a group with processes does not.
_READ_GROUP = """say() {{ printf '%s=%s\\n' "$1" "$2"; }}
find_group {pid:d} {old}; file={old_file}
if [ "$root" = $unified ]; then file={new_file}; say version 2; giver=$group
  until grep -qsw {new} "$giver/cgroup.subtree_control" || [ "$giver" = $root ]; do giver=${{giver%/*}}; done
  ! grep -qsw {new} "$giver/cgroup.subtree_control" || say giver "$giver"
  ! grep -qsw {new} $root/cgroup.controllers || say known yes
  [ ! -d /run/systemd/system ] || say systemd yes
fi
say group "$group"; say processes "$(wc -l <"$group/cgroup.procs")"
say period "$(cat "$group/cpu.cfs_period_us" 2>/dev/null)"
disk={device}; block=/sys/dev/block/$disk
[ ! -e $block/partition ] || disk=$(cat $block/../dev); [ ! -e "$block/dev" ] || say disk "$disk"
[ ! -e "$group/$file" ] || say before "$(grep {chosen} "$group/$file")"; echo '#'"""


class LimitUndo(HostUndo, ReturnPlan):
    """The plan of a limit. One of memory may end the process, and so also says how that comes back."""

    home: str  # the control group that the process was in
    group: str  # the control group that gets the limit
    file: str  # of that group
    limit: str  # the text for that file
    before: str  # its former text
    unit: NotRequired[str]  # the service, if systemd sets the limit
    property: NotRequired[str]  # of that service
    setting: NotRequired[str]  # of that property


class Limit(HostFault[LimitUndo]):
    """Limits the CPU time, the memory or the writes of one process.

    A process that is alone in its control group gets the limit there. Another is moved to a group of its own. Where
    the controller is not enabled for a service, systemd enables it and sets the limit.
    """

    slows_store: ClassVar[bool] = True

    async def plan(self, lab: ProcessLab, target: InstanceFacts, spec: InjectionSpec) -> LimitUndo:
        word = FaultWord(self.spec.kind)
        files = _LIMIT_FILES[word]
        controller = files.v2.controller
        group_output = await _read_group(lab, target, word)
        if not parse_int(group_output.get("processes")):
            raise PlatformError(f"{target.service}'s host has no {controller} cgroup controller")
        home = check_group(group_output["group"])
        is_v2 = group_output.get("version") == "2"
        is_alone = group_output["processes"] == "1" and "before" in group_output
        if word is FaultWord.MEMORY and not is_alone:
            raise PlatformError(f"{target.service} shares its cgroup, and allocated memory cannot be moved to another")
        if word is FaultWord.DISK_SLOW and not DEVICE_PATTERN.fullmatch(group_output.get("disk", "")):
            raise PlatformError(f"{target.service}'s data is not on a block device")
        if not _LIMIT_PATTERN.fullmatch(group_output.get("before", "")):
            raise PlatformError(f"failed to parse {target.service}'s current limit")
        text = _format_limit(word, spec, group_output, is_v2=is_v2, is_alone=is_alone)
        plan: LimitUndo = {
            **self.plan_timer(target, spec),
            "home": home,
            "group": home,
            "file": files.v2.name if is_v2 else files.v1.name,
            "limit": text.limit,
            "before": group_output.get("before") or text.no_limit,
        }
        if word is FaultWord.MEMORY:  # the limit may end the process
            plan = {**plan, **await lab.plan_signal(target, spec, ends_process=True)}
        if is_alone:
            return plan
        if not is_v2:
            return {**plan, "group": f"{home}/{NAME_PREFIX}{spec.id}"}
        if by_unit := _plan_unit_limit(plan, word, spec, group_output):
            return by_unit
        if "giver" in group_output:
            return {**plan, "group": f"{check_group(group_output['giver'])}/{NAME_PREFIX}{spec.id}"}
        if "known" not in group_output:
            raise PlatformError(f"{target.service}'s host has no {controller} cgroup controller")
        raise PlatformError(
            f"the controller {controller} is not enabled on the host of {target.service}; "
            f"`echo +{controller} >{MOUNT}/cgroup.subtree_control` enables it"
        )

    async def apply_on(self, shell: Shell, undo: LimitUndo) -> None:
        group = quote(undo["group"])
        script = f"printf '%s\\n' {quote(undo['limit'])} >{_quote_file(undo)}"
        if "unit" in undo:
            script = _format_property(undo, undo["setting"])
        elif undo["group"] != undo["home"]:
            script = f"mkdir {group}\n{script}\necho {undo['pid']:d} >{group}/cgroup.procs"
        await shell.run(script, as_root=True)

    def build_undoing(self, undo: LimitUndo) -> str:
        if "unit" in undo:
            # systemd keeps even an empty setting as a file until the next boot.
            drop_in_folder = quote(f"/run/systemd/system.control/{undo['unit']}.d")
            remove_script = (
                f"rm -f {drop_in_folder}/50-{quote(undo['property'])}.conf; rmdir {drop_in_folder} 2>/dev/null || :"
            )
            return f"{_format_property(undo, '')}\n{remove_script}\nsystemctl daemon-reload"
        if undo["group"] == undo["home"]:
            return f"[ ! -e {_quote_file(undo)} ] || printf '%s\\n' {quote(undo['before'])} >{_quote_file(undo)}"
        home = f'home={quote(undo["home"])}; while [ ! -d "$home" ]; do home=${{home%/*}}; done'  # it may have ended
        return f'{DISSOLVE_GROUP}{home}\ndissolve {quote(undo["group"])} "$home"'

    def build_showing(self, undo: LimitUndo) -> str:
        _, _, value = undo["limit"].rpartition("=")  # `io.max` shows the other rates between the disk and this one
        return f"grep -sw -- {quote(value)} {_quote_file(undo)} || :"

    async def check_effect(self, lab: ProcessLab, undo: LimitUndo) -> str:
        if self.spec.kind == FaultWord.MEMORY and not (await require_instance(lab, undo)).running:
            return f"{undo['service']} was killed at the limit"
        return await super().check_effect(lab, undo)

    async def revert(self, lab: ProcessLab, undo: LimitUndo) -> None:
        await super().revert(lab, undo)
        if self.spec.kind == FaultWord.MEMORY and not (await require_instance(lab, undo)).running:
            await self.start_ended(lab, undo)

    def describe_revert(self, undo: LimitUndo) -> str:
        revert_text = (
            f"{undo['file']} is restored" if undo["group"] == undo["home"] else "it is moved back to its cgroup"
        )
        return f"{revert_text}; a fallback timer on the host does this after {undo['seconds']}s"


async def _read_group(lab: ProcessLab, target: InstanceFacts, word: FaultWord) -> dict[str, str]:
    files = _LIMIT_FILES[word]
    is_of_disk = word is FaultWord.DISK_SLOW
    script = _READ_GROUP.format(
        pid=target.pid,
        old=files.v1.controller,
        new=files.v2.controller,
        old_file=files.v1.name,
        new_file=files.v2.name,
        device=await lab.find_data_device(lab.get_instance(target.id)) if is_of_disk else "",
        chosen='"^$disk "' if is_of_disk else ".",
    )
    blocks = parse_blocks(await lab.get_shell(target.host).run(script))
    return blocks[0] if blocks else {}


def _plan_unit_limit(
    plan: LimitUndo, word: FaultWord, spec: InjectionSpec, properties: dict[str, str]
) -> LimitUndo | None:
    """Return the plan for a service of the system that has only this process and no such limit; None for any other."""
    unit = find_unit(properties["group"])
    if unit is None or unit.manager_uid is not None or "systemd" not in properties or "known" not in properties:
        return None
    if (
        properties["processes"] != "1"
        or not properties["group"].endswith(f"/{unit.name}")
        or word not in _UNIT_PROPERTIES
    ):
        return None
    if word is FaultWord.CPU:
        percent = max(1, round(spec.params["percent"]))  # old versions take no fraction
        setting = f"{percent}%"
        limit = f"{percent * DEFAULT_PERIOD_US // 100} {DEFAULT_PERIOD_US}"
    else:
        rate = int(spec.params["kilobytes"] * 1024)
        setting = f"/dev/block/{properties['disk']} {rate}"
        limit = f"{properties['disk']} wbps={rate}"
    return {
        **plan,
        "unit": unit.name,
        "group": properties["group"],
        "property": _UNIT_PROPERTIES[word],
        "setting": setting,
        "limit": limit,
    }


def _format_property(undo: LimitUndo, setting: str) -> str:
    return shlex.join(("systemctl", "set-property", "--runtime", undo["unit"], f"{undo['property']}={setting}"))


def _quote_file(undo: LimitUndo) -> str:
    return quote(f"{undo['group']}/{undo['file']}")


def _format_limit(
    word: FaultWord, spec: InjectionSpec, properties: dict[str, str], *, is_v2: bool, is_alone: bool
) -> _LimitText:
    if word is FaultWord.CPU:
        own_period = parse_int(properties.get("period")) if is_alone else None  # a new group has the default
        period = own_period or DEFAULT_PERIOD_US
        quota = int(period * spec.params["percent"] / 100)
        return _LimitText(f"{quota} {period}" if is_v2 else str(quota))
    if word is FaultWord.MEMORY:
        return _LimitText(str(int(spec.params["megabytes"]) << 20))
    disk = properties["disk"]
    rate = int(spec.params["kilobytes"] * 1024)
    if is_v2:
        return _LimitText(f"{disk} wbps={rate}", f"{disk} wbps=max")
    return _LimitText(f"{disk} {rate}", f"{disk} 0")


LIMIT_KINDS = (
    Limit(FAULTS[FaultWord.CPU].with_mechanism("cgroup CPU quota")),
    Limit(
        FAULTS[FaultWord.MEMORY].with_mechanism(
            "cgroup memory limit",
            about="Lowers the memory limit. The process must be alone in its cgroup.",
        )
    ),
    Limit(
        FAULTS[FaultWord.DISK_SLOW].with_mechanism(
            "cgroup write bandwidth limit", about="Direct and synchronous writes are slowed."
        )
    ),
)
