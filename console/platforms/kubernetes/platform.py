"""Kubernetes as a platform: Chaos Mesh for faults of pods, PD itself for the rest."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any, ClassVar

from console.boundary.shapes import read_mapping
from console.faults.fault_catalogue import FAULTS
from console.faults.kind import FaultKind
from console.faults.orphan import Orphan, Sweep
from console.faults.pd.control import CONTROL_PLANE_KINDS
from console.faults.pd.placement import PLACEMENT_KINDS
from console.faults.platform import Platform
from console.model.platform import PlatformError
from console.settings import Settings

from .faults import chaos_objects, object_owner
from .faults.kube_kinds import CHAOS_KINDS
from .faults.missing_kinds import MISSING_KINDS
from .faults.operator_kinds import PodEviction, PodMissingLabel
from .faults.pod_end import PodEnd
from .lab import KUBE_PLATFORM, KubeLab
from .namespace import KUBE_SCHEME, KubePods

_ALL_KINDS: tuple[FaultKind[Any], ...] = (  # of two kinds with one word the later counts
    PodEnd(), *CHAOS_KINDS, *CONTROL_PLANE_KINDS, *PLACEMENT_KINDS, PodEviction(), PodMissingLabel(),
)  # fmt: skip


class KubePlatform(Platform[KubeLab]):
    """A TiKV cluster in a namespace, made by TiDB Operator or by hand."""

    name: ClassVar[str] = KUBE_PLATFORM
    kinds: Mapping[str, FaultKind[Any]] = {
        kind.spec.kind: kind for kind in sorted(_ALL_KINDS, key=lambda k: list(FAULTS).index(k.spec.kind))
    }

    missing: ClassVar[Mapping[str, str]] = MISSING_KINDS

    def owns(self, address: str) -> bool:
        return address.startswith(KUBE_SCHEME)

    def open_lab(self, lab_id: str, address: str, project: str, settings: Settings) -> KubeLab:
        del lab_id, project  # both follow from the address
        return KubeLab.create(KubePods.find(address), settings)

    async def sweep(self, lab: KubeLab, live: Collection[str], containers: Collection[str]) -> Sweep:
        del containers  # an object is the only trace of a fault
        return await self.sweep_helpers(lab, live)

    async def sweep_helpers(self, lab: KubeLab, live: Collection[str]) -> Sweep:
        swept: Sweep = []
        for chaos, orphan in await _list_orphans(lab, live):
            spec = read_mapping(chaos.get("spec"))
            one_shot = spec.get("action") == "container-kill"
            try:
                await chaos_objects.recover(lab.pods, str(chaos["kind"]), orphan.name, one_shot=one_shot)
            except PlatformError as error:
                swept.append((orphan, str(error)))
            else:
                swept.append((orphan, ""))
        return swept

    async def find_orphans(self, lab: KubeLab, live: Collection[str], containers: Collection[str]) -> Sweep:
        del containers
        return [(orphan, "") for _, orphan in await _list_orphans(lab, live)]

    async def find_drift(self, lab: KubeLab) -> list[str]:
        return [f"{c.service} is {c.state_text}" for c in await lab.list_containers() if not c.running]


async def _list_orphans(lab: KubeLab, live: Collection[str]) -> list[tuple[Mapping[str, Any], Orphan]]:
    found = []
    for chaos in await chaos_objects.list_objects(lab.pods):
        metadata = read_mapping(chaos.get("metadata"))
        injection = str(read_mapping(metadata.get("labels")).get(chaos_objects.INJECTION_LABEL, ""))
        if injection not in live and not object_owner.is_of_another(lab, read_mapping(metadata.get("annotations"))):
            found.append((chaos, Orphan("object", "", str(metadata.get("name")), injection)))
    return found
