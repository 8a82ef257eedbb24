"""Test `status --tiup` on a mock deployment behind a real sshd."""

import asyncio

import pytest
from click.testing import CliRunner

from console.cli.commands import status
from console.platforms.processes.tiup import lab as tiup

from .conftest import HOST_ADDRESSES

pytestmark = [pytest.mark.thorough, pytest.mark.usefixtures("hosts")]


def run_status() -> str:
    return CliRunner().invoke(status.status, ["--tiup", "lab"], catch_exceptions=False).output


def test_responsive_hosts_are_not_reported() -> None:
    output = run_status()

    assert "tikv2" in output
    assert "engine" not in output
    assert f"did not respond within {status.HOST_WAIT_S:g}s" not in output


def test_silent_host_is_reported_by_name(monkeypatch: pytest.MonkeyPatch) -> None:
    silent_host = HOST_ADDRESSES[1]
    poll_host = tiup._HostWatch._poll_host

    async def poll_or_hang(watch, host: str, health) -> None:
        await (asyncio.Event().wait() if host == silent_host else poll_host(watch, host, health))

    monkeypatch.setattr(tiup._HostWatch, "_poll_host", poll_or_hang)
    monkeypatch.setattr(status, "HOST_WAIT_S", 0.01)
    output = run_status()

    assert f"{silent_host} did not respond in time" in output
    assert "engine" not in output
