"""Test the simulated PD's default placement rule."""

from console.sim.physics.pd.config import PdConfig


def test_default_rule_starts_with_the_configured_location_labels() -> None:
    assert PdConfig(3, "zone,host").rules["pd", "default"]["location_labels"] == ["zone", "host"]
    assert "location_labels" not in PdConfig(3).rules["pd", "default"]
