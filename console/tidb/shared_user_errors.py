"""Finds the app behind an error when several apps log in as one user, because TiDB counts errors only by user."""

from collections import Counter, deque
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from console.model.sql.error_codes import LOGIN_CODES
from console.monitor.impact.thresholds import MIN_UNEXPLAINED_ERRORS, OUTAGE_S

from .app_queries import Category, Client, ServerCounters, Totals

STEADY_ROUNDS = 3  # An app must have been served in this many rounds before its silence means anything.
MAX_STEADY_GAP_ROUNDS = 2  # An app that is served less often has too little traffic to be judged alone.
MIN_STEADY_RATE = MIN_UNEXPLAINED_ERRORS / OUTAGE_S  # the same limit, in statements per second
ONSET_TOLERANCE_S = 5  # between an app's last statement and its first error
MAX_ERROR_GAP_ROUNDS = 8  # After this many rounds without an error, the next one begins a new series.


@dataclass
class _Series:
    """The errors of one user and code."""

    first_round: int
    last_round: int
    unassigned: int = 0
    silent: Sequence[str] = ()  # the apps that fell silent when it began
    failing: set[str] = field(default_factory=set)  # the apps whose statements failed in the last round


@dataclass
class SharedUserErrors:
    """Assigns an error to the apps that fell silent when it began, and otherwise to none.

    An app that has also closed its connections may have stopped, so only failed logins are assigned to it. If no app
    has steady traffic, none can fall silent. While none is served, the errors then go to the user as a whole.
    """

    _round: int = 0
    _served: dict[str, deque[int]] = field(default_factory=dict)  # the latest rounds with successes, by app
    _committed: dict[str, deque[int]] = field(default_factory=dict)  # the same for commits
    _series: dict[tuple[str, str], _Series] = field(default_factory=dict)

    def begin_round(self, served: Collection[str], committed: Collection[str], known: Collection[str]) -> None:
        """Record which apps had successes and commits, and forget those that are no longer known."""
        self._round += 1
        for history, names in ((self._served, served), (self._committed, committed)):
            for name in [name for name in history if name not in known]:
                del history[name]
            for name in names:
                history.setdefault(name, deque(maxlen=STEADY_ROUNDS)).append(self._round)
        self._series = {key: series for key, series in self._series.items() if not self._has_ended(series)}

    def _has_ended(self, series: _Series) -> bool:
        has_recovered = bool(series.silent) and not any(self._has_fallen_silent(name, series) for name in series.silent)
        return self._round - series.last_round > (1 if has_recovered else MAX_ERROR_GAP_ROUNDS)

    def assign(
        self,
        key: tuple[str, str],
        count: int,
        failures: Mapping[str, int],
        connected: Collection[str],
        stopped: Collection[str | None],
    ) -> Counter[str]:
        """Return the errors of a user and code by app. Those that had to wait for an app's silence are included.

        Args:
            failures: For each of the user's apps, the statements that failed while running. The summary has no others.
            stopped: The apps from `list_stopped_at_error`, which decides for those that were never seen working.
        """
        series = self._series.setdefault(key, _Series(self._round, self._round))
        series.last_round = self._round
        series.unassigned += count
        user, code = key
        is_login = code in LOGIN_CODES
        served = {name: self._served.get(name, ()) for name in failures}
        failing = {name: failed for name, failed in failures.items() if failed}
        is_explained = not is_login and 2 * sum(failing.values()) >= count
        is_spread = bool(series.failing) and series.failing.isdisjoint(failing)
        series.failing = set(failing)
        suspects = [name for name in failures if is_login or name in connected]
        silent = [name for name in suspects if self._has_fallen_silent(name, series)]
        series.silent = silent or series.silent
        already_silent = [name for name in suspects if not served[name] and name in stopped]
        is_quiet = not any(self._round in each or _is_steady(each) for each in served.values())
        if is_explained and not (is_quiet and is_spread):
            weights = failing
            series.unassigned = count
        elif is_quiet and not already_silent:
            weights = {user: 1}
        else:
            weights = dict.fromkeys([*silent, *already_silent], 1)
        assigned = Counter[str]()
        remaining_weight = sum(weights.values())
        for name, weight in weights.items():
            assigned[name] = round(series.unassigned * weight / remaining_weight)
            series.unassigned -= assigned[name]
            remaining_weight -= weight
        return +assigned

    def _has_fallen_silent(self, name: str, series: _Series) -> bool:
        """An app whose writes fail can still read, but its commits stop."""
        committed = self._committed.get(name, ())
        has_stopped_committing = _is_steady(committed) and self._has_stopped(committed, series)
        return has_stopped_committing or self._has_stopped(self._served.get(name, ()), series)

    def _has_stopped(self, served: Sequence[int], series: _Series) -> bool:
        if len(served) < STEADY_ROUNDS:
            return False
        usual_gap = _measure_gap(served)
        # A pool keeps working after a password change, until its last connection expires.
        began_together = -MAX_ERROR_GAP_ROUNDS <= series.first_round - served[-1] <= usual_gap + 1
        return began_together and self._round - served[-1] >= usual_gap


def _measure_gap(served: Sequence[int]) -> float:
    return (served[-1] - served[0]) / (STEADY_ROUNDS - 1)


def _is_steady(served: Sequence[int]) -> bool:
    return len(served) == STEADY_ROUNDS and _measure_gap(served) <= MAX_STEADY_GAP_ROUNDS


def list_stopped_at_error(servers: Sequence[ServerCounters], key: tuple[str, str]) -> list[Client]:
    """Return the user's clients whose steady work ended when this error first occurred. It must still be occurring."""
    failing_s = max(server.errors[key].span_s for server in servers if key in server.errors)
    work = dict[Client, Totals]()
    for server in servers:
        now = max((totals.last_seen for totals in server.statements.values()), default=0)  # the last poll
        for (client, category), totals in server.statements.items():
            if client.user == key[0] and category is Category.WORK:
                relative = totals._replace(first_seen=totals.first_seen - now, last_seen=totals.last_seen - now)
                work[client] = relative.combine(work[client]) if client in work else relative
    return [
        client
        for client, totals in work.items()
        if ONSET_TOLERANCE_S < totals.last_seen - totals.first_seen <= totals.executions / MIN_STEADY_RATE
        and abs(failing_s + totals.last_seen) <= ONSET_TOLERANCE_S
    ]
