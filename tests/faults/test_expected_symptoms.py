"""Test that a preview describes the symptoms of the target's role."""

from __future__ import annotations

import pytest

from console.faults.expected_symptoms import describe_symptoms
from console.model.cluster import Cluster
from console.model.fault_catalogue import FAULTS


@pytest.mark.parametrize(
    ("target", "ending"),
    [
        pytest.param("tikv0", "PD reports it after 10-20s", id="store"),
        pytest.param("pd0", "refused; transactions are blocked while PD has no leader", id="PD leader"),
        pytest.param("pd1", "refused; transactions continue if PD keeps its leader and quorum", id="PD follower"),
        pytest.param("tidb0", "refused; its SQL connections fail or hang", id="TiDB"),
    ],
)
def test_symptoms_of_a_kill_depend_on_the_role(target: str, ending: str) -> None:
    assert describe_symptoms(FAULTS["kill"], Cluster(leader="pd0"), [target]).endswith(ending)
