"""The `dev` command group, for developers of the console."""

from __future__ import annotations

from pkgutil import resolve_name

import click

from console.diagnose.signatures import load_signatures
from console.extras import load_extra
from console.model.exit_codes import ExitCode

from .common import CommandError, emit_json, print_table
from .evaluate import evaluate
from .help_text import CommandGroup


@click.group(cls=CommandGroup)
def dev() -> None:
    """Evaluate diagnoses and advice, or build the helper image."""


dev.add_command(load_extra("dev advice command"))


@dev.command()
@click.argument("faults", nargs=-1, metavar="[FAULT]...")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def signatures(faults: tuple[str, ...], as_json: bool) -> int:
    """Compare clue weights for the given faults (default: all inferred faults).

    A weight in brackets applies when the clue is absent.
    """
    inferred_signatures = {name: s for name, s in load_signatures().items() if s.weights}
    if unknown := [name for name in faults if name not in inferred_signatures]:
        raise CommandError(
            f"{unknown[0]!r} has no weights (available: {', '.join(inferred_signatures)})", ExitCode.USAGE
        )
    chosen_signatures = {name: inferred_signatures[name] for name in faults or inferred_signatures}
    if as_json:
        emit_json(
            {n: {"prior": s.prior, "weights": s.weights, "missing": s.missing} for n, s in chosen_signatures.items()}
        )
        return ExitCode.OK
    rows = [("(prior)", *(f"{s.prior:g}" for s in chosen_signatures.values()))]
    for clue in sorted({clue for s in chosen_signatures.values() for clue in (*s.weights, *s.missing)}):
        present = (f"{s.weights[clue]:g}" if clue in s.weights else "." for s in chosen_signatures.values())
        missing = (f" [{s.missing[clue][0]:g}]" if clue in s.missing else "" for s in chosen_signatures.values())
        rows.append((clue, *map(str.__add__, present, missing)))
    print_table(rows, ("clue", *chosen_signatures))
    return ExitCode.OK


dev.add_command(evaluate, "eval")
dev.add_command(resolve_name("console.platforms.docker.commands:nettools"), "nettools")
