"""A fixture for a store that exits on its first failed sync, as TiKV does."""

from collections.abc import AsyncIterator

import pytest

from console.monitor.observe.instance_facts import InstanceFacts
from console.platforms.docker.lab import DockerLab

from .docker_environment import DockerEnv
from .images import find_interpreter

STORE = "tikv9"
# Each start appends one byte, so "after start 2" proves that the file survived the restart.
SYNC_LOOP = """
import os, time
with open("/wal", "a") as wal:
    wal.write("x")
    wal.flush()
    while True:
        os.fsync(wal)
        print(f"synced after start {wal.tell()}", flush=True)
        time.sleep(0.2)
"""


@pytest.fixture
async def store(lab_env: DockerEnv, lab: DockerLab) -> AsyncIterator[InstanceFacts]:
    lab_env.run_container(STORE, [find_interpreter(), "-S", "-c", SYNC_LOOP])
    try:
        yield next(instance for instance in await lab.list_instances() if instance.service == STORE)
    finally:
        await lab_env.run_docker("rm", "-f", lab_env.name(STORE))
