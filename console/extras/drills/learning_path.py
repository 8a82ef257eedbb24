"""Tracks a learner's progress, chooses the next drill and issues certificates."""

import re
import time
from collections.abc import Iterable, Sequence
from pathlib import Path

from msgspec import Struct

from console.extras.synthesis import checksums
from console.storage import Database
from console.storage.drill_attempts import PASSING_POINTS, REPEAT_AFTER_S, Attempt, list_repeats
from console.util.data_folder import claim_path, make_private_folder
from console.util.formatting import format_utc, format_utc_date
from console.util.markdown import build_table, render_page

from .drill import LEVEL_NAMES, Drill

CERTIFICATE_FOLDER = "certificates"
PAGE_FILE = "certificate.md"


def build_page(user: str, level: int, attempts: Sequence[Attempt], drills: dict[str, Drill], now: float) -> str:
    """Return the certificate as Markdown, listing the best attempt at each drill in the level."""
    rows = []
    for drill in drills.values():
        if drill.level != level:
            continue
        drill_attempts = [attempt for attempt in attempts if attempt.drill == drill.name]
        best = max(drill_attempts, key=lambda attempt: attempt.points)
        day = format_utc_date(best.at_wall)
        rows.append((drill.title, best.points, t"{best.seconds:.0f}s", best.hints, best.seed, day))
    return render_page(
        t"# {user:.80} has finished the level *{LEVEL_NAMES[level]}*",
        t"Passed every drill in this level (at least {PASSING_POINTS} of 100 points) on Chaos Console simulated "
        t"clusters.",
        build_table(("drill", "points", "time", "hints", "seed", "day"), rows),
        t"Issued {format_utc(now)}. The checksum is in `SHA256SUMS` in this directory; the seal is in the issuing "
        t"host's audit log.",
    )


async def write_certificate(db: Database, home: Path, user: str, page: str, level: int) -> Path:
    """Write a certificate, record its checksum in the audit log, and return its path.

    Raises `StorageError`, `OSError` or `ValueError`.
    """
    user_slug = re.sub(r"[^a-z0-9]+", "-", user.lower()).strip("-") or "somebody"
    date = time.strftime("%Y%m%d", time.gmtime())
    parent = make_private_folder(home / CERTIFICATE_FOLDER)
    folder = claim_path(parent / f"{user_slug}-{LEVEL_NAMES[level]}-{date}", is_folder=True)

    path = folder / PAGE_FILE
    sums = folder / checksums.SUMS_FILE
    path.write_text(page, encoding="utf-8")
    sums.write_text(checksums.build_sums([path], folder), encoding="utf-8")
    await checksums.seal_session(db, user, folder.name, sums, path)
    return path


async def find_changes(db: Database, path: Path) -> list[str]:
    """Compare the certificate at `path` with its recorded checksum, and list any changes. Raises `StorageError`."""
    folder = path.parent
    return await checksums.find_changes(db, folder.name, folder / checksums.SUMS_FILE, folder / PAGE_FILE, folder)


class DrillProgress(Struct, frozen=True):
    drill: Drill
    tries: int
    best: int | None  # None if never attempted
    due: bool  # passed earlier and due for review

    @property
    def passed(self) -> bool:
        """Whether the drill was ever passed."""
        return self.best is not None and self.best >= PASSING_POINTS


class Learner(Struct, frozen=True):
    """One learner's row in the team progress table."""

    who: str
    tries: int
    passed: int
    levels: tuple[int, ...]  # completed levels
    mean: float
    # The pass rate on drills repeated days after the first pass, or None if none were repeated.
    kept: float | None


def list_progress(attempts: Sequence[Attempt], drills: dict[str, Drill], now: float) -> list[DrillProgress]:
    """Return one person's progress in every drill. `now` is in Unix seconds."""
    rows = []
    for drill in drills.values():
        own_attempts = [a for a in attempts if a.drill == drill.name]
        pass_times = [a.at_wall for a in own_attempts if a.passed]
        is_due = bool(pass_times) and now - max(pass_times) >= REPEAT_AFTER_S
        best = max((a.points for a in own_attempts), default=None)
        rows.append(DrillProgress(drill, len(own_attempts), best, is_due))
    return rows


def choose_next_drill(attempts: Iterable[Attempt], drills: dict[str, Drill], now: float) -> str:
    """Return the first drill that has not been passed.

    If all have been passed, return the one most overdue for review, or an empty string if none is due.

    Args:
        now: The current time in Unix seconds.
    """
    last_passed_at = {attempt.drill: attempt.at_wall for attempt in attempts if attempt.passed}
    for name in drills:
        if name not in last_passed_at:
            return name

    due_names = [name for name in drills if now - last_passed_at[name] >= REPEAT_AFTER_S]
    return min(due_names, key=lambda name: last_passed_at[name], default="")


def list_finished_levels(attempts: Sequence[Attempt], drills: dict[str, Drill]) -> tuple[int, ...]:
    """Return the levels in which every drill has been passed."""
    passed = {a.drill for a in attempts if a.passed}
    unfinished_levels = {drill.level for drill in drills.values() if drill.name not in passed}
    return tuple(level for level in LEVEL_NAMES if level not in unfinished_levels)


def list_learners(attempts: Sequence[Attempt], drills: dict[str, Drill]) -> list[Learner]:
    """List everyone who has attempted a drill, sorted by most drills passed."""
    rows = []
    for learner in dict.fromkeys(a.who for a in attempts):
        own_attempts = [a for a in attempts if a.who == learner]
        passed = {a.drill for a in own_attempts if a.passed}
        mean = sum(a.points for a in own_attempts) / len(own_attempts)
        rows.append(
            Learner(
                who=learner,
                tries=len(own_attempts),
                passed=len(passed),
                levels=list_finished_levels(own_attempts, drills),
                mean=mean,
                kept=_measure_retention(own_attempts),
            )
        )
    return sorted(rows, key=lambda r: (-r.passed, -r.mean, r.who))


def _measure_retention(attempts: Sequence[Attempt]) -> float | None:
    """Return the pass rate on repeated drills, or None if none were repeated."""
    repeat_results = [a.passed for a in list_repeats(attempts)]
    return sum(repeat_results) / len(repeat_results) if repeat_results else None
