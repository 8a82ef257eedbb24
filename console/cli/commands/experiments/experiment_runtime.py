"""The `chaos run` options that `experiment run` and `experiment validate` also accept."""

import os
import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import click
from msgspec import Struct
lazy from chaoslib import convert_vars

from console.cli.common import CommandError
from console.cli.options.option_groups import Callback, add_options, group_options
from console.cli.options.option_types import UserPath
from console.cli.options.quantities import Seconds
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
    """Merge variables as `chaos run` does. The files are read here, because chaoslib skips those it cannot parse."""
    configuration: dict[str, Any] = {}
    secrets: dict[str, Any] = {}
    for file in files:
        blocks = _load_variable_file(Path(file))
        configuration.update(blocks.get("configuration", {}))
        secrets.update(blocks.get("secrets", {}))
    for variable in variables:
        if "=" not in variable:
            raise CommandError(f"--var {variable}: expected NAME[:TYPE]=VALUE", ExitCode.USAGE)
    words = [f"--var {shlex.quote(_redact_variable(variable))}" for variable in variables]
    words += [f"--var-file {shlex.quote(file)}" for file in files]
    try:
        configuration.update(convert_vars(list(variables)))
    except (ValueError, TypeError) as error:
        raise CommandError(f"--var: {error}", ExitCode.USAGE) from error
    for name, value in configuration.items():
        if isinstance(value, bytes):
            raise CommandError(f"--var {name}:bytes: the bytes type is not supported; use str", ExitCode.USAGE)
    return {"configuration": configuration, "secrets": secrets, "words": words}


def _redact_variable(variable: str) -> str:
    """Redact the value if the variable has a secret-like name, as in `password=[redacted]`."""
    name = variable.partition("=")[0]
    return f"{name}={REDACTED_TEXT}" if is_secret(name, None) else variable


def _load_variable_file(file: Path) -> Mapping[str, Any]:
    """Return the blocks of a JSON or YAML variable file, or export a .env file. Raises CommandError."""
    cap = caps.EXPERIMENT_FILE
    try:
        text = text_file.read_text_file(file, cap)
        if file.suffix == ".json":
            return _require_blocks(file, json_text.decode_json(text, cap))
        if file.suffix in (".yaml", ".yml"):
            return _require_blocks(file, yaml_text.decode_yaml(text, cap)[0])
        _export_assignments(file, text)
    except (OSError, ValueError) as error:
        reason = " ".join(str(error).split())
        raise CommandError(f"{file}: cannot be read: {reason}", ExitCode.USAGE) from error
    return {}


def _require_blocks(file: Path, data: Any) -> Mapping[str, Any]:
    names = ("configuration", "secrets") if isinstance(data, Mapping) else ()
    blocks = {name: data[name] for name in names if name in data}
    if not blocks or not all(isinstance(block, Mapping) for block in blocks.values()):
        raise CommandError(f"{file}: expected mappings named configuration and secrets", ExitCode.USAGE)
    return blocks


def _export_assignments(file: Path, text: str) -> None:
    for number, line in enumerate(text.split("\n"), 1):
        name, separator, value = line.strip().partition("=")
        if name.startswith("#") or not line.strip():
            continue
        if not (name and separator):
            raise CommandError(f"{file}:{number}: expected NAME=VALUE", ExitCode.USAGE)
        os.environ[name] = value
