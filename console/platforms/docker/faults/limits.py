"""Faults that lower a running container's CPU or memory limit. Reverts restore the exact limits."""

import math
from typing import ClassVar

from console.faults.kind import (
    Check,
    FaultKind,
    InjectionSpec,
    InstanceUndo,
    NoEffectError,
    Undo,
    build_undo,
    check_running,
    find_lost_effect,
    require_instance,
)
from console.faults.safety.prior_state import require_lower_limit, require_restartable
from console.model.fault import Availability
from console.model.fault_types import FAULTS
from console.model.vocabulary import FaultType
from console.monitor.observe.instance_facts import InstanceFacts
from console.platforms.docker.engine import EngineError

from ..lab import DockerLab
from ..source import reduce_stats
from .interface_state import require_plain_namespace

NANO_CPUS_PER_CORE = 1_000_000_000
MEMORY_MARGINS_MIB = (-32, -16, -8, -4, 0, 4, 16, 64)  # relative to the usage, which includes some page cache
CPU_PERIOD_US = 100_000  # the kernel default; the console never changes the period
BYTES_PER_MIB = 1 << 20


class LimitUndo(InstanceUndo):
    before: dict[str, int]  # the original limits, by Engine API name


class CpuUndo(LimitUndo):
    wanted: dict[str, int]


class MemoryUndo(LimitUndo):
    wanted: int  # bytes


class _LimitFault[UndoT: Undo](FaultKind[DockerLab, UndoT]):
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
    spec = FAULTS[FaultType.CPU].with_mechanism("docker update: CPU quota of the container")

    async def plan(self, lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> CpuUndo:
        core_fraction = spec.params["percent"] / 100
        require_lower_limit(target, spec.params["percent"], _read_cpu_percent(target), "% of a core")
        if target.limits.get("NanoCpus"):  # NanoCpus and CpuQuota are mutually exclusive
            wanted_limits = {"NanoCpus": int(core_fraction * NANO_CPUS_PER_CORE)}
            before = {"NanoCpus": target.limits["NanoCpus"]}
        else:
            period = target.limits.get("CpuPeriod") or CPU_PERIOD_US
            wanted_limits = {"CpuQuota": int(core_fraction * period)}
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
        facts = await require_instance(lab, undo)
        # Skip a no-op update, which would write -1 where the engine had no value.
        if _find_changed_limit(facts, undo):
            await lab.engine.update(undo["container"], undo["before"])

    async def verify(self, lab: DockerLab, undo: CpuUndo) -> list[Check]:
        facts = await require_instance(lab, undo)
        if difference := _find_changed_limit(facts, undo):
            return [Check(ok=False, message=f"{facts.service}: {difference}", final=False)]
        message = f"{facts.service}'s CPU limit is restored: {_format_cpu_limit(undo['before'], facts)}"
        checks = [Check(ok=True, message=message)]
        if facts.running:
            checks += await check_running(lab, undo)
        return checks

    def describe_revert(self, undo: CpuUndo) -> str:
        quota = undo["before"].get("CpuQuota")
        if quota is not None and quota <= 0:
            return "docker update back to no CPU quota"
        return f"docker update back to {undo['before']}"


def _read_cpu_percent(target: InstanceFacts) -> float:
    """Return the container's CPU limit as a percentage of one core, or `math.inf` if it has none."""
    if nano_cpus := target.limits.get("NanoCpus"):
        return 100 * nano_cpus / NANO_CPUS_PER_CORE
    quota = target.limits.get("CpuQuota", 0)
    return 100 * quota / (target.limits.get("CpuPeriod") or CPU_PERIOD_US) if quota > 0 else math.inf


def _find_changed_limit(target: InstanceFacts, undo: LimitUndo) -> str:
    """Describe the first limit that differs from its original value, or return an empty string.

    CPU quotas of 0 and -1 both mean unlimited.
    """
    for name, original in undo["before"].items():
        current = target.limits.get(name) or 0
        are_both_unlimited = name == "CpuQuota" and current <= 0 and original <= 0
        if current != original and not are_both_unlimited:
            return f"{name} is {current}, not {original}"
    return ""


def _format_cpu_limit(limits: dict[str, int], target: InstanceFacts) -> str:
    if "NanoCpus" in limits:
        return f"{limits['NanoCpus'] / NANO_CPUS_PER_CORE:g} of a core"
    quota = limits["CpuQuota"]
    if quota <= 0:
        return "all cores"
    period = target.limits.get("CpuPeriod") or CPU_PERIOD_US
    return f"{quota / period:g} of a core"


class MemoryLimit(_LimitFault[MemoryUndo]):
    """Lowers the container's memory limit. If the process is OOM-killed, the revert restarts it."""

    spec = FAULTS[FaultType.MEMORY].with_mechanism("docker update: memory limit of the container")

    async def plan(self, lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> MemoryUndo:
        before = target.limits.get("Memory", 0)
        if before <= 0:
            raise EngineError(f"{target.service} has no memory limit, and Docker cannot remove one once it is set")
        wanted_bytes = int(spec.params["megabytes"]) * BYTES_PER_MIB
        require_lower_limit(target, wanted_bytes / BYTES_PER_MIB, before / BYTES_PER_MIB, " MB")
        require_restartable(target)  # the limit may kill the process
        await require_plain_namespace(lab, target, spec.id)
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
            facts = await require_instance(lab, undo)  # The old limit may have killed the process in the meantime.
        if not facts.running:
            await lab.engine.start(facts.id)

    async def verify(self, lab: DockerLab, undo: MemoryUndo) -> list[Check]:
        facts = await require_instance(lab, undo)
        if difference := _find_changed_limit(facts, undo):
            return [Check(ok=False, message=f"{facts.service}: {difference}", final=False)]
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
