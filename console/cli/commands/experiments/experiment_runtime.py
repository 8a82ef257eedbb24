"""The `chaos run` options that `experiment run` and `experiment validate` also accept."""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import click
from msgspec import Struct

from console.cli.common import CommandError, Seconds
from console.cli.options.option_groups import Callback, add_options, group_options
from console.cli.options.option_types import UserPath
from console.experiments.chaoslib.chaoslib_secrets import REDACTED_TEXT, is_secret
from console.model.exit_codes import ExitCode
from console.model.experiment import DRY_RUNS, HYPOTHESIS_STRATEGIES, ROLLBACK_STRATEGIES
from console.util.input import caps, json_text, text_file, yaml_text


class RuntimeArgs(Struct, frozen=True, kw_only=True):
    """The `chaos run` options, as given on the command line."""

    variables: Sequence[str] = ()
    var_files: Sequence[str] = ()
    dry: str | None = None
    hypothesis_strategy: str | None = None
    hypothesis_frequency: float | None = None
    fail_fast: bool = False
    rollback_strategy: str | None = None


def variable_options(command: Callback) -> Callback:
    """Add `--var` and `--var-file`, which set configuration and secrets. They are passed in `runtime_args`."""
    command = group_options("runtime_args", RuntimeArgs)(command)
    command = click.option(
        "--var-file",
        "var_files",
        multiple=True,
        type=UserPath(exists=True, dir_okay=False),
        help="Read configuration and secrets from this YAML, JSON or .env file.",
    )(command)
    return click.option(
        "--var",
        "variables",
        multiple=True,
        metavar="NAME[:TYPE]=VALUE",
        help="Set an experiment configuration value.",
    )(command)


def runtime_options(command: Callback) -> Callback:
    """Add the options for strategies and dry runs, named as in `chaos run`."""
    options = (
        click.option(
            "--dry",
            type=click.Choice(DRY_RUNS),
            help="Skip these activities, like `chaos run --dry`. Console faults count as actions.",
        ),
        click.option(
            "--hypothesis-strategy",
            type=click.Choice(HYPOTHESIS_STRATEGIES),
            help="When to check the hypothesis.",
        ),
        click.option(
            "--hypothesis-frequency",
            type=Seconds(0.1, 600),
            help="Seconds between hypothesis checks.",
        ),
        click.option("--fail-fast", is_flag=True, help="Stop the method at the first failed hypothesis check."),
        click.option(
            "--rollback-strategy",
            type=click.Choice(ROLLBACK_STRATEGIES),
            help="When to run the file's rollbacks; console faults are always reverted.",
        ),
    )
    return variable_options(add_options(command, options))


def build_runtime_fields(args: RuntimeArgs) -> dict[str, Any]:
    """Convert the options to `Runtime` fields, with None for those not given. Raises CommandError."""
    return {
        "variables": _read_variables(args.variables, args.var_files) if args.variables or args.var_files else None,
        "dry": args.dry,
        "hypothesis": args.hypothesis_strategy,
        "frequency_s": args.hypothesis_frequency,
        "fail_fast": args.fail_fast or None,
        "rollbacks": args.rollback_strategy,
    }


def _read_variables(variables: Sequence[str], files: Sequence[str]) -> dict[str, Any]:
    """Read variables with chaoslib. It silently skips unreadable files, so each file is checked first."""
    from chaoslib import convert_vars, merge_vars

    for file in files:
        _check_variable_file(Path(file))
    for variable in variables:
        if "=" not in variable:
            raise CommandError(f"--var {variable}: expected NAME[:TYPE]=VALUE", ExitCode.USAGE)
    words = [f"--var {shlex.quote(_redact_variable(variable))}" for variable in variables]
    words += [f"--var-file {shlex.quote(file)}" for file in files]
    try:
        configuration, secrets = merge_vars(convert_vars(list(variables)), list(files))
    except (ValueError, TypeError, OSError) as error:
        raise CommandError(f"--var: {error}", ExitCode.USAGE) from error
    for name, value in configuration.items():
        if isinstance(value, bytes):
            raise CommandError(f"--var {name}:bytes: the bytes type is not supported; use str", ExitCode.USAGE)
    return {"configuration": configuration, "secrets": secrets, "words": words}


def _redact_variable(variable: str) -> str:
    """Redact the value if the variable has a secret-like name, as in `password=[redacted]`."""
    name = variable.partition("=")[0]
    return f"{name}={REDACTED_TEXT}" if is_secret(name, None) else variable


def _check_variable_file(file: Path) -> None:
    """Raise CommandError unless the file is a valid JSON, YAML or .env variable file."""
    cap = caps.EXPERIMENT_FILE
    try:
        text = text_file.read_file(file, cap).decode()
        if file.suffix == ".json":
            _check_blocks(file, json_text.decode_json(text, cap))
        elif file.suffix in (".yaml", ".yml"):
            _check_blocks(file, yaml_text.decode_yaml(text, cap)[0])
        else:
            _check_assignments(file, text)
    except (OSError, ValueError) as error:
        reason = " ".join(str(error).split())
        raise CommandError(f"{file}: cannot be read: {reason}", ExitCode.USAGE) from error


def _check_blocks(file: Path, data: object) -> None:
    blocks = []
    if isinstance(data, Mapping):
        blocks = [data[name] for name in ("configuration", "secrets") if name in data]
    if not blocks or not all(isinstance(block, Mapping) for block in blocks):
        raise CommandError(f"{file}: expected mappings named configuration and secrets", ExitCode.USAGE)


def _check_assignments(file: Path, text: str) -> None:
    for number, raw_line in enumerate(text.splitlines(), 1):
        line = raw_line.strip()
        if line and not line.startswith("#") and "=" not in line:
            raise CommandError(f"{file}:{number}: expected NAME=VALUE", ExitCode.USAGE)
