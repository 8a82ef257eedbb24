"""Summarizes a fault's client impact app by app, for a demo's captions and result."""

from console.model.injections.fault_record import FaultRecord
from console.monitor.impact.apps.app_text import format_apps, list_unaffected
from console.monitor.impact.impact_text import summarize_impact

MAX_APPS = 5


def summarize_clients(record: FaultRecord, *, names_clients: bool = True) -> str:
    """Return text such as `orders stalled 14s; billing unaffected`. Without SQL apps, it describes all clients."""
    impact = record.impact
    is_final = not record.running
    affected = sorted(
        ((name, app) for name, app in impact.apps.items() if app.periods),
        key=lambda pair: (-(pair[1].stalled_s or 0.0), -pair[1].errors, pair[0]),
    )
    parts = [
        f"{name} {summarize_impact(app, is_final=is_final, names_clients=False)}" for name, app in affected[:MAX_APPS]
    ]
    if others := [name for name, _ in affected[MAX_APPS:]]:
        parts.append(f"also {format_apps(others)}")
    do_apps_miss_stall = impact.stalled_s and not any(app.stalled_s for _, app in affected)
    if not affected or do_apps_miss_stall:
        parts.insert(0, summarize_impact(impact, is_final=is_final, names_clients=names_clients or bool(impact.apps)))
    unaffected = list_unaffected(impact)
    if unaffected and (affected or len(impact.apps) > 1):
        parts.append(f"{format_apps(unaffected)} unaffected")
    if unknown := [name for name, app in impact.apps.items() if not app.periods and name not in unaffected]:
        parts += [] if record.running or len(impact.apps) == 1 else [f"{format_apps(unknown)} not measured"]
    return "; ".join(parts)
