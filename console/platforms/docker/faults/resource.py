"""Resource faults: CPU and memory limits, CPU stress, and slow or full disks. Reverts restore the exact limits."""

from __future__ import annotations

from typing import Any, ClassVar, NotRequired, TypeVar

from console.faults.kind import (
    Check,
    FaultKind,
    InjectionSpec,
    InstanceUndo,
    NoEffectError,
    TargetGoneError,
    UndoT,
    build_undo,
    check_running,
    find_lost_effect,
    find_restart,
    require_instance,
)
from console.model.fault import Availability
from console.model.fault_catalogue import FAULTS
from console.model.fault_catalogue.resource import MIN_FREE_MB
from console.model.vocabulary import FaultWord
from console.observe.instance_facts import HELPER_LABEL, InstanceFacts
from console.platforms.docker.engine import EngineError
from console.util.structs import replace

from ..lab import DockerLab
from ..source import reduce_stats
from . import held_fault, helper
from .held_fault import HeldFault
from .helper import HelperUndo

NANO_CPUS_PER_CORE = 1_000_000_000
MEMORY_MARGINS_MIB = (-32, -16, -8, -4, 0, 4, 16, 64)  # relative to the usage, which includes some page cache
CPU_PERIOD_US = 100_000  # the kernel default; the console never changes the period
BYTES_PER_MIB = 1 << 20


HelperUndoT = TypeVar("HelperUndoT", bound=HelperUndo)


class LimitUndo(InstanceUndo):
    """The revert plan of a container limit change."""

    before: dict[str, int]  # the original limits, by Engine API name


class CpuUndo(LimitUndo):
    """The revert plan of a CPU quota."""

    wanted: dict[str, int]


class MemoryUndo(LimitUndo):
    """The revert plan of a memory limit."""

    wanted: int  # bytes


class StressUndo(HelperUndo):
    """The revert plan of CPU stress. Exactly one of `group` and `members` is set."""

    words: list[str]  # the arguments of `chx hold`
    group: NotRequired[str]  # the helper's parent cgroup
    members: NotRequired[str]  # the `cgroup.procs` file that each busy loop adds itself to


class FillUndo(HelperUndo):
    """The revert plan of a disk fill."""

    volume: str
    megabytes: int


class ThrottleUndo(HelperUndo):
    """The revert plan of a disk write limit."""

    volume: str
    rate: int  # bytes per second
    file: str  # the cgroup file that the limit is written to
    device: str  # the text before the rate in that file
    none: str  # the rate that means "no limit"


class _LimitFault(FaultKind[DockerLab, UndoT]):
    """Base class for faults that change the limits of a running container."""

    async def check_availability(self, lab: DockerLab) -> Availability:
        if await lab.engine.is_podman():
            # Podman 4.3 lacks the update call, and in later versions it resets the container's restart policy.
            return Availability(
                ok=False, reason="Podman cannot change a running container's limits without other changes"
            )
        return Availability(ok=True)


class CpuQuota(_LimitFault[CpuUndo]):
    """Limits the container to a fraction of one core."""

    slows_store: ClassVar[bool] = True
    spec = FAULTS[FaultWord.CPU].with_mechanism("docker update: CPU quota of the container")

    async def plan(self, lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> CpuUndo:
        share = spec.params["percent"] / 100
        if target.limits.get("NanoCpus"):  # NanoCpus and CpuQuota are mutually exclusive
            wanted_limits = {"NanoCpus": int(share * NANO_CPUS_PER_CORE)}
            before = {"NanoCpus": target.limits["NanoCpus"]}
        else:
            period = target.limits.get("CpuPeriod") or CPU_PERIOD_US
            wanted_limits = {"CpuQuota": int(share * period)}
            before = {"CpuQuota": target.limits.get("CpuQuota") or -1}
        return {**build_undo(target), "wanted": wanted_limits, "before": before}

    async def apply(self, lab: DockerLab, undo: CpuUndo) -> None:
        await lab.engine.update(undo["container"], undo["wanted"])

    async def check_effect(self, lab: DockerLab, undo: CpuUndo) -> str:
        facts = await require_instance(lab, undo)
        for name, value in undo["wanted"].items():
            if facts.limits.get(name) != value:
                raise NoEffectError(f"{name} is {facts.limits.get(name)}")
        return f"{facts.service} may use {_format_cpu_limit(undo['wanted'], facts)}"

    async def find_end(self, lab: DockerLab, undo: CpuUndo) -> str:
        return await find_lost_effect(self, lab, undo)

    async def revert(self, lab: DockerLab, undo: CpuUndo) -> None:
        # Skip a no-op update, which would write -1 where the engine had no value.
        if _find_changed_limit(await require_instance(lab, undo), undo):
            await lab.engine.update(undo["container"], undo["before"])

    async def verify(self, lab: DockerLab, undo: CpuUndo) -> list[Check]:
        facts = await require_instance(lab, undo)
        if wrong := _find_changed_limit(facts, undo):
            return [Check(ok=False, message=f"{facts.service}: {wrong}", final=False)]
        checks = [
            Check(
                ok=True,
                message=f"{facts.service}'s CPU limit is restored: {_format_cpu_limit(undo['before'], facts)}",
            )
        ]
        return checks if not facts.running else [*checks, *await check_running(lab, undo)]

    def describe_revert(self, undo: CpuUndo) -> str:
        quota = undo["before"].get("CpuQuota")
        return f"docker update back to {'no CPU quota' if quota is not None and quota <= 0 else undo['before']}"


def _find_changed_limit(target: InstanceFacts, undo: LimitUndo) -> str:
    """Describe the first limit that differs from its original value, or return an empty string.

    CPU quotas of 0 and -1 both mean unlimited.
    """
    for name, value in undo["before"].items():
        now = target.limits.get(name) or 0
        if now != value and not (name == "CpuQuota" and now <= 0 and value <= 0):
            return f"{name} is {now}, not {value}"
    return ""


def _format_cpu_limit(limits: dict[str, int], target: InstanceFacts) -> str:
    if "NanoCpus" in limits:
        return f"{limits['NanoCpus'] / NANO_CPUS_PER_CORE:g} of a core"
    quota = limits["CpuQuota"]
    return "all cores" if quota <= 0 else f"{quota / (target.limits.get('CpuPeriod') or CPU_PERIOD_US):g} of a core"


class MemoryLimit(_LimitFault[MemoryUndo]):
    """Lowers the container's memory limit. If the process is OOM-killed, the revert restarts it."""

    spec = FAULTS[FaultWord.MEMORY].with_mechanism("docker update: memory limit of the container")

    async def plan(self, lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> MemoryUndo:
        before = target.limits.get("Memory", 0)
        if before <= 0:
            raise EngineError(f"{target.service} has no memory limit, and Docker cannot remove one once it is set")
        wanted_bytes = int(spec.params["megabytes"]) * BYTES_PER_MIB
        if wanted_bytes >= before:
            raise EngineError(f"{target.service} is already limited to {before // BYTES_PER_MIB} MB; use a lower value")
        swap = target.limits.get("MemorySwap", 0) or before
        return {**build_undo(target), "wanted": wanted_bytes, "before": {"Memory": before, "MemorySwap": swap}}

    async def apply(self, lab: DockerLab, undo: MemoryUndo) -> None:
        """Apply the limit, or the lowest one that the kernel accepts.

        If usage exceeds the new limit, cgroup v2 OOM-kills the process, but cgroup v1 rejects the limit.
        """
        container = undo["container"]
        if await _try_memory_limit(lab, container, undo["wanted"]):
            return
        sample = (await lab.engine.read_stats([container])).get(container, {})
        used_bytes = max(undo["wanted"], reduce_stats(sample)["mem"])
        for margin_mib in MEMORY_MARGINS_MIB:
            limit = (used_bytes // BYTES_PER_MIB + margin_mib) * BYTES_PER_MIB
            if limit < undo["before"]["Memory"] and await _try_memory_limit(lab, container, limit):
                return
        raise EngineError(
            f"cgroup v1 rejects a limit near the {used_bytes // BYTES_PER_MIB} MB in use; raise megabytes"
        )

    async def check_effect(self, lab: DockerLab, undo: MemoryUndo) -> str:
        facts = await require_instance(lab, undo)
        limit = facts.limits.get("Memory", 0)
        if not undo["wanted"] <= limit < undo["before"]["Memory"]:
            raise NoEffectError(f"the memory limit is {limit // BYTES_PER_MIB} MB")
        note = "" if limit == undo["wanted"] else ", its current usage: cgroup v1 rejects a lower limit"
        return f"{facts.service} is limited to {limit // BYTES_PER_MIB} MB{note}"

    async def find_end(self, lab: DockerLab, undo: MemoryUndo) -> str:
        return await find_lost_effect(self, lab, undo)

    async def revert(self, lab: DockerLab, undo: MemoryUndo) -> None:
        facts = await require_instance(lab, undo)
        if _find_changed_limit(facts, undo):
            # The engine refuses a memory limit above the memory-and-swap limit, so both are raised in one call.
            await lab.engine.update(undo["container"], undo["before"])
        if not facts.running:
            await lab.engine.start(facts.id)

    async def verify(self, lab: DockerLab, undo: MemoryUndo) -> list[Check]:
        facts = await require_instance(lab, undo)
        if wrong := _find_changed_limit(facts, undo):
            return [Check(ok=False, message=f"{facts.service}: {wrong}", final=False)]
        message = f"{facts.service}'s memory limit is restored: {undo['before']['Memory'] // BYTES_PER_MIB} MB"
        return [Check(ok=True, message=message), *await check_running(lab, undo)]

    def describe_revert(self, undo: MemoryUndo) -> str:
        return f"docker update back to {undo['before']['Memory'] // BYTES_PER_MIB} MB, and a restart if it was killed"


async def _try_memory_limit(lab: DockerLab, container: str, limit: int) -> bool:
    """Set the limit. Returns False if the kernel cannot reclaim enough memory for it."""
    try:
        await lab.engine.update(container, {"Memory": limit, "MemorySwap": limit})
    except EngineError as error:
        if "current usage" in str(error) or "resource busy" in str(error):  # runc's two forms of EBUSY
            return False
        raise
    return True


class _HelperFault(FaultKind[DockerLab, HelperUndoT]):
    """Base class for faults that end when their helper container exits."""

    ends_by_itself: ClassVar[bool] = True

    async def check_availability(self, lab: DockerLab) -> Availability:
        return await helper.check_kernel_support(lab)

    def build_helper_spec(self, undo: HelperUndoT) -> helper.HelperSpec:
        """Return the spec of the helper that applies the fault."""
        raise NotImplementedError

    async def apply(self, lab: DockerLab, undo: HelperUndoT) -> None:
        await helper.start_helper(lab, undo, self.build_helper_spec(undo))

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
    parent = str(((await lab.engine.inspect(target.id)).get("HostConfig") or {}).get("CgroupParent") or "").strip("/")
    if await lab.engine.is_podman():
        return f"/{parent or 'libpod_parent'}/libpod-{target.id}"
    if (await lab.engine.read_info()).get("CgroupDriver") != "systemd":
        return f"/{parent or 'docker'}/{target.id}"
    names = (parent or "system.slice").removesuffix(".slice").split("-")  # a-b.slice is nested in a.slice
    slices = "".join(f"/{'-'.join(names[: n + 1])}.slice" for n in range(len(names)))
    return f"{slices}/docker-{target.id}.scope"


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
    if driver != "cgroupfs" and (driver != "systemd" or await lab.engine.is_podman()):
        return Availability(
            ok=False, reason=f"this engine's cgroups are managed by {driver}, at unknown paths", remedy=remedy
        )
    return availability


class CpuStress(_HelperFault[StressUndo]):
    """Runs busy loops in a helper that shares the container's CPU limit.

    With cgroup v1 and the `cgroupfs` driver, the helper runs in a child of the target's cgroup. In other setups, a
    cgroup that has processes cannot have children (docs/facts/platforms.md 1.1), so each loop moves itself into the
    target's cgroup.
    """

    slows_store: ClassVar[bool] = True
    spec = FAULTS[FaultWord.CPU_STRESS].with_mechanism("a helper runs busy loops in the target's cgroup")

    async def check_availability(self, lab: DockerLab) -> Availability:
        return await _check_control_groups(lab)

    async def plan(self, lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> StressUndo:
        info = await lab.engine.read_info()
        group = await _find_control_group(lab, target)
        undo = _plan_helper(target, spec)
        words = ["burn", f"{int(spec.params['workers'])}"]
        is_version_2 = str(info.get("CgroupVersion")) == "2"
        if not is_version_2 and info.get("CgroupDriver") == "cgroupfs":
            return {**undo, "words": words, "group": group}
        members = f"/cgroup{'' if is_version_2 else '/cpu'}{group}/cgroup.procs"
        return {**undo, "words": [*words, members], "members": members}

    def build_helper_spec(self, undo: StressUndo) -> helper.HelperSpec:
        command = ("hold", undo["id"], str(undo["seconds"]), *undo["words"])
        if "members" in undo:
            return replace(_CGROUP_HELPER, command=command)
        return helper.HelperSpec(join="", command=command, cgroup_parent=undo["group"])

    async def check_effect(self, lab: DockerLab, undo: StressUndo) -> str:
        if not await lab.engine.list_containers({HELPER_LABEL: undo["id"]}):
            raise NoEffectError("no helper is running")
        if "members" in undo:
            # The file lists the helper's own PIDs. Other processes appear as 0 or are omitted.
            _, listed = await lab.engine.execute(helper.build_helper_name(undo["id"]), ["chx", "read", undo["members"]])
            if not any(word.isdecimal() and int(word) for word in listed.split()):
                raise NoEffectError(
                    f"no stress process joined the cgroup; if the image is old, {helper.BUILD_IMAGE_HINT}"
                )
        return f"{undo['words'][1]} busy loops in the cgroup of {undo['service']}"

    async def find_end(self, lab: DockerLab, undo: StressUndo) -> str:
        return await find_restart(lab, undo)

    async def revert(self, lab: DockerLab, undo: StressUndo) -> None:
        await lab.engine.remove(helper.build_helper_name(undo["id"]))

    async def verify(self, lab: DockerLab, undo: StressUndo) -> list[Check]:
        checks = await self._check_helper_removed(lab, undo)
        return checks if not all(c.ok for c in checks) else [*checks, *await check_running(lab, undo)]

    def describe_revert(self, undo: StressUndo) -> str:
        return f"removing {helper.build_helper_name(undo['id'])}"


class DiskFill(_HelperFault[FillUndo]):
    """Fills the target's volume with a single file."""

    spec = FAULTS[FaultWord.DISK_FULL].with_mechanism(
        "one file on the target's data volume, written by a helper that mounts it"
    )

    async def plan(self, lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> FillUndo:
        volume = await _require_data_volume(lab, target)
        size = int(spec.params["megabytes"])
        undo: FillUndo = {**_plan_helper(target, spec), "volume": volume, "megabytes": size}
        if spec.id != "preview":
            free = await _read_free_mb(lab, undo)
            if free - size < MIN_FREE_MB:
                raise EngineError(f"{size} MB would leave {free - size} MB free; the minimum is {MIN_FREE_MB} MB")
        return undo

    def build_helper_spec(self, undo: FillUndo) -> helper.HelperSpec:
        file = f"/fill/.chaos-console-fill-{undo['id']}"
        command = ("hold", undo["id"], str(undo["seconds"]), "fill", file, str(undo["megabytes"]))
        return helper.HelperSpec(join="", command=command, capabilities=(), binds=(f"{undo['volume']}:/fill",))

    def _hold(self, undo: FillUndo) -> HeldFault:
        spec = helper.HelperSpec(join="", command=(), capabilities=(), binds=(f"{undo['volume']}:/fill",))
        return HeldFault(("show", undo["id"]), ("undo", undo["id"]), spec, _list_files)

    async def check_effect(self, lab: DockerLab, undo: FillUndo) -> str:
        await held_fault.check_effect(lab, undo, self._hold(undo), "the fill file is missing")
        return f"{undo['megabytes']} MB on the volume of {undo['service']}"

    async def revert(self, lab: DockerLab, undo: FillUndo) -> None:
        await held_fault.revert(lab, undo, self._hold(undo))

    async def verify(self, lab: DockerLab, undo: FillUndo) -> list[Check]:
        clean = f"the fill file was removed from {undo['service']}'s volume"
        return await held_fault.verify(lab, undo, self._hold(undo), clean)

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
    spec = helper.HelperSpec(join="", command=(), capabilities=(), binds=(f"{undo['volume']}:/fill:ro",))
    output = await helper.run_once(lab, undo["id"], ("free", "/fill"), spec)
    try:
        return int(output.strip().splitlines()[-1])
    except (ValueError, IndexError) as error:
        raise EngineError(f"failed to read the free space of the volume: {output.strip()[:80]}") from error


class DiskThrottle(_HelperFault[ThrottleUndo]):
    """Limits the target's write rate to its data device, using its cgroup."""

    slows_store: ClassVar[bool] = True
    spec = FAULTS[FaultWord.DISK_SLOW].with_mechanism(
        "write bandwidth limit in the target's block I/O cgroup, set through a helper"
    )

    async def check_availability(self, lab: DockerLab) -> Availability:
        availability = await _check_control_groups(lab)
        if not availability.ok:
            return availability
        output = await helper.run_once(lab, "probeio", ("cgroup",), _CGROUP_HELPER)
        if "io ok" not in output:
            return Availability(
                ok=False, reason=f"the engine's kernel has no block I/O throttle: {output.strip()[:100]}"
            )
        return availability

    async def plan(self, lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> ThrottleUndo:
        volume = await _require_data_volume(lab, target)
        helper_spec = helper.HelperSpec(
            join="", command=(), capabilities=(), binds=(f"{volume}:/fill:ro", *_CGROUP_HELPER.binds)
        )
        output = await helper.run_once(
            lab, spec.id, ("device", "/fill", await _find_control_group(lab, target)), helper_spec
        )
        words = output.strip().splitlines()[-1].split("\t") if output.strip() else []
        if len(words) != 3:
            raise EngineError(
                f"{target.service}'s data is not on a device that supports throttling: {output.strip()[:100]}"
            )
        file, device, none = words
        rate = int(spec.params["kilobytes"] * 1024)
        return {
            **_plan_helper(target, spec),
            "volume": volume,
            "rate": rate,
            "file": file,
            "device": device,
            "none": none,
        }

    def build_helper_spec(self, undo: ThrottleUndo) -> helper.HelperSpec:
        write = ("write", undo["file"], f"{undo['device']}{undo['rate']}", f"{undo['device']}{undo['none']}")
        command = ("hold", undo["id"], str(undo["seconds"]), *write)
        return replace(_CGROUP_HELPER, command=command)

    def _hold(self, undo: ThrottleUndo) -> HeldFault:
        def list_limits(output: str) -> list[str]:
            device = undo["device"].split(" ")[0]
            rate = str(undo["rate"])
            return [line for line in output.splitlines() if line.startswith(device) and rate in line]

        revert = ("off", undo["file"], f"{undo['device']}{undo['none']}")
        return HeldFault(("read", undo["file"]), revert, _CGROUP_HELPER, list_limits)

    async def check_effect(self, lab: DockerLab, undo: ThrottleUndo) -> str:
        await held_fault.check_effect(lab, undo, self._hold(undo), "the cgroup shows no such limit")
        return f"{undo['service']} writes at most {undo['rate'] // 1024} kB/s to {undo['device'].split(' ')[0]}"

    async def find_end(self, lab: DockerLab, undo: ThrottleUndo) -> str:
        return await find_restart(lab, undo)

    async def revert(self, lab: DockerLab, undo: ThrottleUndo) -> None:
        if not await helper.is_process_alive(lab, undo):
            await lab.engine.remove(helper.build_helper_name(undo["id"]))
            raise TargetGoneError(f"the cgroup of {undo['name']} was removed when its process exited")
        await held_fault.revert(lab, undo, self._hold(undo))

    async def verify(self, lab: DockerLab, undo: ThrottleUndo) -> list[Check]:
        return await held_fault.verify(lab, undo, self._hold(undo), f"no write limit on {undo['service']}")

    def describe_revert(self, undo: ThrottleUndo) -> str:
        return f"removing the write limit on device {undo['device'].split(' ')[0]} from the container's cgroup"


_CGROUP_HELPER = helper.HelperSpec(
    join="", command=(), capabilities=(), binds=("/sys/fs/cgroup:/cgroup:rw",), sees_control_groups=True
)
RESOURCE_KINDS: tuple[FaultKind[DockerLab, Any], ...] = (
    CpuQuota(),
    CpuStress(),
    MemoryLimit(),
    DiskThrottle(),
    DiskFill(),
)
