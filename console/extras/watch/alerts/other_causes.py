"""Alerts that no incident causes: rows of the audit log, and standing troubles such as a disk below its reserve."""

from __future__ import annotations

from collections.abc import Sequence

from console.model.cluster import Cluster
from console.model.cluster_level import LOST_MAJORITY, UNKNOWN_STATE, find_reasons, list_open
from console.model.incident import Incident
from console.model.standing_trouble import Trouble
from console.model.text import clean_line
from console.storage import Database, audit
from console.storage.audit import AuditRow
from console.storage.audit_rows import JOB_ACTION, parse_data

from .alert import Alert, Phase, build_text
from .register import AlertRegister

PRODUCTION_CODE = "ENV_PRODUCTION"
MAX_ROWS = 200  # read at once
MIN_TROUBLE_S = 60.0  # replicas that are missing for a moment while PD moves data are no news
TROUBLE_ENDED_S = 30.0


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


class TroubleAlerts:
    """Remembers which troubles of a cluster were reported. `register`: also those that earlier watches reported."""

    def __init__(self, cluster: str, register: AlertRegister) -> None:
        self._cluster, self._register = cluster, register
        self._key_prefix = f"{cluster}/trouble/"
        self._lasting: dict[str, tuple[Trouble, float, float]] = {}  # by key: the trouble, its first and last time
        self._reported = {key for key, _ in register if key.startswith(self._key_prefix)}

    def list_due_alerts(
        self,
        cluster: Cluster,
        incidents: Sequence[Incident],
        now: float,
        wall: float,
        injected: Sequence[str] = (),
        *,
        seeing: bool = True,
    ) -> list[Alert]:
        """List the alerts to send now. `now`: session seconds; `wall`: Unix seconds; `seeing`: whether the cluster can
        be observed."""
        if not seeing:
            return []
        explained = {
            name for i in list_open(incidents) for name in ("", *i.components)
        }  # these have alerts of their own
        for trouble in find_reasons(cluster, incidents):
            if trouble.kind != UNKNOWN_STATE:
                key = f"{self._key_prefix}{trouble.kind}/{trouble.component}"
                self._lasting[key] = trouble, self._lasting.get(key, (trouble, now, now))[1], now
        due_alerts = []
        for key, (trouble, first, last) in list(self._lasting.items()):
            if now - last >= TROUBLE_ENDED_S:
                del self._lasting[key]
            elif key not in self._reported and last - first >= MIN_TROUBLE_S and trouble.component not in explained:
                self._reported.add(key)
                due_alerts.append(self._build_alert(key, Phase.BEGAN, trouble, wall, injected))
        ended = [key for key in self._reported if key not in self._lasting and now >= TROUBLE_ENDED_S]
        for key in ended:
            self._reported.remove(key)
            kind, _, component = key.removeprefix(self._key_prefix).partition("/")
            trouble = Trouble(kind, component, " of ".join(filter(None, (kind, component))))
            due_alerts.append(self._build_alert(key, Phase.OVER, trouble, wall, ()))
        return due_alerts

    def _build_alert(self, key: str, phase: Phase, trouble: Trouble, wall: float, injected: Sequence[str]) -> Alert:
        severity = "critical" if trouble.kind == LOST_MAJORITY else "warning"
        prefix = "ended: " if phase is Phase.OVER else ""
        return Alert(
            key=key,
            phase=phase,
            severity=severity,
            fault=trouble.kind,
            component=trouble.component,
            title=clean_line(f"{self._cluster}: {prefix}{trouble.text}", 200),
            text=build_text(f"{prefix}{trouble.text}", injected=injected),
            at=wall,
        )
