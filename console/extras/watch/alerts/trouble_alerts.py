"""Decides when a trouble that is no incident causes an alert: a disk below its reserve, lost replicas, a slow store."""

from __future__ import annotations

from collections.abc import Sequence

from console.model.cluster import Cluster
from console.model.cluster_level import LOST_MAJORITY, UNKNOWN_STATE, find_reasons, list_open
from console.model.incident import Incident
from console.model.standing_trouble import Trouble
from console.model.text import clean_line

from .alert import Alert, Phase, build_text
from .register import AlertRegister

MIN_TROUBLE_S = 60.0  # replicas that are missing for a moment while PD moves data are no news
TROUBLE_ENDED_S = 30.0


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
