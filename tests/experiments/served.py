"""Runs a simulated cluster (`chaos-console sim`) and consoles as subprocesses, so that tests can kill them."""

import contextlib
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml

from console.experiments import library
from tests.faults.journal_file import kill_watchdog

ROOT = Path(__file__).parents[2]


def build_short_experiment(name: str, **changes: Any) -> dict[str, Any]:
    """Load a library experiment with a short baseline and no canary, and apply `changes` to its extension block."""
    path = library.find_experiment(name)
    assert path is not None
    whole: dict[str, Any] = yaml.safe_load(path.read_text())
    block = whole["extensions"][0]
    block |= {"baseline_s": 2, "canary": False, "success_criteria": ["members >= 0"], **changes}
    for step in whole["method"]:
        step["provider"]["arguments"]["duration"] = block["duration"]
    return whole


@dataclass
class ConsoleRunner:
    """Starts and tracks console processes that share a cluster and a state directory."""

    docker_host: str
    home: Path
    module: str = "console"
    started: list[subprocess.Popen[str]] = field(default_factory=list)

    @property
    def env(self) -> dict[str, str]:
        """The environment variables for the console processes."""
        here = {"CHAOS_CONSOLE_HOME": str(self.home), "PYTHONPATH": str(ROOT)}
        return {**os.environ, **here, **({"DOCKER_HOST": self.docker_host} if self.docker_host else {})}

    def start(self, *words: str) -> subprocess.Popen[str]:
        """Start `chaos-console ...` in the background, with unbuffered output on a pipe."""
        process = subprocess.Popen(
            [sys.executable, "-u", "-m", self.module, *words], cwd=ROOT, env=self.env, text=True,
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
        )  # fmt: skip
        self.started.append(process)
        return process

    def run(self, *words: str) -> tuple[int, str]:
        """Run `chaos-console ...` to completion and return its exit code and output."""
        process = self.start(*words)
        said, _ = process.communicate(timeout=90)
        assert "Traceback" not in said, said
        return process.returncode, said

    def kill_at(self, process: subprocess.Popen[str], word: str, before: Callable[[], object] = lambda: None) -> str:
        """Wait for an output line containing `word`, call `before`, and send SIGKILL. Return the output so far."""
        assert process.stdout is not None
        said = ""
        for line in process.stdout:
            said += line
            if word in line:
                before()
                os.kill(process.pid, signal.SIGKILL)
                process.wait()
                return said
        raise AssertionError(f"it ended before {word!r}: {said}")


def wait_until(look: Callable[[], bool], what: str, seconds: float = 20) -> None:
    """Poll `look` until it returns true. Raises AssertionError on timeout."""
    end = time.monotonic() + seconds
    while not look():
        assert time.monotonic() < end, f"no {what} within {seconds:g} s"
        time.sleep(0.1)


@contextlib.contextmanager
def open_runner(home: Path, docker_host: str = "", module: str = "console") -> Iterator[ConsoleRunner]:
    """Yield a runner that uses `home` as its state directory. Its consoles and watchdog are killed on exit."""
    served = ConsoleRunner(docker_host, home, module)
    try:
        yield served
    finally:
        for process in served.started:
            if process.poll() is None:
                process.kill()
                process.wait()
            if process.stdout is not None:
                process.stdout.close()
        kill_watchdog(home / "console.db")


@contextlib.contextmanager
def serve_cluster(home: Path, speed: int = 10) -> Iterator[ConsoleRunner]:
    """Start a simulated cluster and yield a runner connected to it."""
    command = [sys.executable, "-m", "console", "sim", "--seed", "3", "--speed", str(speed)]
    sim = subprocess.Popen(command, cwd=ROOT, text=True, stdout=subprocess.PIPE, stdin=subprocess.DEVNULL)
    assert sim.stdout is not None
    try:
        with open_runner(home, sim.stdout.readline().strip().partition("=")[2]) as served:
            yield served
    finally:
        sim.terminate()
        sim.wait(10)
        sim.stdout.close()
