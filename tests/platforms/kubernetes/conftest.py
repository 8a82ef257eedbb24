"""Fixtures for a simulated cluster behind a simulated Kubernetes API, with KUBECONFIG pointing to it."""

from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest
import pytest_asyncio

from console.session.factory import open_session
from console.session.live import Session
from console.session.options import Options
from console.sim.server import SimServer
from console.sim.wire.kubernetes.server import KubeServer
from tests.faults.journal_file import kill_watchdog
from tests.monitor.observe.conftest import pki  # noqa: F401  (a fixture)

from .login_server import LoginServer

TIMEOUT_S = 60
ADDRESS = "kube:///tidb/"


@pytest.fixture
def server(monkeypatch: pytest.MonkeyPatch) -> Iterator[SimServer]:
    with SimServer(seed=3, speed=10.0, warmup=30.0, kube=True) as started:
        monkeypatch.setenv("KUBECONFIG", started.addresses.kubeconfig)
        yield started


@pytest.fixture
def kube(server: SimServer) -> KubeServer:
    """The simulated API server, for tests that change its responses."""
    assert server.kube is not None
    return server.kube


@pytest_asyncio.fixture
async def session(server: SimServer, tmp_path: Path) -> AsyncIterator[Session]:
    opened = await open_session(Options(address=ADDRESS, home=tmp_path / "state"))
    await opened.start()
    assert await opened.wait_until(lambda: len(opened.view().cluster.instances) == 7, TIMEOUT_S)
    yield opened
    await opened.close("the test is over")
    kill_watchdog(tmp_path / "state" / "console.db")


@pytest_asyncio.fixture
async def login_server(pki: Path, tmp_path: Path) -> AsyncIterator[LoginServer]:  # noqa: F811
    started = LoginServer(pki, tmp_path)
    await started.start()
    yield started
    await started.close()
