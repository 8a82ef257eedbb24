"""Gives the UI access to stored data, such as the audit log and KPIs, and to external service checks."""

import contextlib
import time
from collections.abc import Callable, Coroutine, Mapping
from functools import cached_property
from typing import Any

from console.extras import load_extra
from console.model.session.listed_rows import AuditEntry, Kpi, ServiceStatus
from console.model.session.session_api import TrialsApi, UnavailableError
from console.settings import Settings, get_state_dir
from console.storage import Database, StorageError
from console.storage.audit_log import audit
from console.storage.audit_log.audit_rows import find_row, format_brief, format_details, list_related, parse_data
from console.util.formatting import format_utc_second, pluralize
from console.util.safe_output import clean_line, clean_lines
lazy from console.reports.period_figures import load_period_figures
lazy from console.session.service_checks import ServiceChecks

from .run_reports import Reports
from .text_search import LogReader, TextSearch, read_no_logs
from .tickets import Tickets

MAX_ROWS = 1000
_UNLISTED_FIELDS = ("login", "correlation", "lab")  # shown only in a row's full text
_SENTENCE_BY_ACTION = {
    "inject": "injected {kind} on {targets}",
    "exceed-limit": "confirmed exceeding the limit of {limit} for {domain}: {targets}",
    "refused": "refused {kind} on {target}: {why}",
    "revert": "reverted {kind}, {outcome}: {reason}",
    "foreign-fault": "could not revert {kind} on {target}, injected by {owner}",
    "forget": "deleted the marker of {kind} on {target}, injected by {owner}",
    "unmarked": "failed to mark a fault in PD: {why}",
    "revert-requested": "requested a revert while the lab was unreachable: {reason}",
    "forget-revert": "stopped reverting {kind} on {target}",
    "watchdog-replaced": "replaced a watchdog that had stopped",
    "revert-all": "reverted all faults, {outcome}: {reason}",
    "disarm": "disarmed the console: {reason}",
    "arm": "armed the console: {reason}",
    "confirm": "confirmed the rollback of run {id}",
    "allow": "allowed faults on cluster {cluster_id}",
    "revoke": "revoked fault permission for cluster {cluster_id}",
    "cluster-test": "started a cluster test: {scenarios}",
    "cluster-test-ended": "finished a cluster test: {result}",
    "app-test": "started an app test: {faults}",
    "check": "started consistency check {id}",
    "check-ended": "finished consistency check {id}",
    "note": "{text}",
}
DAY_S = 86400.0
TREND_PARTS = 14  # points per trend: one per day over two weeks
StartTask = Callable[[str, Coroutine[Any, Any, object]], None]


class AuditReader:
    """Reads the audit log for the UI. Implements `AuditApi`.

    Args:
        why_none: The message to show if the log is missing or hidden.
    """

    def __init__(self, db: Database | None = None, *, why_none: str = "a recording has no audit log") -> None:
        self._db = db
        self._why_none = why_none

    async def list_rows(self) -> tuple[AuditEntry, ...]:
        """Return the rows, newest first. Raises UnavailableError."""
        if self._db is None:
            raise UnavailableError(self._why_none)
        try:
            rows = await audit.read_rows(self._db, MAX_ROWS)
        except StorageError as error:
            raise UnavailableError(str(error)) from error
        return tuple(
            AuditEntry(
                row.seq,
                row.at_wall,
                clean_line(row.actor, 100),
                clean_line(row.action, 40),
                clean_line(_describe_row(row.action, parse_data(row)), 600),
            )
            for row in reversed(rows)
        )

    async def read_row(self, seq: int) -> tuple[str, ...]:
        """Return the full text of a row, followed by the other rows for the same request."""
        if self._db is None:
            return (self._why_none,)
        try:
            row = await find_row(self._db, seq)
            related_rows = [] if row is None else await list_related(self._db, row)
        except StorageError as error:
            return (str(error),)
        if row is None:
            return ("this row no longer exists",)

        head = f"{format_utc_second(row.at_wall)}Z  {row.action}  by {row.actor}"
        lines = [head, *format_details(row).split("\n")]
        if related_rows:
            lines += ["", "rows of the same request:"]
        for other in related_rows:
            lines.append(f"{other.seq}  {format_utc_second(other.at_wall)}Z  {other.action}: {format_brief(other)}")
        return clean_lines(lines, 600)

    async def verify_chain(self) -> tuple[str, bool]:
        """Verify the hash chain. Return a one-line result and whether the log is intact."""
        if self._db is None:
            return "", True
        verification = await audit.verify(self._db)
        if verification.fault is not None:
            return f"BROKEN: {clean_line(verification.fault, 300)}", False
        return f"{pluralize(verification.rows, 'row')}, verified: none changed or removed", True


def _describe_row(action: str, data: Mapping[str, Any]) -> str:
    """Describe a row, such as `injected kill on tikv1`. Actions without a template list their fields."""
    fields = dict(data)
    for name, value in data.items():
        if isinstance(value, list):
            fields[name] = ", ".join(map(str, value))
    with contextlib.suppress(KeyError):  # The action has no template, or the row lacks one of its fields.
        return _SENTENCE_BY_ACTION[action].format_map(fields)

    parts = []
    for name, value in fields.items():
        if name in _UNLISTED_FIELDS or value in ("", None) or isinstance(value, dict):
            continue
        parts.append(f"{name} {value}")
    return " · ".join(parts)


class KpiReader:
    """Reads KPIs for the UI. Implements `KpiApi`.

    Args:
        mode: The session mode. Data from live and simulated clusters is never mixed.
    """

    def __init__(self, db: Database | None = None, mode: str = "") -> None:
        self._db = db
        self._mode = mode

    async def list_kpis(self, days: int) -> tuple[Kpi, ...]:
        """Return the KPIs for the last `days` days, with their trends. Raises UnavailableError."""
        if self._db is None:
            raise UnavailableError("a recording has no KPIs")

        now = time.time()
        try:
            figures = await load_period_figures(self._db, now - days * DAY_S, now, self._mode)
            return tuple(figures.list_trends(TREND_PARTS))
        except StorageError as error:
            raise UnavailableError(str(error)) from error


class Lookups:
    """Groups the readers for stored data and service status. Implements `LookupsApi`.

    Without arguments, all lookups are empty, as in a replay.

    Args:
        keeps_secret: Returns whether the stored data would reveal a secret fault.
        start_task: Runs a background task.
        read_logs: Returns the components' logs.
    """

    def __init__(
        self,
        db: Database | None = None,
        mode: str = "",
        tickets: Tickets | None = None,
        settings: Settings | None = None,
        keeps_secret: Callable[[], bool] = lambda: False,
        start_task: StartTask | None = None,
        read_logs: LogReader = read_no_logs,
    ) -> None:
        self._db = db
        self._settings = settings
        self._read_logs = read_logs
        self._keeps_secret = keeps_secret
        self._start_task = start_task
        self.reports = Reports(db)
        self.tickets = tickets or Tickets()
        self.figures = KpiReader(db, mode)

    @property
    def audit(self) -> AuditReader:
        """The audit log reader. The log is hidden while a secret fault is active."""
        if self._keeps_secret():
            return AuditReader(why_none="hidden while a game master fault is active")
        return AuditReader(self._db)

    @property
    def search(self) -> TextSearch:
        """The full-text search over all stored data and the components' logs."""
        return TextSearch(self._db, secret=self._keeps_secret(), read_logs=self._read_logs)

    @cached_property
    def trials(self) -> TrialsApi:
        """The failure mode trials, imported on first use."""
        trials: TrialsApi = load_extra("TrialService")(self._db, self._start_task)
        return trials

    async def check_services(self) -> tuple[ServiceStatus, ...]:
        """Check the status of the external services. Returns nothing in a replay."""
        if self._settings is None:
            return ()

        return await ServiceChecks(self._settings, get_state_dir()).check_all()
