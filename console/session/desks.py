"""The desks of a session: the stored data and the services that an operator can look at beside the cluster."""

from __future__ import annotations

import time
from collections.abc import Callable, Coroutine
from functools import cached_property
from typing import Any

from console.extras import load_extra
from console.model.listed_rows import Kpi, ServiceStatus
from console.model.session_api import TrialsApi
from console.settings import Settings
from console.storage import Database, StorageError

from .audit_reader import AuditReader
from .run_reports import Reports
from .search_desk import LogReader, SearchDesk, read_no_logs
from .tickets import Tickets

DAY_S = 86400.0
TREND_PARTS = 14  # of a trend: two weeks by the day
StartTask = Callable[[str, Coroutine[Any, Any, object]], None]


class KpiReader:
    """Implements `KpiApi`. `mode`: figures of live and of simulated clusters are never mixed."""

    def __init__(self, db: Database | None = None, mode: str = "") -> None:
        self._db, self._mode = db, mode

    async def list_kpis(self, days: int) -> tuple[Kpi, ...] | str:
        """Return the figures of the last `days` days, each with its trend, or one line why they cannot be read."""
        if self._db is None:
            return "a record has no figures"
        from console.reports.kept_figures import load_period_figures

        now = time.time()
        try:
            return tuple(
                (await load_period_figures(self._db, now - days * DAY_S, now, self._mode)).list_trends(TREND_PARTS)
            )
        except StorageError as error:
            return str(error)


class Desks:
    """Implements `DesksApi`. Without arguments all desks are empty, as in a record. `keeps_secret`: returns whether the
    stored data would reveal a fault that is still secret; `start_task`: runs a task beside the session; `read_logs`:
    returns the components' logs."""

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
        self._db, self._settings, self._read_logs = db, settings, read_logs
        self._keeps_secret, self._start_task = keeps_secret, start_task
        self.reports = Reports(db)
        self.tickets = tickets or Tickets()
        self.figures = KpiReader(db, mode)

    @property
    def audit(self) -> AuditReader:
        """The audit log, except while it would reveal a secret."""
        if self._keeps_secret():
            return AuditReader(why_none="not shown while the game master keeps a secret")
        return AuditReader(self._db)

    @property
    def search(self) -> SearchDesk:
        """The full-text search over all stored data and the components' logs."""
        return SearchDesk(self._db, secret=self._keeps_secret(), read_logs=self._read_logs)

    @cached_property
    def trials(self) -> TrialsApi:
        """The trials of the failure modes; their catalogue is imported on request."""
        desk: TrialsApi = load_extra("TrialDesk")(self._db, self._start_task)
        return desk

    async def check_services(self) -> tuple[ServiceStatus, ...]:
        """Ask the services around the console for their present state; a record asks none."""
        if self._settings is None:
            return ()
        from console.settings import get_state_dir

        from .service_checks import ServiceChecks

        return await ServiceChecks(self._settings, get_state_dir()).check_all()
