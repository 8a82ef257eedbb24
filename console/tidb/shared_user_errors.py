"""Finds the app behind an error when several apps log in as one user, because TiDB counts errors only by user."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from console.model.sql.error_codes import LOGIN_CODES

STEADY_ROUNDS = 3  # An app must have been served in this many rounds before its silence means anything.
MAX_ERROR_GAP_ROUNDS = 8  # After this many rounds without an error, the next one begins a new series.


@dataclass
class _Series:
    """The errors of one user and code."""

    first_round: int
    last_round: int
    unassigned: int = 0


@dataclass
class SharedUserErrors:
    """Assigns an error to the apps that fell silent when it began, and otherwise to none.

    An app that has also closed its connections may have stopped, so only failed logins are assigned to it.
    """

    _round: int = 0
    _served: dict[str, deque[int]] = field(default_factory=dict)  # the latest rounds with successes, by app
    _series: dict[tuple[str, str], _Series] = field(default_factory=dict)

    def begin_round(self, served: Collection[str], known: Collection[str]) -> None:
        """Record which apps had successes, and forget those that are no longer known."""
        self._round += 1
        self._served = {name: rounds for name, rounds in self._served.items() if name in known}
        for name in served:
            self._served.setdefault(name, deque(maxlen=STEADY_ROUNDS)).append(self._round)
        since = self._round - MAX_ERROR_GAP_ROUNDS
        self._series = {key: series for key, series in self._series.items() if series.last_round >= since}

    def assign(
        self, key: tuple[str, str], count: int, failures: Mapping[str, int], connected: Collection[str]
    ) -> Counter[str]:
        """Return the errors of a user and code by app. Those that had to wait for an app's silence are included.

        Args:
            failures: For each of the user's apps, the statements that failed while running. The summary has no others.
        """
        series = self._series.setdefault(key, _Series(self._round, self._round))
        series.last_round = self._round
        series.unassigned += count
        is_login = key[1] in LOGIN_CODES
        if not is_login and 2 * sum(failures.values()) >= count:
            weights = {name: failed for name, failed in failures.items() if failed}
            series.unassigned = count
        else:
            suspects = (name for name in failures if is_login or name in connected)
            weights = {name: 1 for name in suspects if self._has_fallen_silent(self._served.get(name, ()), series)}
        assigned = Counter[str]()
        remaining_weight = sum(weights.values())
        for name, weight in weights.items():
            assigned[name] = round(series.unassigned * weight / remaining_weight)
            series.unassigned -= assigned[name]
            remaining_weight -= weight
        return +assigned

    def _has_fallen_silent(self, served: Sequence[int], series: _Series) -> bool:
        if len(served) < STEADY_ROUNDS:
            return False
        usual_gap = (served[-1] - served[0]) / (STEADY_ROUNDS - 1)
        # A pool keeps working after a password change, until its last connection expires.
        began_together = -MAX_ERROR_GAP_ROUNDS <= series.first_round - served[-1] <= usual_gap + 1
        return began_together and self._round - served[-1] >= usual_gap
