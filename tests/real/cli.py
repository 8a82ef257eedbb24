"""Runs the unmodified CLI with a private data directory."""

import contextlib
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

TIMEOUT_S = 600.0


@dataclass
class Cli:
    folder: Path  # contains console.toml
    cluster_options: tuple[str, ...] = ()
    sql_port: int = 0
    uses_sudo: bool = False

    def run_unchecked(self, *words: str) -> subprocess.CompletedProcess[str]:
        with self._start(*words, *self.cluster_options) as process:
            output, errors = process.communicate(timeout=TIMEOUT_S)
        return subprocess.CompletedProcess(words, process.returncode, output, errors)

    def run(self, *words: str, exit_code: int = 0) -> str:
        """Run a command on the cluster, check its exit code, and return its output."""
        result = self.run_unchecked(*words)
        assert result.returncode == exit_code, result.stderr + result.stdout
        return result.stdout

    def run_json(self, *words: str, exit_code: int = 0):
        return json.loads(self.run(*words, "--json", exit_code=exit_code))

    @contextlib.contextmanager
    def watch(self) -> Iterator[list[dict]]:
        """Run `watch` during the block. Afterward, the list holds the incidents in its recording."""
        incidents = []
        with self._start("watch", *self.cluster_options) as process:
            yield incidents
            assert process.poll() is None, process.stderr.read()
        recording = max(self.folder.glob("home/records/*.jsonl*"), key=os.path.getmtime)
        incidents += Cli(self.folder).run_json("replay", str(recording))["incidents"]

    @contextlib.contextmanager
    def _start(self, *words: str) -> Iterator[subprocess.Popen]:
        settings = {"CHAOS_CONSOLE_HOME": f"{self.folder}/home", "CHAOS_CONSOLE_CONFIG": f"{self.folder}/console.toml"}
        environment = {name: value for name, value in os.environ.items() if not name.startswith("CHAOS_CONSOLE_")}
        streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        command = [sys.executable, "-m", "console", *words]
        if self.uses_sudo:
            variables = (f"{name}={value}" for name, value in settings.items())
            command = ["sudo", "-n", "env", "PYTHONDONTWRITEBYTECODE=1", *variables, *command]
        with subprocess.Popen(command, env=environment | settings, text=True, **streams) as process:
            try:
                yield process
            finally:
                if process.poll() is None:
                    process.terminate()  # unlike a kill, this lets it revert its fault
                    process.communicate(timeout=TIMEOUT_S)
