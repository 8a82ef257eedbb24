"""Copies text to the terminal's clipboard and to a file, and says where it can have arrived.

A terminal does not acknowledge the OSC 52 sequence that sets its clipboard. A copy is therefore reported only if
nothing on the way is known to discard that sequence.
"""

import os
import subprocess
from collections.abc import Mapping
from pathlib import Path

from console.util.data_folder import make_private_folder, refuse_link
from console.util.secrets import redact_secrets

from .terminal.app import is_gnu_screen

TMUX_TIMEOUT_S = 2.0
CLIPBOARD = "the clipboard"
# By default, tmux discards a program's OSC 52, but sends its own for `load-buffer -w`, which needs tmux 3.2.
_TMUX_COMMAND = ("tmux", "load-buffer", "-w", "-", ";", "display-message", "-p", "#{client_termfeatures}")
_TMUX_PROBLEM = "tmux does not pass on a copy without `set -g set-clipboard on`"


def deliver_copy(text: str, file: Path | None, environ: Mapping[str, str] = os.environ) -> tuple[str, str]:
    """Finish a copy whose OSC 52 sequence has been sent, and return a (message, tone) pair. This blocks."""
    place, problem = _copy_in_tmux(text) if environ.get("TMUX") else _judge_terminal(environ)
    places = [place] if place else []
    problems = [problem] if problem else []
    if file is not None:
        try:
            make_private_folder(file.parent)
            descriptor = os.open(refuse_link(file), os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
            with open(descriptor, "w", encoding="utf-8") as sink:
                sink.write(redact_secrets(text) + "\n")
            places.append(str(file))
        except OSError as error:
            problems.append(f"failed to write the file: {error.strerror or error}")
    outcome = f"copied to {' and '.join(places)}" if places else "not copied"
    return "; ".join([outcome, *problems]), "warn" if problems else "good"


def _copy_in_tmux(text: str) -> tuple[str, str]:
    """Return where the text went, and what kept it from the clipboard. Either can be empty."""
    try:
        result = subprocess.run(
            _TMUX_COMMAND, input=text.encode(), capture_output=True, timeout=TMUX_TIMEOUT_S, check=True
        )
    except OSError, subprocess.SubprocessError:
        return "", _TMUX_PROBLEM
    return (CLIPBOARD if b"clipboard" in result.stdout else "tmux's paste buffer"), ""


def _judge_terminal(environ: Mapping[str, str]) -> tuple[str, str]:
    term = environ.get("TERM", "")
    if term.startswith("tmux"):  # It runs on the other side of an SSH connection.
        return "", _TMUX_PROBLEM
    if is_gnu_screen(environ) or term == "linux" or environ.get("VTE_VERSION"):
        return "", "this terminal has no clipboard access"
    if environ.get("TERM_PROGRAM") == "Apple_Terminal":
        return "", "Terminal.app has no clipboard access"
    return CLIPBOARD, ""
