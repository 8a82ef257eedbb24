"""Runs faults on the simulator while a history is recorded."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial

from console.faults.kind import InjectionSpec
from console.faults.pd.control import CONTROL_PLANE_KINDS
from console.faults.pd.placement import PLACEMENT_KINDS
from console.model.fault_types import FAULTS
from console.model.vocabulary import FaultType
from console.session.simulation.world_lab import WorldLab
from console.sim.evaluate.staged_faults import ACT_BY_NAME

FAULT_S = 25.0  # longer than an election
TARGETS_BY_ACT: dict[str, tuple[str, ...]] = {
    FaultType.QUORUM_LOSS: ("tikv1", "tikv2"),
    FaultType.ROLLING_RESTART: ("tikv0", "tikv1", "tikv2"),
    FaultType.CLIENT_PAUSED: ("ycsb",),
}
PD_KINDS = {kind.spec.kind: kind for kind in (*CONTROL_PLANE_KINDS, *PLACEMENT_KINDS)}
SIMULATED_FAULTS = (ACT_BY_NAME.keys() & FAULTS) | PD_KINDS.keys()


def count_zones(fault: str) -> int:
    """Return the zones that a fault needs: a store has a label only in a zone."""
    return 3 if fault == FaultType.MISSING_LABEL else 0


async def keep_advancing(lab: WorldLab) -> None:
    while lab.advance_world():  # noqa: ASYNC110
        await asyncio.sleep(0.05)


async def stage_fault(lab: WorldLab, fault: str, names: tuple[str, ...]) -> Callable[[], Awaitable[None]]:
    """Apply the real kind of a fault of PD, or the act of any other fault. Return its revert."""
    if fault == FaultType.LEADER_TRANSFER:
        names = (lab.world.pd.elections.leader,)
    if kind := PD_KINDS.get(fault):
        instances = await lab.list_instances()
        (target,) = (each for each in instances if each.service in names)
        params = {param.name: param.default for param in kind.spec.params}
        undo = await kind.plan(lab, target, InjectionSpec(lab.create_id(), params, FAULT_S, instances))
        await kind.apply(lab, undo)
        return partial(kind.revert, lab, undo)
    world = lab.advance_world()
    undo_act = ACT_BY_NAME[fault](world, [world.find_container(name) for name in names], 1.0)

    async def revert() -> None:
        undo_act()

    return revert
