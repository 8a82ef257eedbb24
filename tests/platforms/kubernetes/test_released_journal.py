"""Test that Kubernetes faults can be reverted from a journal written by a released version.

`server` is the simulator, and `server.call` runs a function in its thread. `kube` is the simulated Kubernetes API
server.
"""

import time
from pathlib import Path

import pytest

from console.faults.actor import Actor
from console.faults.lab_control import Policy
from console.faults.platform import LabSelector, find_platform
from console.sim.server import SimServer
from console.sim.wire.kubernetes.server import KubeServer
from console.storage.database import open_database
from tests.faults.environment import LabEnv
from tests.faults.fixtures import read_monitored_cluster
from tests.faults.released_journal import build_same_request, map_rows_by_kind, revert_released, write_released_database

from .api_objects import count_objects
from .conftest import ADDRESS

# The released version's journal rows for each fault type, from tests/faults/released_journal.sql.
ROWS_BY_KIND = map_rows_by_kind(on_pods=True)


@pytest.mark.thorough
@pytest.mark.parametrize("kind", ROWS_BY_KIND)
async def test_fault_from_released_journal_is_reverted(
    server: SimServer, kube: KubeServer, tmp_path: Path, kind: str
) -> None:
    rows = ROWS_BY_KIND[kind]
    lab = await find_platform(ADDRESS).find_lab(LabSelector(ADDRESS))
    try:
        # Recreate the fault that the rows describe, with the same injection IDs. This journal is then abandoned.
        async with open_database(tmp_path / "state") as db:
            actor = Actor(lab, db, Policy("tester", "a console that has died"), clock=time.monotonic)
            injections = await actor.inject(build_same_request(lab, rows), read_monitored_cluster)
        assert isinstance(injections, tuple), injections
        assert count_objects(server, kube) == (2 if kind == "loss" else 1)  # the fault's Chaos Mesh objects

        # Revert it from the released rows alone. `revert_released` asserts that each revert completes.
        write_released_database(tmp_path / "released.db", rows, injections)
        await revert_released(lab, tmp_path / "released.db", pace=LabEnv.pace)
        assert count_objects(server, kube) == 0
    finally:
        await lab.disconnect()
