"""The Chaos Toolkit extension: the console's faults and probes for `chaos run`, through the same guard and journal.

Activities call the console's own command line, each in a process of its own. So the guard checks every injection of
`chaos run`, the journal records it, and the watchdog reverts it if `chaos` is killed.
"""

from __future__ import annotations

from typing import Any

__all__ = ["discover"]


def discover(discover_system: bool = True) -> Any:
    """Return the activities, for `chaos discover console.experiments.chaostoolkit --no-install`."""
    del discover_system
    from chaoslib.discovery.discover import discover_actions, discover_probes, initialize_discovery_result

    from console import __version__

    discovery = initialize_discovery_result("chaos-console", __version__, "tikv")
    discovery["activities"].extend(discover_actions("console.experiments.chaostoolkit.actions"))
    discovery["activities"].extend(discover_probes("console.experiments.chaostoolkit.probes"))
    return discovery
