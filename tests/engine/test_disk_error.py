"""Test `disk-error` on a real engine, with a store that exits on its first failed sync, as TiKV does.

`bed` is a cluster of mock servers on a real Docker engine.
"""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from console.faults.kind import InjectionSpec
from console.observe.instance_facts import InstanceFacts
from console.platforms.docker.faults.syncs import DiskError
from console.platforms.docker.lab import DockerLab

from .images import find_interpreter
from .realbed import RealBed

pytestmark = [pytest.mark.engine, pytest.mark.thorough]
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
async def store(bed: RealBed, lab: DockerLab) -> AsyncIterator[InstanceFacts]:
    bed.run_container(STORE, [find_interpreter(), "-S", "-c", SYNC_LOOP])
    try:
        yield next(instance for instance in await lab.list_instances() if instance.service == STORE)
    finally:
        await bed.run_docker("rm", "-f", bed.name(STORE))


async def test_syncs_fail_and_the_revert_restarts_the_store_with_its_data(
    bed: RealBed, lab: DockerLab, store: InstanceFacts
) -> None:
    async def wait_for_log(text: str) -> None:
        async def is_logged() -> bool:
            return text in await lab.engine.read_log_tail(store.id, lines=10_000)

        await bed.wait_until(is_logged, text)

    kind = DiskError()
    assert (await kind.check_availability(lab)).ok

    await wait_for_log("synced after start 1")
    undo = await kind.plan(lab, store, InjectionSpec(f"eio-{bed.token}", params={}, duration_s=120))
    try:
        await kind.apply(lab, undo)
        await wait_for_log("[Errno 5]")  # EIO
        assert (await bed.run_docker("wait", store.id)).strip() == "1"
        assert await kind.check_effect(lab, undo) == f"{STORE} exited"

        # `verify` checks a revert, so it must fail while the fault is active.
        helper_and_process_checks = (await kind.verify(lab, undo))[:2]
        assert not all(check.ok for check in helper_and_process_checks)
    finally:
        await kind.revert(lab, undo)
    await wait_for_log("synced after start 2")

    async def is_restored() -> bool:
        # The helper is gone and the store runs. The health check must fail, because this store has no status port.
        return [check.ok for check in await kind.verify(lab, undo)] == [True, True, False]

    await bed.wait_until(is_restored, "the restored store")
    assert await bed.list_helpers() == []
