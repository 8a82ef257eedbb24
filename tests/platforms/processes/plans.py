"""Plans faults on a host with several servers."""

import json
import uuid

from console.faults.kind import InjectionSpec
from console.faults.platform import load_platform
from console.platforms.processes.local.lab import LocalLab


async def plan_fault(lab: LocalLab, word: str, **params: float) -> dict:
    """Return the plan of a fault on tikv0 as the journal would give it back."""
    listed = await lab.list_instances()
    target = next(c for c in listed if c.service == "tikv0")
    spec = InjectionSpec(uuid.uuid4().hex[:8], params, 30, listed)
    return json.loads(json.dumps(await load_platform("processes").kinds[word].plan(lab, target, spec)))
