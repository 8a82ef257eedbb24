"""Test that a preview predicts only symptoms that can occur."""

import pytest

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.servers.state import Instance, InstanceStats
from tests.faults.fixtures import KINDS

BANDWIDTH = KINDS["bandwidth"]
USUAL_SYMPTOMS = BANDWIDTH.spec.signature


@pytest.mark.parametrize(
    ("bytes_per_s", "expected"),
    [
        pytest.param(720_000 / 8, "none currently: tikv1 sent 720 kbit/s, less than the cap", id="below the cap"),
        pytest.param(1_600_000 / 8, USUAL_SYMPTOMS, id="above the cap"),
        pytest.param(None, USUAL_SYMPTOMS, id="unknown traffic"),
    ],
)
def test_cap_above_current_traffic_predicts_no_symptoms(bytes_per_s: float | None, expected: str) -> None:
    container = Instance("lab-tikv1-1", "tikv1", Role.STORE, stats=InstanceStats(1.0, tx_rate=bytes_per_s))
    cap = {"rate": 1000.0}  # kbit/s
    assert BANDWIDTH.predict_signs(Cluster(instances={"tikv1": container}), ["tikv1"], cap) == expected
