"""Test `disk-error` on a real engine, with a store that exits on its first failed sync, as TiKV does.

`lab_env` is a cluster of mock servers on a real Docker engine.
"""

import pytest

from console.faults.kind import InjectionSpec
from console.monitor.observe.instance_facts import InstanceFacts
from console.platforms.docker.faults.syncs import DiskError
from console.platforms.docker.lab import DockerLab

from .docker_environment import DockerEnv
from .syncing_store import STORE

pytestmark = [pytest.mark.engine, pytest.mark.thorough]


async def test_syncs_fail_and_the_revert_restarts_the_store_with_its_data(
    lab_env: DockerEnv, lab: DockerLab, store: InstanceFacts
) -> None:
    async def wait_for_log(text: str) -> None:
        async def is_logged() -> bool:
            return text in await lab.engine.read_log_tail(store.id, lines=10_000)

        await lab_env.wait_until(is_logged, text)

    kind = DiskError()
    assert (await kind.check_availability(lab)).ok

    await wait_for_log("synced after start 1")
    undo = await kind.plan(lab, store, InjectionSpec(f"eio-{lab_env.token}", params={}, duration_s=120))
    try:
        await kind.apply(lab, undo)
        await wait_for_log("[Errno 5]")  # EIO
        assert (await lab_env.run_docker("wait", store.id)).strip() == "1"
        assert await kind.check_effect(lab, undo) == f"{STORE} exited"

        # `verify` checks a revert, so it must fail while the fault is active.
        helper_and_process_checks = (await kind.verify(lab, undo))[:2]
        assert not all(check.ok for check in helper_and_process_checks)
    finally:
        await kind.revert(lab, undo)
    await wait_for_log("synced after start 2")

    async def is_restored() -> bool:
        # The helper is gone and the store runs. The remaining checks need a status port, which it does not have.
        return [check.ok for check in await kind.verify(lab, undo)][:2] == [True, True]

    await lab_env.wait_until(is_restored, "the restored store")
    assert await lab_env.list_helpers() == []
