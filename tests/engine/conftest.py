"""Fixtures for tests on a real engine. One cluster of mock servers is shared and restored before each test."""

import asyncio
import os
import time
import warnings
from collections.abc import AsyncIterator, Iterator

import pytest
import pytest_asyncio

from console.platforms.docker.engine import find_endpoint
from console.platforms.docker.engine.compose import ComposeError, find_compose_command
from console.platforms.docker.engine.endpoint import DEADLINE_VARIABLE
from tests.faults.cases import CASES
from tests.faults.docker.engine_outage import relayed  # noqa: F401 - a fixture
from tests.faults.environment import DOCKER
from tests.faults.fixtures import injector, lab, open_injector, sessions, shell  # noqa: F401 - fixtures of every test here
from tests.faults.shell import ENGINE_DEADLINE_S

from . import images
from .docker_environment import TEST_LABEL, DockerEnv
from .shipped import Shipped
from .syncing_store import store  # noqa: F401 - a fixture
from .two_engine_session import session  # noqa: F401 - a fixture

ALL_CASES = os.environ.get("CHAOS_CRASH") == "all"  # test every fault type, target and crash case
ENGINE_URL = find_endpoint().url  # read before a fixture hides the developer's settings


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Select one target per fault type, unless CHAOS_CRASH=all is set."""
    if ALL_CASES:
        return
    left_out = [item for item in items if _is_second_target(item)]
    if left_out:
        config.hook.pytest_deselected(items=left_out)
        items[:] = [item for item in items if item not in left_out]


def _is_second_target(item: pytest.Item) -> bool:
    case = getattr(getattr(item, "callspec", None), "params", {})
    if not item.name.startswith("test_fault_takes_effect_and_is_reverted") or "tests/engine" not in str(item.path):
        return False
    targets = [target for kind, target in CASES if kind == case["kind"]]
    return bool(case["target"] != targets[len(case["kind"]) % len(targets)])


@pytest.fixture(scope="session", autouse=True)
def patient_engine() -> Iterator[None]:
    """Raise the engine timeout, because responses take seconds while another worker is throttling the disk."""
    with pytest.MonkeyPatch.context() as environment:
        environment.setenv(DEADLINE_VARIABLE, str(ENGINE_DEADLINE_S))
        yield


def explain_no_standins() -> str:
    """Return the reason this machine cannot run the mock cluster, or an empty string if it can."""
    if DOCKER is None:
        return "no docker command line on this machine, and nothing is believed here without it"
    return images.explain_no_shell()


def explain_no_lab() -> str:
    """Return the reason this machine cannot start the bundled lab, or an empty string if it can."""
    try:
        asyncio.run(find_compose_command())
    except ComposeError as error:
        return str(error)
    return explain_no_standins()


@pytest.fixture(scope="session")
def engine_env() -> Iterator[DockerEnv]:
    """The shared mock cluster. Fails the session if any containers remain after teardown."""
    if why := explain_no_standins():
        pytest.skip(why)
    lab_env = DockerEnv(ENGINE_URL)
    try:
        lab_env.prepare()
        asyncio.run(lab_env.start_cluster())
        time.sleep(1)
        ended = lab_env.run_docker_now(
            "ps",
            "-a",
            "--filter",
            f"label={TEST_LABEL}={lab_env.token}",
            "--filter",
            "status=exited",
            "--format",
            "{{.Names}}",
        ).split()
        if ended:
            said = lab_env.run_docker_now("logs", ended[0], code=None)
            pytest.skip(f"this machine's python does not run in a container here: {said.strip()[-300:]}")
        asyncio.run(lab_env.wait_until_well())
        yield lab_env
    finally:
        lab_env.close()
    assert not lab_env.list_leftovers(), f"left behind on the engine: {sorted(lab_env.list_leftovers())}"


@pytest_asyncio.fixture
async def lab_env(engine_env: DockerEnv, request: pytest.FixtureRequest) -> AsyncIterator[DockerEnv]:
    """The mock cluster, restored to health. Leftover helper containers are removed with a warning."""
    await engine_env.heal()
    yield engine_env
    for left in await engine_env.remove_helpers():
        warnings.warn(f"{request.node.name} left {left}", stacklevel=1)


@pytest.fixture(scope="session")
def shipped(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shipped]:
    """The bundled lab, started with `up` and removed with `down`."""
    if why := explain_no_lab():
        pytest.skip(why)
    home = tmp_path_factory.mktemp("shipped")
    cluster = Shipped(ENGINE_URL)
    try:
        cluster.prepare()
        shell = cluster.create_shell(home)
        started = asyncio.run(shell.run("up", "--project", cluster.project))
        assert started.code == 0, started.out + started.err
        assert "not balanced" not in started.out
        yield cluster
        ended = asyncio.run(shell.run("down", "--volumes", "--project", cluster.project))
        assert (ended.code, cluster.list_remains()) == (0, ""), ended.out + ended.err
    finally:
        cluster.close()
    assert not cluster.list_leftovers(), f"left behind on the engine: {sorted(cluster.list_leftovers())}"
