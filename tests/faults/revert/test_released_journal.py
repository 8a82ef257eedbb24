"""Test that Docker faults can be reverted from a journal written by a released version.

`lab_env` is a test cluster (3 PD, 3 TiKV, go-ycsb) that tests inspect with the Docker CLI.
"""

from pathlib import Path

import pytest

from console.platforms.docker.lab import DockerLab
from tests.faults.environment import LabEnv
from tests.faults.fixtures import InjectorFactory, read_monitored_cluster
from tests.faults.released_journal import build_same_request, map_rows_by_kind, revert_released, write_released_database

from .crash_cases import snapshot_cluster

ROWS_BY_KIND = map_rows_by_kind(on_pods=False)  # from released_journal.sql, one row per target


@pytest.mark.thorough
@pytest.mark.parametrize("kind", ROWS_BY_KIND)
async def test_fault_from_released_journal_is_reverted(
    lab_env: LabEnv, lab: DockerLab, open_injector: InjectorFactory, tmp_path: Path, kind: str
) -> None:
    rows = ROWS_BY_KIND[kind]
    before = await snapshot_cluster(lab_env, kind)

    # Recreate the fault that the rows describe, with the same injection IDs.
    injector = await open_injector(limit=len(rows))
    injections = await injector.actor.inject(build_same_request(lab, rows), read_monitored_cluster)
    assert isinstance(injections, tuple), injections

    if kind == "store-limit":  # The released version sets it without a TTL.
        await injector.actor.revert_injections([injections[0].id])
        undo = injections[0].undo
        await lab_env.post("pd0", f"/pd/api/v1/store/{undo['store']}/limit", {"rate": undo["rate"]})

    for injection in injections:
        injector.actor.registry.forget(injection.id)  # From here on only the released journal knows of it.

    # A new console opens that journal. `revert_released` asserts that every revert completes.
    write_released_database(tmp_path / "released.db", rows, injections)
    await revert_released(lab, tmp_path / "released.db", lab_env.pace)
    assert await snapshot_cluster(lab_env, kind) == before
