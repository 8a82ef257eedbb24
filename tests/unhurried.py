"""Run the console with generous deadlines for a busy machine: `python -m tests.unhurried ...` for `python -m console`.

A console that gets too little CPU time rightly says that it is blind and refuses to act; other tests, with time as a
parameter, cover that. Tests with real processes and sockets must have the same result on any machine: here the console
never counts itself as delayed, and waits longer for answers. Detectors still do: no one is blamed for a late answer.
"""

from __future__ import annotations

import sys
from collections.abc import Callable

from console.cli.main import run
from console.extras.drills import drill_score as task_watch
from console.faults import guard
from console.model.health import cluster_level
from console.observe import pd, tikv

MODULE_NAME = __name__ if __name__ != "__main__" else "tests.unhurried"
TIMEOUT_FACTOR = 4  # factor for the deadlines


def relax_deadlines(put: Callable[[object, str, object], None]) -> None:
    """Patch the deadlines and the check for delays. `put` works as `setattr`."""
    for module in (cluster_level, task_watch):
        put(module, "is_console_delayed", lambda _: False)
    put(guard, "MAX_MISSED_PERIODS", 1000)
    put(tikv, "DEADLINE_S", tikv.DEADLINE_S * TIMEOUT_FACTOR)
    put(pd, "PING_DEADLINE_S", pd.PING_DEADLINE_S * TIMEOUT_FACTOR)


if __name__ == "__main__":
    relax_deadlines(setattr)
    sys.exit(run(sys.argv[1:]))
