"""The before-and-after test that all platforms share, and the list of fault types that it covers."""

from collections.abc import Awaitable, Callable
from typing import Any, Protocol

from .fixtures import KINDS, PLATFORMS

_REBUILT = "it runs only in a scratch lab, and the revert rebuilds that lab from its record"
_OWN_STORE = "it adds a store of its own; the PD side is shared with Docker, where it is tested"
_CHAOS_MESH = "the console only creates and deletes a Chaos Mesh object of its own"
_SCRATCH_REASONS = dict.fromkeys(("lying-disk", "snapshots-full", "damaged-file"), _REBUILT)
_SYNC_ERROR = "it attaches the same tracer as disk-hang and restarts the store like kill, which are both tested"

# The fault types that change no setting that existed before, by platform, with the reason.
WITHOUT_PRIOR_STATE = {
    "docker": {**_SCRATCH_REASONS, "disk-error": _SYNC_ERROR},
    "processes": {**_SCRATCH_REASONS, "disk-error": _SYNC_ERROR, "scale-out": _OWN_STORE},
    "kubernetes": {
        "stop": "the controller recreates the pod from its template; a pod without one is refused",
        **dict.fromkeys(
            (
                "kill", "restart", "long-absence", "partition", "isolate-pd", "isolate-peers", "isolate-clients",
                "one-way", "cut-between", "loss", "latency", "reorder", "duplicate", "corrupt", "bandwidth", "dns",
                "cpu-stress", "disk-slow", "disk-hang", "disk-full", "clock-skew",
            ),
            _CHAOS_MESH,
        ),
    },
}  # fmt: skip

# The fault types that `check_state_is_restored` runs. Those that only call PD's API run on one platform.
PD_KINDS = [word for word, kind in KINDS.items() if kind.writes_to_cluster and kind.is_platform_independent]
DOCKER_KINDS = list(KINDS)
PROCESS_KINDS = [
    "cpu", "memory", "disk-slow", "disk-hang", "kill", "stop", "pause", "restart", "crash-loop", "rolling-restart",
    "partition", "isolate-pd", "isolate-peers", "one-way", "cut-between", "loss", "flapping", "latency",
]  # fmt: skip
# On bare processes, these are `kill` and `pause` with other targets, and with store settings that Docker's test covers.
_PROCESS_ALIASES = ["long-absence", "quorum-loss"]
TESTED = {
    "docker": DOCKER_KINDS,
    "processes": [*PROCESS_KINDS, *_PROCESS_ALIASES, *PD_KINDS],
    "kubernetes": PD_KINDS,
}
assert set(TESTED) == set(PLATFORMS)


class OwnedTarget(Protocol):
    """A target whose owner has configured it. Implementations must not use the console's code."""

    async def configure(self, kind: str) -> None:
        """Give the target settings that differ from the defaults, and that allow this fault type."""

    async def capture(self) -> dict[str, Any]:
        """Return all settings that a fault could change."""


async def check_state_is_restored(target: OwnedTarget, kind: str, run_fault: Callable[[], Awaitable[None]]) -> None:
    """Check that a target has its own settings again after `run_fault` has injected a fault and ended it."""
    defaults = await target.capture()
    await target.configure(kind)
    before = await target.capture()
    assert before != defaults

    await run_fault()

    after = await target.capture()
    changes = {name: (before[name], after[name]) for name in before if after[name] != before[name]}
    assert after == before, changes
