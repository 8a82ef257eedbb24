"""Reports a config file that the user named but that does not exist, once per command.

The file may hold safety settings, so a command that can change a cluster refuses to run without it. Every other command
warns and continues, so that a typo cannot block a revert.
"""

import click

from console.settings import describe_missing_config

_REPORTED_KEY = "console.missing_config_reported"


def warn_about_missing_config() -> None:
    """Print a warning if the named config file is missing, at most once per command."""
    problem = describe_missing_config()
    if problem and mark_config_reported():
        click.echo(f"chaos-console: warning: {problem}; using the default settings", err=True)


def mark_config_reported() -> bool:
    """Record that the running command has reported its config file. Return False if it already had."""
    context = click.get_current_context(silent=True)
    notes = {} if context is None else context.meta
    is_first = _REPORTED_KEY not in notes
    notes[_REPORTED_KEY] = True
    return is_first
