"""The `loss` fault in either or both directions.

Netem acts only on outbound packets. For inbound loss, Chaos Mesh needs a list of senders, and drops their packets to
the target. Its direction `both` would also limit the outbound loss to that list, so each direction has its own object.
"""

from typing import Any

from console.faults.kind import Check, InjectionSpec
from console.faults.store_status import finish_all
from console.model.fault_types import FAULTS
from console.model.platform import PlatformError
from console.model.vocabulary import FaultType
from console.monitor.observe.instance_facts import ALLOW_LABEL, InstanceFacts

from ..lab import KubeLab
from . import chaos_objects
from .chaos_kinds import ChaosUndo, PodNetem, select_pods

# The values of the `direction` parameter, which also index `_SCOPES`.
_INBOUND = 0
_BOTH = 2
_INBOUND_SCOPE = "inbound loss only from the cluster's other pods"
_SCOPES = (_INBOUND_SCOPE, "outbound loss", f"outbound loss, and {_INBOUND_SCOPE}")


class PodLoss(PodNetem):
    """Drops a percentage of the packets that a pod sends, or that the cluster's other pods send to it."""

    spec = FAULTS[FaultType.LOSS].with_mechanism("Chaos Mesh netem: loss")

    def build_manifest_spec(self, lab: KubeLab, target: InstanceFacts, injection: InjectionSpec) -> dict[str, Any]:
        outbound = super().build_manifest_spec(lab, target, injection)
        is_inbound = _read_direction(injection) == _INBOUND
        return outbound | _build_inbound_fields(lab, target, injection) if is_inbound else outbound

    async def plan(self, lab: KubeLab, target: InstanceFacts, injection: InjectionSpec) -> ChaosUndo:
        undo = await super().plan(lab, target, injection)
        direction = _read_direction(injection)
        undo["mechanism"] = f"Chaos Mesh netem: {_SCOPES[direction]}"
        if direction == _BOTH:
            outbound = undo["object"]
            undo["inbound_object"] = {
                **outbound,
                "metadata": {**outbound["metadata"], "name": _get_inbound_name(undo)},
                "spec": outbound["spec"] | _build_inbound_fields(lab, target, injection),
            }
            await chaos_objects.create(lab.pods, undo["inbound_object"], dry=True)
        return undo

    async def apply(self, lab: KubeLab, undo: ChaosUndo) -> None:
        await super().apply(lab, undo)
        if "inbound_object" in undo:
            await chaos_objects.create(lab.pods, undo["inbound_object"])
            await chaos_objects.wait_until_injected(lab.pods, self.object_kind, _get_inbound_name(undo))

    async def revert(self, lab: KubeLab, undo: ChaosUndo) -> None:
        inbound = chaos_objects.recover(lab.pods, self.object_kind, _get_inbound_name(undo), one_shot=False)
        await finish_all([super().revert(lab, undo), inbound])

    async def verify(self, lab: KubeLab, undo: ChaosUndo) -> list[Check]:
        name = _get_inbound_name(undo)
        if await chaos_objects.read(lab.pods, self.object_kind, name) is not None:
            return [Check(ok=False, message=f"the object {name} still exists", final=False)]
        return await super().verify(lab, undo)


def _read_direction(injection: InjectionSpec) -> int:
    return int(injection.params["direction"])


def _get_inbound_name(undo: ChaosUndo) -> str:
    return f"{chaos_objects.get_name(undo['id'])}-in"


def _build_inbound_fields(lab: KubeLab, target: InstanceFacts, injection: InjectionSpec) -> dict[str, Any]:
    """Select the senders. The rules go into their pods, which Chaos Mesh cannot do on the host network."""
    others = (pod for pod in injection.others if pod.id != target.id and pod.running)
    senders = [pod for pod in others if pod.network_mode != "host" and not _opts_out(pod, target)]
    if not senders:
        raise PlatformError("inbound loss requires another running pod that allows faults; use direction=1")
    return {"direction": "from", "target": {"mode": "all", "selector": select_pods(lab, senders)}}


def _opts_out(pod: InstanceFacts, target: InstanceFacts) -> bool:
    """Compare with the target, because `doctor` also plans faults in a namespace that allows none."""
    return pod.labels.get(ALLOW_LABEL) != "true" and target.labels.get(ALLOW_LABEL) == "true"
