"""Test commands that exit without reading their script, on both event loops."""

import asyncio

import pytest
import uvloop

from console.platforms.processes.script_runner import ScriptRunner


@pytest.mark.parametrize("run_loop", [asyncio.run, uvloop.run], ids=["asyncio", "uvloop"])
def test_command_that_exits_before_the_write_reports_its_own_error(run_loop, monkeypatch: pytest.MonkeyPatch) -> None:
    start_process = asyncio.create_subprocess_exec

    async def start_on_busy_host(*command, **options):
        process = await start_process(*command, **options)
        await process.wait()
        return process

    monkeypatch.setattr(asyncio, "create_subprocess_exec", start_on_busy_host)
    refused_sudo = ["sh", "-c", "echo 'a password is required' >&2; exit 1"]

    result = run_loop(ScriptRunner(1, 1).run(refused_sudo, "id -u"))

    assert result == (1, "", "a password is required\n")
