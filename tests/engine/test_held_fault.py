"""Run the tests of tests/faults/docker/test_held_fault.py on a real engine, and one that only a real disk can fail.

`lab_env` is a cluster of mock servers on a real Docker engine.
"""

import pytest

from console.model.fault import Outcome
from tests.faults.docker.test_held_fault import *  # noqa: F403 - the same tests on a real engine
from tests.faults.environment import LabEnv
from tests.faults.fixtures import Injector

pytestmark = pytest.mark.engine
WRITE_AND_SYNC = "while :; do dd if=/dev/zero of=/data/written bs=256k count=8 conv=fsync; sync; done"


async def test_throttled_disk_does_not_delay_its_own_revert(lab_env: LabEnv, injector: Injector) -> None:
    """While a container that syncs is limited to 64 kB/s, the engine cannot start another one for minutes."""
    if not (availability := (await injector.actor.list_availability())["disk-slow"]).ok:
        pytest.skip(availability.reason)
    injection = await injector.inject_or_fail("disk-slow", "tikv1", duration_s=120, kilobytes=64)
    await lab_env.run_docker("exec", "-d", lab_env.name("tikv1"), "sh", "-c", WRITE_AND_SYNC)

    async def is_written() -> bool:
        return "written" in await lab_env.run_docker("exec", lab_env.name("tikv1"), "ls", "/data")

    await lab_env.wait_until(is_written, "the first write")
    (result,) = await injector.actor.revert_injections([injection.id])
    assert result.outcome is Outcome.COMPLETE, result.detail
    assert await lab_env.list_helpers() == []
    await lab_env.run_docker("restart", "-t", "1", lab_env.name("tikv1"))  # ends the writer
