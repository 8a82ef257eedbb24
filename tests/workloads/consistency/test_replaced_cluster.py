"""Test that the consistency check and the built-in workload stop writing if the cluster is replaced.

`world.raw.committed` is the simulated cluster's data. The table `check_keys` lists the runs whose keys need cleanup.
"""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import asdict

from console.demo.tape.virtual_session import run_in_virtual_time
from console.model.clients.builtin_load import LoadPhase
from console.model.consistency import OperationOutcome, Verdict
from console.session.simulation.world_clients import WorldLoad, WorldRawClient, WorldRecorder
from console.session.simulation.world_lab import WorldLab
from console.settings import Settings
from console.storage import Database
from console.storage.check_keys import add_keys
from console.tikv.cluster_identity import ClusterIdentity, ClusterReplacedError
from console.util.structs import replace
from console.workloads.builtin.config import LoadConfig
from console.workloads.consistency.config import CheckConfig, build_config
from console.workloads.consistency.keys import split_ranges

from .sql_lab import build_lab
from .staged_faults import keep_advancing

pytestmark = pytest.mark.thorough


def run_in_world(scenario: Callable[[WorldLab], Awaitable[Any]]) -> Any:
    async def advance_meanwhile() -> Any:
        lab = build_lab()
        ticking = asyncio.create_task(keep_advancing(lab))
        try:
            return await scenario(lab)
        finally:
            ticking.cancel()

    return run_in_virtual_time(advance_meanwhile())


def build_check_config(lab: WorldLab, db: Database) -> CheckConfig:
    return replace(build_config(lab, db.path, Settings(), "run", range_count=3), cluster_id=str(lab.world.pd.id))


def replace_cluster(lab: WorldLab) -> None:
    """Make the world another cluster with the same addresses and routes, and no keys."""
    lab.world.pd.id += 1
    lab.world.raw.committed.clear()


@pytest.mark.parametrize("writer", ["check", "load"])
def test_writer_stops_with_error_and_no_verdict(tmp_path: Path, writer: str) -> None:
    async def scenario(lab: WorldLab) -> Any:
        db = Database.open_in_memory(tmp_path)
        # Start the writer and wait until it is sending requests.
        if writer == "check":
            states = WorldRecorder(lab, db, build_check_config(lab, db)).follow_states()
            while (await anext(states)).analysis.checked < 30:
                continue
        else:
            config = LoadConfig(**asdict(build_check_config(lab, db)), rate=20, records=9)
            states = WorldLoad(lab, db, config).follow_states()
            while (await anext(states)).phase is not LoadPhase.RUNNING:
                continue

        replace_cluster(lab)
        final_state = [state async for state in states][-1]

        assert lab.world.raw.committed == {}
        assert await db.fetch_rows("SELECT 1 FROM check_keys") == []
        await db.close()
        return final_state

    final_state = run_in_world(scenario)
    assert final_state.error.startswith("the cluster was replaced")
    assert final_state.error.count("replaced") == 1
    if writer == "check":
        assert final_state.analysis.verdict is Verdict.NOT_TESTED


def test_keys_of_a_dead_check_are_not_removed_from_another_cluster(tmp_path: Path) -> None:
    async def scenario(lab: WorldLab) -> None:
        db = Database.open_in_memory(tmp_path)
        config = replace(build_check_config(lab, db), is_cleanup_only=True)
        await add_keys(db, config.lab, config.run, config.parts, config.cluster_id)
        replace_cluster(lab)
        # The new cluster has a key that looks like one of the dead check's.
        lab.world.raw.committed[b"chaos-console-check.00.run.r1."] = b"1"

        final_state = [state async for state in WorldRecorder(lab, db, config).follow_states()][-1]

        assert final_state.is_cluster_gone is True
        assert len(lab.world.raw.committed) == 1
        assert not await db.fetch_rows("SELECT 1 FROM check_keys")
        await db.close()

    run_in_world(scenario)


def test_another_cluster_is_not_split() -> None:
    async def scenario(lab: WorldLab) -> None:
        regions = len(lab.world.raw.raft.regions)
        with pytest.raises(ClusterReplacedError):
            await split_ranges(lab.pd, ClusterIdentity(lab.pd, cluster_id="7"), parts=3)  # not this cluster's ID
        assert len(lab.world.raw.raft.regions) == regions

    run_in_world(scenario)


def test_store_id_mismatch_detects_replacement_when_pd_is_unavailable(monkeypatch: pytest.MonkeyPatch) -> None:
    async def list_no_members() -> dict[str, str]:
        return {}

    async def scenario(lab: WorldLab) -> None:
        cluster = ClusterIdentity(lab.pd, str(lab.world.pd.id))
        client = WorldRawClient(lab)
        client.bind(cluster)
        await client.read_region(b"key")  # Cache the route while PD is still available.

        replace_cluster(lab)
        monkeypatch.setattr(lab.pd, "members", list_no_members)

        assert (await client.put(b"key", b"1")).outcome is OperationOutcome.NOT_DONE
        with pytest.raises(ClusterReplacedError, match="rejects cluster ID"):
            cluster.raise_if_replaced()

    run_in_world(scenario)
