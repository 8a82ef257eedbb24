"""The faults of PD's settings that TiDB Operator v2 undoes whenever it looks at a store."""

from __future__ import annotations

from console.faults.kind import Order, Undo
from console.faults.lab import Lab
from console.faults.pd.control import Eviction
from console.faults.pd.placement import MissingLabel
from console.model.platform import PlatformError
from console.observe.container_facts import ContainerFacts

from .chaos_kinds import OPERATOR_2_LABEL


class PodEviction(Eviction):
    """An eviction, unless the operator would remove its scheduler."""

    async def plan(self, lab: Lab, target: ContainerFacts, order: Order) -> Undo:
        if target.labels.get(OPERATOR_2_LABEL):
            raise PlatformError("TiDB Operator v2 removes every eviction that is not its own")
        return await super().plan(lab, target, order)


class PodMissingLabel(MissingLabel):
    """A missing label, unless the operator would set it again."""

    async def plan(self, lab: Lab, target: ContainerFacts, order: Order) -> Undo:
        undo = await super().plan(lab, target, order)
        if target.labels.get(OPERATOR_2_LABEL) and undo["label"] in await lab.read_location_labels():
            raise PlatformError(f"TiDB Operator v2 sets the label {undo['label']} again from the node")
        return undo
