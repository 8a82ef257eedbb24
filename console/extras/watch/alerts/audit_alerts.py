"""Alerts from the audit log: an attempt on production, an incomplete rollback, a rejected hypothesis, a failed job."""

from __future__ import annotations

from console.model.text import clean_line
from console.storage import Database, audit
from console.storage.audit import AuditRow
from console.storage.audit_rows import parse_data
from console.storage.job_results import JOB_ACTION

from .alert import Alert, Phase

PRODUCTION_CODE = "ENV_PRODUCTION"
MAX_ROWS = 200  # read at once


class AuditAlerts:
    """Follows the audit log from its present end. Runs count only on `lab`; an attempt on production counts always."""

    def __init__(self, db: Database, lab: str, project: str) -> None:
        self._db, self._lab, self._project = db, lab, project
        self._last_seq: int | None = None

    async def list_due_alerts(self) -> list[Alert]:
        """Return the alerts for the rows since the last call. Raises StorageError."""
        if self._last_seq is None:
            self._last_seq = max((row.seq for row in await audit.read_rows(self._db, 1)), default=0)
        rows = await audit.read_rows_after(self._db, self._last_seq, MAX_ROWS)
        self._last_seq = rows[-1].seq if rows else self._last_seq
        return [alert for row in rows if (alert := self._build_alert(row)) is not None]

    def _build_alert(self, row: AuditRow) -> Alert | None:
        data = parse_data(row)
        why = clean_line(data.get("why", ""), 1000)
        if row.action == "refused" and PRODUCTION_CODE in f"{data.get('code')} {why}":
            severity, kind, title = "warning", "production", "a fault in production was refused"
            text = f"{clean_line(row.actor, 200)} asked for it: {why}"
        elif row.action == "escalation" and data.get("lab") == self._lab:
            severity, kind = "critical" if data.get("severity") == "critical" else "warning", "experiment"
            title = clean_line(data.get("finding"), 200)
            text = f"{why}\n" + clean_line(f"Run {data.get('id')}; on call: {data.get('on_call')}", 300)
        elif row.action == JOB_ACTION and data.get("exit_code"):
            severity, kind, text = "warning", "schedule", why
            title = f"the scheduled job {clean_line(data.get('job'), 40)} failed"
        else:
            return None
        key, title = f"{self._project}/audit/{row.seq}", f"{self._project}: {title}"
        return Alert(key, Phase.BEGAN, severity, kind, "", title, text, row.at_wall, has_end=False)
