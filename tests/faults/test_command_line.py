"""Test the fault commands as a script uses them: exit codes, JSON output and watchdog reverts.

`lab_env` is a cluster (3 PD, 3 TiKV, go-ycsb) that tests inspect with the Docker CLI. `sessions()` starts a console.
`shell` runs `chaos-console` commands.
"""

import asyncio
import signal
from pathlib import Path

import pytest

from console.model.exit_codes import ExitCode
from console.platforms.docker.platform import DockerPlatform
from console.session import game_master
from tests.support import relaxed_timeouts

from .environment import LabEnv
from .fixtures import ALL_KINDS, Sessions
from .journal_file import find_watchdog, list_steps, map_states, read_revert_reason
from .shell import Shell


@pytest.mark.thorough
async def test_watchdog_reverts_the_fault_of_an_inject_command(lab_env: LabEnv, shell: Shell) -> None:
    """`inject` exits immediately. The watchdog reverts the fault later, with no console running."""
    before = await lab_env.snapshot_service("tikv1")

    injected = await shell.run("inject", "pause", "tikv1", *shell.cluster_options, "--duration", "20", "--json")
    assert injected.code == ExitCode.OK, injected.err
    assert injected.data["kind"] == "pause"
    assert injected.data["target"] == "tikv1"
    assert injected.data["state"] == "verified"
    assert injected.data["containers"] == [lab_env.name("tikv1")]
    assert (await lab_env.inspect("tikv1"))["State"]["Paused"]

    listed = await shell.run("injections", *shell.cluster_options, "--json")  # The engine may run other tests' labs.
    assert listed.code == ExitCode.OK
    assert [injection["id"] for injection in listed.data] == [injected.data["id"]]
    assert find_watchdog(shell.database) is not None

    async def is_reverted() -> bool:
        return map_states(shell.database)[injected.data["id"]] == "reverted"

    await lab_env.wait_until(is_reverted, "the watchdog", seconds=60)
    assert await lab_env.snapshot_service("tikv1") == before
    assert list_steps(shell.database, injected.data["id"])[-2:] == ["reverting", "reverted"]
    reason = read_revert_reason(shell.database, injected.data["id"])
    assert reason == "duration expired, so the watchdog reverts it"

    listed_after = await shell.run("injections", *shell.cluster_options)
    assert listed_after.code == ExitCode.OK
    assert listed_after.out.strip() == "no active faults", listed_after.err
    audit = await shell.run("audit", "verify", "--json")
    assert audit.code == ExitCode.OK
    assert audit.data["intact"] is True


@pytest.mark.thorough
async def test_configured_abort_condition_outlasts_the_inject_command(
    lab_env: LabEnv, shell: Shell, monkeypatch
) -> None:
    config = shell.home.parent / "abort.toml"
    config.write_text('[safety]\nabort_if = ["stores < 3"]\n')
    monkeypatch.setenv("CHAOS_CONSOLE_CONFIG", str(config))
    assert (await shell.run("inject", "kill", "nowhere", *shell.cluster_options)).code == ExitCode.USAGE

    injected = await shell.run("inject", "kill", "tikv1", "300s", *shell.cluster_options, "--json")
    assert (injected.code, injected.data["state"]) == (ExitCode.OK, "verified")

    async def is_reverted() -> bool:
        return map_states(shell.database)[injected.data["id"]] == "reverted"

    await lab_env.wait_until(is_reverted, "the abort condition", seconds=60)


@pytest.mark.thorough
async def test_one_shot_fault_does_not_announce_auto_revert(shell: Shell) -> None:
    injected = await shell.run("inject", "restart", "tikv1", *shell.cluster_options)
    assert injected.code == ExitCode.OK, injected.err
    assert "restart on tikv1, done: " in injected.out
    assert "auto-reverts" not in injected.out


@pytest.mark.thorough
async def test_watch_with_open_console_reverts_and_writes_no_recording(
    lab_env: LabEnv, shell: Shell, sessions: Sessions
) -> None:
    """`inject --watch` stays in the foreground, and reverts the fault when it is terminated."""
    open_console = await sessions()
    console_recording = Path(open_console.view().record_path)
    watching = await shell.start("-m", "console", "inject", "pause", "tikv1", "--watch", *shell.cluster_options)
    async with asyncio.timeout(90):
        # The timeline is printed once the fault is in place.
        assert await watching.stdout.readline(), (await watching.stderr.read()).decode()
        assert (await lab_env.inspect("tikv1"))["State"]["Paused"]

        watching.terminate()
        _, stderr = await watching.communicate()

    assert "pause on tikv1: COMPLETE" in stderr.decode()
    assert not (await lab_env.inspect("tikv1"))["State"]["Paused"]
    assert list(console_recording.parent.glob("*.jsonl")) == [console_recording]


@pytest.mark.thorough
async def test_interrupted_watch_reports_its_revert(lab_env: LabEnv, shell: Shell) -> None:
    """ctrl+c reverts the fault, and the command reports that before it ends."""
    watching = await shell.start("-m", "console", "inject", "pause", "tikv1", "--watch", *shell.cluster_options)

    async def is_paused() -> bool:
        return bool((await lab_env.inspect("tikv1"))["State"]["Paused"])

    await lab_env.wait_until(is_paused, "the pause", seconds=60)
    watching.send_signal(signal.SIGINT)
    _, stderr = await asyncio.wait_for(watching.communicate(), timeout=60)
    assert watching.returncode == ExitCode.INTERRUPTED, stderr.decode()
    assert "pause on tikv1: COMPLETE" in stderr.decode()
    assert not await is_paused()


@pytest.mark.thorough
async def test_dry_run_and_refusal_keep_existing_fault(lab_env: LabEnv, shell: Shell) -> None:
    existing = await shell.run("inject", "pause", "tikv0", *shell.cluster_options, "--duration", "300", "--json")
    assert existing.code == ExitCode.OK, existing.err

    # Valid requests are refused, because only one target may have a fault at a time.
    for code, args in (
        (ExitCode.USAGE, ["--dry-run", "--abort-if", "foo > 3"]),  # unknown metric
        (ExitCode.REFUSED, ["--dry-run", "--abort-if", "errors > 5%"]),
        (ExitCode.REFUSED, ["--watch", "--duration", "60"]),
    ):
        result = await shell.run("inject", "pause", "tikv1", *shell.cluster_options, *args)
        assert result.code == code, result
        assert (await lab_env.inspect("tikv0"))["State"]["Paused"]
    assert map_states(shell.database) == {existing.data["id"]: "verified"}
    assert (await shell.run("revert", "--keep-armed")).code == ExitCode.OK


@pytest.mark.thorough
async def test_revert_disarms_and_arm_allows_injection_again(lab_env: LabEnv, shell: Shell) -> None:
    """`revert` reverts and disarms, `arm` with a reason allows `inject` again, and each has its exit code."""
    before = await lab_env.snapshot_service("pd1")
    injected = await shell.run("inject", "stop", "pd1", *shell.cluster_options, "--param", "grace=5", "--json")
    assert injected.code == ExitCode.OK, injected.err
    assert (await lab_env.inspect("pd1"))["State"]["Status"] == "exited"

    # The active fault fails `status` and blocks a second fault.
    status = await shell.run("status", *shell.cluster_options, "--json")
    assert status.code == ExitCode.CHECK_FAILED
    assert [injection["id"] for injection in status.data["injections"]] == [injected.data["id"]]
    conflicting = await shell.run("inject", "kill", "pd1", *shell.cluster_options)
    assert conflicting.code == ExitCode.REFUSED
    assert "CONFLICT" in conflicting.err

    # `revert` restores the target and disarms the lab.
    revert = await shell.run("revert", "--json")
    assert revert.code == ExitCode.OK
    assert [result["outcome"] for result in revert.data] == ["COMPLETE"]
    assert await lab_env.snapshot_service("pd1") == before
    refused = await shell.run("inject", "pause", "tikv1", *shell.cluster_options)
    assert refused.code == ExitCode.REFUSED
    assert "DISARMED" in refused.err

    # `arm` requires a reason, and can be repeated.
    assert (await shell.run("arm", " ")).code == ExitCode.USAGE
    assert (await shell.run("arm", "seen to")).code == ExitCode.OK
    assert (await shell.run("arm", "seen to")).out.strip() == "no lab is disarmed"

    # Injection is allowed again. A dry run leaves nothing to revert.
    dry_run = await shell.run("inject", "pause", "tikv1", *shell.cluster_options, "--dry-run", "--json")
    assert dry_run.code == ExitCode.OK
    assert dry_run.data["refused"] is None
    assert dry_run.data["targets"] == [lab_env.name("tikv1")]
    assert "no active faults" not in (await shell.run("revert")).out, "the default engine could not be checked"
    idle_revert = await shell.run("revert", *shell.cluster_options)
    assert idle_revert.code == ExitCode.OK
    assert idle_revert.out.strip() == "no active faults"


@pytest.mark.thorough
async def test_faults_and_status_describe_a_healthy_cluster(lab_env: LabEnv, shell: Shell) -> None:
    faults = await shell.run("faults", *shell.cluster_options, "--json")
    assert faults.code == ExitCode.OK, faults.err
    assert {fault["kind"] for fault in faults.data} == {
        *ALL_KINDS,  # implemented on Docker
        *DockerPlatform().missing,  # not implemented on Docker, but listed
        game_master.GAME_MASTER_SPEC.kind,  # injects a secret fault
    }
    assert all(fault["available"] or fault["reason"] for fault in faults.data)

    # `relaxed_timeouts` is the console with relaxed timeouts, so that a busy test host does not affect the level.
    status = await shell.run(
        "status", *shell.cluster_options, "--wait", "30", "--json", module=relaxed_timeouts.MODULE_NAME
    )
    assert status.code == ExitCode.OK, status.out
    assert status.data["level"] == "GREEN", status.out
    assert sorted(status.data["stores"]) == ["tikv0", "tikv1", "tikv2"]
    assert {store["pd"] for store in status.data["stores"].values()} == {"Up"}

    status_text = (await shell.run("status", *shell.cluster_options)).out
    assert "pd0" in status_text
    assert "tikv2" in status_text


@pytest.mark.thorough
async def test_exit_codes_for_bad_usage_refusal_and_missing_cluster(lab_env: LabEnv, shell: Shell) -> None:
    """The exit code is 2 for a usage error, 3 for a refusal, and 5 for a missing engine or project."""
    # The maximums are 60s for `grace` and 600s for the duration. `client-paused` applies only to go-ycsb.
    cases = [
        (ExitCode.USAGE, "UNKNOWN_KIND", ["inject", "meltdown", "tikv1", *shell.cluster_options]),
        (ExitCode.USAGE, "BAD_PARAMETER", ["inject", "stop", "tikv1", *shell.cluster_options, "--param", "grace=99"]),
        (ExitCode.USAGE, "grace", ["inject", "stop", "tikv1", *shell.cluster_options, "--param", "grace"]),
        (ExitCode.USAGE, "BAD_DURATION", ["inject", "kill", "tikv1", *shell.cluster_options, "--duration", "601"]),
        (ExitCode.USAGE, "nothing", ["revert", "nothing"]),  # No injection has this ID.
        (ExitCode.REFUSED, "WRONG_TARGET", ["inject", "client-paused", "tikv1", *shell.cluster_options]),
        (ExitCode.USAGE, "NO_TARGET", ["inject", "kill", "tikv9", *shell.cluster_options]),
        (ExitCode.UNREACHABLE, "is unavailable", ["inject", "kill", "tikv1", "--docker-host", "unix:///nowhere.sock"]),
        (ExitCode.UNREACHABLE, "no project", ["status", "--project", "nobody", "--docker-host", lab_env.docker_host]),
    ]
    began = await lab_env.read_time()
    for code, message, args in cases:
        result = await shell.run(*args)
        assert result.code == code, (args, result)
        assert message in result.err, (args, result)
        assert result.err.strip().count("\n") == 0

    assert await lab_env.list_changes(began) == []


@pytest.mark.thorough
async def test_failed_revert_exits_with_4_and_stays_listed(lab_env: LabEnv, shell: Shell) -> None:
    """If a network was removed during the fault, the exit code is 4 and the injection stays listed."""
    second = await lab_env.add_network()
    await lab_env.run_docker("network", "connect", second, lab_env.name("tikv1"))
    assert (await shell.run("inject", "partition", "tikv1", *shell.cluster_options)).code == ExitCode.OK

    await lab_env.remove_network(second)
    revert = await shell.run("revert", "--json")
    assert revert.code == ExitCode.ROLLBACK
    assert [result["outcome"] for result in revert.data] == ["FAILED"]

    listed = await shell.run("injections", "--json")
    assert [injection["state"] for injection in listed.data] == ["failed"]
