"""A Chaos Toolkit extension that makes the console's faults and probes available to `chaos run`.

Each activity runs the console CLI in a subprocess. Every injection is therefore checked by the guard, recorded in the
journal, and reverted by the watchdog if `chaos` is killed.
"""

from typing import Any

lazy from chaoslib.discovery.discover import discover_actions, discover_probes, initialize_discovery_result

lazy from console import __version__

__all__ = ["discover"]


def discover(discover_system: bool = True) -> Any:
    """List the activities for `chaos discover console.experiments.chaostoolkit --no-install`."""
    del discover_system

    discovery = initialize_discovery_result("chaos-console", __version__, "tikv")
    discovery["activities"].extend(discover_actions("console.experiments.chaostoolkit.actions"))
    discovery["activities"].extend(discover_probes("console.experiments.chaostoolkit.probes"))
    return discovery
