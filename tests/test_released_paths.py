"""Test that the Python names which the manual shows, or which running processes start, stay importable."""

from pkgutil import resolve_name

import pytest

DOCUMENTED_NAMES = (
    "demo:ChaosDemo",
    "experiments.chaostoolkit:discover",
    "experiments.chaostoolkit.actions",
    "experiments.chaostoolkit.probes",
)
# Installed scripts start the first. A console or watchdog that was upgraded while it runs may start any of them.
ENTRY_POINTS = ("__main__:main", "faults.watchdog:main", "cli.background_task:main")


@pytest.mark.thorough
@pytest.mark.parametrize("name", [*DOCUMENTED_NAMES, *ENTRY_POINTS])
def test_released_name_can_be_imported(name: str) -> None:
    assert resolve_name(f"console.{name}")
