"""The error that ends a command, and the checks of the config file and of names that raise it."""

from collections.abc import Collection, Iterable

import click

from console.model.exit_codes import ExitCode
from console.settings import Settings, SettingsError, load_settings
from console.util.formatting import describe_not_found

from .missing_config import mark_config_reported, warn_about_missing_config


class CommandError(click.ClickException):
    """A command failure, reported as one line on stderr and an exit code."""

    def __init__(self, message: str, code: int) -> None:
        super().__init__(message)
        self.code = code

    @property
    def exit_code(self) -> int:  # type: ignore[override] # click reads it from the instance
        return self.code


def load_config_file(*, is_required: bool = False) -> Settings:
    """Return the settings. Raises CommandError if the file is invalid, or if it is required, named and missing."""
    try:
        settings = load_settings(is_required=is_required)
    except SettingsError as error:
        mark_config_reported()
        raise CommandError(str(error), ExitCode.USAGE) from error
    warn_about_missing_config()
    return settings


def build_not_found_failure(what: str, word: str, choices: Collection[str]) -> CommandError:
    """Build the error for an unknown name, suggesting the closest match and listing the choices."""
    return CommandError(describe_not_found(what, word, choices), ExitCode.USAGE)


def parse_name_list(values: Iterable[str], what: str, choices: Collection[str]) -> set[str]:
    """Return the names in a repeatable, comma-separated option. Raises CommandError for an unknown name."""
    names: set[str] = set()
    for value in values:
        names.update(name.strip() for name in value.split(","))
    unknown_names = names.difference(choices)
    if unknown_names:
        raise build_not_found_failure(what, min(unknown_names), choices)
    return names
