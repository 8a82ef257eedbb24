"""Fixtures over a cluster: a lab, actors with databases of their own, sessions. Each folder defines its `bed`."""

from __future__ import annotations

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
from console.faults.revert_procedure import RevertPace
from console.model.cluster import Cluster, SourceHealth
from console.model.fault import Injection, InjectionRequest, Refusal
from console.model.platform import list_platform_names
from console.platforms.docker.engine import Engine, find_endpoint
from console.platforms.docker.lab import DockerLab
from console.session.factory import open_session
from console.session.live import Session
from console.session.options import Options
from console.storage import Database

from .bed import Bed
from .journal_file import kill_watchdog
from .shell import Shell, open_shell

PLATFORMS = {name: load_platform(name) for name in list_platform_names()}
ALL_KINDS = PLATFORMS["docker"].kinds
KINDS = {word: kind for word, kind in ALL_KINDS.items() if not kind.spec.needs_scratch}  # those of any lab in Docker


def read_monitored_cluster() -> tuple[Cluster, float]:
    """Return a monitored cluster and the time, as a session does for the guard."""
    return build_monitored_cluster(), time.monotonic()


def build_monitored_cluster() -> Cluster:
    """Return a cluster with fresh monitoring, which is all that the guard needs in these tests."""
    now = time.monotonic()
    return Cluster(t=now, sources={"docker": SourceHealth("docker", ok=True, since=now, at=now, last_ok=now)})


@dataclass
class Hand:
    """An actor with its database file, and a short way to inject."""

    actor: Actor
    database: Path

    async def inject(self, kind: str, target: str, duration_s: float | None = None, **params: float) -> Any:
        """Return the injection, or the refusal."""
        request = InjectionRequest(kind, target, params, duration_s, allow_quorum_loss=True)
        done = await self.actor.inject(request, read_monitored_cluster)
        return done if isinstance(done, Refusal) else done[0]

    async def inject_or_fail(
        self, kind: str, target: str, duration_s: float | None = None, **params: float
    ) -> Injection:
        """Return the injection; a refusal fails the test."""
        done = await self.inject(kind, target, duration_s, **params)
        assert isinstance(done, Injection), done
        return done


Hands = Callable[..., Awaitable[Hand]]
Sessions = Callable[..., Awaitable[Session]]


@pytest_asyncio.fixture
async def lab(bed: Bed) -> AsyncIterator[DockerLab]:
    """The lab of the cluster, as the fault engine sees it."""
    engine = Engine(find_endpoint(bed.docker_host))
    opened = await DockerLab.create(engine, bed.project)
    yield opened
    await opened.close()
    await engine.close()


@pytest_asyncio.fixture
async def hands(bed: Bed, lab: DockerLab, tmp_path: Path) -> AsyncIterator[Hands]:
    """A factory of actors, each with its own connection to one database; the end reverts what they left."""
    made: list[tuple[Hand, Database]] = []

    async def make(pace: RevertPace | None = None, **policy: Any) -> Hand:
        path = tmp_path / "console.db"
        db = await Database.open(path)
        given = {"who": "tester", "owner": f"console {uuid.uuid4().hex[:8]}", **policy}
        hand = Hand(Actor(lab, db, Policy(**given), clock=time.monotonic, pace=pace or bed.pace), path)
        made.append((hand, db))
        return hand

    yield make
    for hand, db in made:
        await hand.actor.revert_injections([i.id for i in hand.actor.live if not i.state.stuck])
        await db.close()


@pytest_asyncio.fixture
async def hand(hands: Hands) -> Hand:
    """One actor, which most tests need."""
    return await hands()


@pytest_asyncio.fixture
async def sessions(bed: Bed, tmp_path: Path) -> AsyncIterator[Sessions]:
    """A factory of started sessions on the cluster, which are closed at the end."""
    opened: list[Session] = []

    async def make(**more: Any) -> Session:
        given = {"project": bed.project, "address": bed.docker_host, "home": tmp_path / "state", **more}
        session = await open_session(Options(**given))
        opened.append(session)
        await session.start()
        return session

    yield make
    for session in reversed(opened):
        await session.close("the test is over")
    kill_watchdog(tmp_path / "state" / "console.db")


@pytest_asyncio.fixture
async def shell(bed: Bed, tmp_path: Path) -> AsyncIterator[Shell]:
    """A shell for console commands, with a state directory of its own."""
    async with open_shell(bed, tmp_path / "state") as shell:
        yield shell
