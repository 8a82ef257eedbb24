"""Checks that refuse a fault which would loosen a limit of its target, or destroy state that no revert can restore."""

import math

from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import InstanceFacts
from console.util.finite_number import parse_int


def require_lower_limit(target: InstanceFacts, wanted: float, current: float, unit: str) -> None:
    """Raise PlatformError unless the fault's limit is below the current one, which is `math.inf` if there is none."""
    if wanted >= current:
        raise PlatformError(f"{target.service} is already limited to {current:g}{unit}; use a lower value")


def require_durable_data(target: InstanceFacts) -> None:
    """Raise PlatformError if the target would lose its data when its process exits."""
    if target.has_volatile_data:
        raise PlatformError(f"{target.service} would lose its data directory, which is on tmpfs; use pause")


def require_restartable(target: InstanceFacts) -> None:
    """Raise PlatformError unless the target can be started again, with its data, after its process has exited."""
    require_durable_data(target)
    if target.is_removed_on_exit:
        raise PlatformError(
            f"{target.service} is removed when it exits (--rm), so it could not be restarted; use pause"
        )


def parse_write_limit(text: str, disk: str) -> float:
    """Return a disk's write limit in bytes per second from a cgroup v1 or v2 limit file, or `math.inf` if it has none.

    >>> parse_write_limit("8:0 1024\\n8:16 2048", "8:16")
    2048
    >>> parse_write_limit("8:0 rbps=1024 wbps=max riops=max wiops=500", "8:0")
    inf
    """
    for line in text.splitlines():
        device, _, rates = line.partition(" ")
        if device != disk:
            continue
        for rate in rates.split():
            if limit := parse_int(rate.removeprefix("wbps=")):
                return limit
    return math.inf
