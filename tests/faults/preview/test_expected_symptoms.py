"""Test that a preview describes the symptoms of the target's role."""

import pytest

from console.faults.preview.expected_symptoms import describe_symptoms
from console.model.cluster import Cluster
from console.model.fault_types import FAULTS


@pytest.mark.parametrize(
    ("target", "ending"),
    [
        pytest.param("tikv0", "after 10-20s by default", id="store"),
        pytest.param("pd0", "refused; PD has no leader until an election", id="PD leader"),
        pytest.param("pd1", "connections refused", id="PD follower"),
        pytest.param("tidb0", "connections refused", id="TiDB"),
    ],
)
def test_symptoms_of_a_kill_depend_on_the_role(target: str, ending: str) -> None:
    assert describe_symptoms(FAULTS["kill"], Cluster(leader="pd0"), [target]).endswith(ending)
