"""Suggestions for an unknown command or option."""

import shlex
from collections.abc import Callable, Collection, Iterable, Sequence
from difflib import get_close_matches
from itertools import chain

import click

lazy from console.model.fault_types import FAULTS

# Stricter than difflib's default of 0.6, which suggests `drill` for `kill`.
MIN_SIMILARITY = 0.75
# Groups whose subcommands are often typed without the group name, such as `tune`.
SEARCHED_GROUPS = ("experiment", "cluster", "app", "tickets", "history", "dev")
COMMAND_BY_SYNONYM = {
    "start": "up",
    "stop": "down",
    "destroy": "down",
    "clean": "down",
    "undo": "revert",
    "heal": "revert",
    "recover": "revert",
    "rollback": "revert",
    "health": "status",
    "console": "run",
    "dashboard": "run",
}
# Options that users treat as equivalent, in order of preference.
OPTION_SYNONYMS = (
    ("--for", "--wait", "--timeout", "--duration", "--seconds", "--hold", "--time"),
    ("--out", "--output", "-o", "--file"),
    ("--sim", "--simulated", "--simulate", "--simulator"),
    ("--dry-run", "--dry", "--preview"),
    ("--yes", "-y", "--force"),
    ("--repeat", "--runs", "--count"),
    ("--json", "--format"),
)


def describe_unknown_command(
    words: Sequence[str], commands: Collection[str], load_command: Callable[[str], click.Command | None]
) -> str:
    """Return the error for an unknown command, with the command line that was probably meant.

    Args:
        words: The unknown command and its arguments.
        load_command: Imports a top-level command.
    """
    name, *arguments = words
    error = f"no such command {name!r}"
    has_target = bool(arguments) and not arguments[0].startswith("-")
    if name in FAULTS and has_target:
        return f"{error}; to inject this fault, use `chaos-console inject {shlex.join(words)}`"
    if name in COMMAND_BY_SYNONYM:
        return f"{error}; did you mean {COMMAND_BY_SYNONYM[name]!r}?"
    if name in FAULTS:
        return f"{error}; to inject this fault, use `chaos-console inject {shlex.join([name, 'TARGET', *arguments])}`"

    subcommands = []
    for group_name in SEARCHED_GROUPS:
        group = load_command(group_name)
        if isinstance(group, click.Group) and name in group.commands:
            subcommands.append(f"'{group_name} {name}'")
    if subcommands:
        return f"{error}; did you mean {' or '.join(subcommands)}?"
    if similar := _find_similar(name, commands):
        return f"{error}; did you mean {similar!r}?"
    return f"{error}; see `chaos-console help --all`"


def describe_unknown_option(error: click.NoSuchOption) -> str:
    """Return the error for an unknown option, with the option or argument that was probably meant."""
    name = error.option_name
    message = f"no such option {name!r}"
    if error.ctx is None:
        return message
    known = []
    for parameter in error.ctx.command.params:
        if isinstance(parameter, click.Option):
            known += [*parameter.opts, *parameter.secondary_opts]

    if synonym := _find_synonym(name, known):
        return f"{message}; did you mean {synonym!r}?"
    if error.ctx.command.name == "inject" and _is_fault_parameter(name.lstrip("-")):
        return f"{message}; set a fault parameter after the target, as {name.lstrip('-')}=VALUE"
    if similar := _find_similar(name, known):
        return f"{message}; did you mean {similar!r}?"
    return f"{message}; see `{error.ctx.command_path} --help`"


def _is_fault_parameter(name: str) -> bool:
    parameters = chain.from_iterable(fault.params for fault in FAULTS.values())
    return any(parameter.name == name for parameter in parameters)


def _find_synonym(option: str, known: Collection[str]) -> str:
    for synonyms in OPTION_SYNONYMS:
        if option not in synonyms:
            continue
        for synonym in synonyms:
            if synonym in known:
                return synonym
    return ""


def _find_similar(word: str, choices: Iterable[str]) -> str:
    """Return the choice that the word probably misspells, or an empty string. Leading dashes are ignored."""
    choice_by_name = {choice.lstrip("-"): choice for choice in choices}
    matches = get_close_matches(word.lstrip("-"), choice_by_name, n=1, cutoff=MIN_SIMILARITY)
    return choice_by_name[matches[0]] if matches else ""
