"""Checks a user's shell command without running it, and hides its passwords."""

import os
import re
import shlex
import subprocess
from collections.abc import Iterable, Mapping

from console.util.redaction import REDACTED_TEXT
from console.util.safe_output import clean_line, strip_unprintable
from console.util.secret_names import is_secret_name
from console.util.secrets import MIN_SECRET_LENGTH, redact_secrets

SHELL = "/bin/sh"
CHECK_TIMEOUT_S = 20.0
MAX_QUOTED_LENGTH = 200  # of a command's output, in an error message
_ASSIGNMENT = re.compile(r"\w+=")
_PLAIN_WORD = re.compile(r"[\w./+-]+")
# MySQL's password option after any program, because wrappers and variables hide the client's name.
_SHORT_PASSWORD = re.compile(r"""(?<!\S)-p(?:'[^']*'|"[^"]*"|[^\s;|&)'"])+""")


def find_program(command: str) -> str:
    """Return a command's first word, or an empty string if only the shell can tell what it is."""
    try:
        words = shlex.split(command, comments=True)
    except ValueError:
        return ""
    program = next((word for word in words if not _ASSIGNMENT.match(word)), "").removesuffix(";")
    return program if _PLAIN_WORD.fullmatch(program) else ""


def describe_unrunnable(command: str, directory: str, environment: Mapping[str, str]) -> str:
    """Return why a command has invalid syntax or no program, or an empty string. This blocks."""

    def is_accepted(*arguments: str, text: str = "") -> bool:
        return not subprocess.run(
            [SHELL, *arguments],
            input=text.encode(),
            capture_output=True,
            cwd=directory,
            env=environment,
            timeout=CHECK_TIMEOUT_S,
            check=False,
        ).returncode

    program = "" if command.lstrip().startswith("PATH=") else find_program(command)
    try:
        if not is_accepted("-n", text=command):
            return f"invalid syntax for {SHELL}; check its quotes, or put it in a script file"
        if "/" in program:
            path = os.path.join(directory, program)
            is_executable = os.path.isfile(path) and os.access(path, os.X_OK)
            return "" if is_executable else f"{path} is not an executable file"
        if program and not is_accepted("-c", 'command -v -- "$0"', program):
            return f"{program} is not in PATH; install it, or give its full path"
    except (OSError, subprocess.TimeoutExpired) as error:
        return f"failed to start {SHELL}: {error}"
    return ""


def hide_passwords(command: str) -> str:
    return redact_secrets(_SHORT_PASSWORD.sub(f"-p{REDACTED_TEXT}", command))


def list_secrets(commands: Iterable[str], environment: Mapping[str, str]) -> list[str]:
    """Return the values that `hide_passwords` hides, and those of secret variables, longest first."""
    secrets = {value for name, value in environment.items() if is_secret_name(name) and len(value) >= MIN_SECRET_LENGTH}
    for command in commands:
        first, *later_parts = hide_passwords(command).split(REDACTED_TEXT)
        rest = command.removeprefix(first)
        for part in later_parts:
            secret, _, rest = rest.partition(part) if part else (rest, "", "")
            secrets.update((secret.strip("'\""), secret.strip("'\"").rpartition(":")[2]))
    return sorted(filter(None, secrets), key=len, reverse=True)


def quote_output(output: str, secrets: Iterable[str]) -> str:
    """Return the last line of a command's output, without secrets and escape sequences."""
    output = strip_unprintable(output)
    for secret in secrets:
        output = output.replace(secret, REDACTED_TEXT)
    lines = redact_secrets(output).strip().splitlines()
    return clean_line(lines[-1].strip(), MAX_QUOTED_LENGTH) if lines else ""
