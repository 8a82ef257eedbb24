"""`chaos-console revert` from another shell stops a test that has no active fault."""

import asyncio

import pytest

from console.model.exit_codes import ExitCode
from console.storage.database import open_database
from console.storage.labs import has_run_in_progress, list_labs
from tests.faults.shell import COMMAND_S, Shell


@pytest.mark.thorough
async def test_revert_stops_a_test_before_its_next_fault(shell: Shell) -> None:
    async def is_running() -> bool:
        async with open_database(shell.home) as db:
            return any([await has_run_in_progress(db, lab.id) for lab in await list_labs(db)])

    test = await shell.start("-m", "console", "cluster", "test", "--yes", "--only=store-kill", *shell.cluster_options)
    try:
        async with asyncio.timeout(COMMAND_S):
            await test.stderr.readuntil(b"1 of 1")
            await shell.lab_env.wait_until(is_running, "the test to start")
            reverted = await shell.run("revert")
            output, _ = await test.communicate()
    finally:
        if test.returncode is None:
            test.kill()

    assert "is now disarmed" in reverted.err
    assert b"the kill switch was used" in output
    assert test.returncode == ExitCode.NOT_RUN
