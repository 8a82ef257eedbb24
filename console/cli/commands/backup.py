"""The `backup` and `export` commands, which copy the database to a file or print it as JSON."""

import json
import sys
import time
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import ExitStack
from pathlib import Path

import click
import msgspec

from console.cli.common import CommandError
from console.cli.options.option_types import UserPath
from console.cli.output.plain_output import print_and_wait
from console.cli.output.progress import show_progress
from console.cli.running import query_database, run_async
from console.model.exit_codes import ExitCode
from console.settings import get_state_dir
from console.storage import Database
from console.storage.backup import (
    EXPORTED_TABLES,
    count_exported_rows,
    create_private_file,
    export_sessions,
    export_table,
)
from console.storage.backup import back_up as copy
from console.util.data_folder import make_private_folder
from console.util.safe_output import clean_structure

SESSIONS_KEY = "sessions"


@click.command()
@click.argument("file", required=False, type=UserPath(path_type=Path))
def backup(file: Path | None) -> int:
    """Back up the database to FILE. Safe while consoles are running. Defaults to a new file under `backups` in the
    data directory. It includes the session logs that `report` reads.

    The backup is verified and readable only by its owner. Exit 2 if FILE already exists.
    """
    if file is None:
        try:
            make_private_folder(get_state_dir() / "backups")
        except OSError as error:
            raise CommandError(f"{error.filename}: {error.strerror}", ExitCode.NOT_RUN) from error
    target = file or _choose_free_name(
        get_state_dir() / "backups" / time.strftime("console-%Y%m%dT%H%M%S.db", time.gmtime())
    )
    _require_new_file(target)
    size = run_async(query_database(lambda db: copy(db, target), "backing up the database"))
    click.echo(f"{target}: {size} bytes, integrity check ok")
    return ExitCode.OK


def _choose_free_name(name: Path) -> Path:
    """Return the path, with a numeric suffix if another backup was made in the same second."""
    path = name
    number = 2
    while path.exists():
        path = name.with_stem(f"{name.stem}-{number}")
        number += 1
    return path


@click.command()
@click.option("--out", type=UserPath(path_type=Path), help="Write to this new file instead of stdout.")
def export(out: Path | None) -> int:
    """Export the database as JSON. Includes injections, steps, audit log, runs, campaigns and session logs; secrets
    are redacted.
    """
    if out is None:
        run_async(query_database(_print_export, ""))
        return ExitCode.OK
    _require_new_file(out)
    counts = run_async(query_database(lambda db: _save_export(db, out), ""))
    click.echo(f"{out}: " + ", ".join(f"{counts[table]} {table}" for table in (*EXPORTED_TABLES, SESSIONS_KEY)))
    return ExitCode.OK


async def _print_export(db: Database) -> None:
    async for text in _format_export(db, Counter(), is_printed=True):
        await print_and_wait(text)


async def _save_export(db: Database, out: Path) -> Counter[str]:
    """Write the export to a new file, which is removed on failure, and return the number of rows per table."""
    counts = Counter[str]()
    create_private_file(out)
    with ExitStack() as on_failure:
        on_failure.callback(out.unlink, missing_ok=True)
        try:
            with out.open("w", encoding="utf-8") as file:
                async for text in _format_export(db, counts, is_printed=False):
                    file.write(text)
        except OSError as error:
            raise CommandError(f"{out}: {error.strerror}", ExitCode.NOT_RUN) from error
        on_failure.pop_all()
    return counts


async def _format_export(db: Database, counts: Counter[str], *, is_printed: bool) -> AsyncIterator[str]:
    """Yield one indented JSON object in pieces, and add the number of rows per table to `counts`."""
    header = {"exported_wall": round(time.time(), 3), "database": str(db.path)}
    yield json.dumps(clean_structure(header) if is_printed else header, indent=2).removesuffix("\n}")
    is_on_screen = is_printed and sys.stdout.isatty()
    with show_progress("" if is_on_screen else "exporting", await count_exported_rows(db)) as report_progress:
        for table in (*EXPORTED_TABLES, SESSIONS_KEY):
            pages = export_sessions(db) if table == SESSIONS_KEY else export_table(db, table, is_printed=is_printed)
            yield f',\n  "{table}": ['
            async for rows in pages:
                # `json` is slow at indenting. The outer list gives the rows their depth in the document.
                text = msgspec.json.format(json.dumps([rows], check_circular=False), indent=2)
                yield ("," if counts[table] else "") + text.removeprefix("[\n  [").removesuffix("\n  ]\n]")
                counts[table] += len(rows)
                report_progress(counts.total() - counts[SESSIONS_KEY])
            yield "\n  ]" if counts[table] else "]"
    yield "\n}\n"


def _require_new_file(target: Path) -> None:
    if target.exists() or target.is_symlink():
        raise CommandError(f"{target} already exists; refusing to overwrite it", ExitCode.USAGE)
