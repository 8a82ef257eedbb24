"""Test `cluster test --during COMMAND`, which measures a user's maintenance command instead of injecting a fault."""

import asyncio
import json
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from console.cli.commands import cluster
from console.cli.main import run
from console.model.exit_codes import ExitCode
from console.suites.cluster import maintenance
from console.workloads.tools.load_command import LoadCommand
from tests.suites.virtual_commands import SIGSEGV_EXIT_CODE, crash_server, run_interruptibly, use_virtual_time


@pytest.fixture
def run_during(monkeypatch, capsys):
    """Run the test on a simulator with three stores and a mock command, and return the scenario's JSON result.

    After `delay_s`, the command stops `servers` for 60s, by default with SIGKILL (137), which is not a crash. It then
    exits with `exit_code`. If that is None, it keeps running and the user presses Ctrl+C.
    """

    def run_command(
        *servers: str,
        exit_code: int | None = 0,
        server_exit_code: int = 137,
        delay_s: int = 5,
        uses_kill_switch: bool = False,
    ) -> dict:
        process = Mock(spec=["pid", "poll"], pid=4242, poll=Mock(return_value=None))
        start = Mock(return_value=(process, "during.log"))

        async def script(session, interrupt) -> None:
            while not start.called:  # noqa: ASYNC110 - virtual time
                await asyncio.sleep(1)
            await asyncio.sleep(delay_s)
            if uses_kill_switch:
                await session.operations.revert_all("kill switch")
            for name in servers:
                crash_server(session, name, server_exit_code)
            await asyncio.sleep(60)
            world = session.actor.lab.world
            for name in servers:
                world.calls.start(world.find_container(name))
            process.poll.return_value = exit_code
            if exit_code is None:
                interrupt()

        monkeypatch.setattr(maintenance, "start_detached", start)
        monkeypatch.setattr(maintenance, "MAX_COMMAND_S", 300)
        use_virtual_time(monkeypatch, cluster, script)  # runs `script` alongside the test
        run(["cluster", "test", "--sim", "--yes", "--json", "--during", "true --password=hunter22"])
        output = capsys.readouterr()
        assert start.call_count == 1
        assert "cannot revert this command" in output.err
        assert "hunter22" not in output.out + output.err
        return json.loads(output.out)["scenarios"][0]

    return run_command


@pytest.mark.longest
def test_restart_passes_and_its_outage_names_the_server(run_during) -> None:
    result = run_during("tikv1", delay_s=110)  # Measurements come in 120s parts, so this outage spans two.
    assert result["result"] == "PASS", result["explanation"]

    (stall,) = (each for each in result["during"]["outages"] if each["type"] == "stalled")
    assert stall["servers"] == ["tikv1"]
    assert stall["began_s"] == pytest.approx(110, abs=3)
    assert stall["seconds"] == result["impact"]["outage_s"]


@pytest.mark.longest
@pytest.mark.parametrize(
    ("servers", "options", "checks"),
    [
        (["tikv0", "tikv1"], {}, ["failover-within-rto", "writes-within-rto"]),
        ([], {"exit_code": 3}, ["command-succeeded"]),
        (["tikv1"], {"server_exit_code": SIGSEGV_EXIT_CODE}, ["no-crashes"]),
        (["tikv1"], {"server_exit_code": 1}, ["no-crashes"]),
    ],
    ids=["quorum lost for twice the 30s RTO", "command fails", "store segfaults", "store exits with an error"],
)
def test_harmful_command_fails(run_during, servers: list[str], options: dict, checks: list[str]) -> None:
    result = run_during(*servers, **options)
    assert [each["name"] for each in result["checks"] if each["status"] == "fail"] == checks


@pytest.mark.thorough
def test_command_without_any_effect_is_inconclusive(run_during) -> None:
    result = run_during()
    assert result["result"] == "INCONCLUSIVE"
    assert result["explanation"].startswith("No server restarted")


@pytest.mark.thorough
def test_interrupt_reports_the_running_command(run_during) -> None:
    result = run_during(exit_code=None)
    assert result["result"] == "INCONCLUSIVE"
    assert result["during"]["pid"] == 4242
    assert result["during"]["exit_code"] is None


@pytest.mark.thorough
def test_kill_switch_ends_the_test_and_its_data_check(run_during) -> None:
    result = run_during(uses_kill_switch=True)
    assert result["result"] == "INCONCLUSIVE"
    assert "kill switch" in result["explanation"]
    assert result["during"]["exit_code"] is None


@pytest.mark.thorough
def test_no_argument_is_stored(tmp_path: Path, monkeypatch, capsys) -> None:
    """The command really runs, and nothing marks its argument as a secret."""
    monkeypatch.setattr(cluster, "run_async", run_interruptibly)
    reports = [f"--junit={tmp_path}/junit.xml", f"--html={tmp_path}/report.html"]
    run(["cluster", "test", "--sim", "--yes", "--during", "true login hunter22", *reports])
    output = capsys.readouterr()
    assert "true (2 arguments not recorded)" in (tmp_path / "report.html").read_text()
    assert "hunter22" not in output.out + output.err
    assert [path for path in tmp_path.rglob("*") if path.is_file() and b"hunter22" in path.read_bytes()] == []


@pytest.mark.thorough
def test_operator_confirms_the_whole_command(monkeypatch) -> None:
    command = f"true -p prod --password=hunter22 {'x' * 3000}"
    confirm = AsyncMock(return_value=False)
    monkeypatch.setattr(cluster, "_confirm", confirm)
    monkeypatch.setattr("sys.stdin", Mock(isatty=Mock(return_value=True)))
    use_virtual_time(monkeypatch, cluster)
    assert run(["cluster", "test", "--sim", "--during", command]) == ExitCode.USAGE
    assert command in confirm.call_args.args[0]


@pytest.mark.parametrize(
    "command",
    [
        "ipmitool -U admin -P hunter22 power cycle",
        "ipmitool -Phunter22 power cycle",
        "curl -u admin:hunter22 http://bmc/",
        "sh -c 'echo hunter22 | sudo -S systemctl restart tikv'",
        "mysql -e \"SET PASSWORD FOR app = 'hunter22'\"",
        "ssh -p 22 host ./bench -p hunter22",
        "sshpass -p hunter22 ssh host reboot",
    ],
)
def test_passwords_are_redacted(command: str) -> None:
    assert "hunter22" not in LoadCommand(command).redacted


@pytest.mark.parametrize("command", ["docker compose -f a.yml -p prod restart", "ssh -p 22 192.0.2.22 reboot"])
def test_targets_are_not_redacted(command: str) -> None:
    assert LoadCommand(command).redacted == command


@pytest.mark.parametrize(
    "arguments",
    [[""], ["a | b"], ["no-such-program"], ["true", "--repeat", "2"]],
    ids=["empty", "shell syntax", "not found", "cannot be repeated"],
)
def test_invalid_command_is_a_usage_error(arguments: list[str], capsys) -> None:
    assert run(["cluster", "test", "--sim", "--yes", "--during", *arguments]) == ExitCode.USAGE
    assert "--during" in capsys.readouterr().err
