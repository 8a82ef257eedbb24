"""The supervisor of `--load`, with real processes on the simulated cluster. sysbench runs against MariaDB."""

import contextlib
import os
import shlex
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest

from console.cli.running import run_session
from console.model.exit_codes import ExitCode
from console.model.load_tool import ToolPhase
from console.model.view import Mode
from console.monitor.observe.record import read_record
from console.session.clients import load_tool_controller
from console.session.live import Session
from console.session.options import Options
from console.tikv.ycsb_output import parse_interval
from tests.support.mariadb import run_mariadb

pytestmark = pytest.mark.thorough
# A throughput report in sysbench's format. A tool counts as started once it prints one.
PRINT_REPORT = "echo '[ 1s ] thds: 1 tps: 7.00 qps: 7.00 err/s: 0.00 reconn/s: 0.00'"
TIMEOUT_S = 120.0


def build_script(script: str) -> str:
    return shlex.join(["sh", "-c", script])


@contextlib.asynccontextmanager
async def open_session(home: Path, command: str) -> AsyncIterator[Session]:
    async with run_session(Options(sim=True, seed=1, home=home, load_command=command), "test ended") as session:
        yield session


async def wait_until(session: Session, condition: Callable[[], object]) -> None:
    assert await session.wait_until(lambda: bool(condition()), TIMEOUT_S), session.cluster.load_tool


def list_events(session: Session) -> list[str]:
    return [event.text for event in session.timeline.events if event.source == "load"]


def is_alive(pid: int) -> bool:
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    return False


@pytest.mark.longest
@pytest.mark.skipif(not shutil.which("sysbench"), reason="sysbench is not installed")
async def test_sysbench_is_measured_and_restarted_after_losing_its_connection(tmp_path: Path) -> None:
    with run_mariadb() as server:
        server.run("CREATE DATABASE sbtest", "GRANT ALL ON sbtest.* TO bench@'127.0.0.1' IDENTIFIED BY 'hunter2'")
        login = f"--mysql-host=127.0.0.1 --mysql-port={server.port} --mysql-user=bench --mysql-password=hunter2"
        command = f"sysbench oltp_point_select {login} --table-size=10 --rate=50 --time=0 --report-interval=1"
        subprocess.run([*command.split(), "prepare"], check=True, capture_output=True)  # noqa: ASYNC221
        async with open_session(tmp_path, f"{command} run") as session:
            assert await session.operations.set_load(on=True) == "load on: sysbench"

            await wait_until(session, lambda: len(session.cluster.workload.intervals) >= 3)

            # Drop sysbench's connection.
            server.run("KILL USER bench")
            await wait_until(session, lambda: "sysbench restarted" in list_events(session))
            (downtime,) = session.cluster.load_tool.downtimes
            # MySQL error 2013 is "lost connection", and 2006 is "server has gone away".
            assert "error 2013" in downtime.failure.cause or "error 2006" in downtime.failure.cause
            assert [code for code, _ in downtime.error_codes] in (["2013"], ["2006"])
            assert await session.operations.toggle_load() == "load off: sysbench"
            rates = [interval.ops for interval in session.cluster.workload.intervals]
            recording = session.resources.recording.path

    # The recording has the same rates, and no file has the password.
    lines = [obs.data for obs in read_record(recording).iterate_source("load tool") if obs.kind == "line"]
    assert rates == [row.ops for row in map(parse_interval, lines) if row is not None]
    assert not any(b"hunter2" in path.read_bytes() for path in tmp_path.rglob("*") if path.is_file())  # noqa: ASYNC240


@pytest.mark.parametrize(
    ("command", "message"),
    [
        ("no-such-tool run", "failed with exit code 127; last output: no-such-tool: No such file or directory"),
        (build_script("echo 'FATAL: error 1045: denied'; echo done; exit 1"), "last output: FATAL: error 1045: denied"),
        (build_script("echo 12 ops"), "no recognized throughput report before it exited: use one of: sysbench with"),
        (build_script("echo 12 ops; sleep 600"), "no recognized throughput report within 2s"),
        ("go-tpc -P {sql_port}", "go-tpc was not started: its command needs the SQL endpoint; pass --sql"),
    ],
    ids=["not installed", "fatal error", "exits without a report", "runs without a report", "unfilled placeholder"],
)
async def test_startup_errors_are_reported_and_not_retried(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, command: str, message: str
) -> None:
    if "within 2s" in message:  # Shorten the timeout only where it must expire.
        monkeypatch.setattr(load_tool_controller, "FIRST_REPORT_TIMEOUT_S", 2.0)
    async with open_session(tmp_path, command) as session:
        assert message in await session.operations.set_load(on=True)
        assert session.cluster.load_tool.phase == ToolPhase.FAILED
        assert session.view().load_on is False


async def test_tool_that_continues_without_a_worker_is_restarted(tmp_path: Path) -> None:
    """go-tpc prints this error when a worker exits, and then keeps running with less load."""
    script = f"{PRINT_REPORT}; echo 'execute run failed, err invalid connection'; {PRINT_REPORT}; sleep 600"
    async with open_session(tmp_path, build_script(script)) as session:
        await session.load_tool.start()
        await wait_until(session, lambda: session.cluster.load_tool.is_down)

        failure = session.cluster.load_tool.failure
        assert (
            failure.describe()
            == "sh lost a worker to an error; last output: execute run failed, err invalid connection"
        )
        await wait_until(session, lambda: "sh restarted" in list_events(session))


@pytest.mark.parametrize(("repeats", "event"), [(False, "sh finished; `y` starts it again"), (True, "sh restarted")])
async def test_normal_end_is_final_unless_a_run_needs_load(tmp_path: Path, repeats: bool, event: str) -> None:
    """With `repeats`, a tool that finishes is restarted, and the gap is recorded as downtime."""
    async with open_session(tmp_path, build_script(PRINT_REPORT)) as session:
        session.load_tool.repeats = repeats
        await session.load_tool.start()
        await wait_until(session, lambda: event in list_events(session))
        assert bool(session.cluster.load_tool.downtimes) is repeats


async def test_placeholders_are_filled_and_the_session_ends_all_descendants(tmp_path: Path) -> None:
    """The script starts a child in another process group, and writes the child's PID and its own inputs to a file."""
    script = f"setsid sleep 600 & echo $! {{pd}} {{sql}} $SQL_HOST {{sql_port}} > {tmp_path}/out; {PRINT_REPORT}; wait"
    async with open_session(tmp_path, build_script(script)) as session:
        session.resources.settings.sql.address = "[::1]:4001"
        await session.load_tool.start()

        pid, pd, sql, sql_host, sql_port = (tmp_path / "out").read_text().split()
        assert is_alive(int(pid))
        assert pd.count("127.0.0.1:") == 3  # one address per PD member
        assert sql == "[::1]:4001"
        assert sql_host == "::1"
        assert sql_port == "4001"
    assert not is_alive(int(pid))


async def test_tool_is_not_given_the_endpoint_of_another_database(tmp_path: Path) -> None:
    with run_mariadb() as server:
        async with open_session(tmp_path, build_script(f"echo {{sql}} > {tmp_path}/out; {PRINT_REPORT}")) as session:
            # Pose as a live cluster whose configured SQL endpoint is MariaDB.
            session.resources.mode = Mode.LIVE
            session.resources.settings.sql.address = server.address
            session.actor.lab.connect_simulated_sql = None
            with pytest.raises(load_tool_controller.LoadToolError, match="is not a TiDB server"):
                await session.load_tool.start()
    assert not (tmp_path / "out").exists()


def run_experiment(home: Path, command: str) -> subprocess.Popen[str]:
    args = [sys.executable, "-m", "console", "experiment", "run", "domain-n-1", "--sim", "--load", command]
    environment = {**os.environ, "CHAOS_CONSOLE_HOME": str(home)}
    return subprocess.Popen(args, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def test_tool_ends_when_the_console_is_killed(tmp_path: Path) -> None:
    with run_experiment(tmp_path, build_script(f"echo $$ > {tmp_path}/pid; {PRINT_REPORT}; exec sleep 600")) as console:
        assert any(" load " in line for line in console.stdout)  # blocks until the load has started
        pid = int((tmp_path / "pid").read_text())
        assert is_alive(pid)
        console.send_signal(signal.SIGKILL)
    deadline = time.monotonic() + TIMEOUT_S
    while is_alive(pid) and time.monotonic() < deadline:
        time.sleep(0.1)

    assert not is_alive(pid)


@pytest.mark.longest
def test_experiment_is_refused_if_its_tool_does_not_start(tmp_path: Path) -> None:
    """`-p hunter2` looks like a password option, and the script echoes its value as `$1`."""
    with run_experiment(tmp_path, "sh -c 'echo denied: $1; exit 1' -p hunter2") as console:
        output = console.communicate(timeout=TIMEOUT_S)[0]
    assert console.returncode == ExitCode.REFUSED
    assert "NO_LOAD: sh failed with exit code 1; last output: denied: [redacted]" in " ".join(output.split())
    assert not any(b"hunter2" in path.read_bytes() for path in tmp_path.rglob("*") if path.is_file())
