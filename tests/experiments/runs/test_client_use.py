"""Real load tools and apps beside simulated clusters, whose own go-ycsb keeps them busy."""

import asyncio
import contextlib
import shlex
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from console.cli.running import run_session
from console.experiments.client_evidence import check_workload_use
from console.experiments.runs import request_meter
from console.experiments.runs.client_use import observe_application, start_load_tool
from console.experiments.runs.harness import RunHarness
from console.faults.server_endpoint import open_store_endpoint
from console.model.checks import CheckStatus
from console.session.live import Session
from console.session.options import Options
from console.settings import ApplicationSettings
from console.workloads.tools.load_command import LoadCommand
from tests.support.ports import reserve_port

from . import raw_program

pytestmark = [pytest.mark.thorough, pytest.mark.skipif(sys.platform != "linux", reason="Linux")]
IDLE_TOOL = f'n=0; while n=$((n + 1)); do sleep 1; echo "{raw_program.REPORT.format("${n}", 20)}"; done'


@pytest.fixture(autouse=True)
def _short_windows(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(request_meter, "WINDOW_S", 1.0)


@contextlib.asynccontextmanager
async def open_cluster(home: Path, **options: object) -> AsyncIterator[Session]:
    async with run_session(Options(sim=True, seed=1, home=home, **options), "test ended") as session:
        assert await session.wait_until(lambda: sum(bool(each.pd) for each in session.cluster.stores.values()) == 3, 60)
        yield session


async def build_program(session: Session, mode: str) -> list[str]:
    """Return the command of `raw_program` for this session's cluster."""
    lab = session.actor.lab
    words = [sys.executable, "-u", "-m", raw_program.__name__, mode, next(iter((await lab.pd.members()).values()))]
    for instance in await lab.list_instances():
        if store := session.cluster.stores.get(instance.service):
            words.append(f"{store.pd.id}={(await open_store_endpoint(lab, instance, '')).port}")
    return words


@contextlib.asynccontextmanager
async def run_process(words: list[str]) -> AsyncIterator[asyncio.subprocess.Process]:
    process = await asyncio.create_subprocess_exec(*words, stdout=asyncio.subprocess.PIPE)
    try:
        yield process
    finally:
        process.kill()
        await process.communicate()


async def check_tool(session: Session, home: Path, words: list[str]) -> CheckStatus:
    session.load_tool.command = LoadCommand(shlex.join(words))
    await start_load_tool(RunHarness(session, home), lambda *_: None)
    assert session.load_tool.is_on
    return check_workload_use(session.cluster, session.pipeline.measure_impact()).status


@pytest.mark.longest
async def test_tool_behind_a_wrapper_script_is_proven(tmp_path: Path) -> None:
    async with open_cluster(tmp_path, load_command="true") as session:
        script = shlex.join(await build_program(session, "tool")) + " | cat"
        assert await check_tool(session, tmp_path, ["sh", "-c", script]) is CheckStatus.PASS


@pytest.mark.longest
async def test_tool_without_connections_is_not_proven(tmp_path: Path) -> None:
    async with open_cluster(tmp_path, load_command="true") as session:
        assert await check_tool(session, tmp_path, ["sh", "-c", IDLE_TOOL, "sysbench"]) is CheckStatus.UNKNOWN


@pytest.mark.longest
async def test_tool_on_another_cluster_is_not_proven(tmp_path: Path) -> None:
    async with open_cluster(tmp_path, load_command="true") as session, open_cluster(tmp_path / "other") as other:
        assert await check_tool(session, tmp_path, await build_program(other, "tool")) is CheckStatus.UNKNOWN


@pytest.mark.longest
async def test_remote_tool_is_proven_by_the_servers_counters(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(request_meter, "list_connections", list)  # Its sockets would be on the other host.
    async with open_cluster(tmp_path, load_command="true") as session:
        (generator,) = (each for each in await session.actor.lab.list_instances() if each.role == "load")
        await session.actor.lab.find_control(generator.id).pause(generator.id)
        assert await check_tool(session, tmp_path, await build_program(session, "tool")) is CheckStatus.PASS


@pytest.mark.longest
@pytest.mark.parametrize(("path", "status"), [("data", CheckStatus.PASS), ("static", CheckStatus.UNKNOWN)])
async def test_only_a_probe_that_causes_requests_is_proven(tmp_path: Path, path: str, status: CheckStatus) -> None:
    """Both are pages of one app, whose background job always uses the cluster."""
    with reserve_port() as port:
        async with (
            open_cluster(tmp_path, application=ApplicationSettings(f"http://127.0.0.1:{port}/{path}")) as session,
            run_process(await build_program(session, str(port))),
        ):
            await session.application.wait_until_ready()
            await observe_application(RunHarness(session, tmp_path), lambda *_: None)
            assert check_workload_use(session.cluster, session.pipeline.measure_impact()).status is status
