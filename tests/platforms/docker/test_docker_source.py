"""Test that the Docker source always lists containers, but inspects them only on changes or periodically.

`lab_env` is a simulated Docker cluster with one container for each of the seven `SERVICES`.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from typing import Any

import pytest
import pytest_asyncio

from console.model.cluster import Cluster
from console.model.observation import Observation
from console.monitor.observe.addresses import ComponentAddresses
from console.monitor.observe.clock import Clock
from console.monitor.observe.pace import PERIODS, Periods, Poll
from console.monitor.state.fold import fold
from console.platforms.docker import source as docker
from console.platforms.docker.engine import Engine, EngineError, find_endpoint
from console.platforms.docker.engine.project import ComposeProject
from console.platforms.docker.source import DockerSource
from tests.faults.environment import SERVICES, SimEnv

EVERY_100_MS = Periods(full=0.1, steady=0.1, calm=0.1, idle=0.1, backoff=0.1)


class CountingEngine(Engine):
    """An engine client that counts inspections. With `fails_events`, it has no event stream."""

    inspected = 0
    fails_events = False

    async def inspect(self, container: str, *, urgent: bool = False) -> dict[str, Any]:
        self.inspected += 1
        return await super().inspect(container, urgent=urgent)

    def follow_events(self) -> AsyncIterator[dict[str, Any]]:
        if self.fails_events:
            raise EngineError("no events")
        return super().follow_events()


@pytest.fixture
def lab_env() -> Iterator[SimEnv]:
    lab_env = SimEnv()
    yield lab_env
    lab_env.close()


@pytest_asyncio.fixture
async def engine(lab_env: SimEnv) -> AsyncIterator[CountingEngine]:
    engine = CountingEngine(find_endpoint(lab_env.docker_host))
    yield engine
    await engine.close()


class WatchedSource:
    """A running source, with the container states of each list."""

    def __init__(self, engine: Engine, project: str) -> None:
        self.lists: list[dict[str, str]] = []
        self._list_received = asyncio.Event()
        self.event_received = asyncio.Event()
        self.cluster = Cluster()
        self._source = DockerSource(ComposeProject(project, [engine]), ComponentAddresses(), Clock(), self._take)

    def _take(self, obs: Observation) -> None:
        self.cluster = fold(self.cluster, obs)
        if obs.kind == "event":
            self.event_received.set()
        if obs.kind == "containers":
            self.lists.append({row["service"]: row["state"] for row in obs.data})
            self._list_received.set()

    async def __aenter__(self) -> WatchedSource:
        self._task = asyncio.create_task(self._source.run())
        return self

    async def __aexit__(self, *_: object) -> None:
        self._task.cancel()
        await asyncio.wait({self._task})

    async def wait_until(self, condition: Callable[[], bool]) -> None:
        """Check the condition at every new list until it holds."""
        async with asyncio.timeout(20):
            while not condition():
                self._list_received.clear()
                await self._list_received.wait()

    async def wait_for_lists(self, number: int) -> None:
        """Wait for the given number of additional container listings."""
        wanted = len(self.lists) + number
        await self.wait_until(lambda: len(self.lists) >= wanted)


async def test_idle_source_needs_only_the_list(
    lab_env: SimEnv, engine: CountingEngine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(PERIODS, Poll.INSTANCES, EVERY_100_MS)
    monkeypatch.setattr(docker, "INSPECT_PERIOD_S", 3600.0)
    async with WatchedSource(engine, lab_env.project) as watching:
        await watching.wait_for_lists(6)
        assert engine.inspected == len(SERVICES)  # once each, for the first list

        await lab_env.run_docker("pause", lab_env.name("tikv1"))
        await watching.wait_until(lambda: watching.lists[-1]["tikv1"] == "paused")
        assert engine.inspected > len(SERVICES)


async def test_every_container_is_inspected_each_time_without_events(
    lab_env: SimEnv, engine: CountingEngine, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without events, the source cannot tell which containers have changed."""
    monkeypatch.setitem(PERIODS, Poll.INSTANCES, EVERY_100_MS)
    engine.fails_events = True
    async with WatchedSource(engine, lab_env.project) as watching:
        await watching.wait_for_lists(3)
        assert engine.inspected >= 3 * len(SERVICES)


async def test_all_containers_are_inspected_periodically(
    lab_env: SimEnv, engine: CountingEngine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(PERIODS, Poll.INSTANCES, EVERY_100_MS)
    monkeypatch.setattr(docker, "INSPECT_PERIOD_S", 0.0)
    async with WatchedSource(engine, lab_env.project) as watching:
        await watching.wait_for_lists(3)
        assert engine.inspected >= 2 * len(SERVICES)  # at least once more after the first list


async def test_a_listing_that_an_event_overtook_does_not_undo_it(
    lab_env: SimEnv, engine: CountingEngine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(PERIODS, Poll.INSTANCES, EVERY_100_MS)
    list_containers = docker.list_project_containers
    async with WatchedSource(engine, lab_env.project) as watching:
        await watching.wait_for_lists(3)

        async def list_then_pause(*args: Any) -> Any:
            monkeypatch.setattr(docker, "list_project_containers", list_containers)
            rows = await list_containers(*args)
            await lab_env.run_docker("pause", lab_env.name("tikv1"))
            await watching.event_received.wait()
            return rows

        monkeypatch.setattr(docker, "list_project_containers", list_then_pause)
        await watching.wait_until(watching.event_received.is_set)
        assert watching.lists[-1]["tikv1"] == "running"
        assert watching.cluster.instances["tikv1"].state == "paused"


async def test_an_event_that_coincides_with_the_polling_timeout_causes_an_inspection(
    lab_env: SimEnv, engine: CountingEngine, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A partition changes no container state, so only an inspection shows it."""

    async def miss_the_event() -> None:
        await watching.event_received.wait()
        watching.event_received.clear()
        raise TimeoutError

    monkeypatch.setattr(docker, "INSPECT_PERIOD_S", 3600.0)
    monkeypatch.setitem(PERIODS, Poll.INSTANCES, EVERY_100_MS)
    watching = WatchedSource(engine, lab_env.project)
    monkeypatch.setattr(watching._source._watches[0]._change_event, "wait", miss_the_event)
    async with watching:
        await watching.wait_for_lists(3)
        (network,) = watching.cluster.instances["tikv1"].networks
        await engine.disconnect(network, lab_env.name("tikv1"))
        await watching.wait_until(lambda: not watching.cluster.instances["tikv1"].networks)
        await watching.wait_for_lists(3)
        assert watching.cluster.instances["tikv1"].networks == ()


class CollectingEngine(Engine):
    """An engine that keeps the largest number of containers that one call has asked for."""

    largest_call = 0
    calls = 0

    async def read_stats(self, containers: Sequence[str]) -> dict[str, dict[str, Any]]:
        self.largest_call = max(self.largest_call, len(containers))
        self.calls += 1
        return await super().read_stats(containers)


@pytest.mark.parametrize(("version", "batch_size"), [("20.10", 1), ("24.0", 1), ("25.0", len(SERVICES))])
async def test_stats_batch_size_depends_on_engine_version(
    version: str, batch_size: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Before Docker 25, a sample takes 1s. A batch of seven would take 7s, and all would get the last timestamp."""
    monkeypatch.setitem(PERIODS, Poll.INSTANCES, EVERY_100_MS)
    monkeypatch.setitem(PERIODS, Poll.STATISTICS, EVERY_100_MS)
    lab_env = SimEnv(engine=version)
    engine = CollectingEngine(find_endpoint(lab_env.docker_host))
    try:
        async with WatchedSource(engine, lab_env.project) as watching:
            # Batching starts only after a successful round, so wait for more than two.
            await watching.wait_until(lambda: engine.calls > 2 * len(SERVICES))
        assert engine.largest_call == batch_size
    finally:
        await engine.close()
        lab_env.close()
