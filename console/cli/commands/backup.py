"""The `backup` and `export` commands, which copy the database to a file or print it as JSON."""

from __future__ import annotations

import json
import time
from pathlib import Path
from typing import Any

import click

from console.cli.common import CommandError, emit_json, query_database, run_async
from console.cli.options.option_types import UserPath
from console.model.exit_codes import ExitCode
from console.settings import get_state_dir
from console.storage import Database
from console.storage.backup import back_up as copy
from console.storage.backup import create_private_file, export_tables
from console.util.data_folder import make_private_folder


@click.command()
@click.argument("file", required=False, type=UserPath(path_type=Path))
def backup(file: Path | None) -> int:
    """Back up the database to FILE. Safe while consoles are running. Defaults to a new file under `backups` in the
    data directory.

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
    size = run_async(query_database(lambda db: copy(db, target)))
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
    """Export the database as JSON. Includes injections, steps, audit log, runs and campaigns; secrets are redacted."""
    if out is not None:
        _require_new_file(out)

    async def read_tables(db: Database) -> dict[str, Any]:
        exported = {"exported_wall": round(time.time(), 3), "database": str(db.path), **await export_tables(db)}
        if out is not None:
            create_private_file(out)
        return exported

    data = run_async(query_database(read_tables))
    if out is None:
        emit_json(data)
        return ExitCode.OK
    out.write_text(json.dumps(data, indent=2) + "\n", encoding="utf-8")
    click.echo(f"{out}: " + ", ".join(f"{len(rows)} {name}" for name, rows in data.items() if isinstance(rows, list)))
    return ExitCode.OK


def _require_new_file(target: Path) -> None:
    if target.exists() or target.is_symlink():
        raise CommandError(f"{target} already exists; refusing to overwrite it", ExitCode.USAGE)
