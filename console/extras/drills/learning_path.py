"""A learner's progress and next drill: first those never passed, then those passed days ago. Also the team's table."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from console.storage.drill_attempts import PASSING_POINTS, REPEAT_AFTER_S, Attempt, list_repeats

from .drill import LEVEL_NAMES, Drill


@dataclass(frozen=True, slots=True)
class DrillProgress:
    """One person's progress in one drill. `best`: None if it was never tried; `due`: it was passed and is to be
    repeated."""

    drill: Drill
    tries: int
    best: int | None
    due: bool

    @property
    def passed(self) -> bool:
        """Whether the drill was ever passed."""
        return self.best is not None and self.best >= PASSING_POINTS


@dataclass(frozen=True, slots=True)
class Learner:
    """A row of the team's table. `levels`: the finished ones; `kept`: the share of repeated drills that were passed
    again days after the first time, None if none was repeated."""

    who: str
    tries: int
    passed: int
    levels: tuple[int, ...]
    mean: float
    kept: float | None


def list_progress(attempts: Sequence[Attempt], drills: dict[str, Drill], now: float) -> list[DrillProgress]:
    """List every drill with the progress in these attempts of one person. `now`: Unix seconds."""
    rows = []
    for drill in drills.values():
        own_attempts = [a for a in attempts if a.drill == drill.name]
        passed = [a.at_wall for a in own_attempts if a.passed]
        due = bool(passed) and now - max(passed) >= REPEAT_AFTER_S
        rows.append(DrillProgress(drill, len(own_attempts), max((a.points for a in own_attempts), default=None), due))
    return rows


def choose_next_drill(attempts: Iterable[Attempt], drills: dict[str, Drill], now: float) -> str:
    """Return the first drill that was never passed, or else the due one that was passed longest ago, or an empty text.
    `now`: Unix seconds."""
    passed = {a.drill: a.at_wall for a in attempts if a.passed}
    never_passed = next((name for name in drills if name not in passed), "")
    if never_passed:
        return never_passed
    name, at = min(((n, passed[n]) for n in drills), key=lambda pair: pair[1], default=("", now))
    return name if now - at >= REPEAT_AFTER_S else ""


def list_finished_levels(attempts: Sequence[Attempt], drills: dict[str, Drill]) -> tuple[int, ...]:
    """List the levels of which every drill was passed."""
    passed = {a.drill for a in attempts if a.passed}
    return tuple(n for n in LEVEL_NAMES if {d.name for d in drills.values() if d.level == n} <= passed)


def list_learners(attempts: Sequence[Attempt], drills: dict[str, Drill]) -> list[Learner]:
    """List everybody who has tried a drill, those with the most passed drills first."""
    rows = []
    for who in dict.fromkeys(a.who for a in attempts):
        own_attempts = [a for a in attempts if a.who == who]
        passed = {a.drill for a in own_attempts if a.passed}
        mean = sum(a.points for a in own_attempts) / len(own_attempts)
        rows.append(
            Learner(
                who,
                len(own_attempts),
                len(passed),
                list_finished_levels(own_attempts, drills),
                mean,
                _measure_retention(own_attempts),
            )
        )
    return sorted(rows, key=lambda r: (-r.passed, -r.mean, r.who))


def _measure_retention(attempts: Sequence[Attempt]) -> float | None:
    """Return the share of drills that were passed again after days, or None if none was repeated."""
    repeated = [a.passed for a in list_repeats(attempts)]
    return sum(repeated) / len(repeated) if repeated else None
