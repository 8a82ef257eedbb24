"""Test that a revert ends PD's slow-store eviction, or warns that it remains.

`lab_env` is a cluster (3 PD, 3 TiKV, go-ycsb) that tests inspect with the Docker CLI. `injector` injects and reverts
faults without a session.

PD keeps a slow store's leaders evicted for `recovery-duration` after it recovers. A revert releases the store by
recreating the scheduler, unless someone else has changed it. The result's `remains` then holds a warning.
"""

import json
from itertools import chain, repeat
from typing import Any
from unittest.mock import AsyncMock

import pytest

from console.faults.lab import Lab
from console.faults.pd import admin as pd_admin
from console.faults.pd import slow_store_eviction
from console.faults.pd.slow_store_eviction import CONFIG_PATH, SCHEDULER, describe_eviction
from console.model.fault import Outcome
from console.model.platform import PlatformError
from console.model.servers.pd_endpoint import PdEndpoint
from console.platforms.docker.engine import EngineError
from tests.faults.environment import LabEnv, SimEnv
from tests.faults.fixtures import Injector

STORE_7_EVICTED = json.loads(  # PD v8.5.7, after the disk of store 7 had been slow for 45 s
    '{"disabled": false, "recovery-duration": 1800, "evict-stores": [7], "enable-network-slow-store": false, '
    '"paused-network-slow-stores": [], "evicted-network-slow-stores": [], "batch": 3}'
)
TARGET = {"service": "tikv1", "role": "store"}


class MockLab:
    def __init__(self, tikv1_id: int) -> None:
        self._store = tikv1_id
        self.pd_queries = self

    async def find_pd_endpoint(self) -> PdEndpoint:
        return PdEndpoint("http://pd0:2379")

    async def list_stores(self) -> list[dict[str, Any]]:
        return [{"id": self._store, "component": "tikv1"}]


@pytest.fixture
def pd_evicts_store_7(monkeypatch: pytest.MonkeyPatch) -> None:
    async def request_pd(lab: Any, method: str, path: str) -> Any:
        assert method == "GET"
        assert path == "/scheduler-config/evict-slow-store-scheduler/list"
        return STORE_7_EVICTED

    monkeypatch.setattr(pd_admin, "request_pd", request_pd)


@pytest.mark.usefixtures("pd_evicts_store_7")
async def test_warning_names_the_store_the_end_and_the_remedy() -> None:
    warning = await describe_eviction(MockLab(tikv1_id=7), TARGET)  # type: ignore[arg-type]
    assert "PD marked tikv1 as slow and keeps its leaders evicted until" in warning
    assert f"""`curl -d '{{"recovery-duration":60}}' http://pd0:2379/pd/api/v1{CONFIG_PATH}/config`""" in warning
    assert "set it back to 1800" in warning


@pytest.mark.usefixtures("pd_evicts_store_7")
async def test_eviction_of_another_store_is_ignored() -> None:
    assert await describe_eviction(MockLab(tikv1_id=8), TARGET) == ""  # type: ignore[arg-type]
    assert await describe_eviction(MockLab(tikv1_id=7), {"service": "pd0", "role": "pd"}) == ""  # type: ignore[arg-type]


async def test_missing_scheduler_gives_no_warning(monkeypatch: pytest.MonkeyPatch) -> None:
    async def refuse(*_: Any) -> Any:
        raise EngineError("404", 404)

    monkeypatch.setattr(pd_admin, "request_pd", refuse)
    assert await describe_eviction(MockLab(tikv1_id=7), TARGET) == ""  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("errors", "empty_lists"),
    [([PlatformError("no leader", retryable=True)], []), ([], [[]])],
    ids=["request fails", "store list is empty"],
)
async def test_release_outlasts_an_election(monkeypatch: pytest.MonkeyPatch, errors: list, empty_lists: list) -> None:
    monkeypatch.setattr(pd_admin, "RETRY_DELAY_S", 0)
    monkeypatch.setattr(slow_store_eviction, "POLL_S", 0)
    monkeypatch.setattr(pd_admin, "request_pd", AsyncMock(side_effect=chain(errors, repeat(STORE_7_EVICTED))))
    lab = AsyncMock()
    lab.pd_queries.list_stores.side_effect = [*empty_lists, [{"id": 7, "component": "tikv1", "slow_score": 1}]]
    undo = {**TARGET, slow_store_eviction.UNDO_KEY: slow_store_eviction.DEFAULT_SETTINGS}
    (check,) = await slow_store_eviction.release_store(lab, undo)

    assert "has released tikv1" in check.message


async def read_config(lab: Lab) -> Any:
    return await pd_admin.request_pd(lab, "GET", f"{CONFIG_PATH}/list")


async def set_recovery(lab: Lab, seconds: int) -> Any:
    await pd_admin.request_pd(lab, "POST", f"{CONFIG_PATH}/config", {"recovery-duration": seconds})
    return await read_config(lab)


async def cause_eviction(lab_env: LabEnv, lab: Lab, injector: Injector) -> str:
    """Slow tikv1's disk until PD evicts it, and return the injection ID."""

    async def is_evicted() -> bool:
        return bool((await read_config(lab))["evict-stores"])

    injection = await injector.inject_or_fail("disk-slow", "tikv1", duration_s=600, kilobytes=64)
    await lab_env.wait_until(is_evicted, "the eviction", seconds=60)
    return injection.id


@pytest.mark.thorough
async def test_the_revert_ends_the_eviction_and_keeps_the_settings(
    lab_env: LabEnv, lab: Lab, injector: Injector
) -> None:
    before = await set_recovery(lab, seconds=900)
    injection_id = await cause_eviction(lab_env, lab, injector)

    (result,) = await injector.actor.revert_injections([injection_id])

    assert result.outcome == Outcome.COMPLETE
    assert result.remains == ""
    assert "has released tikv1" in result.verified[-1]
    assert await read_config(lab) == before


@pytest.mark.thorough
async def test_external_scheduler_changes_are_kept_and_reported(lab_env: LabEnv, lab: Lab, injector: Injector) -> None:
    injection = await cause_eviction(lab_env, lab, injector)
    external_config = await set_recovery(lab, seconds=700)
    (first_revert,) = await injector.actor.revert_injections([injection])
    assert "keeps its leaders evicted" in first_revert.remains

    # The eviction now predates the next injection, whose revert must also keep it.
    next_injection = await cause_eviction(lab_env, lab, injector)
    (next_revert,) = await injector.actor.revert_injections([next_injection])
    assert "keeps its leaders evicted" in next_revert.remains
    assert await read_config(lab) == external_config


@pytest.mark.thorough
@pytest.mark.parametrize("was_added", [False, True], ids=["scheduler is missing", "scheduler has default settings"])
async def test_interrupted_release_is_finished(lab: Lab, injector: Injector, was_added: bool) -> None:
    before = await set_recovery(lab, seconds=900)
    injection = await injector.inject_or_fail("cpu", "tikv1")  # This journals the scheduler's settings.

    # A release removes the scheduler, adds it again and restores its settings. Stop after step one or two.
    await pd_admin.request_pd(lab, "DELETE", f"/schedulers/{SCHEDULER}")
    if was_added:
        await pd_admin.request_pd(lab, "POST", "/schedulers", {"name": SCHEDULER})

    (result,) = await injector.actor.revert_injections([injection.id])

    assert result.outcome is Outcome.COMPLETE
    assert await read_config(lab) == before


@pytest.mark.thorough
async def test_revert_releases_store_evicted_under_extra_load(lab_env: SimEnv, lab: Lab, injector: Injector) -> None:
    """This fault targets the load generator and can slow any store, so its revert releases whichever is evicted."""
    injection = await injector.inject_or_fail("hot-keys", "load")
    store = await lab.pd_queries.find_store_id("tikv2")

    def evict_store(world: Any) -> None:
        world.pd.schedule.slow_hold.store = store

    lab_env.server.call(evict_store)
    (result,) = await injector.actor.revert_injections([injection.id])
    assert "has released tikv2" in result.verified[-1]
    assert not (await read_config(lab))["evict-stores"]


@pytest.mark.thorough
async def test_revert_releases_a_store_that_pd_does_not_report(lab_env: SimEnv, injector: Injector) -> None:
    """PD before 8.5.5 does not list evicted stores, so the console infers the eviction from the slow score."""

    def hide_and_read_eviction(world: Any) -> Any:
        """Keep evictions out of the simulated PD's responses, and return the store that it really evicts."""
        world.pd.schedule.slow_hold.is_reported = False
        return world.pd.schedule.slow_hold.store

    async def is_evicted() -> bool:
        return lab_env.server.call(hide_and_read_eviction) is not None

    assert not await is_evicted()

    injection = await injector.inject_or_fail("disk-slow", "tikv1", duration_s=600, kilobytes=64)
    await lab_env.wait_until(is_evicted, "the eviction", seconds=60)
    (result,) = await injector.actor.revert_injections([injection.id])
    assert "has released tikv1" in result.verified[-1]
    assert not result.remains
    assert not await is_evicted()
