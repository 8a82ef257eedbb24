"""The command `completion`: print the script by which a shell completes commands, options and their values."""

from __future__ import annotations

import click
from click.shell_completion import get_completion_class

from console.model.exit_codes import ExitCode

from .main import cli

SUPPORTED_SHELLS = ("bash", "zsh", "fish")
COMPLETION_VARIABLE = "_CHAOS_CONSOLE_COMPLETE"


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
