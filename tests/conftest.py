"""Fixtures for every test: a state directory of its own, and none of the developer's settings, keys or engines."""

from __future__ import annotations

import gc
import os
import signal
import subprocess
import time
from collections.abc import Generator, Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

from console.util import secrets
from tests.run import DEADLINE_VARIABLE, OUT_OF_TIME

# A busy machine is no defect of the code, so no property test fails for being slow. Every run tries the same examples,
# so that a change is evaluated by itself; `make fuzz` looks for new ones.
settings.register_profile("console", deadline=None, derandomize=True, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("console")

RECORDS = Path(__file__).parent / "records"
TIMEOUT_REPEAT_S = 20.0
_HIDDEN_VARIABLES = (
    "ANTHROPIC_API_KEY",
    "ANTHROPIC_AUTH_TOKEN",
    "ANTHROPIC_BASE_URL",
    "DOCKER_HOST",
    "DOCKER_CONTEXT",
    "NO_COLOR",
)


def pytest_collection() -> None:
    """Collect no garbage while tests are collected: all that is created then stays."""
    gc.disable()


def pytest_collection_finish() -> None:
    """Leave what was created so far out of every later collection of garbage."""
    gc.freeze()
    gc.enable()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup() -> None:
    """Begin no test once the time of CI is over. `tests/run.py` counts those tests, and fails if there is one."""
    if time.time() > float(os.environ.get(DEADLINE_VARIABLE) or "inf"):
        pytest.skip(OUT_OF_TIME)


@pytest.hookimpl(wrapper=True)
def pytest_timeout_set_timer() -> Generator[None, object, object]:
    """Repeat the alarm of a test that is out of time: its cleanup may hang too, or an event loop swallow the first."""
    result = yield
    if left_s := signal.getitimer(signal.ITIMER_REAL)[0]:
        signal.setitimer(signal.ITIMER_REAL, left_s, min(left_s, TIMEOUT_REPEAT_S))
    return result


@dataclass(frozen=True)
class SmallDisk:
    """A file system of two megabytes."""

    folder: Path

    def fill(self) -> None:
        """Write until no byte is free."""
        with (self.folder / "filler").open("ab", buffering=0) as filler:
            for size in (1 << 16, 4096, 1):
                try:
                    while filler.write(b"x" * size):
                        continue
                except OSError:
                    continue

    def free(self) -> None:
        """Free the space that `fill` took."""
        (self.folder / "filler").unlink()

    def read_only(self) -> None:
        """Remount the file system read-only, as a kernel does after a disk error."""
        subprocess.run(["mount", "-o", "remount,ro", self.folder], check=True)


@pytest.fixture(autouse=True)
def _own_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CHAOS_CONSOLE_HOME", str(tmp_path / "state"))
    monkeypatch.setenv("CHAOS_CONSOLE_CONFIG", str(tmp_path / "config.toml"))
    for name in _HIDDEN_VARIABLES:
        if name in os.environ:
            monkeypatch.delenv(name)


@pytest.fixture(autouse=True)
def _own_secrets(monkeypatch: pytest.MonkeyPatch) -> None:
    """Forget the secrets of the test before, which would be redacted here too."""
    monkeypatch.setattr(secrets, "_KNOWN_SECRETS", set())
    secrets.clear_redaction_caches()


@pytest.fixture
def records() -> Path:
    """The folder of recorded flights."""
    return RECORDS


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[SmallDisk]:
    """A small file system of its own, which a test can fill or make read-only."""
    folder = tmp_path / "disk"
    folder.mkdir()
    mount = ["mount", "-t", "tmpfs", "-o", "size=2m,mode=700", "tmpfs", str(folder)]
    if os.geteuid() or subprocess.run(mount, capture_output=True, check=False).returncode:
        pytest.skip("a file system can be mounted by root alone")
    yield SmallDisk(folder)
    subprocess.run(["umount", "--lazy", folder], check=True)
