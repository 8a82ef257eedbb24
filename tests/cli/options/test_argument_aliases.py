"""Test that every option has help, and that common command-line mistakes are corrected or get a hint."""

import json
from collections.abc import Iterator

import click
import pytest

from console.cli.commands.run import run as default_command
from console.cli.main import COMMANDS, cli, run
from console.cli.options.argument_aliases import correct_order, describe_misplaced
from console.model.exit_codes import ExitCode


def list_options(command: click.Command) -> Iterator[click.Option]:
    yield from (param for param in command.params if isinstance(param, click.Option) and not param.hidden)
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            yield from list_options(command.get_command(context, name))


def test_every_option_has_help() -> None:
    for option in list_options(cli):
        assert option.help, option.opts


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("--sim status", "status --sim"),
        ("--json --project lab tickets list --all", "tickets list --json --project lab --all"),
        ("--local inject kill tikv1", "inject kill tikv1 --local"),
        ("--sim", "run --sim"),  # `run` is the default command.
        ("--project demo", "run --project demo"),  # `demo` is also a command, but here it is the option's value.
        ("--kube demo --read-only", "run --kube demo --read-only"),
        ("--project demo status", "status --project demo"),
        ("--debug status", "--debug status"),  # a global option
        ("help experiment run", "experiment run --help"),
        ("help", "--help"),
        ("version", "--version"),
        ("", ""),
    ],
)
def test_arguments_are_reordered_to_put_command_first(typed: str, meant: str) -> None:
    assert correct_order(typed.split(), COMMANDS, lambda: default_command) == meant.split()


def test_command_parsed_as_option_value_gets_a_hint() -> None:
    """--local and --kube take an optional value, so they consume a command name that follows them."""
    assert "`chaos-console status --local`" in describe_misplaced(["run", "--local", "status"], COMMANDS)
    hint = describe_misplaced(["run", "--sim", "--kube", "demo", "--seed", "3"], COMMANDS)
    assert "`chaos-console demo --sim --kube --seed 3`" in hint
    assert describe_misplaced(["run", "--local", "mine"], COMMANDS) is None  # "mine" is not a command.


@pytest.mark.parametrize("words", ["help --all", "--help --all", "--all -h"])
def test_the_whole_help_lists_every_command(capsys: pytest.CaptureFixture[str], words: str) -> None:
    assert run(words.split()) == ExitCode.OK
    first_words = {line.split()[0] for line in capsys.readouterr().out.splitlines() if line.strip()}
    # "Exit" starts the section on exit codes.
    assert first_words >= {*cli.list_commands(click.Context(cli)), "--debug", "Exit"}


def test_the_help_fits_one_screen_and_says_where_the_rest_is(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    assert run(["help"]) == ExitCode.OK
    lines = capsys.readouterr().out.splitlines()
    assert len(lines) <= 23  # An 80x24 terminal also needs a line for the prompt.
    assert max(map(len, lines)) <= 80
    assert "help --all" in "\n".join(lines)
    first_words = {line.split()[0] for line in lines if line.strip()}
    assert first_words >= {"run", "up", "down", "doctor", "status", "faults", "inject", "revert"}
    tasks, _, _ = "\n".join(lines).partition("Core:")
    assert all(f"chaos-console {task} " in tasks for task in ("demo", "cluster test", "app test", "experiment tune"))


@pytest.mark.parametrize(
    ("typed", "words"),
    [
        ("inject tikv1 kill", "replace `tikv1 kill` with `kill tikv1`"),
        ("inject latency tikv1 soon", "expected a duration or NAME=VALUE after the target"),
        ("inject latency tikv1 30s --for 1m", "specified twice"),
        ("inject latency tikv1 deley=200", "no parameter 'deley'"),
        ("inject --local latency tikv1 30s delay=1h", "delay = 3600000ms is outside"),
        ("demo consistensy", "consistency"),
    ],
)
def test_mistyped_command_gets_the_right_hint(typed: str, words: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(typed.split()) == ExitCode.USAGE
    assert words in capsys.readouterr().err


@pytest.mark.thorough
def test_inject_accepts_ui_command_syntax(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["--sim", "inject", "stop", "tikv1", "45s", "grace=3", "--dry-run", "--json"]) == ExitCode.OK
    assert json.loads(capsys.readouterr().out)["expires_s"] == 45
