"""Parses the arguments of `inject`: fault type, target, duration and parameters."""

import re
from collections.abc import Sequence
from typing import NamedTuple

from console.cli.common import CommandError
from console.cli.options.cluster_options import list_platform_options
from console.model.exit_codes import ExitCode
from console.model.fault import (
    Fault,
    suggest_parameter,
    suggest_target_list,
)
from console.model.fault_types import FAULTS
from console.model.injections.refusal_code import RefusalCode
from console.util.formatting import describe_not_found
from console.util.quantity import parse_quantity
from console.util.structs import replace
lazy from console.session.game_master import GAME_MASTER, GAME_MASTER_SPEC

from .option_groups import ClusterArgs

DURATION_PREFIX = "duration="  # Accepted for compatibility with `:inject`.
_SERVER_NAME = re.compile(r"[A-Za-z][\w.:-]*\d")  # such as tikv1 or tikv-10.0.1.5:20160


class InjectArguments(NamedTuple):
    """The positional arguments, and the cluster options that may have consumed one of them."""

    kind: str
    target: str
    words: tuple[str, ...]  # Everything after the target: a duration and NAME=VALUE parameters.
    cluster_args: ClusterArgs


def parse_params(pairs: tuple[str, ...], fault: Fault) -> dict[str, float]:
    """Parse `name=value` pairs, where a value may include the parameter's unit.

    Raises CommandError for the first invalid pair.
    """
    units = {param.name: param.unit for param in fault.params}
    params = {}
    for pair in pairs:
        raw_name, _, value = pair.partition("=")
        name = raw_name.strip()
        try:
            params[name] = parse_quantity(value, units.get(name, ""))
        except ValueError as error:
            usage = f"{fault.kind} takes {', '.join(units) or 'no parameter'}"
            reason = error if name in units else usage
            raise CommandError(f"--param {pair!r}: expected name=number; {reason}", ExitCode.USAGE) from error
        if not name:
            raise CommandError(f"--param {pair!r}: expected name=number", ExitCode.USAGE)
    return params


def realign_arguments(parsed: InjectArguments) -> InjectArguments:
    """Correct the arguments if an option consumed the fault type, so that click assigned each one position too early.

    For example, click parses `--local kill tikv1 30s` as `--local=kill`, with kind `tikv1` and target `30s`.
    """
    if parsed.kind in FAULTS or not parsed.words:
        return parsed
    option = _find_option_with_kind(parsed.cluster_args)
    if option is None:
        return parsed
    platform_values = parsed.cluster_args.platform
    return InjectArguments(
        kind=str(platform_values[option]),
        target=parsed.kind,
        words=(parsed.target, *parsed.words),
        cluster_args=replace(parsed.cluster_args, platform={**platform_values, option: ""}),
    )


def list_param_words(words: Sequence[str]) -> list[str]:
    return [word for word in words if "=" in word and not word.startswith(DURATION_PREFIX)]


def _find_option_with_kind(cluster_args: ClusterArgs) -> str | None:
    """Return the option that consumed the fault type as its value, or None."""
    for option in list_platform_options():
        if option.is_value_optional and cluster_args.platform[option.name] in FAULTS:
            return option.name
    return None


def reject_extra_targets(arguments: InjectArguments, fault: Fault) -> None:
    """Raise CommandError if server names follow the target, as in `kill tikv0 tikv1`."""
    names = [word for word in arguments.words if _SERVER_NAME.fullmatch(word)]
    if names:
        raise CommandError(suggest_target_list(fault, [arguments.target, *names]), ExitCode.USAGE)


def read_duration(words: Sequence[str], option_value: float | None, fault: Fault) -> float | None:
    """Return the duration from the arguments after the target, or from `--for`. Raises CommandError."""
    unprefixed_words = [word.removeprefix(DURATION_PREFIX) for word in words]
    texts = [word for word in unprefixed_words if "=" not in word]
    for word in words:
        if hint := suggest_parameter(fault, word):
            raise CommandError(f"{RefusalCode.BAD_DURATION}: {hint}", ExitCode.USAGE)
    try:
        times = [parse_quantity(text, "s") for text in texts]
    except ValueError as error:
        raise CommandError(f"expected a duration or NAME=VALUE after the target: {error}", ExitCode.USAGE) from error
    if option_value is not None:
        times.append(option_value)
    if len(times) > 1:
        raise CommandError("the fault duration is specified twice", ExitCode.USAGE)
    return times[0] if times else None


def find_fault(kind: str, target: str) -> Fault:
    """Look up a fault type by name. Raises CommandError if it is unknown."""
    if kind in FAULTS:
        return FAULTS[kind]

    known_kinds = {**FAULTS, GAME_MASTER: GAME_MASTER_SPEC}
    if kind in known_kinds:
        return known_kinds[kind]
    if target in known_kinds:
        # This is not a complete command, because one without the user's --sim or --dry-run would inject a real fault.
        remedy = f"replace `{kind} {target}` with `{target} {kind}`"
        raise CommandError(f"UNKNOWN_KIND: the fault type must precede the target; {remedy}", ExitCode.USAGE)
    problem = describe_not_found("fault type", kind, sorted(known_kinds))
    raise CommandError(f"UNKNOWN_KIND: {problem}", ExitCode.USAGE)
