"""Puts the engine behind a proxy that a test can close."""

import time
import uuid
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import pytest_asyncio

from console.faults.actor import Actor
from console.faults.lab_control import Policy
from console.platforms.docker.engine import Engine, find_endpoint
from console.platforms.docker.lab import DockerLab
from console.storage import Database
from console.util.structs import replace
from tests.faults.environment import LabEnv
from tests.faults.fixtures import Injector

from .engine_proxy import EngineProxy

UNDO_S = 4  # how long a revert tries to reach its engine


@dataclass
class ActorBehindRelay:
    """An actor that reaches its engine through a relay."""

    injector: Injector
    lab: DockerLab
    db: Database
    proxy: EngineProxy


@pytest_asyncio.fixture
async def relayed(lab_env: LabEnv, tmp_path: Path) -> AsyncIterator[ActorBehindRelay]:
    """The actor with an open relay."""
    proxy = EngineProxy(lab_env.docker_host, tmp_path)
    await proxy.open()
    engine = Engine(find_endpoint(proxy.url))
    lab, path = await DockerLab.create(engine, lab_env.project), tmp_path / "console.db"
    db = await Database.open(path)
    pace = replace(lab_env.pace, undo_s=UNDO_S)
    actor = Actor(lab, db, Policy("tester", f"console {uuid.uuid4().hex[:8]}"), clock=time.monotonic, pace=pace)
    yield ActorBehindRelay(Injector(actor, path), lab, db, proxy)
    await lab.close()
    await engine.close()
    await db.close()
    await proxy.shut()
