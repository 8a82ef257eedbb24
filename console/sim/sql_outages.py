"""The SQL outages that the simulator can stage in place of a demo script's command."""

import math

from console.model.sql.sql_causes import SqlCause
from console.sim.physics.world import World

THROTTLED_QUOTA_PER_S = 1.0


def set_outage(outage: str, world: World, *, is_active: bool) -> None:
    """Start or end one of `SIMULATED_OUTAGES`."""
    shared = world.sql.shared
    if outage == SqlCause.READ_ONLY:
        shared.is_read_only = is_active
    else:
        shared.quota_per_s = THROTTLED_QUOTA_PER_S if is_active else math.inf
        shared.quota_used_until = 0.0
