"""Faults that limit the CPU time, memory or write rate of one process, using cgroup v1 or v2."""

import re
import shlex
from enum import Enum, auto
from pathlib import PurePosixPath
from shlex import quote
from typing import ClassVar, NamedTuple, NotRequired

from console.faults.cross_platform.process import RestartPlan
from console.faults.kind import InjectionSpec, require_instance
from console.faults.safety.prior_state import parse_write_limit, require_lower_limit
from console.model.fault_types import FAULTS
from console.model.platform import PlatformError
from console.model.vocabulary import FaultType
from console.monitor.observe.instance_facts import InstanceFacts
from console.platforms.processes.lab import DEVICE_PATTERN, ProcessLab, parse_blocks
from console.platforms.processes.shell import Shell
from console.util.finite_number import parse_int
from console.util.safe_output import clean_line

from .control_groups import MOUNT, NAME_PREFIX, check_group, find_unit
from .host_fault import DISSOLVE_GROUP, HostFault, HostUndo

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
    FaultType.CPU: _LimitFiles(_LimitFile("cpu", "cpu.cfs_quota_us"), _LimitFile("cpu", "cpu.max")),
    FaultType.MEMORY: _LimitFiles(_LimitFile("memory", "memory.limit_in_bytes"), _LimitFile("memory", "memory.max")),
    FaultType.DISK_SLOW: _LimitFiles(
        _LimitFile("blkio", "blkio.throttle.write_bps_device"), _LimitFile("io", "io.max")
    ),
}
# The systemd properties that set the same limits.
_UNIT_PROPERTIES = {FaultType.CPU: "CPUQuota", FaultType.DISK_SLOW: "IOWriteBandwidthMax"}
_LIMIT_PATTERN = re.compile(r"[\w:= -]*", re.ASCII)
# Prints the NAME=VALUE lines that `_parse_cgroup` reads, omitting those that do not apply. This is a `str.format`
# template: `{name}` is filled in by `_read_group`, and `{{ }}` are shell braces. shell.py defines $unified, the cgroup
# v2 mount, and `find_group`, which sets $group to the process's cgroup and $root to the root of its hierarchy.
_READ_GROUP = """report() {{ printf '%s=%s\\n' "$1" "$2"; }}
enables_controller() {{ grep -qsw {v2_controller} "$1/cgroup.subtree_control"; }}
report_limits() {{ for limit; do if grep -qs '^[0-9]' "$limit"; then report left_limit "$limit"; fi; done; }}

find_group {pid:d} {v1_controller}
file={v1_file}
if [ "$root" = $unified ]; then
  file={v2_file}
  report version 2
  giver=$group tasks=
  until enables_controller "$giver" || [ "$giver" = $root ]; do
    report_limits "$giver"/cpu.max "$giver"/cpuset.cpus "$giver"/io.max "$giver"/memory.high "$giver"/memory*.max
    tasks="$tasks $(grep -s '^[0-9]' "$giver"/pids.max || :)"
    giver=${{giver%/*}}
  done
  report task_limits "$tasks"
  if enables_controller "$giver"; then report giver "$giver"; fi
  if grep -qsw {v2_controller} $root/cgroup.controllers; then report known yes; fi
  if [ -d /run/systemd/system ]; then
    report systemd yes
    case $group in *.service) systemctl show -p DropInPaths,NeedDaemonReload -- "${{group##*/}}" || :;; esac
  fi
else
  report_limits "$group"/blkio.throttle.*_device  # in cgroup v1, these do not apply to child cgroups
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


class _Cgroup(NamedTuple):
    """The target process's cgroup for the controller (CPU, memory or I/O) that enforces the limit."""

    directory: str
    process_count: int
    is_v2: bool
    current_limit: str | None  # None if the cgroup has no limit file
    cpu_period_us: int | None  # only in cgroup v1
    disk: str  # `MAJOR:MINOR` of the data disk, or empty; I/O limits apply to a whole disk and not to a partition
    left_limit: str  # the file of a limit that would no longer apply to the process in a new cgroup, or empty
    # The remaining fields apply only to cgroup v2.
    has_controller: bool
    task_limit: int | None  # the lowest `pids.max` that would no longer apply to the process in a new cgroup
    is_managed_by_systemd: bool
    drop_ins: list[str]  # the paths of the service's drop-in files
    needs_reload: bool  # the service's files have changed since systemd loaded them
    # The nearest ancestor that enables the controller for its children, which a cgroup with processes cannot do.
    enabling_ancestor: str | None

    @property
    def can_be_limited(self) -> bool:
        """Whether the limit can be set on this cgroup: it has the limit file, and no other process."""
        return self.process_count == 1 and self.current_limit is not None


def _parse_cgroup(properties: dict[str, str]) -> _Cgroup:
    return _Cgroup(
        directory=properties.get("group", ""),
        process_count=parse_int(properties.get("processes")) or 0,
        is_v2=properties.get("version") == "2",
        current_limit=properties.get("before"),
        cpu_period_us=parse_int(properties.get("period")),
        disk=properties.get("disk", ""),
        left_limit=properties.get("left_limit", ""),
        drop_ins=properties.get("DropInPaths", "").split(),
        needs_reload=properties.get("NeedDaemonReload") == "yes",
        has_controller="known" in properties,
        task_limit=min(filter(None, map(parse_int, properties.get("task_limits", "").split())), default=None),
        is_managed_by_systemd="systemd" in properties,
        enabling_ancestor=properties.get("giver"),
    )


class LimitUndo(HostUndo, RestartPlan):
    """The revert plan of a limit. A memory limit may kill the process, so its plan also includes restart data."""

    home: str  # the process's original cgroup
    group: str  # the cgroup that the limit is applied to
    file: str  # the limit file in that cgroup
    limit: str  # the value to write
    before: str  # the original value
    task_limit: NotRequired[int]  # the `pids.max` that the process takes along to a new cgroup
    unit: NotRequired[str]  # the service, if systemd sets the limit
    property: NotRequired[str]  # the systemd property to set
    setting: NotRequired[str]  # the value of that property


class _Method(Enum):
    """How a limit is applied."""

    IN_PLACE = auto()  # on the process's own cgroup
    NEW_CGROUP = auto()  # on a new cgroup that the process is moved to
    SYSTEMD = auto()  # as a property of the process's service


def _get_method(undo: LimitUndo) -> _Method:
    """Return how the limit is applied. This is inferred from the revert plan's keys, because it is not stored."""
    if "unit" in undo:
        return _Method.SYSTEMD
    return _Method.IN_PLACE if undo["group"] == undo["home"] else _Method.NEW_CGROUP


class Limit(HostFault[LimitUndo]):
    """Limits the CPU time, memory or write rate of one process.

    If the process is alone in its cgroup, the limit is set there. Otherwise, the process is moved to a new cgroup. If
    the controller is not enabled for a systemd service, the limit is set through systemd, which enables it.
    """

    slows_store: ClassVar[bool] = True

    async def plan(self, lab: ProcessLab, target: InstanceFacts, spec: InjectionSpec) -> LimitUndo:
        fault_type = FaultType(self.spec.kind)
        files = _LIMIT_FILES[fault_type]
        cgroup = _parse_cgroup(await _read_group(lab, target, fault_type))
        if not cgroup.process_count:
            raise _build_no_controller_error(target, fault_type)
        home = check_group(cgroup.directory)
        _check_preconditions(target, fault_type, cgroup)
        _require_lower_limit(target, fault_type, spec, cgroup)

        text = _format_limit(fault_type, spec, cgroup)
        plan: LimitUndo = {
            **self.plan_common_keys(target, spec),
            "home": home,
            "group": home,
            "file": files.v2.name if cgroup.is_v2 else files.v1.name,
            "limit": text.limit,
            "before": cgroup.current_limit or text.no_limit,
        }
        if fault_type is FaultType.MEMORY:  # the limit may kill the process
            plan = {**plan, **await lab.plan_signal(target, spec, ends_process=True)}

        if cgroup.can_be_limited:
            return plan
        if unit_plan := _plan_unit_limit(plan, fault_type, spec, cgroup):
            _require_restorable_unit(unit_plan, cgroup)
            return unit_plan
        if cgroup.left_limit:
            limit_file = clean_line(cgroup.left_limit, 200)
            raise PlatformError(f"{target.service} would move to a new cgroup, and escape the limit in {limit_file}")
        parent = _choose_parent(target, fault_type, cgroup) if cgroup.is_v2 else home
        if cgroup.task_limit is not None:
            plan["task_limit"] = cgroup.task_limit
        return {**plan, "group": f"{parent}/{NAME_PREFIX}{spec.id}"}

    async def apply_on(self, shell: Shell, undo: LimitUndo) -> None:
        write_limit = f"printf '%s\\n' {quote(undo['limit'])} >{_quote_file(undo)}"
        method = _get_method(undo)
        if method is _Method.SYSTEMD:
            script = _format_property(undo, undo["setting"])
        elif method is _Method.IN_PLACE:
            script = write_limit
        else:
            group = quote(undo["group"])
            if "task_limit" in undo:
                write_limit += f"\necho {undo['task_limit']:d} >{group}/pids.max"
            script = f"mkdir {group}\n{write_limit}\necho {undo['pid']:d} >{group}/cgroup.procs"
        await shell.run(script, as_root=True)

    def build_revert_script(self, undo: LimitUndo) -> str:
        method = _get_method(undo)
        if method is _Method.SYSTEMD:
            # systemd keeps a drop-in file until the next boot, even for an empty setting.
            drop_in = _build_drop_in_path(undo)
            remove_script = f"rm -f {quote(str(drop_in))}; rmdir {quote(str(drop_in.parent))} 2>/dev/null || :"
            return f"{_format_property(undo, '')}\n{remove_script}\nsystemctl daemon-reload"
        if method is _Method.IN_PLACE:
            return f"[ ! -e {_quote_file(undo)} ] || printf '%s\\n' {quote(undo['before'])} >{_quote_file(undo)}"
        # The original cgroup may be gone, so fall back to its nearest existing ancestor.
        find_home = f'home={quote(undo["home"])}; while [ ! -d "$home" ]; do home=${{home%/*}}; done'
        return f'{DISSOLVE_GROUP}{find_home}\ndissolve {quote(undo["group"])} "$home"'

    def build_check_script(self, undo: LimitUndo) -> str:
        pattern = undo["limit"].replace(" wbps=", " .*wbps=")  # `io.max` lists other rates after the device
        return f"grep -sw -- {quote(f'^{pattern}')} {_quote_file(undo)} || :"

    async def check_effect(self, lab: ProcessLab, undo: LimitUndo) -> str:
        if self.spec.kind == FaultType.MEMORY and not (await require_instance(lab, undo)).running:
            return f"{undo['service']} was killed at the limit"
        return await super().check_effect(lab, undo)

    async def find_end(self, lab: ProcessLab, undo: LimitUndo) -> str:
        """Also detect an overwritten limit. systemd rewrites the cgroup files of its units on every reload."""
        if _get_method(undo) is _Method.IN_PLACE:
            script = f"{self.build_check_script(undo)}\n[ -e /proc/{undo['pid']:d} ] || echo exited"
            if not (await lab.get_shell(undo["hosts"][0]).run(script)).strip():
                return f"{undo['file']} was overwritten, for example by `systemctl daemon-reload`"
        return await super().find_end(lab, undo)

    async def revert(self, lab: ProcessLab, undo: LimitUndo) -> None:
        await super().revert(lab, undo)
        if self.spec.kind == FaultType.MEMORY and not (await require_instance(lab, undo)).running:
            await self.restart_exited_target(lab, undo)

    def describe_revert(self, undo: LimitUndo) -> str:
        if undo["group"] == undo["home"]:
            revert_text = f"{undo['file']} is restored"
        else:
            revert_text = "it is moved back to its cgroup"
        return f"{revert_text}; a fallback timer on the host does this after {undo['seconds']}s"


async def _read_group(lab: ProcessLab, target: InstanceFacts, fault_type: FaultType) -> dict[str, str]:
    files = _LIMIT_FILES[fault_type]
    device = ""
    line_pattern = "."
    if fault_type is FaultType.DISK_SLOW:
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


def _check_preconditions(target: InstanceFacts, fault_type: FaultType, cgroup: _Cgroup) -> None:
    """Raise PlatformError if the limit cannot be applied or reverted."""
    if fault_type is FaultType.MEMORY and not cgroup.can_be_limited:
        raise PlatformError(f"{target.service} shares its cgroup, and allocated memory cannot be moved to another")
    if fault_type is FaultType.DISK_SLOW and not DEVICE_PATTERN.fullmatch(cgroup.disk):
        raise PlatformError(f"{target.service}'s data is not on a block device")
    if not _LIMIT_PATTERN.fullmatch(cgroup.current_limit or ""):
        raise PlatformError(f"failed to parse {target.service}'s current limit")


def _require_lower_limit(target: InstanceFacts, fault_type: FaultType, spec: InjectionSpec, cgroup: _Cgroup) -> None:
    """Raise PlatformError if the process's cgroup already has a limit that is at least as strict."""
    text = cgroup.current_limit or ""
    if fault_type is FaultType.DISK_SLOW:
        require_lower_limit(target, spec.params["kilobytes"], parse_write_limit(text, cgroup.disk) / 1024, " kB/s")
        return
    amount_text, _, period_text = text.partition(" ")
    amount = parse_int(amount_text)
    if amount is None:  # "max" or -1
        return
    if fault_type is FaultType.MEMORY:
        require_lower_limit(target, int(spec.params["megabytes"]), amount / (1 << 20), " MB")
    else:
        period = parse_int(period_text) or cgroup.cpu_period_us or DEFAULT_PERIOD_US
        require_lower_limit(target, spec.params["percent"], 100 * amount / period, "% of a core")


def _require_restorable_unit(undo: LimitUndo, cgroup: _Cgroup) -> None:
    """Raise PlatformError if the revert, which deletes a drop-in and reloads systemd, would change the service."""
    drop_in = _build_drop_in_path(undo)
    if str(drop_in) in cgroup.drop_ins:
        raise PlatformError(f"the fault would overwrite {drop_in}; remove that file, or make its setting permanent")
    if cgroup.needs_reload:
        raise PlatformError(f"the revert would load pending changes to {undo['unit']}; run `systemctl daemon-reload`")


def _build_drop_in_path(undo: LimitUndo) -> PurePosixPath:
    """Return the file in which systemd stores the fault's property."""
    return PurePosixPath(f"/run/systemd/system.control/{undo['unit']}.d/50-{undo['property']}.conf")


def _choose_parent(target: InstanceFacts, fault_type: FaultType, cgroup: _Cgroup) -> str:
    """Return the parent for a new v2 cgroup. Raises PlatformError if no ancestor enables the controller."""
    if cgroup.enabling_ancestor is not None:
        return check_group(cgroup.enabling_ancestor)
    if not cgroup.has_controller:
        raise _build_no_controller_error(target, fault_type)
    controller = _LIMIT_FILES[fault_type].v2.controller
    raise PlatformError(
        f"the controller {controller} is not enabled on the host of {target.service}; "
        f"`echo +{controller} >{MOUNT}/cgroup.subtree_control` enables it"
    )


def _build_no_controller_error(target: InstanceFacts, fault_type: FaultType) -> PlatformError:
    return PlatformError(f"{target.service}'s host has no {_LIMIT_FILES[fault_type].v2.controller} cgroup controller")


def _plan_unit_limit(plan: LimitUndo, fault_type: FaultType, spec: InjectionSpec, cgroup: _Cgroup) -> LimitUndo | None:
    """Plan a limit through systemd if the process is alone in a system service on cgroup v2. Otherwise, return None."""
    if not cgroup.is_v2:
        return None
    unit = find_unit(cgroup.directory)
    if unit is None or unit.manager_uid is not None:  # not a system service
        return None
    can_systemd_limit = cgroup.is_managed_by_systemd and cgroup.has_controller and fault_type in _UNIT_PROPERTIES
    is_alone_in_unit = cgroup.process_count == 1 and cgroup.directory.endswith(f"/{unit.name}")
    if not can_systemd_limit or not is_alone_in_unit:
        return None

    if fault_type is FaultType.CPU:
        percent = max(1, round(spec.params["percent"]))  # older systemd versions only accept integers
        setting = f"{percent}%"
        limit = f"{percent * DEFAULT_PERIOD_US // 100} {DEFAULT_PERIOD_US}"
    else:
        rate = int(spec.params["kilobytes"] * 1024)
        setting = f"/dev/block/{cgroup.disk} {rate}"
        limit = f"{cgroup.disk} wbps={rate}"
    return {
        **plan,
        "unit": unit.name,
        "group": cgroup.directory,
        "property": _UNIT_PROPERTIES[fault_type],
        "setting": setting,
        "limit": limit,
    }


def _format_property(undo: LimitUndo, setting: str) -> str:
    return shlex.join(("systemctl", "set-property", "--runtime", undo["unit"], f"{undo['property']}={setting}"))


def _quote_file(undo: LimitUndo) -> str:
    return quote(f"{undo['group']}/{undo['file']}")


def _format_limit(fault_type: FaultType, spec: InjectionSpec, cgroup: _Cgroup) -> _LimitText:
    if fault_type is FaultType.CPU:
        own_period = cgroup.cpu_period_us if cgroup.can_be_limited else None  # a new cgroup has the default
        period = own_period or DEFAULT_PERIOD_US
        quota = int(period * spec.params["percent"] / 100)
        return _LimitText(f"{quota} {period}" if cgroup.is_v2 else str(quota))
    if fault_type is FaultType.MEMORY:
        return _LimitText(str(int(spec.params["megabytes"]) << 20))
    disk = cgroup.disk
    rate = int(spec.params["kilobytes"] * 1024)
    if cgroup.is_v2:
        return _LimitText(f"{disk} wbps={rate}", f"{disk} wbps=max")
    return _LimitText(f"{disk} {rate}", f"{disk} 0")


LIMIT_KINDS = (
    Limit(FAULTS[FaultType.CPU].with_mechanism("cgroup CPU quota")),
    Limit(
        FAULTS[FaultType.MEMORY].with_mechanism(
            "cgroup memory limit",
            about="Lowers the memory limit. The process must be alone in its cgroup.",
        )
    ),
    Limit(
        FAULTS[FaultType.DISK_SLOW].with_mechanism(
            "cgroup write bandwidth limit", about="Direct and synchronous writes are slowed."
        )
    ),
)
