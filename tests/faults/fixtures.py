"""Lab, actor, session and shell fixtures for fault tests. Each test directory provides its own `lab_env` fixture."""

import time
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest_asyncio

from console.faults.actor import Actor
from console.faults.lab_control import Policy
from console.faults.platform import load_platform
from console.faults.revert.revert_procedure import RevertPace
from console.model.cluster import Cluster, SourceHealth
from console.model.fault import Injection, InjectionRequest, Refusal
from console.model.platform import list_platform_names
from console.platforms.docker.engine import Engine, find_endpoint
from console.platforms.docker.lab import DockerLab
from console.session.factory import open_session
from console.session.live import Session
from console.session.options import Options
from console.storage import Database

from .environment import LabEnv
from .journal_file import map_states, stop_watchdog
from .shell import Shell, open_shell

PLATFORMS = {name: load_platform(name) for name in list_platform_names()}
ALL_KINDS = PLATFORMS["docker"].kinds
KINDS = {word: kind for word, kind in ALL_KINDS.items() if not kind.spec.needs_scratch}  # no scratch lab required


def read_monitored_cluster() -> tuple[Cluster, float]:
    """Return a monitored cluster and the current time, in the form that a session passes to the guard."""
    return build_monitored_cluster(), time.monotonic()


def build_monitored_cluster() -> Cluster:
    """Return a cluster with a recently healthy source, which is enough to satisfy the guard in these tests."""
    now = time.monotonic()
    return Cluster(t=now, sources={"docker": SourceHealth("docker", ok=True, since=now, at=now, last_ok=now)})


@dataclass
class Injector:
    """Wraps an actor and its database path with shortcuts for injecting faults."""

    actor: Actor
    database: Path

    async def inject(self, kind: str, target: str, duration_s: float | None = None, **params: float) -> Any:
        """Inject a fault and return the Injection, or the Refusal if it is rejected."""
        request = InjectionRequest(kind, target, params, duration_s, allow_quorum_loss=True)
        done = await self.actor.inject(request, read_monitored_cluster)
        return done if isinstance(done, Refusal) else done[0]

    async def inject_or_fail(
        self, kind: str, target: str, duration_s: float | None = None, **params: float
    ) -> Injection:
        """Inject a fault and return the Injection. Fails the test if it is rejected."""
        done = await self.inject(kind, target, duration_s, **params)
        assert isinstance(done, Injection), done
        return done

    async def run_due_steps(self) -> dict[str, str]:
        """Run one pass of the revert loop to its end, and return the states in the journal."""
        await self.actor.refresh()
        await self.actor.revert_loop.poll()
        await self.actor.revert_loop.wait()
        return map_states(self.database)


InjectorFactory = Callable[..., Awaitable[Injector]]
Sessions = Callable[..., Awaitable[Session]]


@pytest_asyncio.fixture
async def lab(lab_env: LabEnv) -> AsyncIterator[DockerLab]:
    """A DockerLab connected to the test environment."""
    engine = Engine(find_endpoint(lab_env.docker_host))
    opened = await DockerLab.create(engine, lab_env.project)
    yield opened
    await opened.close()
    await engine.close()


@pytest_asyncio.fixture
async def open_injector(lab_env: LabEnv, lab: DockerLab, tmp_path: Path) -> AsyncIterator[InjectorFactory]:
    """A factory for actors with separate connections to one database. Active faults are reverted at teardown."""
    made: list[tuple[Injector, Database]] = []

    async def make(pace: RevertPace | None = None, **policy: Any) -> Injector:
        path = tmp_path / "console.db"
        db = await Database.open(path)
        given = {"who": "tester", "owner": f"console {uuid.uuid4().hex[:8]}", **policy}
        injector = Injector(Actor(lab, db, Policy(**given), clock=time.monotonic, pace=pace or lab_env.pace), path)
        made.append((injector, db))
        return injector

    yield make
    for injector, db in made:
        await injector.actor.revert_injections([i.id for i in injector.actor.live if not i.state.stuck])
        await injector.actor.revert_loop.aclose()
        await db.close()


@pytest_asyncio.fixture
async def injector(open_injector: InjectorFactory) -> Injector:
    """A single actor with the default policy."""
    return await open_injector()


@pytest_asyncio.fixture
async def sessions(lab_env: LabEnv, tmp_path: Path) -> AsyncIterator[Sessions]:
    """A factory for started sessions on the test environment. The sessions are closed at teardown."""
    opened: list[Session] = []

    async def make(**more: Any) -> Session:
        given = {"project": lab_env.project, "address": lab_env.docker_host, "home": tmp_path / "state", **more}
        session = await open_session(Options(**given))
        opened.append(session)
        await session.start()
        return session

    yield make
    for session in reversed(opened):
        await session.close("the test is over")
    await stop_watchdog(tmp_path / "state" / "console.db")


@pytest_asyncio.fixture
async def shell(lab_env: LabEnv, tmp_path: Path) -> AsyncIterator[Shell]:
    """A shell for running console commands with a temporary state directory."""
    async with open_shell(lab_env, tmp_path / "state") as shell:
        yield shell
