"""Faults implemented with Chaos Mesh. Each injection uses one object per pod, so it can be reverted independently."""

import math
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any, ClassVar, NotRequired

from console.faults.kind import (
    Check,
    FaultKind,
    InjectionSpec,
    MarkedUndo,
    NoEffectError,
    TargetGoneError,
    build_undo,
    check_running,
    list_cut_off,
)
from console.model.component import SERVER_ROLES, Role
from console.model.fault import Availability
from console.model.fault_types import FAULTS
from console.model.fault_types.resource import DISK_RATE_TIMES_DELAY
from console.model.platform import PlatformError
from console.model.vocabulary import FaultType
from console.monitor.observe.instance_facts import InstanceFacts
from console.platforms.kubernetes.pods import get_container_name
from console.util.structs import replace

from ..lab import KubeLab
from . import chaos_objects
from .pod_end import check_ended, wait_until_ended
from .volumes import choose_volume

EXTRA_LIFETIME_S = 10  # Chaos Mesh ends a fault automatically this long after its injection expires
AVAILABILITY_CACHE_S = 5.0  # several fault types share a resource type and are checked concurrently
MAX_PD_S = 240  # TiDB Operator v1 replaces a PD member and its data if it is unhealthy for five minutes
OPERATOR_2_LABEL = "pingcap.com/managed-by"
PROCESSOR_LABEL = "kubernetes.io/arch"
# The bandwidth limit uses the same burst and queue sizes as on Docker.
BURST_S = 0.016
QUEUE_S = 0.4
MIN_BURST_BYTES = 10_000  # large enough for one big packet
_ONE_WAY_DIRECTIONS = ("from", "to")  # indexed by the `direction` parameter
_REORDER_GAP = 1  # With a larger gap, netem reorders fewer packets than requested.
_LINUX_ENOSPC = 28
_DATA_WARNING = "Chaos Mesh warns that its disk faults can corrupt data."


class ChaosUndo(MarkedUndo):
    object: dict[str, Any]  # the manifest sent to the API server
    inbound_object: NotRequired[dict[str, Any]]  # the second manifest of a loss in both directions
    mechanism: NotRequired[str]  # replaces that of the fault type, if it depends on the target or the parameters
    offset: NotRequired[int]  # the clock skew in seconds
    lead: NotRequired[float]  # how many seconds the pod's clock was ahead before the skew


def _get_pod_uid(undo: ChaosUndo) -> str:
    """Return the UID of the pod that the fault was applied to. Revert plans store any instance ID as `container`."""
    return undo["container"]


class ChaosFault(FaultKind[KubeLab, ChaosUndo]):
    """Base class for Chaos Mesh faults. Subclasses implement `build_manifest_spec`.

    `self.spec` is the fault type's catalog entry, and is unrelated to the `spec` field of a manifest.
    """

    outlives_instance: ClassVar[bool] = True  # the object stays when its pod is replaced
    ends_by_itself: ClassVar[bool] = True
    object_kind: ClassVar[str] = "NetworkChaos"
    ends_with_process: ClassVar[bool] = False  # the fault is not reapplied when the container restarts

    async def check_availability(self, lab: KubeLab) -> Availability:
        try:
            await lab.request_once(f"objects of {self.object_kind}", lambda: self._list_one(lab), AVAILABILITY_CACHE_S)
        except PlatformError as error:
            return Availability(ok=False, reason=chaos_objects.NOT_INSTALLED if error.missing else str(error))
        return Availability(ok=True)

    async def _list_one(self, lab: KubeLab) -> Any:
        path = chaos_objects.get_path(lab.pods, self.object_kind)
        return await lab.pods.api.request("GET", path, parameters={"limit": "1"})

    def choose_duration(self, targets: Sequence[InstanceFacts]) -> float:
        if any(self._has_duration_limit(target) for target in targets):
            return min(self.spec.default_duration_s, MAX_PD_S)
        return self.spec.default_duration_s

    def _has_duration_limit(self, target: InstanceFacts) -> bool:
        """Return whether TiDB Operator would replace the target if the fault lasted too long."""
        return target.role is Role.PD and self.spec.removes_target and not self.spec.momentary

    def build_manifest_spec(self, lab: KubeLab, target: InstanceFacts, injection: InjectionSpec) -> dict[str, Any]:
        """Return the fault-specific fields of the manifest's `spec`: the action and its parameters.

        Raises PlatformError if the fault cannot apply to this target.
        """
        raise NotImplementedError

    async def plan(self, lab: KubeLab, target: InstanceFacts, injection: InjectionSpec) -> ChaosUndo:
        return await self._plan_object(lab, target, injection, self.build_manifest_spec(lab, target, injection))

    def get_planned_variant(self, undo: Mapping[str, Any]) -> ChaosFault:
        return type(self)(self.spec.with_mechanism(undo["mechanism"])) if "mechanism" in undo else self

    async def _plan_object(
        self, lab: KubeLab, target: InstanceFacts, injection: InjectionSpec, fields: Mapping[str, Any]
    ) -> ChaosUndo:
        """Build the Chaos Mesh object, and validate it with a server-side dry run."""
        duration_s = injection.duration_s
        if self._has_duration_limit(target) and duration_s > MAX_PD_S:
            raise PlatformError(
                f"{duration_s:g}s is too long for a PD member: TiDB Operator replaces a member that is unhealthy "
                f"for five minutes, so the maximum is {MAX_PD_S}s"
            )
        manifest_spec = {"mode": "all", "selector": select_pods(lab, [target]), **fields}
        if not self.spec.momentary:
            manifest_spec["duration"] = f"{int(duration_s) + EXTRA_LIFETIME_S}s"
        annotations = chaos_objects.build_annotations(lab, duration_s + EXTRA_LIFETIME_S)
        chaos = chaos_objects.build_object(self.object_kind, injection.id, manifest_spec, annotations)
        await chaos_objects.create(lab.pods, chaos, dry=True)
        return {**build_undo(target), "id": injection.id, "object": chaos}

    async def apply(self, lab: KubeLab, undo: ChaosUndo) -> None:
        await chaos_objects.create(lab.pods, undo["object"])
        await chaos_objects.wait_until_injected(lab.pods, self.object_kind, chaos_objects.get_name(undo["id"]))

    async def check_effect(self, lab: KubeLab, undo: ChaosUndo) -> str:
        pod = await lab.pods.find_pod(undo["name"])
        if pod is None or pod.id != _get_pod_uid(undo):
            raise NoEffectError(f"the pod {undo['name']} was replaced, which ended the fault")
        return f"Chaos Mesh has injected it in {undo['name']}"

    async def find_end(self, lab: KubeLab, undo: ChaosUndo) -> str:
        name = chaos_objects.get_name(undo["id"])
        pod = await lab.pods.find_pod(undo["name"])
        chaos = await chaos_objects.read(lab.pods, self.object_kind, name)
        if pod is None:
            return f"the pod {undo['name']} was removed"
        if pod.id != _get_pod_uid(undo):
            return f"the pod {undo['name']} was replaced"
        if chaos is None:
            return f"the object {name} was deleted"
        if chaos_objects.is_stopped(chaos):
            return f"the object {name} was paused"
        if self.ends_with_process and pod.running and pod.started_at != undo["started_at"]:
            return f"the container of {undo['name']} was restarted"
        return ""

    async def revert(self, lab: KubeLab, undo: ChaosUndo) -> None:
        name = chaos_objects.get_name(undo["id"])
        await chaos_objects.recover(lab.pods, self.object_kind, name, one_shot=self.spec.momentary)

    async def verify(self, lab: KubeLab, undo: ChaosUndo) -> list[Check]:
        name = chaos_objects.get_name(undo["id"])
        if await chaos_objects.read(lab.pods, self.object_kind, name) is not None:
            return [Check(ok=False, message=f"the object {name} still exists", final=False)]
        pod = await lab.pods.find_pod(undo["name"])
        if pod is None:
            raise TargetGoneError(f"the pod {undo['name']} was removed")
        recovered_check = Check(ok=True, message=f"Chaos Mesh has recovered {undo['name']}, and its object was deleted")
        current_undo = undo.copy()  # the pod may have been replaced, so check the one that exists now
        current_undo["container"] = pod.id
        checks = [recovered_check, *await check_running(lab, current_undo)]
        if pod.id != _get_pod_uid(undo) and all(check.ok for check in checks):
            raise TargetGoneError(
                f"the pod {undo['name']} was replaced, which ended the fault early; the new pod is healthy"
            )
        return checks

    def describe_revert(self, undo: ChaosUndo) -> str:
        resource = chaos_objects.RESOURCE_BY_KIND[self.object_kind]
        return f"pausing its {resource} object until it has recovered, then deleting it"


def select_pods(lab: KubeLab, pods: Iterable[InstanceFacts]) -> dict[str, Any]:
    """Return a Chaos Mesh selector for exactly these pods.

    Raises PlatformError if there are none, because an empty selector would match all pods.
    """
    names = sorted(p.name for p in pods)
    if not names:
        raise PlatformError("no pod to partition the target from")
    return {"pods": {lab.pods.namespace: names}}


class _PodFault(ChaosFault):
    ends_with_process: ClassVar[bool] = True
    object_kind: ClassVar[str] = "PodChaos"

    async def plan(self, lab: KubeLab, target: InstanceFacts, injection: InjectionSpec) -> ChaosUndo:
        if target.restart_policy == "Never":
            raise PlatformError(f"{target.name} has restartPolicy Never, so it could not be restarted; use partition")
        return await super().plan(lab, target, injection)


class PodFailure(_PodFault):
    """Takes a pod down by replacing its container image with a pause image."""

    spec = FAULTS[FaultType.KILL].with_mechanism(
        "Chaos Mesh pod-failure: swaps in a pause image",
        signs="pod not ready, restart count rises; connections refused; PD reports it after 10-20s",
        about="The kubelet sends SIGTERM, then SIGKILL; the revert restores the original image.",
    )

    def build_manifest_spec(self, lab: KubeLab, target: InstanceFacts, injection: InjectionSpec) -> dict[str, Any]:
        if target.labels.get(OPERATOR_2_LABEL):
            raise PlatformError("TiDB Operator v2 restores the pod within seconds; use restart, stop or partition")
        return {"action": "pod-failure"}

    async def apply(self, lab: KubeLab, undo: ChaosUndo) -> None:
        """Apply the fault, then kill the process if it is still running.

        The kubelet only sends SIGTERM, after which a store keeps serving for seconds and transfers its leaders.
        """
        await super().apply(lab, undo)
        try:
            await check_ended(lab, undo)
        except NoEffectError:
            await self._kill_process(lab, undo)

    async def _kill_process(self, lab: KubeLab, undo: ChaosUndo) -> None:
        """Send SIGKILL using a second Chaos Mesh object. This may fail harmlessly if the process has just exited."""
        pod_failure = undo["object"]
        name = _get_kill_name(undo)
        kill_spec = {
            "mode": "all",
            "selector": pod_failure["spec"]["selector"],
            "action": "container-kill",
            "containerNames": [get_container_name(lab.pods.get_manifest(_get_pod_uid(undo)))],
        }
        metadata = {**pod_failure["metadata"], "name": name}
        await chaos_objects.create(lab.pods, {**pod_failure, "metadata": metadata, "spec": kill_spec})
        await chaos_objects.wait_until_tried(lab.pods, self.object_kind, name)
        await chaos_objects.recover(lab.pods, self.object_kind, name, one_shot=True)

    async def revert(self, lab: KubeLab, undo: ChaosUndo) -> None:
        """Revert the fault, first removing any leftover kill object so that it cannot hit the new process."""
        try:
            await chaos_objects.recover(lab.pods, self.object_kind, _get_kill_name(undo), one_shot=True)
        finally:
            await super().revert(lab, undo)


def _get_kill_name(undo: ChaosUndo) -> str:
    return f"{chaos_objects.get_name(undo['id'])}-kill"


class ContainerKill(_PodFault):
    """Kills the process. The kubelet restarts it in the same pod."""

    spec = FAULTS[FaultType.RESTART].with_mechanism(
        "Chaos Mesh container-kill (SIGKILL)",
        about="The process is killed once and the kubelet restarts it; there is nothing to revert.",
    )

    def build_manifest_spec(self, lab: KubeLab, target: InstanceFacts, injection: InjectionSpec) -> dict[str, Any]:
        return {"action": "container-kill", "containerNames": [get_container_name(lab.pods.get_manifest(target.id))]}

    async def apply(self, lab: KubeLab, undo: ChaosUndo) -> None:
        """Kill the process and delete the Chaos Mesh object immediately, since one-shot faults are not reverted."""
        await super().apply(lab, undo)
        await self.revert(lab, undo)
        await wait_until_ended(lab, undo)

    async def check_effect(self, lab: KubeLab, undo: ChaosUndo) -> str:
        return await check_ended(lab, undo)


class PodCut(ChaosFault):
    """Partitions the target from all traffic, or from one group of pods."""

    def build_manifest_spec(self, lab: KubeLab, target: InstanceFacts, injection: InjectionSpec) -> dict[str, Any]:
        direction = "both"
        if self.spec.kind == FaultType.ONE_WAY:
            direction = _ONE_WAY_DIRECTIONS[int(injection.params["direction"])]
        partition = {"action": "partition", "direction": direction}
        peers = self._list_blocked_peers(target, injection)
        if peers is None:
            return partition  # without a `target`, all traffic is blocked
        return {**partition, "target": {"mode": "all", "selector": select_pods(lab, peers)}}

    def list_peer_roles(self, spec: InjectionSpec) -> Collection[Role]:
        inside, _ = spec.split_by_domain()
        is_location_cut = self.spec.kind == FaultType.PARTITION and len(inside) > 1
        return SERVER_ROLES if is_location_cut else super().list_peer_roles(spec)

    def _list_blocked_peers(self, target: InstanceFacts, injection: InjectionSpec) -> list[InstanceFacts] | None:
        """Return the pods to partition the target from, or None for all traffic."""
        if self.spec.kind == FaultType.PARTITION:
            inside, outside = injection.split_by_domain()
            # The pods of a host or zone must still reach each other. Chaos Mesh cannot exempt pods, so only the
            # cluster's other pods are blocked.
            return outside if len(inside) > 1 else None
        return list_cut_off(self.spec.kind, target, injection)


class PodNetem(ChaosFault):
    """A netem fault that affects the pod's outbound packets."""

    def build_manifest_spec(self, lab: KubeLab, target: InstanceFacts, injection: InjectionSpec) -> dict[str, Any]:
        """Build the netem spec.

        It must include the action's settings. Chaos Mesh accepts an object without them, but can never recover it.
        """
        kind = str(self.spec.kind)
        params = {name: f"{value:g}" for name, value in injection.params.items()}
        settings: dict[str, Any]
        if kind == FaultType.LATENCY:
            settings = {"delay": {"latency": f"{params['delay']}ms", "jitter": f"{params['jitter']}ms"}}
        elif kind == FaultType.REORDER:
            reorder = {"reorder": params["percent"], "gap": _REORDER_GAP}
            settings = {"delay": {"latency": f"{params['delay']}ms", "reorder": reorder}}
        else:
            settings = {kind: {kind: params["percent"]}}  # for example, {"loss": {"loss": "20"}}
        return {"action": "netem", "direction": "to", **settings}


class PodBandwidth(ChaosFault):
    spec = FAULTS[FaultType.BANDWIDTH].with_mechanism(
        "Chaos Mesh bandwidth: egress token bucket", about="Limits the pod's egress bandwidth."
    )

    def build_manifest_spec(self, lab: KubeLab, target: InstanceFacts, injection: InjectionSpec) -> dict[str, Any]:
        # Use `bps` (bytes per second), because Chaos Mesh before 2.7 has no bit units. Keep the queue short, or the
        # limit would behave like a partition.
        rate = int(injection.params["rate"] * 1000 / 8)
        burst = max(MIN_BURST_BYTES, int(rate * BURST_S))
        bucket = {"rate": f"{rate}bps", "limit": burst + int(rate * QUEUE_S), "buffer": burst}
        return {"action": "bandwidth", "direction": "to", "bandwidth": bucket}


class PodCpuStress(ChaosFault):
    """Runs busy loops in the container's cgroup."""

    object_kind: ClassVar[str] = "StressChaos"
    ends_with_process: ClassVar[bool] = True
    slows_store: ClassVar[bool] = True
    spec = FAULTS[FaultType.CPU_STRESS].with_mechanism(
        "Chaos Mesh stress: busy loops in the container", about="Another process uses the container's CPU time."
    )

    def build_manifest_spec(self, lab: KubeLab, target: InstanceFacts, injection: InjectionSpec) -> dict[str, Any]:
        stressors = {"cpu": {"workers": int(injection.params["workers"]), "load": 100}}
        return {"containerNames": [get_container_name(lab.pods.get_manifest(target.id))], "stressors": stressors}


class _DiskFault(ChaosFault):
    """Base class for disk faults, which route all I/O of one volume through a Chaos Mesh file system."""

    object_kind: ClassVar[str] = "IOChaos"
    follows_raft_log: ClassVar[bool] = True
    ends_with_process: ClassVar[bool] = True

    async def plan(self, lab: KubeLab, target: InstanceFacts, injection: InjectionSpec) -> ChaosUndo:
        node_labels = await lab.pods.read_node_labels(target.host)
        architecture = node_labels.get(PROCESSOR_LABEL, "amd64")
        if architecture not in ("amd64", "arm64"):
            raise PlatformError(f"Chaos Mesh disk faults require amd64 or arm64, and {target.host} is {architecture}")
        volume = await choose_volume(lab, target)
        container = get_container_name(lab.pods.get_manifest(target.id))
        fields = {"containerNames": [container], "volumePath": volume.path, "percent": 100}
        undo = await self._plan_object(lab, target, injection, fields | self.build_action(injection))
        if volume.scope:
            undo["mechanism"] = self.spec.mechanism.replace("the data volume", volume.scope)
        return undo

    def build_action(self, injection: InjectionSpec) -> dict[str, Any]:
        """Return the IOChaos action and its parameters."""
        raise NotImplementedError


class PodDiskSlow(_DiskFault):
    """Delays every I/O call on the data volume. The delay is inversely proportional to the requested write rate."""

    slows_store: ClassVar[bool] = True
    spec = replace(FAULTS[FaultType.DISK_SLOW], may_corrupt_data=True).with_mechanism(
        "Chaos Mesh I/O latency on the data volume",
        about="Delays data volume I/O; a lower rate means a longer delay. " + _DATA_WARNING,
    )

    def build_action(self, injection: InjectionSpec) -> dict[str, Any]:
        delay_ms = max(1, round(DISK_RATE_TIMES_DELAY / injection.params["kilobytes"]))
        return {"action": "latency", "delay": f"{delay_ms}ms"}


class PodDiskHang(_DiskFault):
    """Blocks every sync on the data volume for the duration of the fault."""

    slows_store: ClassVar[bool] = True
    spec = replace(FAULTS[FaultType.DISK_HANG], may_corrupt_data=True).with_mechanism(
        "Chaos Mesh I/O latency on each fsync of the data volume",
        about=(
            "Blocks writes to the data volume. If the store exits, the kubelet restarts it, which ends the "
            "fault. An early revert may not release a sync that is already blocked. "
        )
        + _DATA_WARNING,
    )

    def build_action(self, injection: InjectionSpec) -> dict[str, Any]:
        return {"action": "latency", "delay": f"{math.ceil(injection.duration_s)}s", "methods": ["fsync"]}


class PodDiskFull(_DiskFault):
    """Fails writes with ENOSPC. TiKV and PD exit when a log write fails, so this crashes the target."""

    spec = replace(
        FAULTS[FaultType.DISK_FULL].with_mechanism(
            "Chaos Mesh I/O fault: ENOSPC for writes to the data volume",
            signs="the process crashes at its first write; the kubelet restarts it, and that ends the fault",
            about="A failed write crashes it; no fill file is used. " + _DATA_WARNING,
        ),
        may_corrupt_data=True,
        removes_target=True,
    )

    def build_action(self, injection: InjectionSpec) -> dict[str, Any]:
        return {"action": "fault", "errno": _LINUX_ENOSPC, "methods": ["write", "create"]}


class PodDnsFailure(ChaosFault):
    """Makes all DNS lookups fail."""

    object_kind: ClassVar[str] = "DNSChaos"
    spec = FAULTS[FaultType.DNS].with_mechanism("Chaos Mesh DNS: all lookups fail")

    def build_manifest_spec(self, lab: KubeLab, target: InstanceFacts, injection: InjectionSpec) -> dict[str, Any]:
        return {"action": "error", "containerNames": [get_container_name(lab.pods.get_manifest(target.id))]}


CHAOS_KINDS: tuple[ChaosFault, ...] = (
    PodFailure(),
    PodFailure(
        FAULTS[FaultType.LONG_ABSENCE].with_mechanism(
            "a low raft-log-gc-count-limit on the other stores, then Chaos Mesh pod-failure"
        )
    ),
    ContainerKill(),
    PodCut(
        FAULTS[FaultType.PARTITION].with_mechanism(
            "Chaos Mesh partition, all traffic",
            signs="the pod is running and keeps its IP, but is unreachable; PD reports it after 10-20s",
            about="The pod's packets are dropped; the rules are removed on revert.",
        )
    ),
    PodCut(FAULTS[FaultType.ISOLATE_PD].with_mechanism("Chaos Mesh partition, from the PD members")),
    PodCut(FAULTS[FaultType.ISOLATE_PEERS].with_mechanism("Chaos Mesh partition, from its peers")),
    PodCut(FAULTS[FaultType.ISOLATE_CLIENTS].with_mechanism("Chaos Mesh partition, from the load generators")),
    PodCut(FAULTS[FaultType.ONE_WAY].with_mechanism("Chaos Mesh partition in one direction")),
    PodCut(FAULTS[FaultType.CUT_BETWEEN].with_mechanism("Chaos Mesh partition, from the far side")),
    PodNetem(
        FAULTS[FaultType.LATENCY].with_mechanism(
            "Chaos Mesh netem: delay",
            signs=f"{FAULTS[FaultType.LATENCY].signature}; under load also loss, because the queue holds 1,000 packets",
            about="Adds egress latency and jitter.",
        )
    ),
    PodNetem(FAULTS[FaultType.REORDER].with_mechanism("Chaos Mesh netem: delay with reordering")),
    PodNetem(FAULTS[FaultType.DUPLICATE].with_mechanism("Chaos Mesh netem: duplicate")),
    PodNetem(FAULTS[FaultType.CORRUPT].with_mechanism("Chaos Mesh netem: corrupt")),
    PodBandwidth(),
    PodDnsFailure(),
    PodCpuStress(),
    PodDiskSlow(),
    PodDiskHang(),
    PodDiskFull(),
)
