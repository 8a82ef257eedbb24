"""Turns consecutive polls of the TiDB servers into what each app did in between."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from statistics import fmean

from console.model.sql.app_traffic import IDLE_APP_S, MAX_APPS, MAX_ROUND_AGE_S, OTHER_APPS, AppCounts, AppRound
from console.model.sql.error_codes import read_error_codes
from console.monitor.impact.thresholds import MIN_CLIENT_OPS, MIN_HUNG_SESSIONS

from .app_names import DEFAULT_USER, AppNames
from .app_queries import (
    MAX_ROWS,
    REQUEST_CATEGORIES,
    Category,
    Client,
    ServerCounters,
    Sessions,
    StatementProfile,
    Totals,
)
from .shared_user_errors import SharedUserErrors, list_stopped_at_error
from .users_without_work import UsersWithoutWork

RECENT_ERROR_S = 10
ZONE_STEP_S = 900  # `NOW()` can be in another time zone, and all zones differ by a multiple of this.
# Beyond these, a pool also ends successful reads with a ROLLBACK. SQLAlchemy sends two for each failed write.
MAX_ROLLBACKS_PER_FAILED_READ = 1.5
MAX_ROLLBACKS_PER_FAILED_WRITE = 2.5
MAX_WASTED_PER_TRANSACTION = 4  # statements that can succeed in a transaction before the one that fails it
WAITING_RATIO = 10.0  # to a statement's usual latency
SUMMARY_DISABLED = "the statement summary is disabled (tidb_enable_stmt_summary)"
TOO_MANY_ROWS = f"a TiDB server has over {MAX_ROWS:,} combinations of user, database and error"
_NO_TOTALS = Totals()


@dataclass
class _Tally:
    """One app's activity in a round."""

    successes: int = 0
    failures: int = 0  # statements that failed while running
    seconds: float = 0.0
    commits: int = 0
    has_connected: bool = False  # it ran any statement, so it is present even without a pool
    is_hidden: bool = False  # it ran statements on a server whose evictions may have offset them
    databases: set[str] = field(default_factory=set)  # in which it began or rolled back a transaction, or did work
    errors: Counter[str] = field(default_factory=Counter)
    waiting: int = 0
    waited_s: float = 0
    pending: int = 0
    pending_s: float = 0
    failed_s: float = 0.0
    open_transactions: int = 0  # those that have sent a statement in this round

    def count_wasted(self, controls: Counter[tuple[str, Category]], *, is_writer: bool) -> int:
        """Return how many successes may have been part of transactions that have failed or now hang.

        An app that reads a row and then cannot update it is down, although the reads succeed. The summary does not link
        statements to transactions, so this assumes that each such transaction had `MAX_WASTED_PER_TRANSACTION` of them.

        Args:
            controls: The successful BEGIN, COMMIT and ROLLBACK statements of the round, by database.
            is_writer: The app has committed before.
        """
        begins, commits, rollbacks = (
            sum(controls[database, category] for database in self.databases)
            for category in (Category.BEGIN, Category.COMMIT, Category.ROLLBACK)
        )
        errors = self.errors.total()
        max_rollbacks = MAX_ROLLBACKS_PER_FAILED_WRITE if is_writer else MAX_ROLLBACKS_PER_FAILED_READ
        if self.commits or rollbacks > max_rollbacks * (errors + self.waiting):
            return 0
        unfinished = max(0, begins + rollbacks - commits)
        hung = min(self.waiting, unfinished + self.open_transactions)  # Without autocommit, there is no BEGIN.
        return MAX_WASTED_PER_TRANSACTION * (min(errors, unfinished) + hung)


class AppCounter:
    """Compares each poll of all servers with the previous one.

    A round is not measured if a server has joined, left or restarted, or if its summary has rolled over. Errors do not
    roll over, so they are added to the next round that is measured.
    """

    def __init__(self) -> None:
        self._names = AppNames()
        self._shared_errors = SharedUserErrors()
        self._without_work = UsersWithoutWork()
        self._previous: dict[str, ServerCounters] = {}
        self._last_seen: dict[str, ServerCounters] = {}  # unlike `_previous`, also in an incomplete poll
        self._polled_at = 0.0
        self._errors = Counter[tuple[str, str]]()  # not yet reported
        self._hidden_errors: dict[str, Counter[str]] = {}  # of the apps that were not measured in the last round
        self._writers: set[str] = set()  # the apps that have committed a transaction
        self._failing_users: set[str] = set()  # those judged as a whole, until their next success
        self._active_at: dict[str, float] = {}  # the apps that have a place of their own

    def count(self, t: float, servers: Sequence[ServerCounters], profiles: Mapping[str, StatementProfile]) -> AppRound:
        """Return the round that ends with this poll.

        Args:
            profiles: Those of the statements that sessions are running, by digest.
        """
        previous = self._previous if t - self._polled_at <= MAX_ROUND_AGE_S else {}
        seconds = t - self._polled_at
        self._previous = self._last_seen = {each.server: each for each in servers}
        self._polled_at = t
        poll_s = _measure_poll(servers)
        if not all(each.is_summary_enabled and not each.is_truncated for each in servers):
            self._previous = {}
            return AppRound(problem=TOO_MANY_ROWS if any(each.is_truncated for each in servers) else SUMMARY_DISABLED)

        self._names.learn(servers, self._active_at)
        self._without_work.learn(t, servers)
        self._learn_writers(servers)
        pairs = [(previous[each.server], each) for each in servers if each.server in previous]
        if not pairs:
            self._errors.clear()
        for before, after in pairs:
            self._errors += _count_errors(after) - _count_errors(before)
        is_continuous = [self._is_continuous(before, after) for before, after in pairs]
        if previous.keys() != self._previous.keys() or not all(is_continuous):
            return AppRound(poll_s=poll_s)

        tallies = defaultdict[str, _Tally](_Tally)
        controls = Counter[tuple[str, Category]]()
        monitoring = sum(self._add_statements(before, after, tallies, controls) for before, after in pairs)
        sessions = [each for server in servers for each in server.sessions]
        self._add_errors(servers, sessions, tallies, seconds)
        self._add_waits(sessions, profiles, tallies)
        for name, tally in tallies.items():
            tally.successes = max(0, tally.successes - tally.count_wasted(controls, is_writer=name in self._writers))
        self._end_whole_user_outages(tallies)
        apps, unmeasured = self._group_apps(t, tallies)
        suspects = sorted(self._list_suspects(servers) - apps.keys())[:MAX_APPS]
        has_check = (
            sum(_count_rise(before, after, Category.CHECK) for before, after in pairs) > MIN_CLIENT_OPS * seconds
        )
        polls = fmean(_count_rise(before, after, Category.POLL) for before, after in pairs)
        return AppRound(
            round(seconds, 3),
            apps,
            unmeasured,
            tuple(suspects),
            monitoring=monitoring,
            has_check=has_check,
            polls=max(1.0, round(polls, 2)),
            poll_s=poll_s,
        )

    def list_served(self, servers: Sequence[ServerCounters]) -> set[str]:
        """Return the apps that these servers have served since they were last seen, with no error or slow statement.

        This needs no complete poll, because one server's successes prove that an app is not down.
        """
        served = set[str]()
        doubtful = set[str]()
        for after in servers:
            before = self._last_seen.get(after.server, after)
            users = {user for user, _ in _count_errors(after) - _count_errors(before)}
            users |= {each.client.user for each in after.sessions if each.digest}
            doubtful.update(name for user in users for name in (user, *self._names.list_by_user(user)))
            for key, totals in after.statements.items():
                client, category = key
                if category is Category.WORK and totals.successes > before.statements.get(key, _NO_TOTALS).successes:
                    served.add(self._names.find(client) or client.user)
        self._last_seen = {each.server: each for each in servers}
        return served - doubtful

    def _learn_writers(self, servers: Sequence[ServerCounters]) -> None:
        keys = (key for server in servers for key in server.statements)
        names = (self._names.find(client) for client, category in keys if category is Category.COMMIT)
        self._writers = (self._writers & self._active_at.keys()) | set(filter(None, names))

    def _list_suspects(self, servers: Sequence[ServerCounters]) -> set[str]:
        """Return the apps with a recent error. A short observation must wait for their next attempt."""
        suspects = set[str]()
        for server in servers:
            for (user, code), errors in server.errors.items():
                if errors.age_s % ZONE_STEP_S >= RECENT_ERROR_S:
                    continue
                if names := self._names.list_by_user(user):
                    suspects.update(names)
                elif self._without_work.is_failing_app(servers, (user, code), is_known=user in self._active_at):
                    suspects.add(user)
        return suspects

    def _is_continuous(self, before: ServerCounters, after: ServerCounters) -> bool:
        """Return whether a server's counts can be subtracted. If some have moved to another user, merge those users."""
        if before.window != after.window:
            return False
        evicted = _count_rise(before, after, Category.EVICTED)
        by_database = Counter[str]()
        shrunk = set[str]()
        for client, category in before.statements.keys() | after.statements.keys():
            if category is Category.WORK:
                key = client, category
                rise = (
                    after.statements.get(key, _NO_TOTALS).executions - before.statements.get(key, _NO_TOTALS).executions
                )
                by_database[client.database] += rise
                if rise < -evicted:
                    shrunk.add(client.database)
        if evicted < 0 or any(by_database[database] < -evicted for database in shrunk):
            return False  # The summary was cleared.
        for database in shrunk:
            self._names.merge_users(database)
        return True

    def _add_statements(
        self,
        before: ServerCounters,
        after: ServerCounters,
        tallies: defaultdict[str, _Tally],
        controls: Counter[tuple[str, Category]],
    ) -> int:
        """Add one server's statements to the tallies, and return how many were not an app's."""
        work = defaultdict[str, list[tuple[Totals, Totals]]](list)
        monitoring = 0
        for key in before.statements.keys() | after.statements.keys():
            client, category = key
            old = before.statements.get(key, _NO_TOTALS)
            new = after.statements.get(key, _NO_TOTALS)
            if old == new:
                continue
            succeeded = new.successes - old.successes
            name = self._names.find(client)
            if name is None and category is Category.WORK and succeeded > 0:
                self._without_work.note_success(client.user)
            if category in REQUEST_CATEGORIES:
                controls[client.database, category] += succeeded
            elif category is Category.MONITORING or (name is None and category is Category.SETUP):
                monitoring += succeeded
            if name is not None:
                tallies[name].has_connected = True
            if name is not None and category in REQUEST_CATEGORIES:
                tally = tallies[name]
                tally.databases.add(client.database)
                tally.failures += max(0, new.errors - old.errors)
                if category is Category.COMMIT:
                    tally.commits += max(0, succeeded)
                elif category is Category.WORK:
                    work[name].append((old, new))

        has_evicted = _count_rise(before, after, Category.EVICTED) > 0
        for name, pairs in work.items():
            successes = sum(new.successes - old.successes for old, new in pairs)
            tallies[name].successes += max(0, successes)
            tallies[name].seconds += max(0.0, sum(new.seconds - old.seconds for old, new in pairs))
            has_run = any(new.last_seen > old.last_seen for old, new in pairs)
            has_only_failed = not successes and any(new.errors > old.errors for old, new in pairs)
            tallies[name].is_hidden |= has_evicted and has_run and successes <= 0 and not has_only_failed
        return max(0, monitoring)

    def _add_errors(
        self,
        servers: Sequence[ServerCounters],
        sessions: Sequence[Sessions],
        tallies: defaultdict[str, _Tally],
        seconds: float,
    ) -> None:
        connected = {name for name, tally in tallies.items() if tally.has_connected}
        for client in {each.client for each in sessions}:
            if name := self._names.find(client):
                connected.add(name)
            elif not client.database:
                connected.update(self._names.list_by_user(client.user))
        served = [name for name, tally in tallies.items() if tally.successes]
        committed = [name for name, tally in tallies.items() if tally.commits]
        self._shared_errors.begin_round(served, committed, self._active_at)
        for key, count in self._errors.items():
            user, code = key
            names = self._names.list_by_user(user)
            if len(names) > 1:
                failures = {name: tallies[name].failures for name in names}
                stopped = {self._names.find(client) for client in list_stopped_at_error(servers, key)}
                for name, share in self._shared_errors.assign(key, count, failures, connected, stopped).items():
                    tallies[name].errors[code] += share
                    if name not in names:
                        self._failing_users.add(user)
            elif names:
                tallies[names[0]].errors[code] += count
            elif self._without_work.is_failing_app(
                servers, key, is_known=user in self._active_at, rate=count / seconds
            ):
                tally = tallies[self._name_idle_user(user, sessions)]
                held_count, held_s = self._without_work.take_errors(key)
                tally.errors[code] += held_count + count
                tally.failed_s = max(tally.failed_s, held_s)
            else:
                self._without_work.hold_errors(key, count, seconds)
        self._errors.clear()

    def _end_whole_user_outages(self, tallies: defaultdict[str, _Tally]) -> None:
        """Credit a user that was judged as a whole with the first successes in any of its databases."""
        for user in sorted(self._failing_users):
            if successes := sum(tallies[name].successes for name in self._names.list_by_user(user)):
                tallies[user].successes = successes
                self._failing_users.remove(user)
        self._failing_users &= self._active_at.keys() | tallies.keys()

    def _name_idle_user(self, user: str, sessions: Iterable[Sessions]) -> str:
        """Name a user with errors and no work in the summary. It may have been failing since before the window."""
        clients = (each.client for each in sessions if each.client.user == user)
        return next((each.database for each in clients if self._names.is_merged(each.database)), user)

    def _add_waits(
        self, sessions: Iterable[Sessions], profiles: Mapping[str, StatementProfile], tallies: defaultdict[str, _Tally]
    ) -> None:
        """Count the sessions that hang. An export or a batch job is slow too, but no slower than usual."""
        for each in sessions:
            profile = profiles.get(each.digest)
            user, database = each.client
            name = self._names.find(Client(user, database or profile.database) if profile else each.client)
            if profile is not None and user != DEFAULT_USER and not self._names.list_by_user(user):
                name = name or user  # A statement that it has run before hangs, before it has run enough for a name.
            age_s = min(each.age_s, self._without_work.measure_silence(user))
            if name:
                tallies[name].open_transactions += each.transactions
            if each.digest and profile is None and (name or each.size >= MIN_HUNG_SESSIONS):
                tally = tallies[name or user or OTHER_APPS]
                tally.pending += each.size
                tally.pending_s = max(tally.pending_s, age_s)
            elif name and profile is not None and each.age_s >= WAITING_RATIO * profile.usual_s:
                tallies[name].waiting += each.size
                tallies[name].waited_s = max(tallies[name].waited_s, age_s)

    def _group_apps(self, t: float, tallies: Mapping[str, _Tally]) -> tuple[dict[str, AppCounts], tuple[str, ...]]:
        """Return the counts of the active apps, and the names of those that evictions hide."""
        self._active_at = {name: at for name, at in self._active_at.items() if t - at < IDLE_APP_S}
        groups = defaultdict[str, list[_Tally]](list)
        for name, tally in sorted(tallies.items(), key=lambda pair: (-pair[1].successes, pair[0])):
            if tally.successes or tally.errors or tally.waiting or tally.pending or tally.is_hidden:
                # Users that have never worked, such as those of a password scan, must leave room for the apps.
                limit = MAX_APPS - 1 if tally.databases or tally.waiting else MAX_APPS - MAX_APPS // 8
                has_place = name in self._active_at or len(self._active_at) < limit
                if has_place:
                    self._active_at[name] = t
                groups[name if has_place else OTHER_APPS].append(tally)
        apps = {}
        hidden_errors = {}
        for name, group in groups.items():
            errors = sum((each.errors for each in group), self._hidden_errors.get(name, Counter()))
            if any(each.is_hidden for each in group) and not any(each.successes for each in group):
                hidden_errors[name] = errors
            else:
                apps[name] = _sum_tallies(group, errors)
        self._hidden_errors = hidden_errors
        return apps, tuple(hidden_errors)


def _sum_tallies(tallies: Sequence[_Tally], errors: Counter[str]) -> AppCounts:
    successes = sum(each.successes for each in tallies)
    finished = successes + sum(each.failures for each in tallies)
    return AppCounts(
        successes=successes,
        latency_s=round(sum(each.seconds for each in tallies) / finished, 5) if successes else 0.0,
        errors=dict(read_error_codes(errors)) if errors else {},
        waiting=sum(each.waiting for each in tallies),
        pending=sum(each.pending for each in tallies),
        waited_s=max(each.waited_s for each in tallies) or max(each.pending_s for each in tallies),
        failed_s=round(max(each.failed_s for each in tallies), 3),
    )


def _count_errors(server: ServerCounters) -> Counter[tuple[str, str]]:
    return Counter({key: errors.total for key, errors in server.errors.items()})


def _count_rise(before: ServerCounters, after: ServerCounters, category: Category) -> int:
    return _sum_category(after, category).executions - _sum_category(before, category).executions


def _sum_category(server: ServerCounters, category: Category) -> Totals:
    rows = [totals for (_, each), totals in server.statements.items() if each is category]
    return Totals(sum(each.executions for each in rows), seconds=sum(each.seconds for each in rows))


def _measure_poll(servers: Sequence[ServerCounters]) -> float:
    polls = [_sum_category(server, Category.POLL) for server in servers]
    return round(sum(each.seconds for each in polls) / max(1, sum(each.executions for each in polls)), 5)
