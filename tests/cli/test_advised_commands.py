"""Test that the commands in the console's messages exist, and need no tool that a user may lack."""

import ast
import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import click
import pytest

import console
from console.cli.main import cli

SOURCE = Path(console.__file__).parent
VALUE = "VALUE"  # stands for an interpolated value
# A command is in backticks, or else fills the rest of a line. Two spaces start an annotation.
COMMAND = re.compile(
    r"`chaos-console ([^`]+)`|(?:^|(?<=  )|(?<=run )|(?<=see )|(?<=[:|] ))chaos-console ((?:(?!  )[^`;,\n])+)",
    re.MULTILINE,
)
INCOMPLETE = {"app test --only", "watchdog"}  # the start of a list of words, and the name of an internal process
pytestmark = pytest.mark.thorough


def list_strings(node: ast.AST, *, is_command: bool = False) -> Iterator[str]:
    """Yield the string literals below a node. Docstrings are skipped, unless they are a command's `--help` text."""
    if isinstance(node, ast.JoinedStr):
        yield "".join(part.value if isinstance(part, ast.Constant) else VALUE for part in node.values)
    elif isinstance(node, ast.Constant) and isinstance(node.value, str):
        yield node.value
    elif is_command or not (isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)):
        has_help = any(re.search(r"command|group", ast.unparse(each)) for each in getattr(node, "decorator_list", ()))
        for child in ast.iter_child_nodes(node):
            yield from list_strings(child, is_command=has_help)


@pytest.fixture(scope="module")
def messages() -> list[str]:
    literals = [text for path in SOURCE.rglob("*.py") for text in list_strings(ast.parse(path.read_text()))]
    return [*literals, *(path.read_text() for path in SOURCE.glob("monitor/diagnose/signatures/*.toml"))]


def parse(words: list[str]) -> None:
    """Raise UsageError for an unknown command or option, or a surplus argument. Placeholders are not converted."""
    command = cli
    if words[0] == "help":  # `help COMMAND` is `COMMAND --help`
        words = [*words[1:], "--help"]
    elif "--" in words:  # the rest is another program's
        words = words[: words.index("--")]
    if words[0].startswith("-") and words[0] not in ("--all", "--debug", "--help", "--version"):
        words = ["run", *words]
    while True:
        context = click.Context(command, **command.context_settings)
        _, words, _ = command.make_parser(context).parse_args(words)
        if not words or words[0] == VALUE:
            return
        if not isinstance(command, click.Group):
            if not context.allow_extra_args:
                raise click.UsageError(f"unexpected arguments: {words}")
            return
        _, command, words = command.resolve_command(context, words)


def test_advised_commands_parse(messages: list[str]) -> None:
    commands = {"".join(match).strip() for text in messages for match in COMMAND.findall(text.replace("\\\n", ""))}
    assert {"revert", "down", "arm REASON"} <= commands
    errors = {}
    for command in commands - INCOMPLETE:
        try:
            parse(shlex.split(re.split(rf" [|>] |(?<=[a-z]){VALUE}", command)[0], comments=True))
        except (click.UsageError, ValueError) as error:
            errors[command] = str(error)
    assert errors == {}


@pytest.mark.parametrize("command", ["stats", "up --scrach", "audit lst", "down now"])
def test_invalid_command_is_noticed(command: str) -> None:
    with pytest.raises(click.UsageError):
        parse(command.split())


def test_no_message_requires_a_control_tool(messages: list[str]) -> None:
    assert [text for text in messages if re.search(r"pd-ctl|tikv-ctl|etcdctl", text)] == []
