"""The repairs that a learner can order in the console, as `docker` would do them in another terminal."""

from __future__ import annotations

from typing import TYPE_CHECKING

from console.model.text import describe_not_found

if TYPE_CHECKING:
    from console.faults.lab import Lab

REPAIRS = ("unpause", "start", "restart", "connect")


class NoRepair(ValueError):
    """The order cannot be understood; the message is one line."""


def parse_repair(text: str) -> tuple[str, str]:
    """Return the repair and the component that a text like `unpause tikv1` names. Raises NoRepair."""
    words = text.split()
    if len(words) != 2:
        raise NoRepair(f"a repair is two words, as in `unpause tikv1`; there are {', '.join(REPAIRS)}")
    if words[0] not in REPAIRS:
        raise NoRepair(describe_not_found("repair", words[0], REPAIRS))
    return words[0], words[1]


async def repair_component(lab: Lab, repair: str, component: str) -> str:
    """Carry out a repair, and return one line of result. Raises NoRepair and PlatformError."""
    containers = {c.service: c for c in await lab.list_containers()}
    if component not in containers:
        raise NoRepair(describe_not_found("component", component, containers))
    return await lab.repair_container(repair, containers[component])
