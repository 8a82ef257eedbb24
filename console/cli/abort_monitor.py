"""Runs `inject` in a background process, which stays to check the configured abort conditions.

That process also injects the fault, because some conditions need a baseline from before it. It writes to the command's
own output until then.
"""

import os
import select
import subprocess
import sys

from console.cli.common import CommandError
from console.cli.output.standard_streams import get_exit_decision
from console.model.exit_codes import ExitCode
from console.util.own_process import build_own_command, build_own_environment

READY_VARIABLE = "CHAOS_CONSOLE_READY_FD"
INJECT_TIMEOUT_S = 900.0  # Each step of an injection has its own, shorter timeout.
STOP_TIMEOUT_S = 180.0


def is_monitor() -> bool:
    return READY_VARIABLE in os.environ


def run_in_monitor() -> int:
    """Repeat this command in a monitor. Return OK once it has injected, or else its exit code. Raises CommandError."""
    read_fd, write_fd = os.pipe()
    with open(read_fd, "rb", buffering=0) as ready:
        try:
            monitor = subprocess.Popen(
                build_own_command("console", *get_exit_decision().arguments),
                env={**build_own_environment(), READY_VARIABLE: str(write_fd)},
                stdin=subprocess.DEVNULL,
                pass_fds=[write_fd],
                start_new_session=True,
            )
        except OSError as error:
            raise CommandError(f"failed to start the abort monitor: {error}", ExitCode.NOT_RUN) from error
        finally:
            os.close(write_fd)
        try:
            if not select.select([ready], [], [], INJECT_TIMEOUT_S)[0]:
                raise CommandError("the abort monitor did not respond; run `chaos-console revert`", ExitCode.ROLLBACK)
            return ExitCode.OK if ready.read(1) else monitor.wait(STOP_TIMEOUT_S)
        except BaseException:
            monitor.terminate()  # It reverts what it has injected.
            monitor.wait(STOP_TIMEOUT_S)
            raise


def release_command() -> None:
    """Let the command that started this monitor exit. Whoever reads its output must not wait for the monitor.

    Raises OSError if that command is gone.
    """
    with open(os.devnull, "wb") as nowhere:
        for stream, descriptor in ((sys.stdout, 1), (sys.stderr, 2)):
            stream.flush()
            os.dup2(nowhere.fileno(), descriptor)
    with open(int(os.environ.pop(READY_VARIABLE)), "wb", buffering=0) as ready:
        ready.write(b"1")
