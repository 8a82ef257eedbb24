"""Fills placeholders in the user's commands, and detects shell syntax in commands that run without a shell."""

from __future__ import annotations

import re
import shlex
from collections.abc import Mapping, Sequence
from pathlib import PurePath

from console.tikv.address import split_address

PD_VARIABLE = "PD_ENDPOINTS"
ID_VARIABLE = "PROBE_ID"
PROBES_VARIABLE = "PROBE_LOG"
SQL_VARIABLES = {"sql": "SQL_ENDPOINT", "sql_host": "SQL_HOST", "sql_port": "SQL_PORT"}
_VARIABLE_BY_PLACEHOLDER = {"pd": PD_VARIABLE, "id": ID_VARIABLE, "probes": PROBES_VARIABLE, **SQL_VARIABLES}
_VARIABLES = "|".join(_VARIABLE_BY_PLACEHOLDER.values())
_PLACEHOLDER = re.compile(
    rf"\$\{{({_VARIABLES})\}}|\$({_VARIABLES})\b|(?<![${{])\{{({'|'.join(_VARIABLE_BY_PLACEHOLDER)})\}}"
)
_QUOTED = re.compile(r"""'[^']*'|"(?:\\.|[^"\\])*"|\\.""", re.DOTALL)
# `&` and `;` inside a word are not matched, because they are common in URLs.
_SHELL_SYNTAX = re.compile(
    r"\n|\|+|&&|[<>]+|`|[;&](?=\s|$)|\$[\w{(]+\}?|^\s*\w+=|(?<!\S)~(?=/)|^\s*(?:cd|source)(?=\s)"
)
_SHELLS = frozenset({"sh", "bash", "dash", "zsh", "ksh", "fish"})


def fill_placeholders(text: str, variables: Mapping[str, str]) -> str:
    """Replace `{pd}`, `{id}` and `{probes}`, or the equivalent `$PD_ENDPOINTS`, `$PROBE_ID` and `$PROBE_LOG`.

    A placeholder whose variable is not given remains unchanged.
    """

    def find_value(match: re.Match[str]) -> str:
        return variables.get(match[1] or match[2] or _VARIABLE_BY_PLACEHOLDER[match[3]], match[0])

    return _PLACEHOLDER.sub(find_value, text)


def uses_sql_endpoint(text: str) -> bool:
    """Return whether a text has a placeholder or variable for the SQL endpoint."""
    return fill_placeholders(text, dict.fromkeys(SQL_VARIABLES.values(), "")) != text


def build_sql_variables(address: str) -> dict[str, str]:
    """Return the variables for a SQL endpoint, or an empty dict if the address is empty."""
    if not address:
        return {}
    host, port = split_address(address)
    return dict(zip(SQL_VARIABLES.values(), (address, host, str(port)), strict=True))


def build_command(words: Sequence[str], variables: Mapping[str, str]) -> list[str]:
    """Return the arguments with their placeholders filled in."""
    return [fill_placeholders(word, variables) for word in words]


def find_shell_mistake(command: str) -> str:
    """Return why a command line needs a shell and how to fix it, or an empty string if it does not need one.

    Without a shell, `order | grep saved` would pass `| grep saved` to `order` as arguments, and could succeed by
    accident.
    """
    match = _SHELL_SYNTAX.search(_QUOTED.sub("_", _PLACEHOLDER.sub("_", command.strip())))
    if match is None:
        return ""
    if match[0] == "\n":
        return "multiple lines require a shell; use sh -ec '...' or a script"
    return f"`{match[0].strip()}` is shell syntax, but commands run without a shell; use sh -c {shlex.quote(command)}"


def find_command_mistake(*, check: str, verify: str) -> str:
    """Return the first shell syntax error, prefixed with the setting's name, or an empty string."""
    mistakes = {"check": find_shell_mistake(check), "verify": find_shell_mistake(verify)}
    return next((f"{name}: {mistake}" for name, mistake in mistakes.items() if mistake), "")


def find_program_mistake(words: Sequence[str]) -> str:
    """Return a hint if a program that failed to start looks like a shell command line, or an empty string."""
    if not words or PurePath(words[0]).name in _SHELLS:
        return ""
    if mistake := find_shell_mistake(
        " ".join([words[0], *(shlex.quote(w) if len(w.split()) > 1 else w for w in words[1:])])
    ):
        return mistake
    return "pass the program and its arguments as separate words, without quotes" if " " in words[0] else ""
