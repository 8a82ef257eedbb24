"""Detects storage API V2, under which TiKV rejects the console's RawKV requests."""

import asyncio
import contextlib
from collections.abc import Sequence

from console.model.component import Role
from console.model.platform import PlatformError
from console.model.scratch import ScratchSpec
from console.monitor.observe.instance_facts import InstanceFacts
from console.util.input.shapes import read_mapping

from .lab import Lab, select_active
from .store_status import read_config

MAX_QUERIED_STORES = 3
USES_API_V2 = "the cluster uses API V2 (storage.api-version = 2), which rejects the console's API V1 requests"


async def uses_api_v2(lab: Lab, instances: Sequence[InstanceFacts]) -> bool:
    """Return whether the first store to respond reports API V2. All stores of a cluster must use the same version.

    Returns False if no status port responds. The first RawKV request then fails with TiKV's own error.
    """
    stores = select_active(instances, Role.STORE)
    requests = [asyncio.create_task(read_config(lab, store)) for store in stores[:MAX_QUERIED_STORES]]
    try:
        for request in asyncio.as_completed(requests):
            with contextlib.suppress(PlatformError):
                return _is_v2(read_mapping((await request).get("storage")).get("api-version"))
        return False
    finally:
        for task in requests:
            task.cancel()
        await asyncio.gather(*requests, return_exceptions=True)


def requests_api_v2(spec: ScratchSpec) -> bool:
    """Return whether the settings of a scratch lab select API V2."""
    return any(_is_v2(spec.list_chosen(store).get("storage.api-version")) for store in spec.store_names)


def _is_v2(version: object) -> bool:
    return str(version) == "2"
