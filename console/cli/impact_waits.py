"""Waits before and after a watched fault, so that its client impact is measured as on the dashboard."""

from console.model.clients.traffic_source import has_tidb
from console.model.sql.app_traffic import SLOW_POLL_S
from console.monitor.impact.apps.app_state import find_monitoring_problem
from console.monitor.impact.thresholds import HOLD_S, MIN_BASELINE_SAMPLES
lazy from console.model.injections.fault_record import FaultRecord
lazy from console.model.view import View

SQL_BASELINE_S = MIN_BASELINE_SAMPLES * SLOW_POLL_S
SQL_BASELINE_TIMEOUT_S = 20.0
RECOVERY_TIMEOUT_S = 20.0


def has_sql_baseline(view: View) -> bool:
    """Return whether the apps have been counted for long enough, or TiDB's totals if the apps cannot be counted."""
    cluster = view.cluster
    apps = cluster.apps
    if not has_tidb(cluster):
        return True
    if find_monitoring_problem(cluster):
        return bool(view.impact.baseline_ops) or view.now >= SQL_BASELINE_S
    return apps.counted_at - apps.counted_since >= SQL_BASELINE_S


def is_impact_final(record: FaultRecord | None, view: View) -> bool:
    """Return whether the impact of a fault has ended, and the apps have been counted since then."""
    if record is None or record.ended is None:
        return True
    if record.impact.is_ongoing:
        return False
    ended = max([record.ended, *(period.ended for period in record.impact.all_periods)])
    apps = view.cluster.apps
    return not apps.loads or (apps.counted_at >= ended + HOLD_S and not apps.has_unserved)
