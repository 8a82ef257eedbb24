"""Resource faults that a helper container applies: CPU stress, and slow or full disks.

`RESOURCE_KINDS` also includes the CPU and memory limits from `limits.py`. The `chx` commands are listed in
nettools/chx. The keys of the revert plans are stored in the journal, so they cannot be renamed.
"""

import math
from typing import Any, ClassVar, NotRequired

from console.faults.kind import (
    Check,
    FaultKind,
    InjectionSpec,
    NoEffectError,
    TargetGoneError,
    build_undo,
    check_running,
    find_restart,
)
from console.faults.safety.prior_state import parse_write_limit, require_lower_limit
from console.model.fault import Availability
from console.model.fault_types import FAULTS
from console.model.fault_types.resource import MIN_FREE_MB
from console.model.vocabulary import FaultType
from console.monitor.observe.instance_facts import HELPER_LABEL, InstanceFacts
from console.platforms.docker.engine import EngineError
from console.util.finite_number import parse_int

from ..lab import DockerLab
from . import held_fault, helper
from .held_fault import HeldFault
from .helper import HelperUndo
from .limits import CpuQuota, MemoryLimit

_CGROUP_HELPER = helper.HelperSpec(capabilities=(), binds=("/sys/fs/cgroup:/cgroup:rw",), sees_control_groups=True)


class StressUndo(HelperUndo):
    """The revert plan of CPU stress. Exactly one of `group` and `members` is set."""

    words: list[str]  # the fault arguments of `chx hold`: `burn WORKERS [PROCS_FILE]`
    group: NotRequired[str]  # the helper's parent cgroup
    members: NotRequired[str]  # the path of the `cgroup.procs` file that each busy loop adds itself to


class FillUndo(HelperUndo):
    volume: str
    megabytes: int


class ThrottleUndo(HelperUndo):
    volume: str
    rate: int  # bytes per second
    file: str  # the cgroup file that the limit is written to
    device: str  # the text before the rate in that file: "8:0 " for cgroup v1, "8:0 wbps=" for v2
    none: str  # the rate to restore; without a limit, "0" for cgroup v1 and "max" for v2


class _HelperFault[HelperUndoT: HelperUndo](FaultKind[DockerLab, HelperUndoT]):
    """Base class for faults that end when their helper container exits."""

    ends_by_itself: ClassVar[bool] = True

    async def check_availability(self, lab: DockerLab) -> Availability:
        return await helper.check_kernel_support(lab)

    def build_fault_arguments(self, undo: HelperUndoT) -> list[str]:
        """Return the fault and its arguments for `chx hold`."""
        raise NotImplementedError

    def build_helper_spec(self, undo: HelperUndoT) -> helper.HelperSpec:
        """Return the access that the helper needs to apply the fault."""
        raise NotImplementedError

    async def apply(self, lab: DockerLab, undo: HelperUndoT) -> None:
        await helper.start_helper(lab, undo, self.build_fault_arguments(undo), self.build_helper_spec(undo))

    async def _check_helper_removed(self, lab: DockerLab, undo: HelperUndoT) -> list[Check]:
        helpers = await lab.engine.list_containers({HELPER_LABEL: undo["id"]})
        message = "a helper still exists" if helpers else "no helper remains for this injection"
        return [Check(not helpers, message, final=not helpers)]


class _HelperPlan(HelperUndo, closed=True):
    """The revert plan keys common to all helper-based faults."""


def _plan_helper(target: InstanceFacts, spec: InjectionSpec) -> _HelperPlan:
    return {**build_undo(target), "id": spec.id, "seconds": int(spec.duration_s + helper.EXTRA_LIFETIME_S)}


async def _find_control_group(lab: DockerLab, target: InstanceFacts) -> str:
    """Return a container's cgroup path, which depends on the engine's cgroup driver."""
    host_config = (await lab.engine.inspect(target.id)).get("HostConfig") or {}
    parent = str(host_config.get("CgroupParent") or "").strip("/")
    if await lab.engine.is_podman():
        return f"/{parent or 'libpod_parent'}/libpod-{target.id}"
    if (await lab.engine.read_info()).get("CgroupDriver") != "systemd":
        return f"/{parent or 'docker'}/{target.id}"
    return f"{_build_slice_path(parent or 'system.slice')}/docker-{target.id}.scope"


def _build_slice_path(slice_name: str) -> str:
    """Return the cgroup path of a systemd slice. For example, `a-b.slice` is at `/a.slice/a-b.slice`."""
    parts = slice_name.removesuffix(".slice").split("-")
    path = ""
    for depth in range(1, len(parts) + 1):
        path += f"/{'-'.join(parts[:depth])}.slice"
    return path


async def _check_control_groups(lab: DockerLab) -> Availability:
    """Return whether a helper can locate and modify a container's cgroup."""
    availability = await helper.check_kernel_support(lab)
    if not availability.ok:
        return availability
    info = await lab.engine.read_info()
    driver = info.get("CgroupDriver")
    remedy = "use `cpu`, which needs no helper"
    if "name=rootless" in (info.get("SecurityOptions") or ()):
        return Availability(ok=False, reason="helpers cannot access cgroups on a rootless engine", remedy=remedy)
    if driver == "cgroupfs":
        return availability
    if driver == "systemd" and not await lab.engine.is_podman():
        return availability
    return Availability(
        ok=False, reason=f"this engine's cgroups are managed by {driver}, at unknown paths", remedy=remedy
    )


class CpuStress(_HelperFault[StressUndo]):
    """Runs busy loops in a helper that shares the container's CPU limit.

    With cgroup v1 and the `cgroupfs` driver, the helper runs in a child of the target's cgroup. In other setups, a
    cgroup that has processes cannot have children (docs/facts/platforms.md 1.1), so each loop moves itself into the
    target's cgroup.
    """

    slows_store: ClassVar[bool] = True
    spec = FAULTS[FaultType.CPU_STRESS].with_mechanism("a helper runs busy loops in the target's cgroup")

    async def check_availability(self, lab: DockerLab) -> Availability:
        return await _check_control_groups(lab)

    async def plan(self, lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> StressUndo:
        info = await lab.engine.read_info()
        group = await _find_control_group(lab, target)
        undo = _plan_helper(target, spec)
        arguments = ["burn", f"{int(spec.params['workers'])}"]
        is_version_2 = str(info.get("CgroupVersion")) == "2"
        if not is_version_2 and info.get("CgroupDriver") == "cgroupfs":
            return {**undo, "words": arguments, "group": group}
        hierarchy = "/cgroup" if is_version_2 else "/cgroup/cpu"
        procs_file = f"{hierarchy}{group}/cgroup.procs"
        return {**undo, "words": [*arguments, procs_file], "members": procs_file}

    def build_fault_arguments(self, undo: StressUndo) -> list[str]:
        return undo["words"]

    def build_helper_spec(self, undo: StressUndo) -> helper.HelperSpec:
        if "members" in undo:
            return _CGROUP_HELPER
        return helper.HelperSpec(cgroup_parent=undo["group"])

    async def check_effect(self, lab: DockerLab, undo: StressUndo) -> str:
        if not await lab.engine.list_containers({HELPER_LABEL: undo["id"]}):
            raise NoEffectError("no helper is running")
        if "members" in undo:
            # The file lists the helper's own PIDs. Other processes appear as 0 or are omitted.
            _, output = await lab.engine.execute(helper.build_helper_name(undo["id"]), ["chx", "read", undo["members"]])
            has_joined = any(pid.isdecimal() and int(pid) != 0 for pid in output.split())
            if not has_joined:
                raise NoEffectError(
                    f"no stress process joined the cgroup; if the image is old, {helper.BUILD_IMAGE_HINT}"
                )
        _burn, workers, *_ = undo["words"]
        return f"{workers} busy loops in the cgroup of {undo['service']}"

    async def find_end(self, lab: DockerLab, undo: StressUndo) -> str:
        return await find_restart(lab, undo)

    async def revert(self, lab: DockerLab, undo: StressUndo) -> None:
        await lab.engine.remove(helper.build_helper_name(undo["id"]))

    async def verify(self, lab: DockerLab, undo: StressUndo) -> list[Check]:
        checks = await self._check_helper_removed(lab, undo)
        if all(check.ok for check in checks):
            checks += await check_running(lab, undo)
        return checks

    def describe_revert(self, undo: StressUndo) -> str:
        return f"removing {helper.build_helper_name(undo['id'])}"


class DiskFill(_HelperFault[FillUndo]):
    """Fills the target's volume with a single file."""

    spec = FAULTS[FaultType.DISK_FULL].with_mechanism(
        "one file on the target's data volume, written by a helper that mounts it"
    )

    async def plan(self, lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> FillUndo:
        volume = await _require_data_volume(lab, target)
        size_mb = int(spec.params["megabytes"])
        undo: FillUndo = {**_plan_helper(target, spec), "volume": volume, "megabytes": size_mb}
        if not spec.is_preview:  # measuring free space starts a helper container
            remaining_mb = await _read_free_mb(lab, undo) - size_mb
            if remaining_mb < MIN_FREE_MB:
                raise EngineError(f"{size_mb} MB would leave {remaining_mb} MB free; the minimum is {MIN_FREE_MB} MB")
        return undo

    def build_fault_arguments(self, undo: FillUndo) -> list[str]:
        return ["fill", f"/fill/.chaos-console-fill-{undo['id']}", str(undo["megabytes"])]

    def build_helper_spec(self, undo: FillUndo) -> helper.HelperSpec:
        return helper.HelperSpec(capabilities=(), binds=(f"{undo['volume']}:/fill",))

    def _build_held_fault(self, undo: FillUndo) -> HeldFault:
        return HeldFault(
            show=("show", undo["id"]),
            revert=("undo", undo["id"]),
            spec=self.build_helper_spec(undo),
            find_traces=_list_files,
        )

    async def check_effect(self, lab: DockerLab, undo: FillUndo) -> str:
        await held_fault.check_effect(lab, undo, self._build_held_fault(undo), "the fill file is missing")
        return f"{undo['megabytes']} MB on the volume of {undo['service']}"

    async def revert(self, lab: DockerLab, undo: FillUndo) -> None:
        await held_fault.revert(lab, undo, self._build_held_fault(undo))

    async def verify(self, lab: DockerLab, undo: FillUndo) -> list[Check]:
        clean_message = f"the fill file was removed from {undo['service']}'s volume"
        return await held_fault.verify(lab, undo, self._build_held_fault(undo), clean_message)

    def describe_revert(self, undo: FillUndo) -> str:
        return f"rm .chaos-console-fill-{undo['id']} on volume {undo['volume']}"


def _list_files(output: str) -> list[str]:
    return [line for line in output.splitlines() if line.startswith("file")]


async def _require_data_volume(lab: DockerLab, target: InstanceFacts) -> str:
    """Return the target's data volume. Raises EngineError if its data is in the container's writable layer."""
    volume = await helper.find_data_volume(lab, target)
    if volume is None:
        raise EngineError(f"{target.service} has no data volume, and disk faults never target the engine's own disk")
    return volume


async def _read_free_mb(lab: DockerLab, undo: FillUndo) -> int:
    helper_spec = helper.HelperSpec(capabilities=(), binds=(f"{undo['volume']}:/fill:ro",))
    output = await helper.run_once(lab, undo["id"], ("free", "/fill"), helper_spec)
    try:
        return int(output.strip().splitlines()[-1])
    except (ValueError, IndexError) as error:
        raise EngineError(f"failed to read the free space of the volume: {output.strip()[:80]}") from error


class DiskThrottle(_HelperFault[ThrottleUndo]):
    """Limits the target's write rate to its data device, using its cgroup."""

    slows_store: ClassVar[bool] = True
    spec = FAULTS[FaultType.DISK_SLOW].with_mechanism(
        "write bandwidth limit in the target's block I/O cgroup, set through a helper"
    )

    async def check_availability(self, lab: DockerLab) -> Availability:
        availability = await _check_control_groups(lab)
        if not availability.ok:
            return availability
        features = await helper.read_kernel_features(lab, helper.any_of("io"), command="cgroup", spec=_CGROUP_HELPER)
        if features is not None and "io" not in features.supported:
            cause = features.errors.get("io", "not probed")[:100]
            return Availability(ok=False, reason=f"the engine's kernel has no block I/O throttle: {cause}")
        return availability

    async def plan(self, lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> ThrottleUndo:
        volume = await _require_data_volume(lab, target)
        helper_spec = helper.HelperSpec(capabilities=(), binds=(f"{volume}:/fill:ro", *_CGROUP_HELPER.binds))
        cgroup = await _find_control_group(lab, target)
        output = (await helper.run_once(lab, spec.id, ("device", "/fill", cgroup), helper_spec)).strip()
        fields = output.splitlines()[-1].split("\t") if output else []
        if len(fields) != 3:
            raise EngineError(f"{target.service}'s data is not on a device that supports throttling: {output[:100]}")
        limit_file, rate_prefix, unlimited_rate = fields
        limits = await helper.run_once(lab, spec.id, ("read", limit_file), _CGROUP_HELPER)
        original_rate = parse_write_limit(limits, _get_device_number(rate_prefix))
        rate = int(spec.params["kilobytes"] * 1024)
        require_lower_limit(target, rate / 1024, original_rate / 1024, " kB/s")
        return {
            **_plan_helper(target, spec),
            "volume": volume,
            "rate": rate,
            "file": limit_file,
            "device": rate_prefix,
            "none": unlimited_rate if math.isinf(original_rate) else str(original_rate),
        }

    def build_fault_arguments(self, undo: ThrottleUndo) -> list[str]:
        return ["write", undo["file"], _format_limit(undo), _format_original(undo)]

    def build_helper_spec(self, undo: ThrottleUndo) -> helper.HelperSpec:
        return _CGROUP_HELPER

    def _build_held_fault(self, undo: ThrottleUndo) -> HeldFault:
        def list_limits(output: str) -> list[str]:
            rate = parse_write_limit(output, _get_device_number(undo["device"]))
            return [] if rate == _read_original_rate(undo) else [_describe_rate(rate)]

        revert = ("off", undo["file"], _format_original(undo))
        return HeldFault(show=("read", undo["file"]), revert=revert, spec=_CGROUP_HELPER, find_traces=list_limits)

    async def check_effect(self, lab: DockerLab, undo: ThrottleUndo) -> str:
        await held_fault.check_effect(lab, undo, self._build_held_fault(undo), "the cgroup shows no such limit")
        return f"{undo['service']} writes at most {undo['rate'] // 1024} kB/s to {_get_device_number(undo['device'])}"

    async def find_end(self, lab: DockerLab, undo: ThrottleUndo) -> str:
        return await find_restart(lab, undo)

    async def revert(self, lab: DockerLab, undo: ThrottleUndo) -> None:
        if not await helper.is_process_alive(lab, undo):
            await lab.engine.remove(helper.build_helper_name(undo["id"]))
            raise TargetGoneError(f"the cgroup of {undo['name']} was removed when its process exited")
        await held_fault.revert(lab, undo, self._build_held_fault(undo))

    async def verify(self, lab: DockerLab, undo: ThrottleUndo) -> list[Check]:
        clean_message = f"{_describe_rate(_read_original_rate(undo))} on {undo['service']}, as before"
        return await held_fault.verify(lab, undo, self._build_held_fault(undo), clean_message)

    def describe_revert(self, undo: ThrottleUndo) -> str:
        device = _get_device_number(undo["device"])
        return f"resetting the container's cgroup to {_describe_rate(_read_original_rate(undo))} on device {device}"


def _format_limit(undo: ThrottleUndo) -> str:
    """Return the line of the cgroup file that sets the limit."""
    return f"{undo['device']}{undo['rate']}"


def _format_original(undo: ThrottleUndo) -> str:
    """Return the line of the cgroup file that restores the original rate."""
    return f"{undo['device']}{undo['none']}"


def _read_original_rate(undo: ThrottleUndo) -> float:
    return parse_int(undo["none"]) or math.inf


def _describe_rate(rate: float) -> str:
    return "no write limit" if math.isinf(rate) else f"a write limit of {rate / 1024:g} kB/s"


def _get_device_number(rate_prefix: str) -> str:
    """Return the device's MAJOR:MINOR number."""
    return rate_prefix.split(" ")[0]


RESOURCE_KINDS: tuple[FaultKind[DockerLab, Any], ...] = (
    CpuQuota(),
    CpuStress(),
    MemoryLimit(),
    DiskThrottle(),
    DiskFill(),
)
