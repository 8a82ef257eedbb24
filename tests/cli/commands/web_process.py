"""Runs the console with its web server."""

import contextlib
import subprocess
import sys
from collections.abc import Iterator


@contextlib.contextmanager
def run_console(env: dict[str, str], *arguments: str) -> Iterator[subprocess.Popen[str]]:
    """Run a command beside the block. One that ignores SIGTERM at the end is killed, and fails the test."""
    command = [sys.executable, "-m", "console", *arguments]
    with subprocess.Popen(command, env=env, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.terminate()
            try:
                process.wait(90)
            finally:
                process.kill()
