"""The rules for option values, which apply to every command.

A text value names something, such as a cluster, a command or a file. Click would keep only the last of several values,
and a command would mistake an unset shell variable for an omitted option. `check_values` refuses both before the
command parses its arguments. Numbers, durations, choices and `FREE_TEXT` are exempt, so the last one wins.
"""

import copy
import os
from collections.abc import Sequence
from typing import Any

import click

# The type of a text that selects nothing, such as a note. It may be empty, and a later value replaces an earlier one.
FREE_TEXT = click.types.StringParamType()


class UserPath(click.Path):
    """A path in which `~` is expanded, because CI variables, systemd units and `--option=~/x` pass it unchanged."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        return super().convert(os.path.expanduser(value), param, ctx)


def check_values(command: click.Command, arguments: Sequence[str]) -> None:
    """Raise UsageError if the command or its subcommand was given an empty value, or conflicting values."""
    is_group = isinstance(command, click.Group)
    values_by_name, remaining = read_values(command.params, arguments, stops_at_command=is_group)
    for param in command.params:
        values = values_by_name.get(param.name or "")
        if isinstance(param, click.Option) and isinstance(values, list):
            _check_option(param, values)
        elif _is_name(param) and _is_blank(values):
            name = param.human_readable_name.strip("[]")
            raise click.UsageError(f"{name} must not be empty; check for an unset shell variable")
    if isinstance(command, click.Group) and remaining:
        subcommand = command.get_command(click.Context(command), remaining[0])
        if subcommand is not None:
            check_values(subcommand, remaining[1:])


def read_values(
    params: Sequence[click.Parameter], arguments: Sequence[str], *, stops_at_command: bool = False
) -> tuple[dict[str, Any], list[str]]:
    """Return the unconverted values by parameter name, and the remaining arguments. Never raises a usage error.

    The value of an option is a list, with one item per occurrence.
    """
    copies = [copy.copy(param) for param in params]
    for param in copies:
        param.multiple = isinstance(param, click.Option)
    command = click.Command(None, params=copies, add_help_option=False)
    context = click.Context(
        command, resilient_parsing=True, ignore_unknown_options=True, allow_interspersed_args=not stops_at_command
    )
    values_by_name, remaining, _ = command.make_parser(context).parse_args(list(arguments))
    return values_by_name, remaining


def _check_option(option: click.Option, values: Sequence[object]) -> None:
    """Check every occurrence of an option. The errors omit the values, because a command or URL may hold a secret."""
    flag = max(option.opts, key=lambda name: name.startswith("--"))
    has_conflict = len(set(values)) > 1 and not option.multiple
    if option.secondary_opts and has_conflict:
        raise click.UsageError(f"{flag} cannot be combined with {option.secondary_opts[0]}")
    if option.is_flag or not _is_name(option):
        return
    if any(map(_is_blank, values)):
        raise click.UsageError(f"{flag} must not be empty; check for an unset shell variable")
    if has_conflict:
        raise click.UsageError(f"{flag} was given different values, but takes only one; remove the others")


def _is_name(param: click.Parameter) -> bool:
    return param.type is click.STRING or isinstance(param.type, click.Path)


def _is_blank(value: object) -> bool:
    return isinstance(value, str) and not value.strip()
