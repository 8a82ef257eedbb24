"""Fills placeholders in the user's commands, and detects shell syntax in commands that run without a shell."""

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
_PLACEHOLDER_NAMES = "|".join(_VARIABLE_BY_PLACEHOLDER)
_PLACEHOLDER = re.compile(
    rf"\$\{{(?P<braced>{_VARIABLES})\}}"  # ${PD_ENDPOINTS}
    rf"|\$(?P<bare>{_VARIABLES})\b"  # $PD_ENDPOINTS
    rf"|(?<![${{])\{{(?P<placeholder>{_PLACEHOLDER_NAMES})\}}"  # {pd}, but not ${pd} or {{pd}}
)
_QUOTED = re.compile(r"""'[^']*'|"(?:\\.|[^"\\])*"|\\.""", re.DOTALL)
# `&` and `;` inside a word are not matched, because they are common in URLs.
_SHELL_SYNTAX = re.compile(
    r"\n|\|+|&&|[<>]+|`|[;&](?=\s|$)"  # separators, pipes, redirections and backticks
    r"|\$[\w{(]+\}?"  # a variable or command substitution
    r"|^\s*\w+="  # a leading variable assignment
    r"|(?<!\S)~(?=/)"  # the home directory
    r"|^\s*(?:cd|source)(?=\s)"  # a shell builtin
)
# YAML and chat tools fold a continued line, which leaves a backslash between spaces.
_CONTINUATION = re.compile(rf"\\[ \t]*\r?\n|(?<!\S)\\(?= |\Z)|(?P<quoted>{_QUOTED.pattern})", re.DOTALL)
# Within a line, `#` starts a comment only before a space, because a password can begin with it.
_COMMENT = re.compile(rf"(?:^#|(?<!\S)# )[^\n]*|(?P<quoted>{_QUOTED.pattern})", re.DOTALL | re.MULTILINE)
_SHELLS = frozenset({"sh", "bash", "dash", "zsh", "ksh", "fish"})


def fill_placeholders(text: str, variables: Mapping[str, str]) -> str:
    """Replace `{pd}`, `{id}` and `{probes}`, or the equivalent `$PD_ENDPOINTS`, `$PROBE_ID` and `$PROBE_LOG`.

    A placeholder whose variable is not given remains unchanged.
    """

    def find_value(match: re.Match[str]) -> str:
        variable = match["braced"] or match["bare"] or _VARIABLE_BY_PLACEHOLDER[match["placeholder"]]
        return variables.get(variable, match[0])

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


def join_continued_lines(command: str) -> str:
    """Join lines that end with a backslash. Quoted text remains unchanged."""
    return _CONTINUATION.sub(r"\g<quoted>", command)


def clean_pasted_command(command: str) -> str:
    """Remove the `$` prompt, comments and line continuations from a command that was copied from a script or manual."""
    without_comments = _COMMENT.sub(r"\g<quoted>", command)
    return join_continued_lines(without_comments).lstrip().removeprefix("$ ").lstrip()


def find_shell_mistake(command: str) -> str:
    """Return why a command line needs a shell and how to fix it, or an empty string if it does not need one.

    Without a shell, `order | grep saved` would pass `| grep saved` to `order` as arguments, and could succeed by
    accident.
    """
    # Placeholders and quoted text may contain special characters, so mask them first.
    masked = _PLACEHOLDER.sub("_", command.strip())
    masked = _QUOTED.sub("_", masked)
    match = _SHELL_SYNTAX.search(masked)
    if match is None:
        return ""
    if match[0] == "\n":
        return "multiple lines require a shell; use sh -ec '...' or a script"
    return f"`{match[0].strip()}` is shell syntax, but commands run without a shell; use sh -c {shlex.quote(command)}"


def find_command_mistake(*, check: str, verify: str) -> str:
    """Return the first shell syntax error, prefixed with the setting's name, or an empty string."""
    if mistake := find_shell_mistake(check):
        return f"check: {mistake}"
    if mistake := find_shell_mistake(verify):
        return f"verify: {mistake}"
    return ""


def find_program_mistake(words: Sequence[str]) -> str:
    """Return a hint if a program that failed to start looks like a shell command line, or an empty string."""
    if not words or PurePath(words[0]).name in _SHELLS:
        return ""
    program, *arguments = words
    command = " ".join([program, *map(_quote_if_spaced, arguments)])
    if mistake := find_shell_mistake(command):
        return mistake
    if " " in program:
        return "pass the program and its arguments as separate words, without quotes"
    return ""


def _quote_if_spaced(argument: str) -> str:
    """Shell-quote an argument only if it contains several words.

    Quoting a single word such as `|` would hide it from the check for shell syntax.
    """
    return shlex.quote(argument) if len(argument.split()) > 1 else argument
