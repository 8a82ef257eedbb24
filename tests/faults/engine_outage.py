"""Puts the engine behind a proxy that a test can close."""

from __future__ import annotations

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

from .bed import Bed
from .doorway import Doorway
from .fixtures import Hand

UNDO_S = 4  # how long a revert tries to reach its engine


@dataclass
class ActorBehindRelay:
    """An actor that reaches its engine through a relay."""

    hand: Hand
    lab: DockerLab
    db: Database
    door: Doorway


@pytest_asyncio.fixture
async def behind(bed: Bed, tmp_path: Path) -> AsyncIterator[ActorBehindRelay]:
    """The actor with an open relay."""
    door = Doorway(bed.docker_host, tmp_path)
    await door.open()
    engine = Engine(find_endpoint(door.url))
    lab, path = await DockerLab.create(engine, bed.project), tmp_path / "console.db"
    db = await Database.open(path)
    pace = replace(bed.pace, undo_s=UNDO_S)
    actor = Actor(lab, db, Policy("tester", f"console {uuid.uuid4().hex[:8]}"), clock=time.monotonic, pace=pace)
    yield ActorBehindRelay(Hand(actor, path), lab, db, door)
    await lab.close()
    await engine.close()
    await db.close()
    await door.shut()
