"""Test one cluster on a real Docker engine and a real Podman.

`two` is a cluster with tikv0 on the first engine and tikv1 on the second.
"""

import shutil
import tempfile
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest
import pytest_asyncio

from console.model.fault import Outcome
from console.platforms.docker.engine import Engine, find_endpoints
from console.platforms.docker.lab import DockerLab
from console.session.live import Session
from tests.faults.environment import LOAD
from tests.faults.test_every_kind import test_fault_takes_effect_and_is_reverted  # noqa: F401  (every target runs on Podman)

from .conftest import ENGINE_URL, explain_no_standins
from .test_two_engines import (  # noqa: F401 - the same tests with Podman as the second engine
    test_fault_is_reverted_when_its_killed_engine_returns,
    test_frozen_engine_leaves_its_containers_unobserved,
)
from .two_engine_session import inject
from .two_engines import SECOND_HOST, JoinedEnv, PodmanEngine, TwoEngineEnv, explain_no_second_engine

pytestmark = [pytest.mark.engine, pytest.mark.timeout(600), pytest.mark.xdist_group("two engines"), pytest.mark.longest]


@pytest.fixture(scope="module")
def two() -> Iterator[TwoEngineEnv]:
    why = explain_no_standins() or explain_no_second_engine()
    why = why or next((f"no {name} on this machine" for name in ("podman", "runc") if not shutil.which(name)), "")
    if why:
        pytest.skip(why)
    with tempfile.TemporaryDirectory(prefix="ccp-", ignore_cleanup_errors=True) as folder:  # a short path for sockets
        lab_env = TwoEngineEnv(ENGINE_URL, Path(folder), PodmanEngine, (*SECOND_HOST, LOAD))
        try:
            lab_env.start()
            yield lab_env
        finally:
            lab_env.close()


@pytest_asyncio.fixture
async def lab_env(two: TwoEngineEnv) -> JoinedEnv:
    """Override the fixture of the imported fault test, adjusting its expectations to Podman."""
    joined = JoinedEnv(two)
    joined.cannot = {**joined.cannot, **dict.fromkeys(("cpu", "memory"), "Podman updates no container")}  # skipped
    joined.lost_port = (*joined.lost_port, "silent")  # Podman keeps a disconnected container's port open.
    joined.events_wait_s = 5.0  # Podman lists no events if the query's end time has already passed.
    await joined.wait_until_well()
    return joined


@pytest_asyncio.fixture
async def lab(two: TwoEngineEnv) -> AsyncIterator[DockerLab]:
    opened = await DockerLab.create(map(Engine, find_endpoints(two.address)), two.project)
    yield opened
    await opened.disconnect()


@pytest.mark.parametrize("kind", ["partition", "stop", "loss", "disk-full"])
async def test_faults_work_on_docker_and_podman(two: TwoEngineEnv, session: Session, kind: str) -> None:
    for target in ("tikv0", "tikv1"):
        await inject(session, kind, target)
    results = await session.operations.revert_all("enough", disarm=False)
    assert {r.component: r.outcome for r in results} == dict.fromkeys(("tikv0", "tikv1"), Outcome.COMPLETE), results
    assert {two.read_status("tikv0"), two.read_status("tikv1")} == {"running"}
