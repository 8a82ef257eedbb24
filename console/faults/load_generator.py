"""Switching the load generator on or off: an operator's change of the workload, not a fault."""

from __future__ import annotations

from collections.abc import Sequence

from console.model.component import Role
from console.model.fault import Injection
from console.observe.container_facts import ALLOW_LABEL

from .lab import Lab

STOP_GRACE_S = 2


async def set_load(lab: Lab, on: bool, live: Sequence[Injection]) -> tuple[bool, str]:
    """Start or stop the load generator. Returns whether anything was done, and one line about it. Raises
    PlatformError."""
    generators = [c for c in await lab.list_containers() if c.role is Role.LOAD]
    if not generators:
        return False, "this project has no load generator"
    generator = generators[0]
    if generator.labels.get(ALLOW_LABEL, "").lower() != "true":
        return False, f"{generator.service}: {lab.missing_permission}"
    if any(generator.id == t.container_id for i in live for t in i.targets):
        return False, f"{generator.service} has an injection; revert it first"
    if on and not generator.running:
        await lab.find_control(generator.id).start(generator.id)
    elif not on and generator.running:
        await lab.find_control(generator.id).stop(generator.id, STOP_GRACE_S)
    return True, f"load {'on' if on else 'off'}: {generator.service}"
