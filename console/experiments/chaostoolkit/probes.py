"""Chaos Toolkit probes that report the cluster state as measured by the console."""

from collections.abc import Mapping
from typing import Any

from .command import console, failed

__all__ = ["coverage_percent", "errors_percent", "latency_ms", "level", "members_answering", "stores_up", "throughput"]

LOOKS = 3  # Attempts, each taking a few seconds. Regions cannot be counted while PD has no leader.
Configuration = Mapping[str, Any] | None


def stores_up(configuration: Configuration = None) -> int:
    """Return the number of stores that respond and that PD reports as Up."""
    return int(_read_measure("stores", configuration))


def members_answering(configuration: Configuration = None) -> int:
    """Return the number of PD members that respond."""
    return int(_read_measure("members", configuration))


def coverage_percent(configuration: Configuration = None) -> float:
    """Return the percentage of regions that have a leader."""
    return _read_measure("coverage_percent", configuration)


def throughput(configuration: Configuration = None) -> float:
    """Return the client's operations per second in its last interval."""
    return _read_measure("ops", configuration)


def latency_ms(configuration: Configuration = None) -> float:
    """Return the client's mean latency in its last interval, in milliseconds."""
    return _read_measure("latency_ms", configuration)


def errors_percent(configuration: Configuration = None) -> float:
    """Return the percentage of client operations that failed in the last interval."""
    return _read_measure("errors_percent", configuration)


def level(configuration: Configuration = None) -> str:
    """Return the health level: GREEN, YELLOW, ORANGE, RED or BLIND."""
    return str(_read_status(configuration)["level"])


def _read_status(configuration: Configuration) -> Any:
    return console(["status", "--workload"], configuration, ok=(0, 1))


def _read_measure(name: str, configuration: Configuration) -> float:
    for _ in range(LOOKS):
        value = _read_status(configuration)["measured"].get(name)
        if value is not None:
            return float(value)
    raise failed(f"failed to measure {name} after {LOOKS} attempts")
