"""Helpers for the current process: timer alignment, file limits, memory management, signals and subprocesses.

In an idle process, waking up costs more than most periodic work, so timers are aligned to shared ticks (beats). Cluster
polls start on half-second boundaries. All other periodic work runs between those, where it does not delay responses.
"""

import contextlib
import gc
import getpass
import os
import pwd
import resource
import signal
import socket
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
lazy import ctypes

BEAT_S = 0.25
REST_BEAT_S = 1.0  # period of work other than polling while the console is idle
POLL_PERIOD_S = 2 * BEAT_S  # interval between the times at which polls can start


def calculate_beat_delay(seconds: float) -> float:
    """Return the seconds to sleep until the next beat, for work that repeats every `seconds`.

    The result is always positive. Work with a period below `POLL_PERIOD_S` runs on every beat. All other work runs
    between polls.
    """
    step = max(BEAT_S, seconds)
    now = time.monotonic() - BEAT_S
    return max(1, round((now + step) / step) - now // step) * step - now % step


BASE_OPEN_FILES = 4096  # a macOS shell starts with 256, which a small simulated cluster exceeds
FILES_PER_STORE = 4
MACOS_MAX_OPEN_FILES = 10240  # macOS may reject a higher soft limit, although it reports no hard limit


def allow_files_for(stores: int = 0) -> None:
    """Raise the open file limit to what the console needs for this many stores, up to the hard limit."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    needed_files = BASE_OPEN_FILES + FILES_PER_STORE * stores
    for limit in (needed_files, min(needed_files, MACOS_MAX_OPEN_FILES)):
        if 0 <= soft < limit:
            with contextlib.suppress(OSError, ValueError):
                resource.setrlimit(resource.RLIMIT_NOFILE, (min(limit, hard) if hard >= 0 else limit, hard))
                return


@contextmanager
def pause_garbage_collection() -> Iterator[None]:
    """Disable garbage collection while a block imports modules, and exclude their objects from later collections.

    Classes and functions live as long as the process. The collector would otherwise scan them several times at startup,
    again at exit, and periodically in between, which delays probe responses.
    """
    was_enabled = gc.isenabled()
    modules_before = len(sys.modules)
    gc.disable()
    try:
        yield
    finally:
        if len(sys.modules) > modules_before:  # without new modules, freezing would only retain garbage
            gc.freeze()
        if was_enabled:
            gc.enable()


_M_MMAP_THRESHOLD = -3  # from malloc.h
LARGE_BUFFER_BYTES = 128 * 1024  # glibc's initial threshold


def keep_large_buffers_off_heap() -> None:
    """Make glibc map each large buffer separately, so that freeing it returns the memory to the system.

    By default, glibc raises its threshold to the largest buffer freed so far. Metrics responses and TLS buffers then
    fragment the heap, and resident memory grows although the amount in use does not.
    """
    libc = ctypes.CDLL(None)
    if hasattr(libc, "gnu_get_libc_version"):
        libc.mallopt(_M_MMAP_THRESHOLD, LARGE_BUFFER_BYTES)


def list_termination_signals() -> list[signal.Signals]:
    """Return the signals besides SIGINT on which a command should clean up and exit.

    SIGHUP is omitted if it is currently ignored, as under `nohup`. If a handler were installed, this process and its
    children would no longer ignore it.
    """
    if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
        return [signal.SIGTERM]
    return [signal.SIGTERM, signal.SIGHUP]


PACKAGE_ROOT = str(Path(__file__).resolve().parents[2])
_PATH_VARIABLES = (
    *("CHAOS_CONSOLE_CONFIG", "CHAOS_CONSOLE_HOME"),
    *("DOCKER_CERT_PATH", "DOCKER_CONFIG", "KUBECONFIG", "TIUP_HOME"),
)
# Libraries read these, and have their own rules for relative paths.
_LIBRARY_PATH_VARIABLES = ("XDG_CACHE_HOME", "XDG_CONFIG_HOME", "XDG_STATE_HOME", "SSL_CERT_DIR", "SSL_CERT_FILE")


def build_own_command(module: str, *words: str) -> list[str]:
    """Return the command line that runs a module of this package.

    `-P` prevents a `console` directory in the working directory from shadowing the package.
    """
    return [sys.executable, "-P", "-m", module, *words]


def build_own_environment() -> dict[str, str]:
    """Return the environment for a subprocess, with PYTHONPATH set so that the package need not be installed.

    The subprocess has a different working directory, so the paths in variables are made absolute.
    """
    python_path = os.environ.get("PYTHONPATH", "")
    paths = _convert_path_variables(_PATH_VARIABLES, lambda path: os.path.abspath(os.path.expanduser(path)))
    return {**os.environ, **paths, "PYTHONPATH": os.pathsep.join(filter(None, (PACKAGE_ROOT, python_path)))}


def expand_path_variables() -> None:
    """Expand `~` in the environment variables that hold paths, for this process and the programs that it starts."""
    os.environ.update(_convert_path_variables((*_PATH_VARIABLES, *_LIBRARY_PATH_VARIABLES), os.path.expanduser))
    if url := os.environ.get("DOCKER_HOST"):
        os.environ["DOCKER_HOST"] = expand_socket_url(url)


def expand_socket_url(url: str) -> str:
    """Expand `~` in a URL such as `unix://~/docker.sock`. Other URLs are returned unchanged."""
    path = url.removeprefix("unix://")
    return url if path == url else f"unix://{os.path.expanduser(path)}"


def _convert_path_variables(names: Iterable[str], convert: Callable[[str], str]) -> dict[str, str]:
    """Return the variables that are set, with `convert` applied to each path."""
    converted = {}
    for name in names:
        if value := os.environ.get(name):
            paths = value.split(os.pathsep) if name == "KUBECONFIG" else [value]
            converted[name] = os.pathsep.join(convert(path) for path in paths if path)
    return converted


def describe_account() -> str:
    """Return `user@host` for the effective user, whatever environment `sudo` has kept."""
    try:
        name = pwd.getpwuid(os.geteuid()).pw_name
    except KeyError:
        name = str(os.geteuid())
    return f"{name}@{socket.gethostname()}"


def describe_operator() -> str:
    """Return `user@host pid N`, which identifies this process in the journal and the audit log."""
    try:
        name = getpass.getuser()
    except KeyError, OSError:
        name = str(os.getuid())
    return f"{name}@{socket.gethostname()} pid {os.getpid()}"
