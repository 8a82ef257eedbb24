"""Test the fault commands as a script uses them: exit codes, JSON output and watchdog reverts."""

from __future__ import annotations

import asyncio
import signal
from pathlib import Path

import pytest

from console.model.exit_codes import ExitCode
from console.platforms.docker.platform import DockerPlatform
from console.session import game_master
from tests.support import unhurried

from .bed import Bed
from .fixtures import ALL_KINDS, Sessions
from .journal_file import find_watchdog, list_steps, map_states, read_revert_reason
from .shell import Shell


@pytest.mark.thorough
async def test_watchdog_reverts_the_fault_of_an_inject_command(bed: Bed, shell: Shell) -> None:
    """`inject` exits immediately. The watchdog reverts the fault later, with no console running."""
    before = await bed.snapshot_service("tikv1")
    done = await shell.run("inject", "pause", "tikv1", *shell.cluster_options, "--duration", "20", "--json")
    assert done.code == ExitCode.OK, done.err
    assert (done.data["kind"], done.data["target"], done.data["state"]) == ("pause", "tikv1", "verified")
    assert done.data["containers"] == [bed.name("tikv1")]
    assert (await bed.inspect("tikv1"))["State"]["Paused"]
    listed = await shell.run("injections", "--json")
    assert (listed.code, [i["id"] for i in listed.data]) == (ExitCode.OK, [done.data["id"]])
    assert find_watchdog(shell.database) is not None

    async def is_reverted() -> bool:
        return map_states(shell.database)[done.data["id"]] == "reverted"

    await bed.wait_until(is_reverted, "the watchdog", 60)
    assert await bed.snapshot_service("tikv1") == before
    assert list_steps(shell.database, done.data["id"])[-2:] == ["reverting", "reverted"]
    reason = read_revert_reason(shell.database, done.data["id"])
    assert reason == "duration expired, so the watchdog reverts it"
    gone = await shell.run("injections")
    assert (gone.code, gone.out.strip()) == (ExitCode.OK, "no active faults")
    audit = await shell.run("audit", "verify", "--json")
    assert (audit.code, audit.data["intact"]) == (ExitCode.OK, True)


@pytest.mark.thorough
async def test_one_shot_fault_does_not_announce_auto_revert(shell: Shell) -> None:
    done = await shell.run("inject", "restart", "tikv1", *shell.cluster_options)
    assert done.code == ExitCode.OK, done.err
    assert "restart on tikv1, done: " in done.out
    assert "auto-reverts" not in done.out


@pytest.mark.thorough
async def test_watch_with_open_console_reverts_and_writes_no_recording(
    bed: Bed, shell: Shell, sessions: Sessions
) -> None:
    record = Path((await sessions()).view().record_path)
    watching = await shell.start("-m", "console", "inject", "pause", "tikv1", "--watch", *shell.cluster_options)
    async with asyncio.timeout(90):
        # The timeline is printed once the fault is in place.
        assert await watching.stdout.readline(), (await watching.stderr.read()).decode()
        assert (await bed.inspect("tikv1"))["State"]["Paused"]
        watching.terminate()
        _, stderr = await watching.communicate()
    assert "pause on tikv1: COMPLETE" in stderr.decode()
    assert not (await bed.inspect("tikv1"))["State"]["Paused"]
    assert list(record.parent.glob("*.jsonl")) == [record]


@pytest.mark.thorough
async def test_interrupted_watch_reports_its_revert(bed: Bed, shell: Shell) -> None:
    """ctrl+c reverts the fault, and the command reports that before it ends."""
    watching = await shell.start("-m", "console", "inject", "pause", "tikv1", "--watch", *shell.cluster_options)

    async def is_paused() -> bool:
        return bool((await bed.inspect("tikv1"))["State"]["Paused"])

    await bed.wait_until(is_paused, "the pause", 60)
    watching.send_signal(signal.SIGINT)
    _, stderr = await asyncio.wait_for(watching.communicate(), 60)
    assert watching.returncode == ExitCode.INTERRUPTED, stderr.decode()
    assert "pause on tikv1: COMPLETE" in stderr.decode()
    assert not await is_paused()


@pytest.mark.thorough
async def test_dry_run_and_refusal_keep_existing_fault(bed: Bed, shell: Shell) -> None:
    existing = await shell.run("inject", "pause", "tikv0", *shell.cluster_options, "--duration", "300", "--json")
    assert existing.code == ExitCode.OK, existing.err
    for code, args in (
        (ExitCode.USAGE, ["--dry-run", "--abort-if", "foo > 3"]),
        (ExitCode.REFUSED, ["--dry-run", "--abort-if", "errors > 5%"]),
        (ExitCode.REFUSED, ["--watch", "--duration", "60"]),
    ):
        result = await shell.run("inject", "pause", "tikv1", *shell.cluster_options, *args)
        assert result.code == code, result
        assert (await bed.inspect("tikv0"))["State"]["Paused"]
    assert map_states(shell.database) == {existing.data["id"]: "verified"}
    assert (await shell.run("revert", "--keep-armed")).code == ExitCode.OK


@pytest.mark.thorough
async def test_revert_disarms_and_arm_allows_injection_again(bed: Bed, shell: Shell) -> None:
    """`revert` reverts and disarms, `arm` with a reason allows `inject` again, and each has its exit code."""
    before = await bed.snapshot_service("pd1")
    done = await shell.run("inject", "stop", "pd1", *shell.cluster_options, "--param", "grace=5", "--json")
    assert done.code == ExitCode.OK, done.err
    assert (await bed.inspect("pd1"))["State"]["Status"] == "exited"
    status = await shell.run("status", *shell.cluster_options, "--json")
    assert status.code == ExitCode.CHECK_FAILED
    assert [i["id"] for i in status.data["injections"]] == [done.data["id"]]
    again = await shell.run("inject", "kill", "pd1", *shell.cluster_options)
    assert (again.code, "CONFLICT" in again.err) == (ExitCode.REFUSED, True)
    revert = await shell.run("revert", "--json")
    assert (revert.code, [r["outcome"] for r in revert.data]) == (ExitCode.OK, ["COMPLETE"])
    assert await bed.snapshot_service("pd1") == before
    refused = await shell.run("inject", "pause", "tikv1", *shell.cluster_options)
    assert (refused.code, "DISARMED" in refused.err) == (ExitCode.REFUSED, True)
    assert (await shell.run("arm", " ")).code == ExitCode.USAGE
    assert (await shell.run("arm", "seen to")).code == ExitCode.OK
    assert (await shell.run("arm", "seen to")).out.strip() == "no lab is disarmed"
    dry = await shell.run("inject", "pause", "tikv1", *shell.cluster_options, "--dry-run", "--json")
    assert (dry.code, dry.data["refused"], dry.data["targets"]) == (ExitCode.OK, None, [bed.name("tikv1")])
    nothing = await shell.run("revert")
    assert (nothing.code, nothing.out.strip()) == (ExitCode.OK, "no active faults")


@pytest.mark.thorough
async def test_faults_and_status_describe_a_healthy_cluster(bed: Bed, shell: Shell) -> None:
    faults = await shell.run("faults", *shell.cluster_options, "--json")
    assert faults.code == ExitCode.OK, faults.err
    assert {f["kind"] for f in faults.data} == {
        *ALL_KINDS,
        *DockerPlatform().missing,
        game_master.GAME_MASTER_SPEC.kind,
    }
    assert all(f["available"] or f["reason"] for f in faults.data)
    status = await shell.run("status", *shell.cluster_options, "--wait", "30", "--json", module=unhurried.MODULE_NAME)
    assert (status.code, status.data["level"]) == (ExitCode.OK, "GREEN"), status.out
    assert sorted(status.data["stores"]) == ["tikv0", "tikv1", "tikv2"]
    assert {s["pd"] for s in status.data["stores"].values()} == {"Up"}
    members = (await shell.run("status", *shell.cluster_options)).out
    assert "pd0" in members
    assert "tikv2" in members


@pytest.mark.thorough
async def test_exit_codes_for_bad_usage_refusal_and_missing_cluster(bed: Bed, shell: Shell) -> None:
    """The exit code is 2 for a usage error, 3 for a refusal, and 5 for a missing engine or project."""
    cases = [
        (ExitCode.USAGE, "UNKNOWN_KIND", ["inject", "meltdown", "tikv1", *shell.cluster_options]),
        (ExitCode.USAGE, "BAD_PARAMETER", ["inject", "stop", "tikv1", *shell.cluster_options, "--param", "grace=99"]),
        (ExitCode.USAGE, "grace", ["inject", "stop", "tikv1", *shell.cluster_options, "--param", "grace"]),
        (ExitCode.USAGE, "BAD_DURATION", ["inject", "kill", "tikv1", *shell.cluster_options, "--duration", "601"]),
        (ExitCode.USAGE, "nothing", ["revert", "nothing"]),
        (ExitCode.REFUSED, "WRONG_TARGET", ["inject", "client-paused", "tikv1", *shell.cluster_options]),
        (ExitCode.USAGE, "NO_TARGET", ["inject", "kill", "tikv9", *shell.cluster_options]),
        (ExitCode.UNREACHABLE, "is unavailable", ["inject", "kill", "tikv1", "--docker-host", "unix:///nowhere.sock"]),
        (ExitCode.UNREACHABLE, "no project", ["status", "--project", "nobody", "--docker-host", bed.docker_host]),
    ]
    began = await bed.read_time()
    for code, message, args in cases:
        result = await shell.run(*args)
        assert (result.code, message in result.err) == (code, True), (args, result)
        assert result.err.strip().count("\n") == 0
    assert await bed.list_changes(began) == []


@pytest.mark.thorough
async def test_failed_revert_exits_with_4_and_stays_listed(bed: Bed, shell: Shell) -> None:
    """If a network was removed during the fault, the exit code is 4 and the injection stays listed."""
    second = await bed.add_network()
    await bed.run_docker("network", "connect", second, bed.name("tikv1"))
    assert (await shell.run("inject", "partition", "tikv1", *shell.cluster_options)).code == ExitCode.OK
    await bed.remove_network(second)
    revert = await shell.run("revert", "--json")
    assert (revert.code, [r["outcome"] for r in revert.data]) == (ExitCode.ROLLBACK, ["FAILED"])
    listed = await shell.run("injections", "--json")
    assert [i["state"] for i in listed.data] == ["failed"]
