"""Accepts common command-line mistakes, such as options placed before the command."""

import shlex
from collections.abc import Callable, Collection, Sequence
from itertools import pairwise, takewhile

import click

_OWN_OPTIONS = ("-h", "--help", "--version", "--debug", "--all")  # Global options that may precede a command.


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
            command_index = _find_command(arguments, commands, load_default)
            if command_index is None:
                return ["run", *arguments]
            return _insert_options(arguments[command_index:], arguments[:command_index])
    return list(arguments)


def describe_misplaced(arguments: Sequence[str], commands: Collection[str]) -> str | None:
    """Return a hint if a command name was parsed as an option value, as in `--local status`."""
    if arguments[:1] != ["run"]:
        return None
    for index, (option, value) in enumerate(pairwise(arguments)):
        if option in ("--local", "--kube") and value in commands:
            corrected = _insert_options(arguments[index + 1 :], arguments[1 : index + 1])
            remedy = f"use `chaos-console {shlex.join(corrected)}`"
            return f"{value!r} was parsed as the value of {option}; to run the command, {remedy}"
    return None


def _find_command(
    arguments: Sequence[str], commands: Collection[str], load_default: Callable[[], click.Command]
) -> int | None:
    """Return the index of the first argument that is a command name and not an option value."""
    own_words = takewhile(lambda word: word != "--", arguments)  # The rest is the user's program.
    candidates = [index for index, word in enumerate(own_words) if word in commands]
    if not candidates:
        return None

    options_with_value: set[str] = set()
    for param in load_default().params:
        if isinstance(param, click.Option) and not param.is_flag:
            options_with_value.update(param.opts)

    for index in candidates:
        if arguments[index - 1] not in options_with_value:
            return index
        # The default command takes no positional arguments, so if one follows, this word must be a command.
        if index + 1 < len(arguments):
            next_word = arguments[index + 1]
            if not next_word.startswith("-") and next_word not in commands:
                return index
    return None


def _insert_options(words: Sequence[str], options: Sequence[str]) -> list[str]:
    """Insert options after the command and its positional arguments, so that a group's subcommand receives them."""
    for index, word in enumerate(words):
        if word.startswith("-"):
            return [*words[:index], *options, *words[index:]]
    return [*words, *options]
