"""Test the size options for simulated clusters."""

import pytest

from console.cli.common import CommandError
from console.cli.options.cluster_options import read_simulated_size


@pytest.mark.parametrize(
    ("stores", "zones", "stores_and_zones"),
    [(None, None, (3, 0)), (6, None, (6, 0)), (9, 3, (9, 3)), (None, 5, (5, 5))],
    ids=["default is 3 stores without zones", "only stores", "both", "store count grows to fill the zones"],
)
def test_every_zone_has_a_store(stores, zones, stores_and_zones) -> None:
    assert read_simulated_size(sim=True, stores=stores, zones=zones) == stores_and_zones


@pytest.mark.parametrize(
    ("sim", "stores", "zones", "message"),
    [
        (None, 6, None, "--stores requires --sim"),
        (False, None, 3, "--zones requires --sim"),
        (True, 4, 5, "--zones 5 requires at least 5 stores, got 4"),
    ],
)
def test_an_impossible_size_is_refused(sim, stores, zones, message) -> None:
    with pytest.raises(CommandError, match=message):
        read_simulated_size(sim=sim, stores=stores, zones=zones)
