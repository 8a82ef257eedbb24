"""The `completion` command and shell completion values, which come from file names and constants to stay fast."""

from collections.abc import Callable, Iterable
from pathlib import Path

import click
from click.shell_completion import CompletionItem, get_completion_class

from console.cli.main import cli
from console.model.exit_codes import ExitCode
from console.model.vocabulary import FaultType
from console.tikv.names import ROLES_BY_SELECTOR

CompletionFunction = Callable[[click.Context, click.Parameter, str], list[CompletionItem]]
PACKAGE_FOLDER = Path(__file__).parents[2]
# These appear in diagnoses but cannot be injected.
ANSWER_ONLY_KINDS = (
    "unknown",
    "planned",
    "busy-host",
    "unstable-leader",
    "inconsistency",
    "crash",
)
SUPPORTED_SHELLS = ("bash", "zsh", "fish")
COMPLETION_VARIABLE = "_CHAOS_CONSOLE_COMPLETE"


def _complete_from(names: Callable[[], Iterable[str]], *, or_file: bool = False) -> CompletionFunction:
    """Build a completion function that offers the names starting with the typed text.

    Args:
        or_file: Fall back to file path completion if no name matches.
    """

    def complete_value(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[CompletionItem]:
        del ctx, param
        items = [CompletionItem(name) for name in names() if name.startswith(incomplete)]
        return items or ([CompletionItem(incomplete, type="file")] if or_file else [])

    return complete_value


def list_demo_scenarios() -> list[str]:
    return _list_file_names("demo/scripts")


def list_failure_modes() -> list[str]:
    """List the scenario names for `catalogue`."""
    return _list_file_names("sim/scenarios")


def list_drills() -> list[str]:
    return _list_file_names("extras/drills/files")


def _list_file_names(folder: str) -> list[str]:
    """List the names of a directory's TOML files in order, without their numeric sort prefix."""
    return [path.stem.lstrip("0123456789").lstrip("-") for path in sorted((PACKAGE_FOLDER / folder).glob("*.toml"))]


def list_kinds() -> list[str]:
    """List the fault types that can be injected."""
    return [*(word for word in FaultType if word not in ANSWER_ONLY_KINDS), "game-master"]


def list_targets() -> list[str]:
    """List the role selectors. Service names are not offered, because that would require querying the engine."""
    return list(ROLES_BY_SELECTOR)


DEMO_SCENARIO = _complete_from(list_demo_scenarios, or_file=True)
FAILURE_MODE = _complete_from(list_failure_modes)
FAILURE_MODE_OR_ALL = _complete_from(lambda: ["all", *list_failure_modes()])
DRILL = _complete_from(list_drills)
DRILL_OR_ALL = _complete_from(lambda: ["all", *list_drills()])
KIND = _complete_from(list_kinds)
TARGET = _complete_from(list_targets)


@click.command()
@click.argument("shell", type=click.Choice(SUPPORTED_SHELLS))
def completion(shell: str) -> int:
    """Print the completion script for a shell.

    \b
    bash: chaos-console completion bash > ~/.local/share/bash-completion/completions/chaos-console
    zsh:  chaos-console completion zsh > "${fpath[1]}/_chaos-console"
    fish: chaos-console completion fish > ~/.config/fish/completions/chaos-console.fish
    """
    completion_class = get_completion_class(shell)
    assert completion_class is not None, "click knows the shells of SHELLS"
    click.echo(completion_class(cli, {}, "chaos-console", COMPLETION_VARIABLE).source())
    return ExitCode.OK
