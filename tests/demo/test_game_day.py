"""Test scripts with several rounds and commands: their order, consent, result, app names and screencast."""

import asyncio
import json
import signal
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from click.testing import CliRunner

from console.cli.common import CommandError
from console.demo import ChaosDemo
from console.demo.chaos_demo import play_and_store
from console.demo.commands import demo
from console.demo.script import ScriptError, load_scripts, read_script
from console.demo.script_commands import describe_commands
from console.demo.sequence import check_sequence
from console.demo.stage import PlayOptions
from console.demo.tape.screencast import iterate_demo
from console.demo.tape.virtual_session import play_demo
from console.model.exit_codes import ExitCode
from console.model.observation import LAB, Observation
from console.model.session.session_api import RefusedError
from console.model.view import Mode, View
from console.session.clients.check_controller import CheckController
from console.session.replay.playback import ReplaySession
from console.session.replay.recorded_demo import read_demo, read_whole_demo
from console.session.sql_aliases import SqlAliases
from console.settings import get_config_path
from console.ui.closing_card import ClosingCard
from console.util.host_identity import is_process_running
from console.util.virtual_time import run_in_virtual_time
from tests.faults.environment import DEADLINE_S, SimEnv
from tests.faults.journal_file import map_states
from tests.faults.shell import open_shell
from tests.support.sql_apps import DENIED, SERVED, open_with_apps

KILL = 'does = "inject"\nkind = "kill"\ntarget = "tikv1"'
PASSWORD = "qz7-hunter"
COMMAND = f'does = "command"\nrun = "touch ran; true -p{PASSWORD}"\nundo = "rm ran"'
# The consistency check would take most of the test's time.
WITHOUT_CHECK = """
import runpy
from unittest.mock import AsyncMock
from console.demo.check_chapters import ConsistencyChapters
ConsistencyChapters.start_in_background = AsyncMock()
runpy.run_module("console", run_name="__main__")
"""


def write_script(folder: Path, *chapters: str, head: str = 'title = "Day"') -> Path:
    """Write a script. A chapter of one word is its action."""
    tables = (chapter if "=" in chapter else f'does = "{chapter}"' for chapter in chapters)
    path = folder / "day.toml"
    path.write_text("\n[[chapter]]\n".join([head, *tables]))
    path.chmod(0o644)
    return path


@pytest.mark.parametrize(
    ("chapters", "message"),
    [
        (("health", "detect", KILL), "chapter 2: detect needs a fault"),
        (("revert",), "chapter 1: revert needs a fault"),
        ((KILL, COMMAND), "chapter 2: the fault of chapter 1 is still active"),
        ((KILL, "health"), "chapter 2: health needs a healthy cluster"),
        ((KILL, "revert", "guess"), "chapter 3: guess needs an active fault"),
    ],
)
def test_impossible_order_is_refused(tmp_path: Path, chapters: tuple[str, ...], message: str) -> None:
    with pytest.raises(ScriptError, match=message):
        check_sequence(read_script(write_script(tmp_path, *chapters)))


def test_possible_orders_are_accepted(tmp_path: Path) -> None:
    for script in load_scripts().values():
        check_sequence(script)
    chapters = ('caption = "Hello"', KILL, COMMAND, "revert", "outage", "report", "health", KILL, "report")
    check_sequence(read_script(write_script(tmp_path, *chapters)), limit=2)


def test_confirmation_hides_the_password_that_the_command_keeps(tmp_path: Path) -> None:
    script = read_script(write_script(tmp_path, COMMAND))
    assert PASSWORD in script.chapter[0].run
    assert "run   touch ran; true -p[redacted]\n  undo  rm ran" in describe_commands(script)
    assert "may run another command" not in describe_commands(script)

    script = read_script(write_script(tmp_path, COMMAND.replace(PASSWORD, '\\"$(id)\\"')))
    assert "may run another command" in describe_commands(script)


def test_commands_need_consent(tmp_path: Path) -> None:
    path = write_script(tmp_path, COMMAND)

    def refuse(*options: str) -> CommandError:
        with pytest.raises(CommandError) as raised:
            demo.main([str(path), "--live", "--auto", *options], standalone_mode=False)
        return raised.value

    assert "pass --yes" in refuse().message
    with pytest.raises(ScriptError, match="run_commands=True"):
        ChaosDemo(str(path))
    path.chmod(0o666)
    assert "another user can change" in refuse("--yes").message
    get_config_path().parent.mkdir(parents=True, exist_ok=True)
    get_config_path().write_text("[safety]\nread_only = true\n")
    assert refuse("--yes").code == ExitCode.REFUSED
    assert not (tmp_path / "ran").exists()


@pytest.mark.thorough
def test_pass_says_that_the_data_was_not_checked(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(CheckController, "start", AsyncMock(side_effect=RefusedError("it has not consented")))
    finished = play_demo(read_script(write_script(tmp_path, KILL, "report")), seed=1)
    verdict = ClosingCard(finished.session.view()).build_result().summary.verdict
    assert verdict == "PASS: the fault was detected, and the cluster recovered; the data was not checked"


@pytest.mark.thorough
def test_simulator_runs_no_command(tmp_path: Path) -> None:
    path = write_script(tmp_path, COMMAND.replace("rm ran", "touch ran"), "detect", "report")
    output = CliRunner().invoke(demo, [str(path), "--sim", "--auto", "--yes"]).output
    assert "INCONCLUSIVE   1 command not run on the simulator" in output
    assert "not run on the simulator" in output.partition("FAULT")[2]
    assert "Report: " in output
    assert not (tmp_path / "ran").exists()


@pytest.mark.thorough
async def test_watchdog_runs_the_undo_after_the_console_is_killed(tmp_path: Path) -> None:
    run = f"true -p{PASSWORD}; sleep 300 & echo $! > pid.new; mv pid.new pid; wait"
    path = write_script(tmp_path, f'does = "command"\nread_s = 0\nrun = "{run}"\nundo = "echo x >> undone"', "outage")
    lab_env = SimEnv(speed=1.0, target=100)
    try:
        async with open_shell(lab_env, tmp_path / "state") as shell, asyncio.timeout(3 * DEADLINE_S):
            console = await shell.start(
                "-c", WITHOUT_CHECK, "demo", str(path), "--auto", "--yes", *shell.cluster_options
            )
            try:
                while b"command on cluster for" not in (line := await console.stdout.readline()):
                    assert line, await console.stderr.read()
            finally:
                console.send_signal(signal.SIGKILL)
                await console.wait()
            while set(map_states(shell.database).values()) != {"reverted"}:  # noqa: ASYNC110 - another process
                await asyncio.sleep(0.2)
    finally:
        lab_env.close()
    assert_undone_without_leak(tmp_path)


def assert_undone_without_leak(folder: Path) -> None:
    assert (folder / "undone").read_text() == "x\n"
    assert not is_process_running(int((folder / "pid").read_text()))
    files = (path for path in (folder / "state").rglob("*") if path.is_file())
    assert [path for path in files if PASSWORD.encode() in path.read_bytes()] == []


def test_only_listed_apps_keep_their_names(tmp_path: Path) -> None:
    def list_shown(head: str) -> tuple[str, ...]:
        return read_script(write_script(tmp_path, "health", head=head)).shown_apps

    assert list_shown('title = "Orders and mail-2"') == ("Orders", "and", "mail-2")
    assert list_shown('title = "Orders"\napps = []') == ()
    assert load_scripts()["store-kill"].shown_apps == ()

    aliases = SqlAliases(["Orders", "app1"])
    data = {"apps": {"billing": {}, "orders": {}, "app1": {}}}
    assert list(aliases.mask_observation(Observation(0, "sql monitor", "apps", data)).data["apps"]) == [
        *("app2", "orders", "app1")
    ]
    probe = Observation(0, "sql monitor", "probe", {"endpoint": "db.internal:4000", "result": "refused"})
    assert "db.internal" not in repr(aliases.mask_observation(probe))
    assert aliases.legend == {"app2": "billing"}
    assert aliases.mask_text("Table 'Billing.x' and orders") == "Table 'app2.x' and orders"


@pytest.fixture(scope="module")
def presented(tmp_path_factory: pytest.TempPathFactory) -> SimpleNamespace:
    """A recorded demo whose command breaks two of three apps, with the clips of its screencast."""
    home = tmp_path_factory.mktemp("day")
    command = f'{COMMAND}\ntitle = "Round 1: no writes"\nsimulate = "read-only"\nnotes = "PRIVATE"'
    chapters = ('caption = "Welcome."\nread_s = 45', command, "diagnose", "outage", "report")
    script = read_script(write_script(home, *chapters, head='title = "Day"\napps = ["Mailer"]'))
    apps = dict.fromkeys(("mailer", "billing", "payroll"), SERVED)
    found = SimpleNamespace(home=home, script=script)

    async def break_apps(session) -> None:
        for is_active, counts in ((True, DENIED), (False, SERVED)):
            await session.wait_until(lambda wanted=is_active: bool(session.view().active) is wanted, 1000)
            apps.update(mailer=counts, billing=counts)

    async def present() -> None:
        async with open_with_apps(home, apps) as session:
            session.start_task("outage", break_apps(session))
            await play_and_store(session, home, script, PlayOptions(lambda *_: None, auto=True), pytest.fail)
            found.view = session.view()
            found.legend = session.app_legend
        record = read_whole_demo(session.recording.path)
        replay = ReplaySession(record)
        await replay.evaluate()
        span = replay.recorded_demo.find_span(record.duration)
        found.clips = list(iterate_demo(replay, replay.recorded_demo, span, 1.0))
        found.recording = session.recording.path.read_text()

    run_in_virtual_time(present())
    return found


def read_rows(view: View) -> list[tuple[str, str, str]]:
    return [(row.name, row.figure, row.clients) for row in ClosingCard(view).build_result().rows]


@pytest.mark.thorough
def test_outage_of_a_command_is_attributed_to_its_round(presented: SimpleNamespace) -> None:
    ((name, _, clients),) = read_rows(presented.view)
    alias_by_name = {name: alias for alias, name in presented.legend.items()}
    assert name == "Round 1: no writes"
    assert "mailer stalled" in clients
    assert f"{alias_by_name['billing']} stalled" in clients
    assert f"{alias_by_name['payroll']} unaffected" in clients
    assert ClosingCard(presented.view).build_result().summary.label == "PASS"
    assert "billing" in json.loads((presented.home / "demo-notes.json").read_text())["apps"]


@pytest.mark.thorough
def test_screencast_repeats_the_demo_in_less_time(presented: SimpleNamespace) -> None:
    views = [view for view, _ in presented.clips]
    titles = dict.fromkeys(view.chapter.title for view in views)
    assert list(titles) == [chapter.shown_title for chapter in presented.script.chapter]
    assert read_rows(views[-1]) == read_rows(presented.view)
    assert ClosingCard(views[-1]).build_result().summary.label == "PASS"
    assert {view.mode for view in views} == {Mode.SIMULATED}

    # The clock advances by the time that each frame is shown, multiplied by the speed that it states.
    for (view, seconds), later in zip(presented.clips[:-1], views[1:], strict=True):
        assert later.now - view.now == pytest.approx(seconds * view.chapter.speed)
    assert sum(seconds for _, seconds in presented.clips) < (views[-1].now - views[0].now) * 0.75

    shown = repr(views[:: len(views) // 10])
    assert "mailer" in shown
    assert not [word for word in ("billing", "payroll") if word in shown]
    assert not [word for word in (PASSWORD, "PRIVATE") if word in presented.recording]


def test_recorded_demo_is_only_text() -> None:
    diagnosis = {"fault": "kill", "component": "x", "confidence": 1, "narrative": "", "hypotheses": [], "action": ""}
    answer = {"incident": "i1", "author": "m", "status": "done", "started": 1, "text": "It was"}
    lines = [
        ("demo", {"title": "Day"}),
        ("chapter", {"number": "one"}),
        ("chapter", {"number": 1, "total": 1, "title": "A\x1b[2J\nB", "caption": ""}),
        ("answer", {**answer, "diagnosis": {**diagnosis, "commands": ["rm -r ~"]}}),
    ]
    recorded = read_demo(Observation(t, LAB, kind, data) for t, (kind, data) in enumerate(lines))
    assert recorded.find_state(1.5).chapter is None
    state = recorded.find_state(3)
    assert (state.chapter.title, state.answer.text, state.answer.diagnosis.commands) == ("A B", "It was", ())
    assert read_demo([Observation(0, LAB, "inject", "docker kill x")]) is None
