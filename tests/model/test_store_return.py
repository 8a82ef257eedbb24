"""Test when a restarted store counts as recovered."""

import pytest

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.health.component_health import evaluate_store
from console.model.servers.state import Instance, Store
from console.model.servers.store_return import StoreSigns, find_missing_sign
from tests.support.builders import build_pd_store


@pytest.mark.parametrize(
    ("state", "running_since", "heartbeat_at", "missing"),
    [
        pytest.param("Up", 100.0, 101.0, "", id="heartbeat after the start"),
        pytest.param("Up", 100.0, 92.0, "no heartbeat to PD since it started", id="heartbeat before it"),
        pytest.param("Up", None, 92.0, "", id="start time unknown"),
        pytest.param("Up", 100.0, None, "", id="heartbeat time unknown"),
        pytest.param("Disconnected", 100.0, 101.0, "PD reports it as Disconnected", id="not Up"),
    ],
)
def test_up_state_requires_heartbeat_since_start(
    state: str, running_since: float | None, heartbeat_at: float | None, missing: str
) -> None:
    """PD reports Up for 20s after the old process's last heartbeat. An empty `missing` means recovered."""
    assert find_missing_sign(StoreSigns(state, running_since, heartbeat_at)) == missing


def test_store_health_waits_for_a_new_heartbeat() -> None:
    """The guard counts a store as down until PD receives a new heartbeat."""

    def evaluate(beat_at: float) -> tuple[bool, str]:
        store = Store(
            "tikv0", pd=build_pd_store(1, "tikv0:20160", last_heartbeat_ns=1, leaders=3, regions=9, beat_at=beat_at)
        )
        container = Instance("tikv0", "tikv0", Role.STORE, "running", started_at=100.0)
        health = evaluate_store(Cluster(instances={"tikv0": container}, stores={"tikv0": store}), "tikv0")
        return health.failing, health.why

    assert evaluate(beat_at=92.0) == (True, "no heartbeat to PD since it started")
    assert evaluate(beat_at=101.0) == (False, "PD reports it as Up")
