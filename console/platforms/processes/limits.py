"""Faults that limit the CPU time, memory or write rate of one process, using cgroup v1 or v2."""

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
    """The controller and file name of a limit in one cgroup version."""

    controller: str
    name: str


class _LimitFiles(NamedTuple):
    """The files of a limit in cgroup v1 and v2."""

    v1: _LimitFile
    v2: _LimitFile


class _LimitText(NamedTuple):
    """The values to write to a limit file."""

    limit: str
    no_limit: str = ""  # removes the limit; needed for files that are empty when unlimited


_LIMIT_FILES = {
    FaultWord.CPU: _LimitFiles(_LimitFile("cpu", "cpu.cfs_quota_us"), _LimitFile("cpu", "cpu.max")),
    FaultWord.MEMORY: _LimitFiles(_LimitFile("memory", "memory.limit_in_bytes"), _LimitFile("memory", "memory.max")),
    FaultWord.DISK_SLOW: _LimitFiles(
        _LimitFile("blkio", "blkio.throttle.write_bps_device"), _LimitFile("io", "io.max")
    ),
}
# The systemd properties that set the same limits.
_UNIT_PROPERTIES = {FaultWord.CPU: "CPUQuota", FaultWord.DISK_SLOW: "IOWriteBandwidthMax"}
_LIMIT_PATTERN = re.compile(r"[\w:= -]*", re.ASCII)
# I/O limits apply to a whole disk, not a partition. `giver` is the nearest ancestor cgroup that enables the controller
# for its children, which a v2 cgroup with processes cannot do.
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
    """The revert plan of a limit. A memory limit may kill the process, so its plan also includes restart data."""

    home: str  # the process's original cgroup
    group: str  # the cgroup that the limit is applied to
    file: str  # the limit file in that cgroup
    limit: str  # the value to write
    before: str  # the original value
    unit: NotRequired[str]  # the service, if systemd sets the limit
    property: NotRequired[str]  # the systemd property to set
    setting: NotRequired[str]  # the value of that property


class Limit(HostFault[LimitUndo]):
    """Limits the CPU time, memory or write rate of one process.

    If the process is alone in its cgroup, the limit is set there. Otherwise, the process is moved to a new cgroup. If
    the controller is not enabled for a systemd service, the limit is set through systemd, which enables it.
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
        if word is FaultWord.MEMORY:  # the limit may kill the process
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
            # systemd keeps a drop-in file until the next boot, even for an empty setting.
            drop_in_folder = quote(f"/run/systemd/system.control/{undo['unit']}.d")
            remove_script = (
                f"rm -f {drop_in_folder}/50-{quote(undo['property'])}.conf; rmdir {drop_in_folder} 2>/dev/null || :"
            )
            return f"{_format_property(undo, '')}\n{remove_script}\nsystemctl daemon-reload"
        if undo["group"] == undo["home"]:
            return f"[ ! -e {_quote_file(undo)} ] || printf '%s\\n' {quote(undo['before'])} >{_quote_file(undo)}"
        home = f'home={quote(undo["home"])}; while [ ! -d "$home" ]; do home=${{home%/*}}; done'  # it may be gone
        return f'{DISSOLVE_GROUP}{home}\ndissolve {quote(undo["group"])} "$home"'

    def build_showing(self, undo: LimitUndo) -> str:
        _, _, value = undo["limit"].rpartition("=")  # `io.max` lists other rates between the device and this value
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
    """Plan a limit through systemd if the process is alone in a system service. Otherwise, return None."""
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
        percent = max(1, round(spec.params["percent"]))  # older systemd versions only accept integers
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
        own_period = parse_int(properties.get("period")) if is_alone else None  # a new cgroup has the default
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
