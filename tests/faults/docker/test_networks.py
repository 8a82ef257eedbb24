"""Test a partition with two networks, with a fixed address, and with a network that is removed before the revert.

`lab_env` is a cluster (3 PD, 3 TiKV, go-ycsb) that tests inspect with the Docker CLI. `injector` injects and reverts
faults without a session.
"""

import pytest

from console.model.fault import Outcome
from tests.faults.environment import LabEnv
from tests.faults.fixtures import Injector
from tests.faults.journal_file import map_states


@pytest.mark.thorough
async def test_revert_restores_two_networks_and_a_fixed_address(lab_env: LabEnv, injector: Injector) -> None:
    """The container leaves both networks and returns to both, with its aliases and its fixed address."""
    second_network = await lab_env.add_network()
    await lab_env.run_docker(
        "network", "connect", "--ip", lab_env.fixed_address, "--alias", "other", second_network, lab_env.name("tikv1")
    )
    before = await lab_env.snapshot_service("tikv1")
    assert len(before["networks"]) == 2

    await injector.inject_or_fail("partition", "tikv1")
    assert (await lab_env.snapshot_service("tikv1"))["networks"] == {}

    (result,) = await injector.actor.revert_all("back", disarm=False)
    assert result.outcome is Outcome.COMPLETE, result.detail
    assert await lab_env.snapshot_service("tikv1") == before
    await lab_env.run_docker("network", "disconnect", second_network, lab_env.name("tikv1"))


@pytest.mark.thorough
async def test_revert_fails_and_names_a_removed_network(lab_env: LabEnv, injector: Injector) -> None:
    """The revert is FAILED and names the removed network; the other networks are joined again."""
    second_network = await lab_env.add_network()
    before = await lab_env.snapshot_service("tikv1")
    await lab_env.run_docker("network", "connect", second_network, lab_env.name("tikv1"))
    injection = await injector.inject_or_fail("partition", "tikv1")
    await lab_env.remove_network(second_network)
    (result,) = await injector.actor.revert_all("back", disarm=False)

    assert result.outcome is Outcome.FAILED
    assert second_network in result.detail
    assert map_states(injector.database) == {injection.id: "failed"}
    assert (await lab_env.snapshot_service("tikv1"))["networks"] == before["networks"]
