"""Disk faults that use strace, from a helper in the target's PID namespace, to block or fail sync calls."""

from abc import abstractmethod
from typing import ClassVar

from console.faults.cross_platform.self_end import (
    SelfEndPlan,
    SelfEndUndo,
    describe_ended,
    describe_self_end,
    has_ended_itself,
    plan_end_at_next_sync,
    plan_end_over_hung_disk,
)
from console.faults.kind import Check, FaultKind, InjectionSpec, NoEffectError, build_undo, check_running, find_restart
from console.faults.safety.prior_state import require_restartable
from console.model.fault import Availability
from console.model.fault_types import FAULTS
from console.model.platform import PlatformError
from console.model.vocabulary import FaultType
from console.monitor.observe.instance_facts import HELPER_LABEL, InstanceFacts

from ..lab import DockerLab
from . import helper
from .interface_state import require_plain_namespace


class ContainerSyncUndo(helper.HelperUndo, SelfEndUndo):
    """The revert plan of a sync fault in a container."""


class SyncFault(FaultKind[DockerLab, ContainerSyncUndo]):
    """Intercepts every `fsync` and `fdatasync` in a container. The kernel detaches strace when the helper exits."""

    ends_by_itself: ClassVar[bool] = True
    ability: ClassVar[str]  # the feature that `chx probe` must report

    @abstractmethod
    def build_arguments(self, undo: ContainerSyncUndo) -> tuple[str, ...]:
        """Return the `chx hold` arguments for this fault."""

    @abstractmethod
    async def plan_self_end(self, lab: DockerLab, target: InstanceFacts) -> SelfEndPlan:
        """Return the part of the revert plan that describes the target's expected exit.

        It is empty if none is expected.
        """

    async def check_availability(self, lab: DockerLab) -> Availability:
        features = await helper.read_kernel_features(lab, helper.any_of(self.ability))
        if features is None:
            return helper.IMAGE_MISSING
        if self.ability not in features.supported:
            reason = f"the helper image {helper.HELPER_IMAGE} has no {self.ability}"
            return Availability(ok=False, reason=reason, remedy=helper.BUILD_IMAGE_HINT)
        return Availability(ok=True)

    async def plan(self, lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> ContainerSyncUndo:
        seconds = int(spec.duration_s + helper.EXTRA_LIFETIME_S)
        await helper.require_private_pid_namespace(lab, target)
        self_end = await self.plan_self_end(lab, target)
        if self_end:
            require_restartable(target)
            await require_plain_namespace(lab, target, spec.id)
        return {**build_undo(target), "id": spec.id, "seconds": seconds, **self_end}

    async def apply(self, lab: DockerLab, undo: ContainerSyncUndo) -> None:
        spec = helper.HelperSpec(capabilities=("SYS_PTRACE",), sees_processes_of=undo["container"])
        await helper.start_helper(lab, undo, self.build_arguments(undo), spec)

    async def check_effect(self, lab: DockerLab, undo: ContainerSyncUndo) -> str:
        """Check that the helper is still running. `apply` has already waited for strace to attach."""
        inspection = await lab.engine.inspect(helper.build_helper_name(undo["id"]))
        if not (inspection.get("State") or {}).get("Running"):
            raise NoEffectError("the helper exited")
        return f"strace is attached to {undo['service']}"

    async def find_end(self, lab: DockerLab, undo: ContainerSyncUndo) -> str:
        return await find_restart(lab, undo)

    async def revert(self, lab: DockerLab, undo: ContainerSyncUndo) -> None:
        await lab.engine.remove(helper.build_helper_name(undo["id"]))
        if await has_ended_itself(lab, undo):
            await lab.find_control(undo["container"]).start(undo["container"])

    async def verify(self, lab: DockerLab, undo: ContainerSyncUndo) -> list[Check]:
        if await lab.engine.list_containers({HELPER_LABEL: undo["id"]}):
            return [Check(ok=False, message="its helper still exists", final=False)]
        return [Check(ok=True, message="strace and its helper exited"), *await check_running(lab, undo)]

    def describe_revert(self, undo: ContainerSyncUndo) -> str:
        return f"docker rm -f {helper.build_helper_name(undo['id'])}; {describe_self_end(undo)}"


class DiskHang(SyncFault):
    """Blocks every sync call."""

    slows_store: ClassVar[bool] = True
    ability: ClassVar[str] = "strace"
    spec = FAULTS[FaultType.DISK_HANG].with_mechanism("strace in a helper blocks every fsync and fdatasync")

    def build_arguments(self, undo: ContainerSyncUndo) -> tuple[str, ...]:
        return ("hang", str(undo["seconds"]))

    async def plan_self_end(self, lab: DockerLab, target: InstanceFacts) -> SelfEndPlan:
        return await plan_end_over_hung_disk(lab, target)


class DiskError(SyncFault):
    """Fails every sync call with EIO. The target may exit immediately, which also stops the helper."""

    ability: ClassVar[str] = "eio"
    spec = FAULTS[FaultType.DISK_ERROR].with_mechanism("strace in a helper fails each fsync and fdatasync with EIO")

    def build_arguments(self, undo: ContainerSyncUndo) -> tuple[str, ...]:
        return ("eio",)

    async def plan_self_end(self, lab: DockerLab, target: InstanceFacts) -> SelfEndPlan:
        return plan_end_at_next_sync(lab)

    async def apply(self, lab: DockerLab, undo: ContainerSyncUndo) -> None:
        try:
            await super().apply(lab, undo)
        except PlatformError:
            if not await describe_ended(lab, undo):
                raise

    async def check_effect(self, lab: DockerLab, undo: ContainerSyncUndo) -> str:
        return await describe_ended(lab, undo) or await super().check_effect(lab, undo)


SYNC_KINDS = (DiskHang(), DiskError())
