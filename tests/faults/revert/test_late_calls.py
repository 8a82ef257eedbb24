"""Test that engine calls that take effect after a timeout or console crash are still reverted.

`lab_env` is a cluster (3 PD, 3 TiKV, go-ycsb) that tests inspect with the Docker CLI. `injector` injects and reverts
faults without a session. `sessions()` starts a console. `shell` runs `chaos-console` commands.

The journal state `watched` means that a fault is reverted, but is rechecked because a pending call may still apply it.
"""

import asyncio
import signal
import time
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio

from console.faults.actor import Actor
from console.faults.lab_control import Policy
from console.faults.revert import next_step, revert_procedure
from console.model.fault import InjectionEvent, InjectionState, Refusal
from console.platforms.docker.engine import Engine, EngineError, find_endpoint
from console.platforms.docker.faults import helper, orphans
from console.platforms.docker.lab import DockerLab
from console.storage import Database
from console.util.structs import replace
from tests.faults.docker.engine_proxy import EngineProxy
from tests.faults.environment import LabEnv
from tests.faults.fixtures import Injector, Sessions
from tests.faults.journal_file import map_states, stop_watchdog
from tests.faults.shell import Shell

from . import crashing


@pytest_asyncio.fixture
async def proxy(lab_env: LabEnv, tmp_path: Path) -> AsyncIterator[EngineProxy]:
    """A proxy to the engine. `hold` delays matching requests until `let_go`."""
    proxy = EngineProxy(lab_env.docker_host, tmp_path)
    await proxy.open()
    yield proxy
    proxy.let_go()
    await proxy.shut()


async def kill_during_call(shell: Shell, proxy: EngineProxy) -> None:
    """Start a console that pauses tikv1, and kill it while the proxy holds that call."""
    proxy.hold("/pause")
    crash_step, params, without_watchdog = "never", "{}", "alone"
    args = [
        str(shell.database),
        proxy.url,
        shell.lab_env.project,
        "pause",
        "tikv1",
        crash_step,
        params,
        without_watchdog,
    ]
    process = await shell.start("-m", crashing.__name__, *args)
    async with asyncio.timeout(60):
        await proxy.holds.wait()
    process.send_signal(signal.SIGKILL)
    await process.wait()


@pytest.mark.thorough
@pytest.mark.parametrize("reverted_by", ["revert", "console"])
async def test_call_that_applies_after_verification_is_reverted(
    lab_env: LabEnv, shell: Shell, proxy: EngineProxy, sessions: Sessions, reverted_by: str
) -> None:
    """While a call is pending, `revert` and the next console give no all-clear, and each leaves a watchdog running."""
    before = await lab_env.snapshot_service("tikv1")
    await kill_during_call(shell, proxy)

    if reverted_by == "revert":
        result = await shell.run("revert")
        assert result.code == 0, result
        assert "which may still take effect" in result.out, result
    else:
        console = await sessions(home=shell.home, address=proxy.url, record=False)
        await console.close("seen")

    assert set(map_states(shell.database).values()) == {"watched"}

    # The delayed call reaches the engine, and the watchdog reverts it.
    since = await lab_env.read_time()
    proxy.let_go()

    async def is_applied_and_reverted() -> bool:
        changes = await lab_env.list_changes(since)
        return {f"pause {lab_env.name('tikv1')}", f"unpause {lab_env.name('tikv1')}"} <= set(changes)

    await lab_env.wait_until(is_applied_and_reverted, "the call, and its undoing", seconds=60)
    assert await lab_env.snapshot_service("tikv1") == before


@pytest.mark.thorough
@pytest.mark.parametrize(("kind", "held_path"), [("pause", "/pause"), ("cpu", "/update")])
async def test_late_engine_call_is_reverted(
    lab_env: LabEnv, proxy: EngineProxy, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, kind: str, held_path: str
) -> None:
    """The console gave up waiting and reverted the fault; then the call arrives."""
    monkeypatch.setattr(next_step, "PERIOD_S", 0.1)
    before = await lab_env.snapshot_service("tikv1")
    engine = Engine(find_endpoint(proxy.url), deadline_s=1.5)
    lab = await DockerLab.create(engine, lab_env.project)
    path = tmp_path / "console.db"
    db = await Database.open(path)
    injector = Injector(Actor(lab, db, Policy("tester", "console x"), clock=time.monotonic, pace=lab_env.pace), path)

    # The engine call times out, so the injection stays watched for late effects.
    proxy.hold(held_path)
    refused = await injector.inject(kind, "tikv1")
    assert isinstance(refused, Refusal)
    assert refused.code == "MAY_BE_ACTIVE"
    assert map_states(path).popitem()[1] == "watched", refused

    # The call reaches the engine after all.
    since = await lab_env.read_time()
    proxy.let_go()

    async def revert_due() -> bool:
        """Run the due reverts, and return whether tikv1 is restored and still watched for late calls."""
        await injector.run_due_steps()
        states = [injection.state.value for injection in injector.actor.injections]
        return states == ["watched"] and await lab_env.snapshot_service("tikv1") == before

    await lab_env.wait_until(lambda: lab_env.list_changes(since), "the call")
    await lab_env.wait_until(revert_due, "all as before", seconds=30)
    await engine.close()
    await db.close()


@pytest.mark.thorough
async def test_helper_created_too_late_is_removed(
    lab_env: LabEnv, proxy: EngineProxy, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The engine creates a helper container after the request has timed out. The orphan sweep removes it."""
    monkeypatch.setattr(orphans, "HELPER_GRACE_S", 0.0)  # A sweep normally spares new helpers.
    engine = Engine(find_endpoint(proxy.url), deadline_s=0.5)
    lab = await DockerLab.create(engine, lab_env.project)
    proxy.hold("create?name=chaos-console-once")
    with pytest.raises(EngineError, match="did not respond"):
        await helper.run_once(lab, "late", ("probe",), helper.HelperSpec())
    proxy.let_go()
    (late,) = await lab_env.wait_until(lab_env.list_helpers, "the helper")

    assert [orphan.name for orphan, _ in await orphans.sweep_helpers(lab, ())] == [late]
    assert await lab_env.list_helpers() == []
    await engine.close()


@pytest.mark.thorough
async def test_terminated_watchdog_removes_its_helper(lab_env: LabEnv, shell: Shell, proxy: EngineProxy) -> None:
    """SIGTERM arrives while the engine is creating the helper that checks for a dead console's fault."""
    proxy.hold('["show"')
    args = [str(shell.database), proxy.url, lab_env.project, "disk-full", "tikv1", "applying", "{}", "watched"]
    crashed = await shell.run(*args, module=crashing.__name__)
    assert crashed.code == -signal.SIGKILL, crashed
    async with asyncio.timeout(60):
        await proxy.holds.wait()

    stopping = asyncio.create_task(stop_watchdog(shell.database))
    await asyncio.sleep(0)  # The task sends its signal.
    proxy.let_go()
    await stopping

    assert await lab_env.list_helpers() == []


@pytest.mark.thorough
async def test_injection_closes_when_no_call_can_apply(
    lab_env: LabEnv, injector: Injector, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(next_step, "PERIOD_S", 0.1)
    injection = await injector.inject_or_fail("pause", "tikv1")
    await injector.actor.revert_injections([injection.id])

    # Move it to `watched`, with a deadline for late calls that has long passed: 1s after boot.
    reverted = replace(injection, state=InjectionState.REVERTED)
    await injector.actor.journal.transition(reverted, InjectionEvent.RECOVERED_EARLY, pending_until_boot=1.0)
    await injector.actor.refresh()

    async def is_ended() -> bool:
        return await injector.run_due_steps() == {injection.id: "reverted"}

    await lab_env.wait_until(is_ended, "its end", seconds=30)


@pytest.mark.thorough
async def test_revert_by_another_process_is_still_reported(injector: Injector) -> None:
    """The second revert uses an outdated copy of the injection, as another process would."""
    stale = await injector.inject_or_fail("pause", "tikv1")
    await injector.actor.revert_injections([stale.id])
    ended: list[str] = []
    result = await revert_procedure.revert_one(
        injector.actor.lab, injector.actor.journal, stale, on_undone=lambda i: ended.append(i.id)
    )
    assert result.detail == revert_procedure.REVERTED_ELSEWHERE
    assert ended == [stale.id]
