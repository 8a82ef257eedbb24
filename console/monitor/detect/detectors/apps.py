"""Reports the SQL apps in which the floor has found an outage."""

from console.model.cluster import Cluster
from console.model.sql.sql_causes import is_own_error
from console.model.vocabulary import Symptom
from console.monitor.detect.ledger import Detector, Ledger
from console.monitor.impact.apps.app_text import format_apps
from console.monitor.impact.thresholds import MAX_BRIDGED_S


class AppOutageDetector(Detector):
    """Keeps one finding for all apps that are down. Without counts, it stays as it is for `MAX_BRIDGED_S`.

    Its value is an error code, if an app fails with one that no server fault causes.
    """

    raises = (Symptom.APP_DOWN,)

    def __init__(self) -> None:
        self._names: set[str] = set()  # the apps that have been down during the finding
        self._counted_at = -1.0
        self._cleared_at = 0.0

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        apps = cluster.apps
        if self._names and cluster.t - apps.counted_at > MAX_BRIDGED_S:
            self._clear(ledger, apps.counted_at)
        if apps.counted_at == self._counted_at:
            return
        self._counted_at = apps.counted_at
        outages = {name: outage for name in apps.list_down() if (outage := apps.loads[name].outages.ongoing)}
        if outages:
            self._names |= outages.keys()
            onset = max(self._cleared_at, min(outage.began for outage in outages.values()))
            rejected = (apps.loads[name] for name in outages if not apps.loads[name].intervals[-1].sessions.waiting)
            codes = (code for load in rejected for code, _ in load.count_outage_errors()[:1])
            own_error = next((int(code) for code in codes if is_own_error(code)), None)
            ledger.report(Symptom.APP_DOWN, None, onset, value=own_error, detail=format_apps(outages))
        elif self._names:
            states = (apps.loads[name].outages for name in self._names if name in apps.loads)
            ends = [
                each.ended for state in states for each in (*state.earlier, state.current) if each and each.is_confirmed
            ]
            self._clear(ledger, max(ends, default=cluster.t))

    def _clear(self, ledger: Ledger, t: float) -> None:
        ledger.clear(Symptom.APP_DOWN, None, t)
        self._names = set()
        self._cleared_at = t
