"""The `experiment brief`, `new` and `import` commands, which convert experiments to and from other formats."""

from pathlib import Path

import click
import yaml

from console.cli.common import CommandError
from console.cli.options.option_types import UserPath
from console.cli.running import query_database, run_async
from console.experiments.brief import KnownState, UnknownRunError, build_brief, load_known_state
from console.experiments.delegation_prompt import draft_experiment
from console.experiments.parser import OtherToolError, ReadingError, parse_document
from console.extras import load_extra
from console.model.exit_codes import ExitCode
from console.settings import get_state_dir
from console.util.data_folder import DATABASE_FILE
from console.util.input import caps, text_file
from console.util.input.text_file import has_file

from .experiment_files import load_experiment, read_or_fail


@click.command("brief")
@click.argument("name")
@click.option("--previous", metavar="RUN", help="Attach the outcome of an earlier run.")
def print_brief(name: str, previous: str | None) -> int:
    """Print an experiment as a brief for another engineer."""
    chosen_experiment = load_experiment(name, approved_by="nobody yet")  # Approval comes after reading the brief.
    known_state = KnownState()
    names_runs = previous or chosen_experiment.context.get("previous_runs")
    try:
        if names_runs or has_file(get_state_dir() / DATABASE_FILE):
            known_state = run_async(query_database(lambda db: load_known_state(db, chosen_experiment, previous)))
    except UnknownRunError as error:
        raise CommandError(str(error), ExitCode.USAGE) from error
    except CommandError as failure:
        if previous:
            raise
        click.echo(f"note: the brief lacks baseline, tickets and earlier runs: {failure.message}", err=True)
    click.echo(build_brief(chosen_experiment, known_state), nl=False)
    return ExitCode.OK


@click.command("new")
@click.argument("prompt", type=UserPath(dir_okay=False))
@click.option("--out", type=UserPath(dir_okay=False), help="Write the experiment to this new file instead of stdout.")
def write_draft(prompt: str, out: str | None) -> int:
    """Draft an experiment file from a Markdown PROMPT in the format that `brief` prints.

    Missing fields are marked FILL IN in the file and listed one per line; exit 1 if there are any.
    """
    try:
        text = text_file.read_text_file(Path(prompt), caps.EXPERIMENT_FILE)
    except (OSError, ValueError) as error:
        raise CommandError(f"{prompt}: {getattr(error, 'strerror', None) or error}", ExitCode.USAGE) from error
    try:
        parse_document(text.encode(), prompt, "a prompt")
    except OtherToolError as error:
        raise CommandError(str(error), ExitCode.USAGE) from error
    except ReadingError:
        pass  # Plain text, as expected.
    draft = draft_experiment(text)
    _write_output(str(yaml.safe_dump(draft.data, sort_keys=False, allow_unicode=True, width=100)), out)
    for gap in draft.gaps:
        click.echo(f"to fill in: {gap}", err=True)
    for note in draft.notes:
        click.echo(f"note: {note}", err=True)
    return ExitCode.CHECK_FAILED if draft.gaps else ExitCode.OK


@click.command("import")
@click.argument("file", type=UserPath(dir_okay=False))
@click.option("--out", type=UserPath(dir_okay=False), help="Write the experiment to this new file instead of stdout.")
def import_experiment(file: str, out: str | None) -> int:
    """Import a FILE from another tool.

    Chaos Toolkit: adds the console's block and marks the fields you must fill in.

    Chaos Mesh, LitmusChaos, Toxiproxy: converts the file to a runnable experiment and prints the location and effect
    of each difference.
    """
    text, differences = read_or_fail(load_extra("import_file"), Path(file))
    if text:
        _write_output(text, out)
    for line in differences:
        click.echo(f"difference: {line}", err=True)
    if not text:
        raise CommandError(f"{file}: no convertible faults found", ExitCode.USAGE)
    return ExitCode.OK


def _write_output(text: str, out: str | None) -> None:
    """Write to a new file, or to stdout if `out` is None. Raises CommandError if the file exists."""
    if out is None:
        click.echo(text, nl=False)
    elif Path(out).exists():
        raise CommandError(f"{out} already exists; refusing to overwrite it", ExitCode.USAGE)
    else:
        Path(out).write_text(text, encoding="utf-8")
