"""The `chaos run` options that `experiment run` and `experiment validate` also accept."""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import click
from msgspec import Struct

from console.boundary import caps, json_text, text_file, yaml_text
from console.experiments.chaoslib_secrets import REDACTED_TEXT, is_secret
from console.model.exit_codes import ExitCode
from console.model.experiment import DRY_RUNS, HYPOTHESIS_STRATEGIES, ROLLBACK_STRATEGIES

from .common import CommandError, Seconds
from .option_groups import Callback, group_options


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
        type=click.Path(exists=True, dir_okay=False),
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
    for option in reversed(
        (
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
    ):
        command = option(command)
    return variable_options(command)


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
    wrong = next((v for v in variables if "=" not in v), None)
    if wrong is not None:
        raise CommandError(f"--var {wrong}: expected NAME[:TYPE]=VALUE", ExitCode.USAGE)
    words = [f"--var {shlex.quote(_redact_variable(v))}" for v in variables] + [
        f"--var-file {shlex.quote(f)}" for f in files
    ]
    try:
        configuration, secrets = merge_vars(convert_vars(list(variables)), list(files))
    except (ValueError, TypeError, OSError) as error:
        raise CommandError(f"--var: {error}", ExitCode.USAGE) from error
    bytes_variable = next((name for name, value in configuration.items() if isinstance(value, bytes)), None)
    if bytes_variable is not None:
        raise CommandError(f"--var {bytes_variable}:bytes: the bytes type is not supported; use str", ExitCode.USAGE)
    return {"configuration": configuration, "secrets": secrets, "words": words}


def _redact_variable(variable: str) -> str:
    """Redact the value if the variable has a secret-like name, as in `password=[redacted]`."""
    name = variable.partition("=")[0]
    return f"{name}={REDACTED_TEXT}" if is_secret(name, None) else variable


def _check_variable_file(file: Path) -> None:
    try:
        text = text_file.read_file(file, caps.EXPERIMENT_FILE).decode()
        if file.suffix not in (".yaml", ".yml", ".json"):
            wrong = [n for n, line in enumerate(text.splitlines(), 1) if _is_not_assignment(line.strip())]
            if wrong:
                raise CommandError(f"{file}:{wrong[0]}: expected NAME=VALUE", ExitCode.USAGE)
            return
        cap = caps.EXPERIMENT_FILE
        data = json_text.decode_json(text, cap) if file.suffix == ".json" else yaml_text.decode_yaml(text, cap)[0]
    except (OSError, ValueError) as error:
        raise CommandError(f"{file}: cannot be read: {' '.join(str(error).split())}", ExitCode.USAGE) from error
    blocks = data if isinstance(data, Mapping) else {}
    known_blocks = {k: v for k, v in blocks.items() if k in ("configuration", "secrets")}
    if not known_blocks or not all(isinstance(v, Mapping) for v in known_blocks.values()):
        raise CommandError(f"{file}: expected mappings named configuration and secrets", ExitCode.USAGE)


def _is_not_assignment(line: str) -> bool:
    return bool(line) and not line.startswith("#") and "=" not in line
