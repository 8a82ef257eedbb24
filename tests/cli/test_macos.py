"""Test CLI commands on macOS, emulated on Linux."""

import json
import time
from pathlib import Path

import pytest

from console.sim.server import SimServer
from tests.ui.terminal.pty_app import Terminal

from .console_process import run_console

pytestmark = pytest.mark.thorough
MACOS_SHIMS = str(Path(__file__).with_name("macos"))


class ConsoleTerminal(Terminal):
    program = ("-m", "console")


@pytest.fixture
def run_on_macos(tmp_path):
    """Return a CLI runner whose `sitecustomize` hides /proc and Linux system calls, and emulates BSD sockets."""

    def run(*words, **environment):
        return run_console(*words, PYTHONPATH=MACOS_SHIMS, CHAOS_CONSOLE_HOME=str(tmp_path / "state"), **environment)

    return run


def test_a_simulated_cluster_is_healthy(run_on_macos):
    result = run_on_macos("status", "--sim")
    assert "GREEN" in result.stdout, result.stderr


def test_a_cluster_is_watched_through_pd(run_on_macos):
    with SimServer() as server:
        result = run_on_macos("status", "--pd", ",".join(server.addresses.pd.values()))
    assert "GREEN" in result.stdout, result.stderr


def test_the_watchdog_reverts_a_fault(run_on_macos):
    with SimServer() as server:
        engine_option = ("--docker-host", server.addresses.docker_host)
        result = run_on_macos("inject", "kill", "tikv1", "--duration", "2", *engine_option)
        assert result.returncode == 0, result.stderr

        # `inject` has exited. A background watchdog process reverts the fault when its 2s are over.
        while not (reverts := [row for row in read_audit(run_on_macos) if "watchdog" in row.values()]):
            time.sleep(0.5)
    assert "complete" in str(reverts).lower()


def read_audit(run):
    return [json.loads(line) for line in run("audit", "export").stdout.splitlines()]


@pytest.mark.longest
def test_a_demo_is_recorded(run_on_macos, tmp_path):
    result = run_on_macos("demo", "--record", str(tmp_path / "demo.cast"), "--seed", "1")
    assert result.returncode == 0, result.stderr


@pytest.mark.longest
def test_the_whole_simulated_demo_fits_the_open_file_limit(tmp_path):
    """The demo needs a terminal here. Without one, it runs in virtual time and opens no sockets."""
    words = ("demo", "--sim", "--auto", "--seed", "1", "--tidb", "3", "--stores", "6")
    with ConsoleTerminal(*words, PYTHONPATH=MACOS_SHIMS, CHAOS_CONSOLE_HOME=str(tmp_path / "state")) as terminal:
        while not (reports := list(tmp_path.glob("state/experiments/*/report.md"))):
            assert terminal.process.poll() is None, terminal.output[-2000:]
            terminal.pause()
        terminal.pause()
    assert "HYPOTHESIS_CONFIRMED" in reports[0].read_text()
    log = (tmp_path / "state/console.log").read_text()
    assert "Too many open files" not in log
    assert "incident i1 opened: tikv0" in log  # no invented incident precedes the fault


def test_local_says_that_it_needs_linux(run_on_macos):
    result = run_on_macos("status", "--local")
    (line,) = result.stderr.splitlines()
    assert "--local requires Linux" in line
