"""Test that a mistake on the command line gets a hint that fixes it."""

import click
import pytest

from console.cli.main import COMMANDS, cli, run
from console.model.exit_codes import ExitCode


@pytest.mark.parametrize(
    ("arguments", "hint"),
    [
        ("kill tikv1", "use `chaos-console inject kill tikv1`"),
        ("stop tikv1 30s", "use `chaos-console inject stop tikv1 30s`"),
        ("partition", "use `chaos-console inject partition TARGET`"),
        ("stop", "did you mean 'down'?"),  # Without a target, it is not taken for the fault `stop`.
        ("stauts", "did you mean 'status'?"),
        ("tune domain-n-1", "did you mean 'experiment tune'?"),
        ("eval --quick", "did you mean 'dev eval'?"),
        ("test", "did you mean 'cluster test' or 'app test'?"),
        ("fill", "see `chaos-console help --all`"),
        ("inject latency tikv1 --delay 200", "as delay=VALUE"),
        ("inject latency tikv1 200ms", "use delay=200ms"),
        ("inject kill tikv0 tikv1 pd2 30s", "separate targets with commas: tikv0,tikv1,pd2"),
        ("inject cut-between tikv0 tikv1", "one argument: tikv0~tikv1"),
        ("inject packet-loss tikv1", "did you mean 'loss'?"),
        ("inject loss tikv1 10%", "=10%"),
        ("inject kill tikv1 200ms", "duration must be 1s to 600s"),  # kill has no parameter that takes a time.
        ("inject pause tikv1 --seconds 5", "did you mean '--for'?"),
        ("inject pause tikv1 --wacth", "did you mean '--watch'?"),
        ("inject pause tikv1 --abort-if p99>1s", "unknown metric 'p99'; available: errors, throughput, latency"),
        ("inject pause tikv1 --abort-if slow", "metrics: errors, throughput, latency"),
        ("diagnose --for 3", "did you mean '--wait'?"),
        ("tickets list --sim", "see `chaos-console tickets list --help`"),
        ("status --sim --stores 2", "not in the range 3 to "),
    ],
)
def test_a_mistake_gets_a_hint(arguments: str, hint: str, capfd: pytest.CaptureFixture[str]) -> None:
    assert run(arguments.split()) == ExitCode.USAGE
    assert hint in capfd.readouterr().err


@pytest.mark.parametrize("option", ["--sim", "--dry-run", "--project staging"])
@pytest.mark.parametrize("mistake", ["kill tikv1", "kill", "inject tikv1 kill"])
def test_a_suggested_command_keeps_the_options(mistake: str, option: str, capfd: pytest.CaptureFixture[str]) -> None:
    """Pasting a suggestion that lost one of these options could inject a real fault, or hit the wrong cluster."""
    assert run(f"{mistake} {option}".split()) == ExitCode.USAGE
    hint = capfd.readouterr().err
    suggests_full_command = "`chaos-console inject" in hint
    assert option in hint or not suggests_full_command


def list_help_pages(command: click.Command, ctx: click.Context) -> list[str]:
    pages = [command.get_help(ctx)]
    if isinstance(command, click.Group):
        for name, subcommand in command.commands.items():
            pages += list_help_pages(subcommand, click.Context(subcommand, ctx, name))
    return pages


@pytest.mark.thorough
def test_help_has_no_truncated_summary_or_range_formula() -> None:
    """By default, click prints ranges as `1<=x<=9` and truncates long command summaries with an ellipsis."""
    root = click.Context(cli)
    for name in COMMANDS:
        command = cli.get_command(root, name)
        for page in list_help_pages(command, click.Context(command, root, name)):
            assert "<=x" not in page
            assert "x>=" not in page
            assert not any(row.endswith("...") for row in page.partition("Commands:")[2].splitlines()), page
