"""Global fixtures that give each test a private state directory and hide the developer's config, keys and engine."""

import gc
import itertools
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
from tests.support.marks import defer_unsampled_cases
from tests.tools.run import DEADLINE_VARIABLE, OUT_OF_TIME

# Disable Hypothesis timing checks, so that a busy machine cannot fail a test. Use the same examples in every run, so
# that results depend only on the code. `make fuzz` searches for new examples.
settings.register_profile("console", deadline=None, derandomize=True, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("console")

# These tests boot a virtual machine or need real servers, so they run only when their path is given.
collect_ignore = ["kernel", "real"]

RECORDS = Path(__file__).parent / "records"
TIMEOUT_REPEAT_S = 20.0
_TEST_NUMBERS = itertools.count()
_HIDDEN_VARIABLES = (
    "ANTHROPIC_API_KEY",
    "ANTHROPIC_AUTH_TOKEN",
    "ANTHROPIC_BASE_URL",
    "DOCKER_HOST",
    "DOCKER_CONTEXT",
    "GITHUB_TOKEN",
    "NO_COLOR",
    "STY",
    "TERM_PROGRAM",
    "TMUX",
    "VTE_VERSION",
)


def pytest_collection() -> None:
    """Disable garbage collection during test collection, which only creates long-lived objects."""
    gc.disable()


@pytest.hookimpl(tryfirst=True)  # before `-m` selects the tests
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    defer_unsampled_cases(items)


def pytest_collection_finish() -> None:
    """Exclude all existing objects from garbage collection, and enable it again."""
    gc.freeze()
    gc.enable()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup() -> None:
    """Skip tests after the CI deadline. `tests/tools/run.py` counts these skips and fails if there are any."""
    if time.time() > float(os.environ.get(DEADLINE_VARIABLE) or "inf"):
        pytest.skip(OUT_OF_TIME)


@pytest.hookimpl(wrapper=True)
def pytest_timeout_set_timer() -> Generator[None, object, object]:
    """Make the timeout alarm repeat, because teardown may also hang or an event loop may swallow the first alarm."""
    result = yield
    if left_s := signal.getitimer(signal.ITIMER_REAL)[0]:
        signal.setitimer(signal.ITIMER_REAL, left_s, min(left_s, TIMEOUT_REPEAT_S))
    return result


@dataclass(frozen=True)
class SmallDisk:
    """A 2 MB file system for testing disk errors."""

    folder: Path

    def fill(self) -> None:
        """Fill the file system completely."""
        with (self.folder / "filler").open("ab", buffering=0) as filler:
            for size in (1 << 16, 4096, 1):
                try:
                    while filler.write(b"x" * size):
                        continue
                except OSError:
                    continue

    def free(self) -> None:
        """Free the space used by `fill`."""
        (self.folder / "filler").unlink()

    def read_only(self) -> None:
        """Remount the file system read-only, as a kernel does after a disk error."""
        subprocess.run(["mount", "-o", "remount,ro", self.folder], check=True)


@pytest.fixture
def tmp_path(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """An empty directory. pytest's own fixture lists all earlier ones to choose a name, which takes quadratic time."""
    return tmp_path_factory.mktemp(f"test{next(_TEST_NUMBERS)}", numbered=False)


@pytest.fixture(autouse=True)
def _own_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CHAOS_CONSOLE_HOME", str(tmp_path / "state"))
    config = tmp_path.with_name(f"{tmp_path.name}.toml")  # Outside `tmp_path`, which tests expect to be empty.
    config.touch()
    monkeypatch.setenv("CHAOS_CONSOLE_CONFIG", str(config))
    for name in _HIDDEN_VARIABLES:
        if name in os.environ:
            monkeypatch.delenv(name)


@pytest.fixture(autouse=True)
def _own_secrets(monkeypatch: pytest.MonkeyPatch) -> None:
    """Clear secrets registered by earlier tests, so that they are not redacted in this one."""
    monkeypatch.setattr(secrets, "_KNOWN_SECRETS", set())
    monkeypatch.setattr(secrets, "_NAME_SECRETS", set())
    secrets.clear_redaction_caches()


@pytest.fixture
def no_default_cluster(monkeypatch: pytest.MonkeyPatch) -> None:
    """Hide this host's clusters, including those of parallel tests, from a `revert` that runs in this process."""
    monkeypatch.setattr("console.session.crash_recovery.offline_check.list_nearby_addresses", list)
    monkeypatch.setattr("console.platforms.docker.search._is_engine_listening", lambda _: False)


@pytest.fixture
def records() -> Path:
    """The directory of test recordings."""
    return RECORDS


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[SmallDisk]:
    """A small tmpfs that the test can fill or make read-only. Skips the test if mounting is not permitted."""
    folder = tmp_path / "disk"
    folder.mkdir()
    mount = ["mount", "-t", "tmpfs", "-o", "size=2m,mode=700", "tmpfs", str(folder)]
    if os.geteuid() or subprocess.run(mount, capture_output=True, check=False).returncode:
        pytest.skip("a file system can be mounted by root alone")
    yield SmallDisk(folder)
    subprocess.run(["umount", "--lazy", folder], check=True)
