"""Reports the client impact of a fault that `inject --watch` has followed, and what it could not measure."""

from collections.abc import Iterator
from typing import Any

from console.model.cluster import Cluster
from console.model.impact_periods import Source
from console.model.injections.fault_record import FaultRecord
from console.monitor.impact.apps.app_text import list_affected
from console.monitor.impact.impact_text import summarize_impact
from console.session.fault_records.disruptions import list_blind_spots
from console.util.safe_output import clean_line
from console.util.structs import replace

MAX_LINE_LENGTH = 600


def list_impact_lines(record: FaultRecord, cluster: Cluster) -> Iterator[str]:
    """Yield a line for each SQL app, worst first. TiDB's totals are listed only if they add to those lines."""
    impact = record.impact
    affected = list_affected(impact)
    adds_to_apps = impact.stalled_s or (impact.periods and not affected)
    for name, app in (affected | impact.apps).items():
        effects = summarize_impact(app, is_final=False, names_clients=False)
        gaps = " (partly not measured)" if app.periods and not app.is_complete else ""
        yield clean_line(f"impact on {name}: {effects}{gaps}", MAX_LINE_LENGTH)
    if impact.source is not Source.TIDB or not impact.apps or adds_to_apps:
        totals = summarize_impact(replace(impact, apps={}), is_final=False)
        yield f"impact in TiDB's totals: {totals}" if impact.source is Source.TIDB else f"impact: {totals}"
    yield from (f"warning: {text}" for text in list_blind_spots(record, cluster))


def impact_to_data(record: FaultRecord, cluster: Cluster) -> dict[str, Any]:
    """Return the JSON representation, with times relative to the injection."""
    impact = record.impact
    return {
        "source": impact.source,
        **impact.to_data(record.began),
        "apps": {name: app.to_data(record.began) for name, app in impact.apps.items()},
        "warnings": list(list_blind_spots(record, cluster)),
    }
