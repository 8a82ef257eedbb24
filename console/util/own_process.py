"""The console's own process: loading of modules, open files, common beats, and the start of a part in another one.

For a process at rest, waking up costs more than most of the work it wakes up for. Questions to the cluster begin on the
halves of a second; all other periodic work has its beats between them, where it delays no answer.
"""

from __future__ import annotations

import contextlib
import gc
import getpass
import os
import resource
import signal
import socket
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

BEAT_S = 0.25
REST_BEAT_S = 1.0  # of all that other work while nothing happens
POLL_PERIOD_S = 2 * BEAT_S  # between two moments at which questions begin


def calculate_beat_delay(seconds: float) -> float:
    """Return the seconds to sleep until work with this period is due; always more than 0.

    Work with a period below `POLL_PERIOD_S` runs on every beat, all other work between two questions."""
    step = max(BEAT_S, seconds)
    now = time.monotonic() - BEAT_S
    return max(1, round((now + step) / step) - now // step) * step - now % step


FILES_PER_STORE = 4


def allow_files_for(stores: int) -> None:
    """Raise the limit to what so many stores need, as far as the system allows."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    needed_files = FILES_PER_STORE * stores
    if 0 <= soft < needed_files:
        with contextlib.suppress(OSError, ValueError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (min(needed_files, hard) if hard >= 0 else needed_files, hard))


@contextmanager
def pause_garbage_collection() -> Iterator[None]:
    """Keep the garbage collector away from the imports in this block, now and later.

    Classes and functions live as long as the process. The collector would walk through all of them several times during
    the start, once more at the exit, and now and then in between, which delays the answers of probes.
    """
    was_enabled = gc.isenabled()
    modules_before = len(sys.modules)
    gc.disable()
    try:
        yield
    finally:
        if len(sys.modules) > modules_before:  # without new modules only garbage would be kept
            gc.freeze()
        if was_enabled:
            gc.enable()


def list_termination_signals() -> list[signal.Signals]:
    """Return the signals besides SIGINT on which a command should clean up and exit.

    SIGHUP is omitted if it is ignored, as under `nohup`. A handler would undo that, for child processes too.
    """
    if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
        return [signal.SIGTERM]
    return [signal.SIGTERM, signal.SIGHUP]


PACKAGE_ROOT = str(Path(__file__).resolve().parents[2])


def build_own_command(module: str, *words: str) -> list[str]:
    """Return the command line of a module of this package.

    `-P` keeps a folder called `console` in the working directory from being imported instead."""
    return [sys.executable, "-P", "-m", module, *words]


def build_own_environment() -> dict[str, str]:
    """Return this process's environment with a path at which the package is found, installed or not.

    The other process has another working directory, so the paths in KUBECONFIG are made absolute."""
    python_path = os.environ.get("PYTHONPATH", "")
    kubeconfigs = [os.path.abspath(path) for path in os.environ.get("KUBECONFIG", "").split(os.pathsep) if path]
    kubeconfig = {"KUBECONFIG": os.pathsep.join(kubeconfigs)} if kubeconfigs else {}
    return {**os.environ, **kubeconfig, "PYTHONPATH": os.pathsep.join(filter(None, (PACKAGE_ROOT, python_path)))}


def describe_operator() -> str:
    """Return user, machine and process, for journal and audit log."""
    try:
        name = getpass.getuser()
    except (KeyError, OSError):
        name = str(os.getuid())
    return f"{name}@{socket.gethostname()} pid {os.getpid()}"
