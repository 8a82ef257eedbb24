"""Forgives the common slips on a command line: older names of options, and words in the wrong order."""

from __future__ import annotations

import copy
from collections.abc import Callable, Collection, Sequence
from itertools import pairwise, takewhile

import click

_OWN_OPTIONS = ("-h", "--help", "--version", "--debug", "--all")  # those of the program itself, before any command


class RenamedOption(click.Option):
    """An option whose help shows its first name alone. The others are older spellings, which go on working."""

    def get_help_record(self, ctx: click.Context) -> tuple[str, str] | None:
        """Return the line of the help."""
        visible_argument = copy.copy(self)
        visible_argument.opts = self.opts[:1]
        return click.Option.get_help_record(visible_argument, ctx)


def correct_order(
    arguments: Sequence[str], commands: Collection[str], load_default: Callable[[], click.Command]
) -> list[str]:
    """Return the arguments with their command first. `help` and `version` become the options of these names.

    Args:
        load_default: Returns the command that runs if none is named.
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
    """Return a hint if `--local status` has opened the console on a cluster with the name of a command."""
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
    """Return the index of the word that names a command, and is not the value of an option."""
    own_words = takewhile(lambda word: word != "--", arguments)  # the others are a program of the user
    candidates = [at for at, word in enumerate(own_words) if word in commands]
    if not candidates:
        return None
    options = [option for option in load_default().params if isinstance(option, click.Option) and not option.is_flag]
    with_value = {name for option in options for name in option.opts}
    for at in candidates:
        # The default command has no arguments. So a further plain word shows that this one is no value.
        is_followed = any(not word.startswith("-") and word not in commands for word in arguments[at + 1 : at + 2])
        if arguments[at - 1] not in with_value or is_followed:
            return at
    return None


def _insert_options(words: Sequence[str], options: Sequence[str]) -> list[str]:
    """Put options behind a command and its plain words, where a group's subcommand takes them."""
    plain_count = next((at for at, word in enumerate(words) if word.startswith("-")), len(words))
    return [*words[:plain_count], *options, *words[plain_count:]]
