"""Changes a child process's settings in a new interpreter, because Python code is unsafe between `fork` and `exec`."""

import sys


def build_set_up_command(setup: str, *command: str) -> list[str]:
    """Return a command line that runs the Python statements in `setup`, and then becomes `command`."""
    imports = "import fcntl, os, resource, signal, sys, termios"
    return [sys.executable, "-I", "-S", "-c", f"{imports}\n{setup}\nos.execv(sys.argv[1], sys.argv[1:])", *command]
