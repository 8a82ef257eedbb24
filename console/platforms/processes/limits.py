"""Faults that limit the CPU time, memory or write rate of one process, using cgroup v1 or v2."""

from __future__ import annotations

import re
import shlex
from shlex import quote
from typing import ClassVar, NamedTuple, NotRequired

from console.faults.kind import InjectionSpec, require_instance
from console.faults.process import RestartPlan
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
# Prints these properties of a process's cgroup as NAME=VALUE lines. Those that do not apply are omitted.
#   version    2 for cgroup v2
#   giver      the nearest ancestor that enables the controller for its children, which a v2 cgroup with processes
#              cannot do
#   known      set if cgroup v2 has the controller
#   systemd    set if systemd manages cgroup v2
#   group      the cgroup's directory
#   processes  the number of processes in it
#   period     its CPU period in cgroup v1
#   disk       the disk that holds the device, because I/O limits apply to a whole disk and not to a partition
#   before     the current limit, if the limit file exists
_READ_GROUP = """report() {{ printf '%s=%s\\n' "$1" "$2"; }}
enables_controller() {{ grep -qsw {v2_controller} "$1/cgroup.subtree_control"; }}

find_group {pid:d} {v1_controller}
file={v1_file}
if [ "$root" = $unified ]; then
  file={v2_file}
  report version 2
  giver=$group
  until enables_controller "$giver" || [ "$giver" = $root ]; do giver=${{giver%/*}}; done
  if enables_controller "$giver"; then report giver "$giver"; fi
  if grep -qsw {v2_controller} $root/cgroup.controllers; then report known yes; fi
  if [ -d /run/systemd/system ]; then report systemd yes; fi
fi
report group "$group"
report processes "$(wc -l <"$group/cgroup.procs")"
report period "$(cat "$group/cpu.cfs_period_us" 2>/dev/null)"

disk={device}
block=/sys/dev/block/$disk
if [ -e $block/partition ]; then disk=$(cat $block/../dev); fi
if [ -e "$block/dev" ]; then report disk "$disk"; fi

if [ -e "$group/$file" ]; then report before "$(grep {line_pattern} "$group/$file")"; fi
echo '#'"""


class LimitUndo(HostUndo, RestartPlan):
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
        properties = await _read_group(lab, target, word)
        if not parse_int(properties.get("processes")):
            raise PlatformError(f"{target.service}'s host has no {controller} cgroup controller")
        home = check_group(properties["group"])
        is_v2 = properties.get("version") == "2"
        is_alone = properties["processes"] == "1" and "before" in properties
        if word is FaultWord.MEMORY and not is_alone:
            raise PlatformError(f"{target.service} shares its cgroup, and allocated memory cannot be moved to another")
        if word is FaultWord.DISK_SLOW and not DEVICE_PATTERN.fullmatch(properties.get("disk", "")):
            raise PlatformError(f"{target.service}'s data is not on a block device")
        if not _LIMIT_PATTERN.fullmatch(properties.get("before", "")):
            raise PlatformError(f"failed to parse {target.service}'s current limit")

        text = _format_limit(word, spec, properties, is_v2=is_v2, is_alone=is_alone)
        plan: LimitUndo = {
            **self.plan_timer(target, spec),
            "home": home,
            "group": home,
            "file": files.v2.name if is_v2 else files.v1.name,
            "limit": text.limit,
            "before": properties.get("before") or text.no_limit,
        }
        if word is FaultWord.MEMORY:  # the limit may kill the process
            plan = {**plan, **await lab.plan_signal(target, spec, ends_process=True)}

        if is_alone:
            return plan

        # The limit cannot be set on the current cgroup, so choose another one.
        if not is_v2:
            return {**plan, "group": f"{home}/{NAME_PREFIX}{spec.id}"}
        if unit_plan := _plan_unit_limit(plan, word, spec, properties):
            return unit_plan
        if "giver" in properties:
            return {**plan, "group": f"{check_group(properties['giver'])}/{NAME_PREFIX}{spec.id}"}
        if "known" not in properties:
            raise PlatformError(f"{target.service}'s host has no {controller} cgroup controller")
        raise PlatformError(
            f"the controller {controller} is not enabled on the host of {target.service}; "
            f"`echo +{controller} >{MOUNT}/cgroup.subtree_control` enables it"
        )

    async def apply_on(self, shell: Shell, undo: LimitUndo) -> None:
        write_limit = f"printf '%s\\n' {quote(undo['limit'])} >{_quote_file(undo)}"
        if "unit" in undo:
            script = _format_property(undo, undo["setting"])
        elif undo["group"] == undo["home"]:
            script = write_limit
        else:
            group = quote(undo["group"])
            script = f"mkdir {group}\n{write_limit}\necho {undo['pid']:d} >{group}/cgroup.procs"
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
        # The original cgroup may be gone, so fall back to its nearest existing ancestor.
        find_home = f'home={quote(undo["home"])}; while [ ! -d "$home" ]; do home=${{home%/*}}; done'
        return f'{DISSOLVE_GROUP}{find_home}\ndissolve {quote(undo["group"])} "$home"'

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
        if undo["group"] == undo["home"]:
            revert_text = f"{undo['file']} is restored"
        else:
            revert_text = "it is moved back to its cgroup"
        return f"{revert_text}; a fallback timer on the host does this after {undo['seconds']}s"


async def _read_group(lab: ProcessLab, target: InstanceFacts, word: FaultWord) -> dict[str, str]:
    files = _LIMIT_FILES[word]
    device = ""
    line_pattern = "."
    if word is FaultWord.DISK_SLOW:
        device = await lab.find_data_device(lab.get_instance(target.id))
        line_pattern = '"^$disk "'  # the limit file has one line per disk
    script = _READ_GROUP.format(
        pid=target.pid,
        v1_controller=files.v1.controller,
        v2_controller=files.v2.controller,
        v1_file=files.v1.name,
        v2_file=files.v2.name,
        device=device,
        line_pattern=line_pattern,
    )
    blocks = parse_blocks(await lab.get_shell(target.host).run(script))
    return blocks[0] if blocks else {}


def _plan_unit_limit(
    plan: LimitUndo, word: FaultWord, spec: InjectionSpec, properties: dict[str, str]
) -> LimitUndo | None:
    """Plan a limit through systemd if the process is alone in a system service. Otherwise, return None."""
    unit = find_unit(properties["group"])
    if unit is None or unit.manager_uid is not None:  # not a system service
        return None
    can_systemd_limit = "systemd" in properties and "known" in properties and word in _UNIT_PROPERTIES
    is_alone_in_unit = properties["processes"] == "1" and properties["group"].endswith(f"/{unit.name}")
    if not can_systemd_limit or not is_alone_in_unit:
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
