"""Runs the console with relaxed timeouts for busy machines.

Use `python -m tests.support.relaxed_timeouts` like `python -m console`.

A console that is starved of CPU correctly reports BLIND and refuses to act, which other tests cover with a controlled
clock. Tests with real processes and sockets must give the same result on any machine, so this module disables the
overload check and extends the timeouts. Detectors still check for overload, so that they do not blame a server for a
late response.
"""

import sys
from collections.abc import Callable

from console.cli.main import run
from console.extras.drills import task_watch
from console.faults.safety import guard
from console.model.health import cluster_level
from console.monitor.observe import held_connection

MODULE_NAME = __name__ if __name__ != "__main__" else "tests.support.relaxed_timeouts"
TIMEOUT_FACTOR = 4  # timeout multiplier


def relax_deadlines(put: Callable[[object, str, object], None]) -> None:
    """Extend the timeouts and disable the overload check. `put` has the signature of `setattr`."""
    for module in (cluster_level, task_watch):
        put(module, "is_console_delayed", lambda _: False)
    put(guard, "MAX_MISSED_PERIODS", 1000)
    put(held_connection, "PROBE_WORK_S", held_connection.PROBE_WORK_S * TIMEOUT_FACTOR)


if __name__ == "__main__":
    relax_deadlines(setattr)
    sys.exit(run(sys.argv[1:]))
