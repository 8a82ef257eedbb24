"""Test that the released commands, options and arguments still work; `released_commands.txt` lists them.

A line is one command with its arguments and the spellings of its options. Remove a spelling only if
neither the manual nor the help shows it.
"""

from pathlib import Path

import click
import pytest

from console.cli.main import cli
from tests.cli.command_tree import walk_commands

RELEASED_COMMANDS = Path(__file__).with_name("released_commands.txt").read_text().splitlines()


def find_command(words: list[str]) -> click.Command:
    command: click.Command = cli
    for word in words:
        assert isinstance(command, click.Group)
        found = command.get_command(click.Context(command), word)
        assert found is not None, f"{' '.join(words)} is gone"
        command = found
    return command


def describe_command(words: list[str], command: click.Command) -> str:
    """Return one line: the words, then the arguments in capitals, then the options by name."""
    arguments = [p.human_readable_name for p in command.params if isinstance(p, click.Argument)]
    options = sorted({o for p in command.params if isinstance(p, click.Option) for o in (*p.opts, *p.secondary_opts)})
    return " ".join(["chaos-console", *words, *arguments, *options])


@pytest.mark.parametrize(
    "line", RELEASED_COMMANDS, ids=lambda line: " ".join(w for w in line.split() if w.islower())[:60]
)
def test_released_command_keeps_its_options(line: str) -> None:
    _program, *released = line.split()
    words = [w for w in released if not w.startswith("-") and w == w.lower()]  # without --options and ARGUMENTS
    command = find_command(words)
    current = describe_command(words, command).split()[1:]
    missing = set(released) - set(current)

    assert not missing, f"{' '.join(words)} no longer takes {', '.join(sorted(missing))}"


if __name__ == "__main__":  # print the list of the present commands
    print(*(describe_command(words, command) for words, command in walk_commands()), sep="\n")
