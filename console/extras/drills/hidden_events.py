"""Applies a drill's hidden faults to the simulated cluster on schedule, and runs the learner's repair commands."""

import re
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from random import Random
from typing import Any

from console.sim.evaluate.staged_changes import Undo
from console.sim.evaluate.staged_faults import ACT_BY_NAME, choose_targets
from console.sim.physics.world import World
from console.util.formatting import describe_not_found
lazy from console.faults.lab import Lab

from .drill import NO_FAULT, Drill

REPAIRS = ("unpause", "start", "restart", "connect")
# Runs a function on the world, in the world's thread if it has one.
WorldRunner = Callable[[Callable[[World], Any]], Any]


class RepairError(ValueError):
    """The repair command is invalid."""


def parse_repair(text: str) -> tuple[str, str]:
    """Parse a command such as `unpause tikv1` into (action, component). Raises `RepairError` if it is invalid."""
    words = text.split()
    if len(words) != 2:
        raise RepairError(f"expected ACTION COMPONENT, such as `unpause tikv1`; actions: {', '.join(REPAIRS)}")
    if words[0] not in REPAIRS:
        raise RepairError(describe_not_found("repair", words[0], REPAIRS))
    return words[0], words[1]


async def repair_component(lab: Lab, repair: str, component: str) -> str:
    """Run a repair and return a one-line result. Raises `RepairError` or `PlatformError` on failure."""
    instances = {c.service: c for c in await lab.list_instances()}
    if component not in instances:
        raise RepairError(describe_not_found("component", component, instances))
    return await lab.repair_instance(repair, instances[component])


@dataclass
class HiddenEvents:
    """Applies and reverts the hidden faults of one drill, and tracks the ground truth."""

    drill: Drill
    seed: int
    run_in_world: WorldRunner
    began: float | None = None  # when the event to diagnose occurred, in drill seconds
    hit: frozenset[str] = frozenset()  # the services that it affected
    _reverts: list[Undo] = field(default_factory=list)
    _executed: int = 0

    def play_due(self, now: float) -> None:
        """Apply the events that are due at `now`, in seconds since the drill started."""
        events = sorted((e for e in self.drill.event if not e.injected), key=lambda e: e.at)
        for event in events[self._executed :]:
            if event.at > now:
                return
            self._executed += 1
            chance = Random(f"drill/{self.seed}/{self.drill.name}/{self._executed}")

            def play_event(world: World, event: Any = event, chance: Random = chance) -> frozenset[str]:
                chosen_targets = choose_targets(world, event.target, chance)
                self._reverts.append(ACT_BY_NAME[event.act](world, chosen_targets, event.severity))
                return frozenset(c.service for c in chosen_targets)

            hit = self.run_in_world(play_event)
            if event.asked:
                self.began = now
                self.hit = hit

    @property
    def correct_components(self) -> frozenset[str]:
        """The components that a correct answer may name."""
        names = sorted(self.hit)
        joint_names = {",".join(names), re.sub(r"[-_]?\d+$", "", names[0])} if len(names) > 1 else set()
        special = {"target": self.hit | joint_names, NO_FAULT: frozenset[str]()}
        return special.get(self.drill.component, frozenset((self.drill.component,)))

    def revert_all(self) -> None:
        """Revert all remaining events in reverse order."""
        while self._reverts:
            self.run_in_world(partial(_revert, self._reverts.pop()))


def _revert(undo: Undo, _: World) -> None:
    undo()
