"""The `Platform` implementation for Kubernetes. Pod faults use Chaos Mesh, and control plane faults use the PD API."""

from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any

from console.faults.cluster_choice import build_choice_error, list_clusters
from console.faults.cross_platform.builtin_load import NEEDS_BUILTIN_LOAD
from console.faults.kind import NOT_IN_SCRATCH, FaultKind, InjectionSpec
from console.faults.lab import Lab
from console.faults.network_watch import NetworkWatch
from console.faults.pd.control import CONTROL_PLANE_KINDS, Eviction, StoreUndo
from console.faults.pd.placement import PLACEMENT_KINDS, LabelUndo, MissingLabel
from console.faults.platform import DoctorCheck, LabSelector, Orphan, Platform, Sweep
from console.model.component import VOTING_ROLES, Role
from console.model.exit_codes import ExitCode
from console.model.fault_types import FAULTS
from console.model.platform import KUBE_SCHEME, OpenError, PlatformError
from console.model.vocabulary import FaultType
from console.monitor.observe.instance_facts import InstanceFacts
from console.settings import Settings
from console.util.input.shapes import read_mapping
from console.util.installation import preload_modules

from .api.client import KubeApi
from .api.config import load_access
from .api.login import log_in_ahead
from .checks import check_all
from .faults import chaos_objects
from .faults.chaos_kinds import CHAOS_KINDS, OPERATOR_2_LABEL
from .faults.clock_skew import PodClockSkew
from .faults.packet_loss import PodLoss
from .faults.pod_end import PodEnd
from .lab import KubeLab
from .namespace import KubePods, parse_kube_address
from .retransmissions import watch_retransmissions


class PodEviction(Eviction):
    """A leader eviction that is refused under TiDB Operator v2, which would remove the scheduler."""

    async def plan(self, lab: Lab, target: InstanceFacts, spec: InjectionSpec) -> StoreUndo:
        if target.labels.get(OPERATOR_2_LABEL):
            raise PlatformError("TiDB Operator v2 removes evictions that it did not create")
        return await super().plan(lab, target, spec)


class PodMissingLabel(MissingLabel):
    """A label removal that is refused if TiDB Operator v2 would restore the label."""

    async def plan(self, lab: Lab, target: InstanceFacts, spec: InjectionSpec) -> LabelUndo:
        undo = await super().plan(lab, target, spec)
        if target.labels.get(OPERATOR_2_LABEL) and undo["label"] in await lab.pd_queries.read_location_labels():
            raise PlatformError(f"TiDB Operator v2 restores the label {undo['label']} from the node")
        return undo


_OWN_CONTAINER = "it requires a helper container, and the console does not request permission to create pods"
_LIMITS = "Chaos Mesh cannot change container limits"

_NO_SCRATCH = f"{NOT_IN_SCRATCH.reason}, which is unavailable on Kubernetes"
MISSING_KINDS: Mapping[str, str] = {
    FaultType.PAUSE: "Chaos Mesh cannot pause a process; try partition",
    FaultType.CRASH_LOOP: "the kubelet controls restart timing; try kill",
    FaultType.FLAPPING: "Chaos Mesh partitions a pod only once per object; try partition",
    FaultType.CPU: f"{_LIMITS}; try cpu-stress",
    FaultType.MEMORY: _LIMITS,
    FaultType.OVERLOAD: NEEDS_BUILTIN_LOAD,
    FaultType.HOT_KEYS: NEEDS_BUILTIN_LOAD,
    FaultType.CLIENT_PAUSED: NEEDS_BUILTIN_LOAD,
    FaultType.DUPLICATE_STORE: _OWN_CONTAINER,
    FaultType.CORRUPT_RECORD: _OWN_CONTAINER,
    **{kind: _NO_SCRATCH for kind, fault in FAULTS.items() if fault.needs_scratch},
    FaultType.SCALE_OUT: "Chaos Mesh cannot add pods, and TiDB Operator manages the store count",
    FaultType.QUORUM_LOSS: "TiDB Operator replaces unhealthy PD members and their data",
    FaultType.ROLLING_RESTART: "not supported for pods; use restart on one pod at a time",
}


SIMULATED_API = "-simulated"  # appears in the version that `chaos-console sim --kube` reports
KINDS: tuple[FaultKind[Any, Any], ...] = (
    PodEnd(),
    *CHAOS_KINDS,
    PodLoss(),
    PodClockSkew(),
    *CONTROL_PLANE_KINDS,
    *PLACEMENT_KINDS,
    PodEviction(),
    PodMissingLabel(),
)


class KubePlatform(Platform[KubeLab]):
    """The platform for TiKV clusters on Kubernetes, deployed by TiDB Operator or manually."""

    def __init__(self) -> None:
        super().__init__(KINDS, MISSING_KINDS)

    def owns(self, address: str) -> bool:
        return address.startswith(KUBE_SCHEME)

    def preload_reverts(self, address: str) -> None:
        super().preload_reverts(address)
        preload_modules("aiohttp.web", f"{__package__}.api.websocket")

    def open_lab(self, lab_id: str, address: str, project: str, settings: Settings) -> KubeLab:
        return KubeLab.create(KubePods.find(address), settings)

    async def find_lab(self, selector: LabSelector) -> KubeLab:
        try:
            pods = KubePods.find(selector.address)
        except PlatformError as error:
            raise OpenError(str(error), ExitCode.USAGE) from error
        try:
            lab = KubeLab.create(pods, selector.settings)
            await _require_one_cluster(lab)
            await pods.bridge.settle_routes()
            lab.is_simulated = SIMULATED_API in str(
                read_mapping(await pods.api.request("GET", "/version")).get("gitVersion")
            )
        except Exception as error:
            await pods.close()
            if isinstance(error, PlatformError):
                raise OpenError(f"Kubernetes: {error}") from error
            raise
        return lab

    def open_simulated(self, lab_id: str, address: str, project: str) -> KubeLab:
        return KubeLab(lab_id, KubePods(KubeApi(load_access(files=[Path(address)])), project))

    async def log_in(self, address: str) -> None:
        try:
            await log_in_ahead(parse_kube_address(address)[0])
        except PlatformError as error:
            raise PlatformError(f"Kubernetes: {error}") from error

    async def check_setup(self, address: str, settings: Settings) -> list[DoctorCheck]:
        try:
            lab = KubeLab.create(KubePods.find(address), settings)
            try:
                return await check_all(lab)
            finally:
                await lab.disconnect()
        except PlatformError as error:
            return [DoctorCheck("kubernetes", ok=False, message=str(error))]

    async def measure_network(self, lab: KubeLab, watch: NetworkWatch) -> None:
        await watch_retransmissions(lab.pods, watch)

    async def sweep_helpers(self, lab: KubeLab, live_ids: Collection[str]) -> Sweep:
        swept: Sweep = []
        for chaos, orphan in await _list_orphans(lab, live_ids):
            spec = read_mapping(chaos.get("spec"))
            one_shot = spec.get("action") == "container-kill"
            try:
                await chaos_objects.recover(lab.pods, str(chaos["kind"]), orphan.name, one_shot=one_shot)
            except PlatformError as error:
                swept.append((orphan, str(error)))
            else:
                swept.append((orphan, ""))
        return swept

    async def find_orphans(self, lab: KubeLab, live_ids: Collection[str], containers: Collection[str]) -> Sweep:
        return [(orphan, "") for _, orphan in await _list_orphans(lab, live_ids)]

    async def has_traces(self, lab: KubeLab, injection_id: str, kind: str, target: InstanceFacts) -> bool:
        for chaos in await chaos_objects.list_objects(lab.pods):
            if _read_injection_id(chaos) == injection_id and not chaos_objects.is_recovered(chaos):
                return True
        return not target.running


async def _require_one_cluster(lab: KubeLab) -> None:
    """Raise OpenError unless the lab's pods form exactly one cluster."""
    pods = lab.pods
    instances = await lab.discover_instances()
    if not any(c.role in VOTING_ROLES for c in instances):
        cluster_text = f" of the cluster {pods.cluster!r}" if pods.cluster else ""
        raise OpenError(
            f"the namespace {pods.namespace!r} has no PD or TiKV pods{cluster_text} (context {pods.api.access.context})"
        )
    # `project` is the cluster label of a pod, so PD pods with different values may belong to different clusters.
    if len({p.project for p in instances if p.role is Role.PD}) > 1 and (
        clusters := await list_clusters(lab, instances)
    ):
        raise build_choice_error(
            f"the namespace {pods.namespace}", "--cluster", [c.members[0].project for c in clusters]
        )


def _read_injection_id(chaos: Mapping[str, Any]) -> str:
    labels = read_mapping(read_mapping(chaos.get("metadata")).get("labels"))
    return str(labels.get(chaos_objects.INJECTION_LABEL, ""))


async def _list_orphans(lab: KubeLab, live_ids: Collection[str]) -> list[tuple[Mapping[str, Any], Orphan]]:
    orphans = []
    for chaos in await chaos_objects.list_objects(lab.pods):
        metadata = read_mapping(chaos.get("metadata"))
        injection = _read_injection_id(chaos)
        if injection not in live_ids and not chaos_objects.is_of_another(
            lab, read_mapping(metadata.get("annotations"))
        ):
            orphans.append((chaos, Orphan("object", "", str(metadata.get("name")), injection)))
    return orphans
