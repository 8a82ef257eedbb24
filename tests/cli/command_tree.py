"""Lists every command, for tests of the rules that all of them must follow."""

from collections.abc import Iterator

import click

from console.cli.main import cli


def walk_commands(
    command: click.Command = cli, words: tuple[str, ...] = ()
) -> Iterator[tuple[list[str], click.Command]]:
    """Yield each command and group, with the words that select it."""
    yield list(words), command
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            child = command.get_command(context, name)
            assert child is not None
            yield from walk_commands(child, (*words, name))
