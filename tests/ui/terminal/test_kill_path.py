"""Test that the kill switch bypasses the input queue, and uses another process if the event loop hangs.

`KillPath` calls `pull` on the event loop, then polls `is_done` there from a thread named "kill switch".
It starts the fallback if either call raises, or does not return within `timeout_s`.
"""

import asyncio
import threading

from console.ui.kill_path import KillPath

TIMEOUT_S = 20


class FakeKillSwitch:
    """A fake kill switch that notes its calls."""

    def __init__(self) -> None:
        self.pulls = 0
        self.reverting = False
        self.pulled = threading.Event()
        self.fallback_started = threading.Event()  # set when another process would take over the revert

    def pull(self) -> None:
        self.pulls += 1
        self.reverting = True
        self.pulled.set()

    def is_done(self) -> bool:
        return not self.reverting


async def wait_for(event: threading.Event) -> bool:
    """Wait for the event without blocking the loop."""
    return await asyncio.to_thread(event.wait, TIMEOUT_S)


async def test_kill_switch_runs_on_the_loop_and_only_once_at_a_time() -> None:
    switch = FakeKillSwitch()
    path = KillPath(switch.pull, switch.is_done, switch.fallback_started.set, timeout_s=2)
    path.pull_switch()
    assert await wait_for(switch.pulled)

    # Pull again while the first revert is running, then let it finish.
    path.pull_switch()
    switch.reverting = False
    for thread in threading.enumerate():
        if thread.name == "kill switch":
            await asyncio.to_thread(thread.join, TIMEOUT_S)
    assert switch.pulls == 1
    assert not switch.fallback_started.is_set()


async def test_kill_switch_bypasses_a_stuck_loop() -> None:
    switch = FakeKillSwitch()
    KillPath(switch.pull, switch.is_done, switch.fallback_started.set, timeout_s=0.01).pull_switch()
    assert switch.fallback_started.wait(TIMEOUT_S)  # This call blocks the event loop, so `pull` cannot run.
    assert switch.pulls == 0


async def test_kill_switch_bypasses_loop_that_hangs_later() -> None:
    switch = FakeKillSwitch()
    KillPath(switch.pull, switch.is_done, switch.fallback_started.set, timeout_s=0.2).pull_switch()
    assert await wait_for(switch.pulled)
    assert switch.fallback_started.wait(TIMEOUT_S)  # This call blocks the event loop.


async def test_kill_switch_reverts_despite_a_failure() -> None:
    switch = FakeKillSwitch()

    def raise_error() -> None:
        raise KeyError("no screen")

    KillPath(raise_error, switch.is_done, switch.fallback_started.set, timeout_s=10).pull_switch()
    assert await wait_for(switch.fallback_started)
