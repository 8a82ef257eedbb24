"""Boots one guest per test module, selects the fault types in CHAOS_FAULTS, and prints the measurements."""

import os
from collections.abc import AsyncIterator, Iterator

import pytest

from console.platforms.docker.engine.endpoint import DEADLINE_VARIABLE
from tests.engine.syncing_store import store  # noqa: F401 - a fixture
from tests.faults.docker.owned_cluster import runner  # noqa: F401 - a fixture
from tests.faults.fixtures import injector, lab, open_injector, sessions, shell  # noqa: F401 - fixtures
from tests.faults.journal_file import kill_watchdog, map_states

from .deployment import Deployment, find_database, run_console
from .fault_run import FaultRun
from .guest import Guest, choose_accelerator, start_guest
from .guest_image import prepare_image

_SUMMARY = pytest.StashKey[list[str]]()


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    selected = set(os.environ.get("CHAOS_FAULTS", "").replace(",", " ").split())
    if not selected:
        return
    known = set(map(_get_kind, items)) - {""}
    if unknown := selected - known:
        raise pytest.UsageError(f"no test for {', '.join(sorted(unknown))}; choose from {', '.join(sorted(known))}")
    config.hook.pytest_deselected(items=[item for item in items if _get_kind(item) not in selected])
    items[:] = [item for item in items if _get_kind(item) in selected]


def _get_kind(item: pytest.Item) -> str:
    return item.callspec.params.get("kind", "") if hasattr(item, "callspec") else ""


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    terminalreporter.section("measured before, during and after each fault")
    for line in config.stash.get(_SUMMARY, []):
        terminalreporter.line(line)


@pytest.fixture(scope="module")
def guest(request: pytest.FixtureRequest) -> Iterator[Guest]:
    with start_guest(prepare_image()) as started, pytest.MonkeyPatch.context() as environment:
        environment.setenv(DEADLINE_VARIABLE, "60")
        versions = started.run_now("uname -sr; systemctl --version | head -n 1; docker --version").splitlines()
        heading = f"{request.node.name} ({'; '.join(versions)}; QEMU with {choose_accelerator()})"
        request.config.stash.setdefault(_SUMMARY, []).append(heading)
        yield started


@pytest.fixture
async def run(cluster: Deployment, kind: str, request: pytest.FixtureRequest) -> AsyncIterator[FaultRun]:
    """A run of the test's fault type, which is reverted if the test fails."""
    fault_run = FaultRun(cluster, kind)
    yield fault_run
    request.config.stash[_SUMMARY].append(f"  {request.node.name}: {fault_run.describe_values()}")
    if find_database().exists() and set(map_states(find_database()).values()) != {"reverted"}:
        await run_console("revert")
    kill_watchdog(find_database())
