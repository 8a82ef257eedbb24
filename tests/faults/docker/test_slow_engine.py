"""Test that DOCKER_CLIENT_TIMEOUT governs the deadlines of a fault, and that a slow engine is spared repeated work."""

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from console.faults import apply, lab_control, watchdog
from console.faults.actor import Actor
from console.faults.lab_control import Policy
from console.faults.revert.revert_procedure import request_revert
from console.model.fault import Outcome
from console.platforms.docker.engine import Engine, client, find_endpoint
from console.platforms.docker.faults import helper
from console.platforms.docker.lab import DockerLab
from console.storage import Database
from console.storage.leases import CONSOLE_LEASE, acquire_lease
from console.util.structs import replace
from tests.faults.environment import LabEnv
from tests.faults.fixtures import Injector

from .engine_proxy import EngineProxy

TINY_S = 1e-9


@pytest_asyncio.fixture
async def proxy(lab_env: LabEnv, tmp_path: Path) -> AsyncIterator[EngineProxy]:
    proxy = EngineProxy(lab_env.docker_host, tmp_path)
    await proxy.open()
    yield proxy
    proxy.let_go()
    await proxy.shut()


@asynccontextmanager
async def open_command(lab_env: LabEnv, url: str, folder: Path, **pace: float) -> AsyncIterator[Injector]:
    """Yield an injector that shares only the data directory with earlier ones, like a new command."""
    lab = await DockerLab.create(Engine(find_endpoint(url)), lab_env.project)
    db = await Database.open(folder / "console.db")
    try:
        policy = Policy("tester", "console", limit=2)
        yield Injector(Actor(lab, db, policy, clock=time.monotonic, pace=replace(lab_env.pace, **pace)), db.path)
    finally:
        await lab.disconnect()
        await db.close()


@pytest.mark.thorough
async def test_deadlines_follow_the_engine_timeout(
    lab_env: LabEnv, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Every deadline is too short for any engine, unless it grows with the setting."""
    monkeypatch.setattr(lab_control, "PREFLIGHT_TIMEOUT_S", TINY_S)
    monkeypatch.setattr(apply, "APPLY_TIMEOUT_S", TINY_S)
    monkeypatch.setattr(client, "START_TIMEOUT_S", TINY_S)
    monkeypatch.setattr(client, "EXECUTE_TIMEOUT_S", TINY_S)
    monkeypatch.setattr(helper, "READY_TIMEOUT_S", TINY_S)
    monkeypatch.setattr(helper, "ONE_SHOT_TIMEOUT_S", TINY_S)
    async with open_command(lab_env, lab_env.docker_host, tmp_path) as injector:
        assert "DOCKER_CLIENT_TIMEOUT" in (await injector.inject("loss", "tikv1")).reason

    monkeypatch.setattr(client, "DEADLINE_S", TINY_S)
    monkeypatch.setenv("DOCKER_CLIENT_TIMEOUT", "60")
    async with open_command(lab_env, lab_env.docker_host, tmp_path) as injector:
        for kind in ("loss", "kill"):
            injection = await injector.inject_or_fail(kind, "tikv1")
            (result,) = await injector.actor.revert_injections([injection.id])
            assert result.outcome is Outcome.COMPLETE, result.detail


@pytest.mark.thorough
@pytest.mark.parametrize(("setting", "outcome"), [("5", Outcome.FAILED), ("60", Outcome.COMPLETE)])
async def test_revert_waits_for_a_slow_start(
    lab_env: LabEnv, proxy: EngineProxy, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, setting: str, outcome: Outcome
) -> None:
    monkeypatch.setenv("DOCKER_CLIENT_TIMEOUT", setting)
    async with open_command(lab_env, proxy.url, tmp_path, undo_s=1.0) as injector:
        injection = await injector.inject_or_fail("kill", "tikv1")
        proxy.hold("/start")
        if outcome is Outcome.COMPLETE:
            asyncio.get_running_loop().call_later(1.5, proxy.let_go)
        (result,) = await injector.actor.revert_injections([injection.id])
    assert result.outcome is outcome, result.detail
    assert ("DOCKER_CLIENT_TIMEOUT" in result.detail) == (outcome is Outcome.FAILED)


@pytest.mark.thorough
async def test_hung_revert_does_not_block_the_watchdog(
    lab_env: LabEnv, proxy: EngineProxy, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The pause becomes due only once the revert of the kill hangs."""
    monkeypatch.setenv("DOCKER_CLIENT_TIMEOUT", "60")
    async with open_command(lab_env, proxy.url, tmp_path) as injector:
        killed = await injector.inject_or_fail("kill", "tikv1")
        paused = await injector.inject_or_fail("pause", "pd1")
        actor = injector.actor
        await acquire_lease(actor.db, actor.lab.id, CONSOLE_LEASE, killed.owner, seconds=600)

        proxy.hold("/start")
        await request_revert(actor.journal, killed, "test")
        running = asyncio.create_task(watchdog.run_watchdog(actor.lab, actor.db, idle_s=0.5))
        await proxy.holds.wait()
        await request_revert(actor.journal, paused, "test")
        await lab_env.wait_for_status("pd1", "running")
        assert not (await lab_env.inspect("tikv1"))["State"]["Running"]
        proxy.let_go()
        await running
        assert await actor.journal.list_live() == []


@pytest.mark.thorough
async def test_kernel_is_probed_again_only_after_a_change(
    lab_env: LabEnv, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    probes = []
    run_once = helper.run_once

    async def record_probe(*arguments: Any) -> str:
        probes.append(arguments)
        return await run_once(*arguments)

    async def count_probes(kind: str) -> int:
        probes.clear()
        async with open_command(lab_env, lab_env.docker_host, tmp_path) as injector:
            assert (await injector.actor.check_availability(kind)).ok
        return len(probes)

    def change_response(method: str, key: str) -> None:
        original = getattr(Engine, method)

        async def respond(*arguments: Any) -> dict[str, Any]:
            return {**await original(*arguments), key: "new"}

        monkeypatch.setattr(Engine, method, respond)

    monkeypatch.setattr(helper, "run_once", record_probe)
    assert [await count_probes(kind) for kind in ("loss", "disk-slow", "loss", "disk-slow")] == [1, 1, 0, 0]
    for method, key in (("read_info", "KernelVersion"), ("find_image", "Id")):
        change_response(method, key)
        assert [await count_probes("loss"), await count_probes("loss")] == [1, 0]
    for content in (b"iptables ok\nstatistic no unknown match\n", b"\xff"):  # a module installed since, and damage
        for path in await asyncio.to_thread(lambda: list(tmp_path.glob(".probe-*"))):
            path.write_bytes(content)
        assert [await count_probes("loss"), await count_probes("loss")] == [1, 0]
