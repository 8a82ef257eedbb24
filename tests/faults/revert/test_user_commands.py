"""Test that a user's command is journaled like a fault, and that every revert path runs its undo exactly once."""

import asyncio
import os
import shutil
from collections.abc import Callable
from pathlib import Path

import msgspec
import pytest

from console.faults.revert.revert_procedure import RevertPace
from console.faults.user_commands import command_run
from console.faults.user_commands.shell_text import describe_unrunnable, hide_passwords, list_secrets, quote_output
from console.model.fault import Injection, InjectionRequest, InjectionState, Outcome, Refusal
from console.model.injections.refusal_code import RefusalCode
from console.model.injections.user_command import COMMAND, UserCommand
from console.monitor.observe.instance_facts import ALLOW_LABEL
from console.storage.backup import export_table
from console.util.host_identity import is_process_running
from console.util.structs import replace
from tests.faults.environment import DEADLINE_S
from tests.faults.fixtures import Injector, InjectorFactory, read_monitored_cluster

PASSWORD = "qz7-hunter"
UNDO = "echo x >> undone"


async def run_command(injector: Injector, run: str, undo: str = UNDO, duration_s: float | None = None):
    work = injector.database.parent / "work"
    work.mkdir(exist_ok=True)
    command = UserCommand(run, undo, directory=str(work), environment={**os.environ, "DB_PASSWORD": PASSWORD})
    request = InjectionRequest(COMMAND, "", duration_s=duration_s, title="Round 3", command=command)
    result = await injector.actor.inject(request, read_monitored_cluster)
    return result if isinstance(result, Refusal) else result[0]


def count_undos(folder: Path) -> int:
    path = folder / "work/undone"
    return len(path.read_text().split()) if path.exists() else 0


async def poll_until(injector: Injector, condition: Callable[[], bool]) -> None:
    async with asyncio.timeout(DEADLINE_S):
        while not condition():
            await injector.run_due_steps()
            await asyncio.sleep(0.1)


@pytest.mark.thorough
async def test_kill_switch_ends_every_process_and_undoes_once(open_injector: InjectorFactory, tmp_path: Path) -> None:
    """The children ignore SIGTERM, clear their environment and leave the group. Two consoles revert together."""
    first, second = await open_injector(), await open_injector()
    children = ("sh -c 'trap \"\" TERM; sleep 300'", "env -i sleep 300 >/dev/null 2>&1", "setsid sleep 300")
    injection = await run_command(first, "".join(f"{each} & echo $! >> pids\n" for each in children))
    assert (injection.title, injection.program) == ("Round 3", "sh")
    await poll_until(first, lambda: (tmp_path / "work/pids").exists() and len(read_pids(tmp_path)) == 3)
    assert all(map(is_process_running, read_pids(tmp_path)))

    results = await asyncio.gather(*(each.actor.revert_all("kill switch", disarm=True) for each in (first, second)))

    assert {revert.outcome for each in results for revert in each} == {Outcome.COMPLETE}
    assert not any(map(is_process_running, read_pids(tmp_path)))
    assert count_undos(tmp_path) == 1


def read_pids(folder: Path) -> list[int]:
    return [int(word) for word in (folder / "work/pids").read_text().split()]


@pytest.mark.thorough
async def test_finished_command_stays_active_until_it_expires(injector: Injector, tmp_path: Path) -> None:
    injection = await run_command(injector, "true", duration_s=3)
    assert injection.state is InjectionState.VERIFIED
    await poll_until(injector, lambda: not injector.actor.live)
    assert "duration expired" in injector.actor.injections[-1].note
    assert count_undos(tmp_path) == 1


@pytest.mark.thorough
async def test_failed_command_is_undone_and_leaks_nothing(injector: Injector, tmp_path: Path) -> None:
    noise = "yes | head -c 3000000; sleep 1.5"
    await run_command(injector, f"{noise}; printf '\\033[31mdenied for %s\\n' $DB_PASSWORD; exit 3")
    exported = [page async for page in export_table(injector.actor.db, "injections")]
    assert "Round 3" in repr(exported)
    assert "denied for" not in repr([row["undo"] for page in exported for row in page])
    await poll_until(injector, lambda: not injector.actor.live)
    assert "the command exited with code 3: denied for [redacted]" in injector.actor.injections[-1].note
    assert count_undos(tmp_path) == 1
    assert list_files_with_password(tmp_path) == []


def list_files_with_password(folder: Path) -> list[Path]:
    return [path for path in folder.rglob("*") if path.is_file() and PASSWORD.encode() in path.read_bytes()]


@pytest.mark.thorough
async def test_failed_undo_is_reported_and_retried(injector: Injector, tmp_path: Path) -> None:
    injection = await run_command(injector, "true", f"cat ready && {UNDO}")
    (result,) = await injector.actor.revert_injections([injection.id])
    assert result.outcome is Outcome.FAILED
    assert "the undo exited with code 1: cat:" in result.detail
    assert (await run_command(injector, "true")).code is RefusalCode.STUCK

    (tmp_path / "work/ready").touch()
    await poll_until(injector, lambda: not injector.actor.live)
    assert count_undos(tmp_path) == 1


@pytest.mark.thorough
async def test_hung_undo_delays_no_other_revert_and_is_killed(
    open_injector: InjectorFactory, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    injector = await open_injector(RevertPace(undo_s=20, verify_s=20, stable_s=0.1, poll_s=0.05), limit=2)
    hung = await run_command(injector, "true", f"test -e pids && {UNDO} || {{ sleep 300 & echo $! > pids; wait; }}")
    pause = await injector.inject_or_fail("pause", "tikv1")
    order = []

    def note_result(result) -> None:
        order.append((result.injection, result.outcome))
        monkeypatch.setattr(command_run, "MAX_UNDO_S", 5.0)

    await injector.actor.revert_all("kill switch", disarm=True, progress=note_result)
    assert order == [(pause.id, Outcome.COMPLETE), (hung.id, Outcome.COMPLETE)]
    assert not is_process_running(read_pids(tmp_path)[0])
    assert count_undos(tmp_path) == 1


async def test_guard_applies(open_injector: InjectorFactory, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    read_only = await open_injector(read_only="safety.read_only is set")
    assert (await run_command(read_only, "touch ran")).code is RefusalCode.READ_ONLY

    injector = await open_injector()
    assert (await injector.inject(COMMAND, "cluster")).code is RefusalCode.UNKNOWN_KIND
    assert "no-such-client is not in PATH" in (await run_command(injector, "touch ran", "no-such-client -e x")).reason

    instances = await injector.actor.lab.list_instances()

    async def list_with_one_opt_out():
        return [replace(each, labels={ALLOW_LABEL: "false"}) if each.service == "pd1" else each for each in instances]

    monkeypatch.setattr(injector.actor.lab, "list_instances", list_with_one_opt_out)
    assert (await run_command(injector, "touch ran")).code is RefusalCode.NOT_ALLOWED
    assert not list((tmp_path / "work").iterdir())


@pytest.mark.thorough
async def test_copied_journal_runs_nothing(injector: Injector, tmp_path: Path) -> None:
    injection: Injection = await run_command(injector, "true")
    (tmp_path / "commands").rename(tmp_path / "elsewhere")
    (result,) = await injector.actor.revert_injections([injection.id])
    assert result.outcome is Outcome.FAILED
    assert count_undos(tmp_path) == 0

    shutil.move(tmp_path / "elsewhere", tmp_path / "commands")
    (result,) = await injector.actor.revert_injections([injection.id])
    assert (result.outcome, count_undos(tmp_path)) == (Outcome.COMPLETE, 1)


def test_external_data_cannot_become_a_command() -> None:
    with pytest.raises(msgspec.ValidationError):
        msgspec.convert({"kind": COMMAND, "selector": "", "command": {"run": "id", "undo": "id"}}, InjectionRequest)


@pytest.mark.parametrize(
    "command",
    [
        "mariadb -h db -udba -p{} -e 'DO 1'",
        "$CLIENT -p'{}' -e 'DO 1'",
        "MYSQL_PWD={} mysql",
        "mysql --password={} shop",
        "usql mysql://dba:{}@db/shop",
        "mysql -e \"ALTER USER billing IDENTIFIED BY '{}'\"",
    ],
)
def test_password_is_hidden_in_the_command_and_its_output(command: str) -> None:
    command = command.format(PASSWORD)
    assert PASSWORD not in hide_passwords(command)
    assert quote_output(f"first\nrejected {PASSWORD}\n", list_secrets([command], {})) == "rejected [redacted]"


@pytest.mark.parametrize(
    ("command", "reason"),
    [
        ("A=1 true", ""),
        ("(echo; sleep 1) | cat", ""),
        ("if true; then :; fi", ""),
        ("echo 'open", "invalid syntax"),
        ("./lock.sh", "not an executable file"),
        ("A=1 no-such-client", "not in PATH"),
    ],
)
def test_unrunnable_command_is_found_without_running_it(tmp_path: Path, command: str, reason: str) -> None:
    found = describe_unrunnable(command, str(tmp_path), os.environ)
    assert reason in found
    assert bool(found) == bool(reason)
