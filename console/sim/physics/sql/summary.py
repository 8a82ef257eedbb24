"""Models the system tables in which one TiDB process counts statements and errors by user."""

import hashlib
import math
import re
from collections import defaultdict, deque
from dataclasses import dataclass, field
from functools import lru_cache
from typing import NamedTuple

WINDOW_S = 1800  # the default `tidb_stmt_summary_refresh_interval`
KEPT_WINDOWS = 3  # The console reads only the last hour.
# The first match wins, as in the console's query.
_CATEGORIES = {
    "begin": r"^BEGIN",
    "commit": r"^COMMIT",
    "rollback": r"^ROLLBACK",
    "poll": r"information_schema\.client_errors_summary_by_user",
    "check": r"chaos_console_check_\w",  # `\w` skips the prefix literal in the latency query
    "monitoring": r"^SHOW |chaos_console_|(?i:information_schema|performance_schema|mysql)\.",
    "work": r"^(?:INSERT|UPDATE) | FROM (?!DUAL)",
}


class SummaryKey(NamedTuple):
    user: str
    database: str
    category: str
    digest: str


@dataclass
class StatementTotals:
    executions: int = 0  # including the failed ones
    errors: int = 0
    seconds: float = 0.0
    min_s: float = math.inf
    max_s: float = 0.0
    first_seen: float = math.inf  # Unix time at which the first execution started
    last_seen: float = 0.0

    def add(self, other: StatementTotals) -> None:
        self.executions += other.executions
        self.errors += other.errors
        self.seconds += other.seconds
        self.min_s = min(self.min_s, other.min_s)
        self.max_s = max(self.max_s, other.max_s)
        self.first_seen = min(self.first_seen, other.first_seen)
        self.last_seen = max(self.last_seen, other.last_seen)


@dataclass
class SummaryWindow:
    began: float  # Unix time
    statements: dict[SummaryKey, StatementTotals] = field(default_factory=lambda: defaultdict(StatementTotals))


@dataclass
class ErrorTotals:
    first_seen: float
    last_seen: float = 0.0
    count: int = 0


class UserSummary:
    """`statements_summary`, its history, and `client_errors_summary_by_user`. All times are Unix times."""

    def __init__(self) -> None:
        self.windows = deque([SummaryWindow(0.0)], maxlen=KEPT_WINDOWS)
        self.errors: dict[tuple[str, int], ErrorTotals] = {}  # by user and error number

    def add_statement(self, key: SummaryKey, began: float, ended: float, *, has_failed: bool) -> None:
        """Count a finished statement. As in TiDB, the first one after a window's end opens the next window."""
        if ended >= self.windows[-1].began + WINDOW_S:
            self.windows.append(SummaryWindow(ended // WINDOW_S * WINDOW_S))
        seconds = ended - began
        self.windows[-1].statements[key].add(
            StatementTotals(1, int(has_failed), seconds, seconds, seconds, began, began)
        )

    def add_error(self, user: str, number: int, now: float) -> None:
        totals = self.errors.setdefault((user, number), ErrorTotals(now))
        totals.count += 1
        totals.last_seen = now


@lru_cache(maxsize=512)
def build_summary_key(user: str, database: str, text: str) -> SummaryKey:
    category = next((name for name, pattern in _CATEGORIES.items() if re.search(pattern, text)), "setup")
    return SummaryKey(user, database, category, hashlib.sha256(text.encode()).hexdigest())
