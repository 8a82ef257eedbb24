"""The simulator follows its election settings, and the console reads them."""

import asyncio
from pathlib import Path

import pytest

from console.demo.tape.virtual_session import open_virtual_session, run_in_virtual_time
from console.model.cluster import Cluster
from console.model.servers.election_settings import PdSettings, RaftSettings, read_pd_settings, read_raft_settings
from console.session.factory import open_session
from console.session.options import Options
from console.sim.physics.kernel.kernel import ClusterSpec
from console.tikv.pd_responses import reduce_election

TUNED_RAFT = RaftSettings(tick_s=0.2, lease_s=1.8)
TUNED_PD = PdSettings(tick_s=0.1, election_s=1.0, lease_s=2.0)


def has_tuned_settings(cluster: Cluster) -> bool:
    """Return whether the console has read the non-default settings from PD and from all three stores."""
    return list(read_raft_settings(cluster).values()) == [TUNED_RAFT] * 3 and read_pd_settings(cluster) == TUNED_PD


@pytest.mark.thorough
def test_settings_are_read_in_virtual_time() -> None:
    async def observe() -> Cluster:
        async with open_virtual_session(seed=1, cluster=ClusterSpec(raft=TUNED_RAFT, pd=TUNED_PD)) as session:
            await asyncio.sleep(12)  # long enough for every server's config to be polled
            return session.cluster

    assert has_tuned_settings(run_in_virtual_time(observe()))


@pytest.mark.thorough
async def test_settings_are_read_from_an_embedded_simulator(tmp_path: Path) -> None:
    options = Options(sim=True, speed=4, home=tmp_path, simulated_raft=TUNED_RAFT, simulated_pd=TUNED_PD)
    session = await open_session(options)
    await session.start()
    try:
        assert await session.wait_until(lambda: has_tuned_settings(session.cluster), 60)
    finally:
        await session.close("the test has ended")


def test_missing_or_malformed_pd_settings_are_not_guessed() -> None:
    """`reduce_election` parses PD's /config response, and needs the lease and both intervals."""
    assert reduce_election({"lease": 5}) == {}
    with pytest.raises(ValueError, match="invalid duration"):
        reduce_election({"lease": 5, "tick-interval": "soon", "election-interval": "3s"})
