"""The faults that Chaos Mesh causes, each by one object for one pod, so that each can be taken back alone."""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from typing import Any, ClassVar, NotRequired

from console.boundary.shapes import read_list, read_mapping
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
from console.model.component import Role
from console.model.fault import Availability
from console.model.fault_catalogue import FAULTS
from console.model.fault_catalogue.resource import DISK_RATE_TIMES_DELAY
from console.model.platform import PlatformError
from console.model.vocabulary import FaultWord
from console.observe.instance_facts import InstanceFacts
from console.platforms.kubernetes.pods import get_container_name
from console.util.structs import replace

from ..lab import KubeLab
from . import chaos_objects
from .pod_end import check_ended, wait_until_ended

EXTRA_LIFETIME_S = 10  # Chaos Mesh ends a fault by itself this long after the end of its injection
AVAILABILITY_CACHE_S = 5.0  # several kinds are objects of one resource, and are asked for at once
MAX_PD_S = 240  # TiDB Operator v1 replaces a PD member, with its data, that was ill for five minutes
OPERATOR_2_LABEL = "pingcap.com/managed-by"
PROCESSOR_LABEL = "kubernetes.io/arch"
# A bandwidth cap has the same burst and queue as on Docker.
BURST_S = 0.016
QUEUE_S = 0.4
MIN_BURST_BYTES = 10_000  # a burst holds a large packet
_DATA_WARNING = "Chaos Mesh warns that its disk faults can corrupt data."


class ChaosUndo(MarkedUndo):
    """The plan of a fault of Chaos Mesh."""

    object: dict[str, Any]  # as the API server gets it
    offset: NotRequired[int]  # seconds of a clock skew
    lead: NotRequired[float]  # seconds that the pod's clock was ahead before a skew


class ChaosFault(FaultKind[KubeLab, ChaosUndo]):
    """The base of these kinds. Subclasses return the part of the object's `spec` that makes the fault."""

    outlives_instance: ClassVar[bool] = True  # the object stays when its pod is replaced
    ends_by_itself: ClassVar[bool] = True
    object_kind: ClassVar[str] = "NetworkChaos"
    ends_with_process: ClassVar[bool] = False  # the pod's next container does not have the fault, nor gets it anew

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
        max_s = MAX_PD_S if any(self._is_limited(t) for t in targets) else math.inf
        return min(self.spec.default_duration_s, max_s)

    def _is_limited(self, target: InstanceFacts) -> bool:
        """Return whether the operator would replace the target if the fault lasted too long."""
        return target.role is Role.PD and self.spec.removes_target and not self.spec.momentary

    def build_spec(self, lab: KubeLab, target: InstanceFacts, spec: InjectionSpec) -> dict[str, Any]:
        """Return the action with its parameters. Raises PlatformError if it is not possible here."""
        raise NotImplementedError

    async def plan(self, lab: KubeLab, target: InstanceFacts, spec: InjectionSpec) -> ChaosUndo:
        """The server and Chaos Mesh evaluate the very object before anything is injected."""
        if self._is_limited(target) and spec.duration_s > MAX_PD_S:
            raise PlatformError(
                f"{spec.duration_s:g}s is too long for a PD member: TiDB Operator replaces a member that is unhealthy "
                f"for five minutes, so the maximum is {MAX_PD_S}s"
            )
        duration_field = {} if self.spec.momentary else {"duration": f"{int(spec.duration_s) + EXTRA_LIFETIME_S}s"}
        body = {
            "mode": "all",
            "selector": select_pods(lab, [target]),
            **self.build_spec(lab, target, spec),
            **duration_field,
        }
        owner = chaos_objects.build_annotations(lab, spec.duration_s + EXTRA_LIFETIME_S)
        chaos = chaos_objects.build_object(self.object_kind, spec.id, body, owner)
        await chaos_objects.create(lab.pods, chaos, dry=True)
        return {**build_undo(target), "id": spec.id, "object": chaos}

    async def apply(self, lab: KubeLab, undo: ChaosUndo) -> None:
        await chaos_objects.create(lab.pods, undo["object"])
        await chaos_objects.wait_until_injected(lab.pods, self.object_kind, chaos_objects.get_name(undo["id"]))

    async def check_effect(self, lab: KubeLab, undo: ChaosUndo) -> str:
        pod = await lab.pods.find_pod(undo["name"])
        if pod is None or pod.id != undo["container"]:
            raise NoEffectError(f"the pod {undo['name']} was replaced, which ended the fault")
        return f"Chaos Mesh has injected it in {undo['name']}"

    async def find_end(self, lab: KubeLab, undo: ChaosUndo) -> str:
        name = chaos_objects.get_name(undo["id"])
        pod = await lab.pods.find_pod(undo["name"])
        chaos = await chaos_objects.read(lab.pods, self.object_kind, name)
        if pod is None or pod.id != undo["container"]:
            return f"the pod {undo['name']} was {'removed' if pod is None else 'replaced'}"
        if chaos is None or chaos_objects.is_stopped(chaos):
            return f"the object {name} was {'deleted' if chaos is None else 'paused'}"
        is_new = self.ends_with_process and pod.running and pod.started_at != undo["started_at"]
        return f"the container of {undo['name']} was restarted" if is_new else ""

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
        gone_check = Check(ok=True, message=f"Chaos Mesh has recovered {undo['name']}, and its object was deleted")
        on_present_pod = undo.copy()
        on_present_pod["container"] = pod.id
        checks = [gone_check, *await check_running(lab, on_present_pod)]
        if pod.id != undo["container"] and all(c.ok for c in checks):
            raise TargetGoneError(
                f"the pod {undo['name']} was replaced, which ended the fault early; the new pod is healthy"
            )
        return checks

    def describe_revert(self, undo: ChaosUndo) -> str:
        resource = chaos_objects.RESOURCE_BY_KIND[self.object_kind]
        return f"pausing its {resource} object until it has recovered, then deleting it"


def select_pods(lab: KubeLab, pods: Iterable[InstanceFacts]) -> dict[str, Any]:
    """Return the selector that names exactly these pods. Raises PlatformError for none: it would mean all."""
    names = sorted(p.name for p in pods)
    if not names:
        raise PlatformError("no pod to partition the target from")
    return {"pods": {lab.pods.namespace: names}}


class _PodFault(ChaosFault):
    ends_with_process: ClassVar[bool] = True
    object_kind: ClassVar[str] = "PodChaos"


class PodFailure(_PodFault):
    """A pod that is dead for a while: its container runs a program that does nothing."""

    spec = FAULTS[FaultWord.KILL].with_mechanism(
        "Chaos Mesh pod-failure: swaps in a pause image",
        signs="pod not ready, restart count rises; connections refused; PD reports it after 10-20s",
        about="The kubelet sends SIGTERM, then SIGKILL; the revert restores the original image.",
    )

    def build_spec(self, lab: KubeLab, target: InstanceFacts, spec: InjectionSpec) -> dict[str, Any]:
        if target.labels.get(OPERATOR_2_LABEL):
            raise PlatformError("TiDB Operator v2 restores the pod within seconds; use restart, stop or partition")
        return {"action": "pod-failure"}

    async def apply(self, lab: KubeLab, undo: ChaosUndo) -> None:
        """The kubelet only sends SIGTERM, after which a store serves for seconds and hands over its leaders."""
        await super().apply(lab, undo)
        try:
            await check_ended(lab, undo)
        except NoEffectError:
            await self._kill_process(lab, undo)

    async def _kill_process(self, lab: KubeLab, undo: ChaosUndo) -> None:
        """Send SIGKILL by a second object. That fails if the process has just ended, which is no error."""
        failure = undo["object"]
        name = _get_kill_name(undo)
        spec = {
            "mode": "all",
            "selector": failure["spec"]["selector"],
            "action": "container-kill",
            "containerNames": [get_container_name(lab.pods.get_pod(undo["container"]))],
        }
        await chaos_objects.create(
            lab.pods, {**failure, "metadata": {**failure["metadata"], "name": name}, "spec": spec}
        )
        await chaos_objects.wait_until_tried(lab.pods, self.object_kind, name)
        await chaos_objects.recover(lab.pods, self.object_kind, name, one_shot=True)

    async def revert(self, lab: KubeLab, undo: ChaosUndo) -> None:
        """A kill that is left from an interrupted injection goes first, or it could hit the next process."""
        try:
            await chaos_objects.recover(lab.pods, self.object_kind, _get_kill_name(undo), one_shot=True)
        finally:
            await super().revert(lab, undo)


def _get_kill_name(undo: ChaosUndo) -> str:
    return f"{chaos_objects.get_name(undo['id'])}-kill"


class ContainerKill(_PodFault):
    """A process that is killed; the kubelet starts it again in the same pod."""

    spec = FAULTS[FaultWord.RESTART].with_mechanism(
        "Chaos Mesh container-kill (SIGKILL)",
        about="The process is killed once and the kubelet restarts it; there is nothing to revert.",
    )

    def build_spec(self, lab: KubeLab, target: InstanceFacts, spec: InjectionSpec) -> dict[str, Any]:
        return {"action": "container-kill", "containerNames": [get_container_name(lab.pods.get_pod(target.id))]}

    async def apply(self, lab: KubeLab, undo: ChaosUndo) -> None:
        """No revert follows a fault that ends with its call, so the object is deleted here."""
        await super().apply(lab, undo)
        await self.revert(lab, undo)
        await wait_until_ended(lab, undo)

    async def check_effect(self, lab: KubeLab, undo: ChaosUndo) -> str:
        return await check_ended(lab, undo)


class PodCut(ChaosFault):
    """A cut between the target and everybody, or one group of pods."""

    def build_spec(self, lab: KubeLab, target: InstanceFacts, spec: InjectionSpec) -> dict[str, Any]:
        direction = ("from", "to")[int(spec.params["direction"])] if self.spec.kind == FaultWord.ONE_WAY else "both"
        cut = {"action": "partition", "direction": direction}
        inside, outside = spec.split_by_domain()
        if self.spec.kind != FaultWord.PARTITION:
            peers = list_cut_off(self.spec.kind, target, spec)
        elif len(inside) > 1:
            peers = outside  # Chaos Mesh cannot exempt pods, so only the cluster's other pods are blocked.
        else:
            return cut
        return {**cut, "target": {"mode": "all", "selector": select_pods(lab, peers)}}


class PodNetem(ChaosFault):
    """A fault of the kernel's network emulator on the node, for packets that leave the pod."""

    def build_spec(self, lab: KubeLab, target: InstanceFacts, spec: InjectionSpec) -> dict[str, Any]:
        """Chaos Mesh accepts an action without its block, and never ends it."""
        word = str(self.spec.kind)
        given_params = {name: f"{value:g}" for name, value in spec.params.items()}
        blocks: dict[str, Any]
        if word == FaultWord.LATENCY:
            blocks = {"delay": {"latency": f"{given_params['delay']}ms", "jitter": f"{given_params['jitter']}ms"}}
        elif word == FaultWord.REORDER:
            blocks = {
                "delay": {
                    "latency": f"{given_params['delay']}ms",
                    "reorder": {"reorder": given_params["percent"], "gap": 5},
                }
            }
        else:
            blocks = {word: {word: given_params["percent"]}}
        return {"action": "netem", "direction": "to", **blocks}


class PodBandwidth(ChaosFault):
    """A limit on the rate at which data leaves the pod."""

    spec = FAULTS[FaultWord.BANDWIDTH].with_mechanism(
        "Chaos Mesh bandwidth: egress token bucket", about="Limits the pod's egress bandwidth."
    )

    def build_spec(self, lab: KubeLab, target: InstanceFacts, spec: InjectionSpec) -> dict[str, Any]:
        # Chaos Mesh before 2.7 knows no unit of bits; `bps` is bytes. A queue of minutes would make the cap a cut.
        rate = int(spec.params["rate"] * 1000 / 8)
        burst = max(MIN_BURST_BYTES, int(rate * BURST_S))
        bucket = {"rate": f"{rate}bps", "limit": burst + int(rate * QUEUE_S), "buffer": burst}
        return {"action": "bandwidth", "direction": "to", "bandwidth": bucket}


class PodCpuStress(ChaosFault):
    """Busy loops in the control group of the container."""

    object_kind: ClassVar[str] = "StressChaos"
    ends_with_process: ClassVar[bool] = True
    slows_store: ClassVar[bool] = True
    spec = FAULTS[FaultWord.CPU_STRESS].with_mechanism(
        "Chaos Mesh stress: busy loops in the container", about="Another process uses the container's CPU time."
    )

    def build_spec(self, lab: KubeLab, target: InstanceFacts, spec: InjectionSpec) -> dict[str, Any]:
        stressors = {"cpu": {"workers": int(spec.params["workers"]), "load": 100}}
        return {"containerNames": [get_container_name(lab.pods.get_pod(target.id))], "stressors": stressors}


class _DiskFault(ChaosFault):
    """The base of faults of the data volume: each call goes through a file system of Chaos Mesh."""

    object_kind: ClassVar[str] = "IOChaos"
    ends_with_process: ClassVar[bool] = True

    async def plan(self, lab: KubeLab, target: InstanceFacts, spec: InjectionSpec) -> ChaosUndo:
        processor = (await lab.pods.read_node_labels(target.host)).get(PROCESSOR_LABEL, "amd64")
        if processor != "amd64":
            raise PlatformError(f"Chaos Mesh disk faults require amd64, and {target.host} is {processor}")
        return await super().plan(lab, target, spec)

    def build_action(self, spec: InjectionSpec) -> dict[str, Any]:
        """Return what happens to a call."""
        raise NotImplementedError

    def build_spec(self, lab: KubeLab, target: InstanceFacts, spec: InjectionSpec) -> dict[str, Any]:
        pod = lab.pods.get_pod(target.id)
        name = get_container_name(pod)
        volume_fields = {"containerNames": [name], "volumePath": _find_data_path(pod, name), "percent": 100}
        return {**volume_fields, **self.build_action(spec)}


class PodDiskSlow(_DiskFault):
    """Every call to the data volume takes longer: the lower the write rate that was asked for, the longer."""

    slows_store: ClassVar[bool] = True
    spec = FAULTS[FaultWord.DISK_SLOW].with_mechanism(
        "Chaos Mesh I/O latency on the data volume",
        about="Delays data volume I/O; a lower rate means a longer delay. " + _DATA_WARNING,
    )

    def build_action(self, spec: InjectionSpec) -> dict[str, Any]:
        delay_ms = max(1, round(DISK_RATE_TIMES_DELAY / spec.params["kilobytes"]))
        return {"action": "latency", "delay": f"{delay_ms}ms"}


class PodDiskHang(_DiskFault):
    """Every sync on the data volume waits for as long as the fault lasts."""

    slows_store: ClassVar[bool] = True
    spec = FAULTS[FaultWord.DISK_HANG].with_mechanism(
        "Chaos Mesh I/O latency on each fsync of the data volume",
        about=(
            "Blocks writes to the data volume. If the store exits, the kubelet restarts it, which ends the "
            "fault. An early revert may not release a sync that is already blocked. "
        )
        + _DATA_WARNING,
    )

    def build_action(self, spec: InjectionSpec) -> dict[str, Any]:
        return {"action": "latency", "delay": f"{math.ceil(spec.duration_s)}s", "methods": ["fsync"]}


class PodDiskFull(_DiskFault):
    """Writes fail as on a full disk. TiKV and PD end when a write to their log fails, so this is a crash."""

    spec = replace(
        FAULTS[FaultWord.DISK_FULL].with_mechanism(
            "Chaos Mesh I/O fault: writes fail with ENOSPC",
            signs="the process crashes at its first write; the kubelet restarts it, and that ends the fault",
            about="A failed write crashes it; no fill file is used. " + _DATA_WARNING,
        ),
        removes_target=True,
    )

    def build_action(self, spec: InjectionSpec) -> dict[str, Any]:
        return {"action": "fault", "errno": 28, "methods": ["write", "create"]}


def _find_data_path(pod: Any, container: str) -> str:
    """Return where the data volume is mounted: Chaos Mesh takes no other folder, and never lets go of a wrong one."""
    containers = map(read_mapping, read_list(read_mapping(pod.get("spec")).get("containers")))
    mounts = next((read_list(c.get("volumeMounts")) for c in containers if c.get("name") == container), ())
    paths = [str(read_mapping(m).get("mountPath")) for m in mounts if not read_mapping(m).get("readOnly")]
    data_path = next((p for p in paths if "lib" in p or "data" in p), None)
    if data_path is None:
        raise PlatformError(f"no data volume is mounted in the container {container}")
    return data_path


class PodDnsFailure(ChaosFault):
    """Names cannot be resolved any more."""

    object_kind: ClassVar[str] = "DNSChaos"
    spec = FAULTS[FaultWord.DNS].with_mechanism("Chaos Mesh DNS: all lookups fail")

    def build_spec(self, lab: KubeLab, target: InstanceFacts, spec: InjectionSpec) -> dict[str, Any]:
        return {"action": "error", "containerNames": [get_container_name(lab.pods.get_pod(target.id))]}


CHAOS_KINDS: tuple[ChaosFault, ...] = (
    PodFailure(),
    PodFailure(
        FAULTS[FaultWord.LONG_ABSENCE].with_mechanism(
            "a low raft-log-gc-count-limit on the other stores, then Chaos Mesh pod-failure"
        )
    ),
    ContainerKill(),
    PodCut(
        FAULTS[FaultWord.PARTITION].with_mechanism(
            "Chaos Mesh partition, all traffic",
            signs="the pod is running and keeps its IP, but is unreachable; PD reports it after 10-20s",
            about="The pod's packets are dropped; the rules are removed on revert.",
        )
    ),
    PodCut(FAULTS[FaultWord.ISOLATE_PD].with_mechanism("Chaos Mesh partition, from the PD members")),
    PodCut(FAULTS[FaultWord.ISOLATE_PEERS].with_mechanism("Chaos Mesh partition, from its peers")),
    PodCut(FAULTS[FaultWord.ISOLATE_CLIENTS].with_mechanism("Chaos Mesh partition, from the load generators")),
    PodCut(FAULTS[FaultWord.ONE_WAY].with_mechanism("Chaos Mesh partition in one direction")),
    PodCut(FAULTS[FaultWord.CUT_BETWEEN].with_mechanism("Chaos Mesh partition, from the far side")),
    PodNetem(FAULTS[FaultWord.LOSS].with_mechanism("Chaos Mesh netem: egress loss")),
    PodNetem(
        FAULTS[FaultWord.LATENCY].with_mechanism(
            "Chaos Mesh netem: delay",
            signs=f"{FAULTS[FaultWord.LATENCY].signature}; under load also loss, because the queue holds 1,000 packets",
            about="Adds egress latency and jitter.",
        )
    ),
    PodNetem(FAULTS[FaultWord.REORDER].with_mechanism("Chaos Mesh netem: delay with reordering")),
    PodNetem(FAULTS[FaultWord.DUPLICATE].with_mechanism("Chaos Mesh netem: duplicate")),
    PodNetem(FAULTS[FaultWord.CORRUPT].with_mechanism("Chaos Mesh netem: corrupt")),
    PodBandwidth(),
    PodDnsFailure(),
    PodCpuStress(),
    PodDiskSlow(),
    PodDiskHang(),
    PodDiskFull(),
)
