"""Test that a preview predicts only symptoms that can occur."""

from __future__ import annotations

import pytest

from console.model.cluster import Cluster, Instance, InstanceStats
from console.model.component import Role

from .fixtures import KINDS


@pytest.mark.parametrize(
    ("bytes_per_s", "has_symptoms"),
    [(90_000.0, False), (200_000.0, True), (None, True)],
    ids=["below the 1,000 kbit cap", "above the cap", "unknown traffic"],
)
def test_cap_above_current_traffic_predicts_no_symptoms(bytes_per_s: float | None, has_symptoms: bool) -> None:
    container = Instance("lab-tikv1-1", "tikv1", Role.STORE, stats=InstanceStats(1.0, tx_rate=bytes_per_s))
    kind = KINDS["bandwidth"]
    symptoms = kind.predict_signs(Cluster(instances={"tikv1": container}), ["tikv1"], {"rate": 1000.0})
    expected = "none currently: tikv1 sent 720 kbit/s, less than the cap"
    assert symptoms == (kind.spec.signature if has_symptoms else expected)
