"""Test that active faults are reverted after an engine outage.

The `relayed` fixture is an actor that reaches the engine through a proxy. `relayed.proxy.shut()` starts the outage.

`lab_env` is a cluster (3 PD, 3 TiKV, go-ycsb) that tests inspect with the Docker CLI. `sessions()` starts a console.
"""

import asyncio
from pathlib import Path

import pytest

from console.faults.watchdog import run_watchdog
from console.model.fault import InjectionRequest, Outcome, Refusal
from console.storage.leases import CONSOLE_LEASE, acquire_lease
from tests.faults.docker.engine_outage import ActorBehindRelay
from tests.faults.docker.engine_proxy import EngineProxy
from tests.faults.environment import LabEnv
from tests.faults.fixtures import Sessions
from tests.faults.journal_file import map_states


@pytest.mark.thorough
@pytest.mark.parametrize(("kind", "target"), [("pause", "tikv1"), ("kill", "pd1"), ("partition", "tikv1"),
                                              ("loss", "tikv1"), ("cpu", "tikv2")])  # fmt: skip
async def test_failed_revert_is_retried_until_the_engine_answers(
    lab_env: LabEnv, relayed: ActorBehindRelay, kind: str, target: str
) -> None:
    """The revert reports FAILED, the injection stays in the journal, and the next revert succeeds."""
    if kind in lab_env.cannot:
        pytest.skip(lab_env.cannot[kind])
    actor = relayed.injector.actor
    before = await lab_env.snapshot_service(target)
    injection = await relayed.injector.inject_or_fail(kind, target)

    await relayed.proxy.shut()
    (result,) = await actor.revert_all("the kill switch", disarm=False)
    assert result.outcome is Outcome.FAILED
    assert map_states(relayed.injector.database) == {injection.id: "reverting"}
    assert injection.id in {each.id for each in actor.live}

    await relayed.proxy.open()
    (result,) = await actor.revert_all("again", disarm=False)
    assert result.outcome is Outcome.COMPLETE, result.detail
    assert await lab_env.snapshot_service(target) == before
    assert await lab_env.list_helpers() == []
    assert map_states(relayed.injector.database) == {injection.id: "reverted"}


@pytest.mark.thorough
async def test_revert_succeeds_if_the_engine_returns_in_time(lab_env: LabEnv, relayed: ActorBehindRelay) -> None:
    """A revert retries for 4s here, which outlasts the 0.5s outage."""
    before = await lab_env.snapshot_service("tikv1")
    await relayed.injector.inject_or_fail("pause", "tikv1")
    await relayed.proxy.shut()
    reverting = asyncio.create_task(relayed.injector.actor.revert_all("the kill switch", disarm=False))
    await asyncio.sleep(0.5)
    await relayed.proxy.open()
    (result,) = await reverting

    assert result.outcome is Outcome.COMPLETE, result.detail
    assert await lab_env.snapshot_service("tikv1") == before


@pytest.mark.thorough
async def test_watchdog_retries_until_engine_returns(lab_env: LabEnv, relayed: ActorBehindRelay) -> None:
    """Without a console and an engine, the watchdog waits until the engine returns."""
    before = await lab_env.snapshot_service("tikv1")
    injection = await relayed.injector.inject_or_fail("pause", "tikv1")
    await relayed.proxy.shut()
    stop = asyncio.Event()
    # No console holds the lease, so the watchdog starts reverting the fault.
    watchdog = asyncio.create_task(run_watchdog(relayed.lab, relayed.db, stop=stop, idle_s=0.5))

    async def has_begun() -> bool:
        return map_states(relayed.injector.database)[injection.id] == "reverting"

    await lab_env.wait_until(has_begun, "the watchdog's first attempt")
    await asyncio.sleep(1)
    assert not watchdog.done()

    await relayed.proxy.open()

    async def is_reverted() -> bool:
        return map_states(relayed.injector.database)[injection.id] == "reverted"

    await lab_env.wait_until(is_reverted, "the watchdog's success", seconds=60)
    await asyncio.wait_for(watchdog, timeout=30)
    assert await lab_env.snapshot_service("tikv1") == before


@pytest.mark.thorough
async def test_watchdog_reverts_before_it_stops(lab_env: LabEnv, relayed: ActorBehindRelay) -> None:
    before = await lab_env.snapshot_service("tikv1")
    injection = await relayed.injector.inject_or_fail("pause", "tikv1")
    await acquire_lease(relayed.db, relayed.lab.id, CONSOLE_LEASE, injection.owner, seconds=600)
    stop = asyncio.Event()
    stop.set()

    await run_watchdog(relayed.lab, relayed.db, stop=stop, idle_s=600)
    assert await lab_env.snapshot_service("tikv1") == before
    assert map_states(relayed.injector.database)[injection.id] == "reverted"


@pytest.mark.thorough
async def test_injection_is_refused_without_an_engine(lab_env: LabEnv, relayed: ActorBehindRelay) -> None:
    """The injection is refused, and nothing is written to the journal."""
    await relayed.injector.actor.list_availability()  # Finish the preflight checks before the outage.
    await relayed.proxy.shut()
    refused = await relayed.injector.inject("pause", "tikv1")

    assert isinstance(refused, Refusal)
    assert refused.code == "CANNOT_CHECK"
    assert map_states(relayed.injector.database) == {}


@pytest.mark.thorough
async def test_session_survives_an_engine_outage(lab_env: LabEnv, sessions: Sessions, tmp_path: Path) -> None:
    """The view reports the outage, and recovers when the engine does."""
    proxy = EngineProxy(lab_env.docker_host, tmp_path)
    await proxy.open()
    session = await sessions(address=proxy.url, record=False)
    assert await session.wait_until(lambda: len(session.view().cluster.instances) >= 7, seconds=20)
    assert session.resources.actor is not None
    # Finish the preflight checks first, because their helper containers cannot be removed during the outage.
    await session.resources.actor.list_availability()

    await proxy.shut()
    assert await session.wait_until(lambda: not session.view().cluster.sources["docker"].ok, seconds=20)
    refused = await session.operations.inject(InjectionRequest("pause", "tikv1"))
    assert isinstance(refused, Refusal)

    await proxy.open()
    assert await session.wait_until(lambda: session.view().cluster.sources["docker"].ok, seconds=30)
    injections = await session.operations.inject(InjectionRequest("pause", "tikv1"))
    assert not isinstance(injections, Refusal)

    await session.close("done")
    assert (await lab_env.inspect("tikv1"))["State"]["Status"] == "running"
    await proxy.shut()
