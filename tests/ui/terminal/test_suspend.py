"""Test ctrl+z on a real pty: the shell returns, even if another program started the console, and `fg` continues."""

import sys

import pytest

from .pty_app import Terminal

CTRL_Z = b"\x1a"


class TerminalShell(Terminal):
    """An interactive shell on a pty."""

    program = ("-c", "import os; os.execvp('bash', ['bash', '--norc', '--noprofile', '-i'])")


@pytest.mark.thorough
def test_suspend_and_resume_work_under_parent_process() -> None:
    with TerminalShell(PS1="shell> ") as shell:
        # The trailing `true` keeps sh as the parent process. "tikv1" appears once the dashboard is drawn.
        shell.send(f"sh -c '{sys.executable} -m tests.ui.demo_app; true'\n".encode())
        shell.read_until("tikv1")
        shell.output = b""  # Forget the first prompt and dashboard.
        shell.send(CTRL_Z)
        shell.read_until("shell> ")
        shell.send(b"echo $((6 * 7)); fg\n")
        shell.read_until("42")  # Only a running shell prints this. The echoed input does not contain it.
        shell.read_until("tikv1")


@pytest.mark.longest
def test_suspend_without_a_shell_is_reported_and_the_console_continues() -> None:
    with Terminal() as terminal:
        terminal.read_until("tikv1")
        terminal.send(CTRL_Z)
        terminal.read_until("cannot suspend")
        terminal.send(b"q")

        assert terminal.wait() == 0
