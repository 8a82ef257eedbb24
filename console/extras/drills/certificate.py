"""The certificate of a finished level: one page (Markdown) whose checksum is sealed in the audit log."""

from __future__ import annotations

import re
import time
from collections.abc import Sequence
from pathlib import Path

from console.extras.synthesis import notary
from console.model.data_folder import make_private_folder, refuse_link
from console.model.text import escape_markdown, format_utc
from console.storage import Database
from console.storage.drill_attempts import PASSING_POINTS, Attempt

from .drill import LEVEL_NAMES, Drill

CERTIFICATE_FOLDER, PAGE_FILE = "certificates", "certificate.md"


def build_page(user: str, level: int, attempts: Sequence[Attempt], drills: dict[str, Drill], now: float) -> str:
    """Return the page. Each drill counts by its best attempt."""
    rows = []
    for drill in (d for d in drills.values() if d.level == level):
        best = max((a for a in attempts if a.drill == drill.name), key=lambda a: a.points)
        day, took = format_utc(best.at_wall)[:10], f"{best.seconds:.0f} s"
        rows.append(f"| {drill.title} | {best.points} | {took} | {best.hints} | {best.seed} | {day} |")
    return "\n".join(
        [
            f"# {escape_markdown(user, 80)} has finished the level *{LEVEL_NAMES[level]}*",
            "",
            f"Every drill of this level was passed ({PASSING_POINTS} of 100 points or more) on simulated clusters of "
            "Chaos Console.",
            "",
            "| drill | points | time | hints | seed | day |",
            "| --- | --- | --- | --- | --- | --- |",
            *rows,
            "",
            f"Written {format_utc(now)}. `SHA256SUMS` beside this page holds its sum; the audit log of the machine "
            "that wrote it has the seal.",
            "",
        ]
    )


async def write_certificate(db: Database, home: Path, user: str, page: str, level: int) -> Path:
    """Write the page and seal it. Raises StorageError, OSError, ValueError."""
    name = f"{re.sub(r'[^a-z0-9]+', '-', user.lower()).strip('-') or 'somebody'}-{LEVEL_NAMES[level]}"
    folder = make_private_folder(
        make_private_folder(home / CERTIFICATE_FOLDER) / f"{name}-{time.strftime('%Y%m%d', time.gmtime())}"
    )
    path, sums = folder / PAGE_FILE, folder / notary.SUMS_FILE
    refuse_link(path).write_text(page, encoding="utf-8")
    refuse_link(sums).write_text(notary.build_sums([path], folder), encoding="utf-8")
    await notary.seal_session(db, user, folder.name, sums, path)
    return path


async def find_changes(db: Database, path: Path) -> list[str]:
    """List the differences from the sealed page; empty if there are none. `path`: of the page. Raises StorageError."""
    folder = path.parent
    return await notary.find_changes(db, folder.name, folder / notary.SUMS_FILE, folder / PAGE_FILE, folder)
