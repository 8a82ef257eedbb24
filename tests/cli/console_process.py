"""Runs the console as a child process."""

import os
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# `revert` also checks the default engine, where a parallel test may have a fault.
NO_ENGINE = "unix:///nonexistent/docker.sock"


def run_console(*arguments: str, **more: str) -> subprocess.CompletedProcess[str]:
    env = {**os.environ, "PYTHONPATH": str(ROOT), **more}
    return subprocess.run(
        [sys.executable, "-m", "console", *arguments],
        capture_output=True, text=True, env=env, timeout=240, check=False, stdin=subprocess.DEVNULL,
    )  # fmt: skip
