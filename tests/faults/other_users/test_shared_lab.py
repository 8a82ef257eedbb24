"""Test two data directories on one lab. `injector` owns the faults, and `second` has a separate journal."""

import asyncio
import time
from collections.abc import AsyncIterator
from pathlib import Path
from unittest import mock

import pytest

from console.cli.main import run
from console.faults.actor import Actor
from console.faults.lab_control import Policy
from console.faults.other_users.foreign_faults import check_lab, read_claims
from console.faults.other_users.markers import read_markers, write_marker
from console.faults.revert import own_markers
from console.model.exit_codes import ExitCode
from console.model.fault import InjectionRequest, Outcome, Refusal
from console.model.fault_types import FAULTS
from console.model.observation import PROXY_FORBIDS, PROXY_UNREACHABLE
from console.model.platform import PlatformError
from console.platforms.docker.engine import Engine, find_endpoint
from console.platforms.docker.lab import DockerLab
from console.storage import Database
from console.util.own_process import describe_account
from console.util.structs import replace
from tests.faults.environment import LabEnv
from tests.faults.fixtures import Injector, InjectorFactory, read_monitored_cluster
from tests.faults.shell import Shell

pytestmark = pytest.mark.thorough


@pytest.fixture
async def second(lab_env: LabEnv, tmp_path: Path) -> AsyncIterator[Injector]:
    lab = await DockerLab.create(Engine(find_endpoint(lab_env.docker_host)), lab_env.project)
    db = await Database.open_in(tmp_path / "second")
    yield Injector(Actor(lab, db, Policy(who="bob", owner="bob"), clock=time.monotonic, pace=lab_env.pace), db.path)
    await db.close()
    await lab.disconnect()


@pytest.mark.parametrize("kind", ["pause", "cpu", "loss", "disk-slow", "eviction"])
async def test_fault_is_reported_and_not_stacked(injector: Injector, second: Injector, kind: str) -> None:
    injection = await injector.inject_or_fail(kind, "tikv1")
    (fault,) = (await second.actor.check_lab()).faults
    assert (fault.kind, fault.target) == (kind, "tikv1")
    assert fault.command == f"CHAOS_CONSOLE_HOME={injector.database.parent} chaos-console revert {injection.id}"
    assert (await second.inject("cpu", "tikv1", percent=5)).code == "CONFLICT"
    assert (await injector.actor.check_lab()).list_messages() == []

    await injector.actor.revert_injections([injection.id])
    assert await read_markers(second.actor.lab) == ([], 0)
    assert (await second.actor.check_lab()).list_messages() == []


async def test_pd_setting_conflicts_through_any_member(injector: Injector, second: Injector) -> None:
    await injector.inject_or_fail("scheduling-stopped", "pd0")
    assert (await second.inject("scheduling-stopped", "pd1")).code == "CONFLICT"
    await second.inject_or_fail("cpu", "tikv1")


async def test_race_has_one_winner(injector: Injector, second: Injector, lab: DockerLab) -> None:
    both_planned = asyncio.Barrier(2)

    async def wait_for_other() -> None:
        await both_planned.wait()

    injector.actor.renew_lease = second.actor.renew_lease = wait_for_other
    results = await asyncio.gather(injector.inject("cpu", "tikv1"), second.inject("cpu", "tikv1"))
    assert [result.code for result in results if isinstance(result, Refusal)] == ["CONFLICT"]
    (winner,) = (*injector.actor.live, *second.actor.live)
    markers, _ = await read_markers(lab)
    assert [marker.id for marker in markers] == [winner.id]


@pytest.mark.parametrize(("kind", "repair"), [("pause", ["unpause"]), ("kill", ["start"]), ("partition", ["rm", "-f"])])
async def test_overdue_fault_is_reported_until_repaired(
    lab_env: LabEnv, injector: Injector, second: Injector, kind: str, repair: list[str]
) -> None:
    assert await own_markers.confirm(injector.actor.lab, await injector.inject_or_fail(kind, "tikv1"))
    with mock.patch.object(second.actor.lab, "read_wall", return_value=time.time() + 3600):
        (fault,) = (await second.actor.check_lab()).faults
        assert "overdue since" in fault.detail
        await lab_env.run_docker(*repair, lab_env.name("tikv1"))
        assert (await second.actor.check_lab()).faults == []


@pytest.mark.parametrize("kind", ["kill", "isolate-peers"])
async def test_marker_of_an_unanswered_call_counts_until_it_is_deleted(
    injector: Injector, second: Injector, lab: DockerLab, kind: str
) -> None:
    """Its target is healthy, but a cut link may still hold the call."""
    injection = await injector.inject_or_fail(kind, "tikv2")
    (marker,), _ = await read_markers(lab)
    await injector.actor.revert_injections([injection.id])
    await write_marker(lab, replace(marker, began=1, starts_by=1, expires=1, is_answered=False))
    assert (await inject_guarded(second, "kill", "tikv1")).code == "QUORUM"

    assert await own_markers.confirm(lab, injection)
    assert not (await second.actor.check_lab()).faults


@pytest.mark.parametrize(("late_s", "kind"), [(0.9, "hidden"), (1.0, "pause")])
async def test_secret_fault_is_hidden_throughout_its_last_second(
    injector: Injector, second: Injector, lab: DockerLab, late_s: float, kind: str
) -> None:
    await injector.inject_or_fail("pause", "tikv1")
    (marker,), _ = await read_markers(lab)
    await write_marker(lab, replace(marker, is_secret=True))
    with mock.patch.object(second.actor.lab, "read_wall", return_value=marker.expires + late_s):
        assert [fault.kind for fault in (await second.actor.check_lab()).faults] == [kind]


async def test_stop_is_reported_while_its_target_is_still_running(
    lab_env: LabEnv, injector: Injector, second: Injector, lab: DockerLab
) -> None:
    await injector.inject_or_fail("kill", "tikv1")
    (marker,), _ = await read_markers(lab)
    await write_marker(lab, replace(marker, kind="stop"))
    await lab_env.run_docker("start", lab_env.name("tikv1"))
    assert [fault.kind for fault in (await second.actor.check_lab()).faults] == ["stop"]


async def test_interrupted_restart_is_reported(
    lab_env: LabEnv, injector: Injector, second: Injector, lab: DockerLab
) -> None:
    await injector.inject_or_fail("kill", "tikv1")
    (marker,), _ = await read_markers(lab)
    await write_marker(lab, replace(marker, kind="restart", starts_by=1, expires=1, is_answered=True))
    assert (await second.actor.check_lab()).faults
    await lab_env.run_docker("start", lab_env.name("tikv1"))
    assert not (await second.actor.check_lab()).faults


async def test_reverting_an_ended_fault_deletes_its_marker(lab: DockerLab, shell: Shell) -> None:
    await shell.run("inject", "cpu", "tikv1", *shell.cluster_options)
    (marker,), _ = await read_markers(lab)
    await shell.run("revert", marker.id)
    await write_marker(lab, marker)  # as if PD had been unavailable
    assert (await shell.run("revert", marker.id)).code == ExitCode.OK
    assert await read_markers(lab) == ([], 0)


async def test_markers_are_untrusted(injector: Injector, second: Injector, lab: DockerLab) -> None:
    await injector.inject_or_fail("cpu", "tikv1")
    (marker,), _ = await read_markers(lab)
    await write_marker(lab, replace(marker, owner="\x1b[2J\n" + "x" * 5000, folder="/a; echo b"))
    await write_marker(lab, replace(marker, id="a; echo b"))
    await write_marker(lab, replace(marker, id="late", expires=2**62))
    check = await second.actor.check_lab()
    (fault,) = check.faults
    assert str(fault).isprintable()
    assert len(str(fault)) < 400
    assert fault.command.startswith("CHAOS_CONSOLE_HOME='/a; echo b' ")
    assert "2 unreadable keys" in check.errors[0]


@pytest.mark.parametrize("status", [None, 503])
async def test_unavailable_etcd_is_reported(injector: Injector, lab: DockerLab, status: int | None) -> None:
    warnings: list[str] = []
    lab.wait_listeners.append(warnings.append)
    with mock.patch(
        "console.faults.other_users.markers._request_etcd", side_effect=PlatformError("unavailable", status)
    ):
        with pytest.raises(PlatformError, match="other users' faults"):
            await read_claims(lab, injector.actor.journal, FAULTS["cpu"])
        await injector.inject_or_fail("pause", "tikv1")
        (result,) = await injector.actor.revert_all("test", disarm=False)
        assert result.outcome is Outcome.COMPLETE
        assert (await injector.actor.check_lab()).errors
    assert "other users cannot see this fault" in warnings[0]


async def test_plan_that_others_can_write_is_not_run(lab_env: LabEnv, open_injector: InjectorFactory) -> None:
    owner = await open_injector()
    await owner.inject_or_fail("pause", "tikv1")
    owner.database.parent.chmod(0o755)
    owner.database.chmod(0o666)
    exposed = await open_injector()
    (result,) = await exposed.actor.revert_all("test", disarm=False)
    assert result.outcome is Outcome.FAILED
    assert (await lab_env.inspect("tikv1"))["State"]["Paused"]
    assert (await exposed.inject("cpu", "tikv2")).code == "NO_JOURNAL"


async def test_revert_command(lab_env: LabEnv, injector: Injector, lab: DockerLab, shell: Shell) -> None:
    injection = await injector.inject_or_fail("pause", "tikv1")
    result = await shell.run("revert", "--json", *shell.cluster_options)
    assert result.code == ExitCode.ROLLBACK
    assert [(row["target"], row["outcome"]) for row in result.data] == [("tikv1", "FAILED")]

    forget = ("revert", injection.id, "--forget", *shell.cluster_options)
    assert (await shell.run(*forget)).code == ExitCode.ROLLBACK, "it has not expired"
    (marker,), _ = await read_markers(lab)
    await write_marker(lab, replace(marker, expires=1))
    assert (await shell.run(*forget)).code == ExitCode.OK

    result = await shell.run("revert", *shell.cluster_options)
    assert result.code == ExitCode.OK
    assert "tikv1 is paused, with no known fault" in result.err


@pytest.mark.usefixtures("no_default_cluster")
def test_absent_cluster_differs_from_unreachable_one(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["revert"]) == ExitCode.OK
    assert "no cluster found" in capsys.readouterr().out
    assert run(["revert", "--docker-host", f"unix://{tmp_path}/s"]) == ExitCode.UNREACHABLE
    with mock.patch("console.platforms.docker.search._is_engine_listening", side_effect=PermissionError):
        assert run(["revert"]) == ExitCode.UNREACHABLE
    assert "no active faults" not in capsys.readouterr().out


async def inject_guarded(injector: Injector, kind: str, target: str, **more: object) -> object:
    return await injector.actor.inject(InjectionRequest(kind, target, **more), read_monitored_cluster)


@pytest.mark.parametrize(
    ("kind", "params", "is_from_0_10", "is_refused"),
    [
        ("isolate-peers", {}, False, True),
        ("isolate-peers", {}, True, True),
        ("loss", {"percent": 60}, False, True),
        ("loss", {"percent": 1}, False, False),
        ("loss", {"percent": 1}, True, True),  # Its marker has no parameters, so it may be severe.
        ("eviction", {}, True, False),
    ],
)
async def test_guard_counts_another_users_fault(
    injector: Injector, second: Injector, lab: DockerLab, kind: str, params: dict, is_from_0_10: bool, is_refused: bool
) -> None:
    injection = await injector.inject_or_fail(kind, "tikv2", **params)
    if is_from_0_10:
        (marker,), _ = await read_markers(lab)
        await write_marker(lab, replace(marker, params=None, role="", starts_by=0))

    preview = await second.actor.preview(InjectionRequest("kill", "tikv1"), read_monitored_cluster)

    assert (preview.refusal is not None) == is_refused
    if is_refused:
        assert preview.refusal.code == "QUORUM"
        assert f"{kind} on tikv2 ({injection.id}) was injected by" in preview.refusal.reason
    assert (await second.actor.preview(InjectionRequest("kill", "pd0"), read_monitored_cluster)).refusal is None


async def test_race_for_two_voters_has_one_winner(injector: Injector, second: Injector) -> None:
    both_planned = asyncio.Barrier(2)
    injector.actor.renew_lease = second.actor.renew_lease = both_planned.wait
    results = await asyncio.gather(inject_guarded(injector, "pause", "tikv1"), inject_guarded(second, "pause", "tikv2"))
    await second.actor.revert_all("test", disarm=False)
    assert [result.code for result in results if isinstance(result, Refusal)] == ["QUORUM"]


@pytest.mark.parametrize(
    ("status", "is_error"),
    [
        (403, True),
        (PROXY_FORBIDS, True),
        (PROXY_UNREACHABLE, True),
        (400, True),
        (200, True),
        (404, False),
        (501, False),
    ],
)
async def test_only_a_missing_api_is_a_warning(injector: Injector, status: int, is_error: bool) -> None:
    with mock.patch("console.faults.other_users.markers._request_etcd", side_effect=PlatformError("refused", status)):
        check = await injector.actor.check_lab()
    assert (bool(check.errors), bool(check.notes)) == (is_error, not is_error)


@pytest.mark.parametrize("status", [503, PROXY_FORBIDS, 404])
async def test_voter_is_not_taken_away_without_a_marker(injector: Injector, status: int) -> None:
    with mock.patch(
        "console.faults.other_users.markers._request_etcd", side_effect=PlatformError("unavailable", status)
    ):
        assert (await inject_guarded(injector, "pause", "tikv1")).code == "CANNOT_CHECK"
    assert not injector.actor.live


async def test_limit_is_refused_if_markers_can_be_read_but_not_written(injector: Injector) -> None:
    with mock.patch("console.faults.other_users.foreign_faults.write_marker", side_effect=PlatformError("no quorum")):
        assert (await inject_guarded(injector, "cpu", "tikv1")).code == "CANNOT_CHECK"
    assert not injector.actor.live


async def test_overdue_marker_is_deleted_only_if_nothing_is_left(
    injector: Injector, second: Injector, lab: DockerLab
) -> None:
    injection = await injector.inject_or_fail("isolate-peers", "tikv2")
    (marker,), _ = await read_markers(lab)
    overdue = replace(marker, began=1, starts_by=1, expires=1, is_answered=True)
    await write_marker(lab, overdue)
    assert (await inject_guarded(second, "kill", "tikv1")).code == "QUORUM"
    assert (await second.actor.check_lab()).faults

    await injector.actor.revert_injections([injection.id])
    await write_marker(lab, overdue)  # as if the timer had removed the fault
    assert (await check_lab(second.actor.lab, second.actor.journal, is_read_only=True)).faults
    assert not (await second.actor.check_lab()).faults
    assert await read_markers(lab) == ([], 0)


@pytest.mark.parametrize(("is_secret", "shown"), [(False, ("pause", "tikv1")), (True, ("hidden", "hidden"))])
async def test_commands_list_another_users_fault(injector: Injector, shell: Shell, is_secret: bool, shown) -> None:
    (injection,) = await inject_guarded(injector, "pause", "tikv1", is_secret=is_secret)

    (row,) = (await shell.run("injections", "--json", *shell.cluster_options)).data
    (status_row,) = (await shell.run("status", "--json", *shell.cluster_options)).data["injections"]
    refusal = await shell.run("inject", "kill", "tikv2", *shell.cluster_options)
    revert = await shell.run("revert", *shell.cluster_options)

    assert (row["kind"], row["target"], row["state"]) == (*shown, "foreign")
    assert (row["owner"], row["expires"]) == (describe_account(), int(injection.expires_wall))
    assert status_row.items() <= row.items()
    assert (refusal.code, revert.code) == (ExitCode.REFUSED, ExitCode.ROLLBACK)
    assert ("pause on tikv1" in refusal.err + revert.out) != is_secret
