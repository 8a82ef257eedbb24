"""Accepts common command-line mistakes, such as old option names and options placed before the command."""

from __future__ import annotations

import copy
from collections.abc import Callable, Collection, Sequence
from itertools import pairwise, takewhile

import click

_OWN_OPTIONS = ("-h", "--help", "--version", "--debug", "--all")  # Global options that may precede a command.


class RenamedOption(click.Option):
    """An option that shows only its first name in the help. Its other names are legacy aliases that still work."""

    def get_help_record(self, ctx: click.Context) -> tuple[str, str] | None:
        visible_argument = copy.copy(self)
        visible_argument.opts = self.opts[:1]
        return click.Option.get_help_record(visible_argument, ctx)


def correct_order(
    arguments: Sequence[str], commands: Collection[str], load_default: Callable[[], click.Command]
) -> list[str]:
    """Reorder the arguments so that the command comes first. `help` and `version` become `--help` and `--version`.

    Args:
        load_default: Returns the command that runs if none is given.
    """
    match arguments:
        case ["help" | "--help" | "-h", "--all"]:
            return ["--all", "--help"]
        case ["help", *words]:
            return [*words, "--help"]
        case ["version"]:
            return ["--version"]
        case [first, *_] if first.startswith("-") and first not in _OWN_OPTIONS:
            at = _find_command(arguments, commands, load_default)
            if at is None:
                return ["run", *arguments]
            return _insert_options(arguments[at:], arguments[:at])
    return list(arguments)


def describe_misplaced(arguments: Sequence[str], commands: Collection[str]) -> str | None:
    """Return a hint if a command name was parsed as an option value, as in `--local status`."""
    if arguments[:1] != ["run"]:
        return None
    for option, value in pairwise(arguments[1:]):
        if option in ("--local", "--kube") and value in commands:
            return (
                f"{value!r} was parsed as the value of {option}; to run the command, use `chaos-console {value} "
                f"{option}`"
            )
    return None


def _find_command(
    arguments: Sequence[str], commands: Collection[str], load_default: Callable[[], click.Command]
) -> int | None:
    """Return the index of the first argument that is a command name and not an option value."""
    own_words = takewhile(lambda word: word != "--", arguments)  # The rest is the user's program.
    candidates = [at for at, word in enumerate(own_words) if word in commands]
    if not candidates:
        return None
    options = [option for option in load_default().params if isinstance(option, click.Option) and not option.is_flag]
    with_value = {name for option in options for name in option.opts}
    for at in candidates:
        # The default command takes no positional arguments, so if one follows, this word must be a command.
        is_followed = any(not word.startswith("-") and word not in commands for word in arguments[at + 1 : at + 2])
        if arguments[at - 1] not in with_value or is_followed:
            return at
    return None


def _insert_options(words: Sequence[str], options: Sequence[str]) -> list[str]:
    """Insert options after the command and its positional arguments, so that a group's subcommand receives them."""
    plain_count = next((at for at, word in enumerate(words) if word.startswith("-")), len(words))
    return [*words[:plain_count], *options, *words[plain_count:]]
