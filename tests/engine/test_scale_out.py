"""Test on a real engine that the console's clients can reach the store that `scale-out` adds."""

import socket

import pytest

from console.faults.server_endpoint import open_store_endpoint
from console.model.fault import Outcome
from tests.faults.fixtures import Injector

pytestmark = [pytest.mark.engine, pytest.mark.thorough]
ADDRESS = "tikv3:20160"  # The cluster has tikv0 to tikv2, and the new store gets the next free name.


async def test_new_store_is_reachable_like_its_target(injector: Injector) -> None:
    lab = injector.actor.lab
    target = next(each for each in await lab.list_instances() if each.service == "tikv1")
    injection = await injector.inject_or_fail("scale-out", "tikv1")
    added = await lab.find_added_store(ADDRESS)
    # The new store publishes only its client port, and only if the target does.
    assert set(added.published) == set(target.published) & {"20160/tcp"}

    endpoint = await open_store_endpoint(lab, added, ADDRESS)
    socket.create_connection((endpoint.host, endpoint.port), 10).close()
    (result,) = await injector.actor.revert_injections([injection.id])
    assert result.outcome == Outcome.COMPLETE
    assert await lab.find_added_store(ADDRESS) is None
