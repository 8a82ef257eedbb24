"""Test faults on a store whose status port a firewall blocks."""

from unittest import mock

import pytest

from console.faults.lab import Lab
from console.faults.revert.revert_procedure import RevertPace
from console.model.cluster import Cluster
from console.model.fault import InjectionRequest, Outcome
from console.model.observation import Reach
from console.model.servers.state import Probe
from console.util.structs import replace
from tests.faults.fixtures import InjectorFactory, build_monitored_cluster


@pytest.mark.parametrize(("last_ok", "outcome"), [(None, Outcome.COMPLETE), (0.0, Outcome.PARTIAL)])
async def test_revert_needs_the_port_only_if_it_used_to_respond(
    open_injector: InjectorFactory, last_ok: float | None, outcome: Outcome
) -> None:
    injector = await open_injector(RevertPace(verify_s=0.2, stable_s=0.0, poll_s=0.05))
    probe = Probe(Reach.SILENT, last_ok=last_ok, misses=1, down_since=0.0)

    def read_cluster() -> tuple[Cluster, float]:
        return replace(build_monitored_cluster(), probes={"tikv1": {"status": probe}}), 0.0

    await injector.actor.inject(InjectionRequest("pause", "tikv1"), read_cluster)
    with mock.patch.object(Lab, "check_health", return_value=(False, "tikv1 is not responding")):
        (result,) = await injector.actor.revert_all("test", disarm=False)
    assert result.outcome is outcome
