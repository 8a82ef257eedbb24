"""The `dev` command group, for developers of the console."""

from pkgutil import resolve_name

import click
from msgspec import to_builtins

from console.cli.common import CommandError
from console.cli.output.help_text import CommandGroup
from console.cli.output.plain_output import emit_json, print_table
from console.extras import load_extra
from console.model.exit_codes import ExitCode
from console.monitor.diagnose.signatures import Signature, load_signatures

from .evaluate import evaluate


@click.group(cls=CommandGroup)
def dev() -> None:
    """Evaluate diagnoses and advice, or build the helper image."""


dev.add_command(load_extra("dev advice command"))


@dev.command()
@click.argument("faults", nargs=-1, metavar="[FAULT]...")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def signatures(faults: tuple[str, ...], as_json: bool) -> int:
    """Compare clue weights for the given faults (default: all inferred faults).

    `no` marks a contradiction, `*` direct evidence, and a time in brackets when an absent clue starts to count.
    """
    inferred = {name: signature for name, signature in load_signatures().items() if signature.weights}
    for name in faults:
        if name not in inferred:
            raise CommandError(f"{name!r} has no weights (available: {', '.join(inferred)})", ExitCode.USAGE)
    chosen = {name: inferred[name] for name in faults or inferred}
    if as_json:
        emit_json({name: _to_data(signature) for name, signature in chosen.items()})
        return ExitCode.OK

    clues: set[str] = set()
    for signature in chosen.values():
        clues.update(signature.scored_clues, signature.proven_by)
    priors = [f"{signature.prior:g}" for signature in chosen.values()]
    rows = [["(prior)", *priors]]
    for clue in sorted(clues):
        weights = [_format_weights(signature, clue) for signature in chosen.values()]
        rows.append([clue, *weights])
    print_table(rows, ("clue", *chosen))
    return ExitCode.OK


def _to_data(signature: Signature) -> dict[str, object]:
    fields = ("prior", "weights", "expected_within_s", "proven_by", "contradicted_by", "healthy", "min_duration_s")
    return {name: getattr(signature, name) for name in fields} | {"lookalikes": to_builtins(signature.lookalikes)}


def _format_weights(signature: Signature, clue: str) -> str:
    text = f"{signature.weights[clue]:g}" if clue in signature.weights else "."
    if clue in signature.contradicted_by:
        text = "no"
    if clue in signature.proven_by:
        text += "*"
    if clue in signature.expected_within_s:
        text += f" [{signature.expected_within_s[clue]:g}s]"
    return text


dev.add_command(evaluate, "eval")
dev.add_command(resolve_name("console.platforms.docker.commands:nettools"), "nettools")
