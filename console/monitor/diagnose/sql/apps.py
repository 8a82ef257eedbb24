"""Puts the affected apps at the start of a SQL diagnosis."""

from console.model.clients.impact_summary import ImpactSummary
from console.model.cluster import Cluster
from console.model.impact_periods import ImpactType
from console.model.sql.error_codes import describe_code, sum_error_codes
from console.model.sql.sql_causes import SqlExplanation
from console.monitor.impact.apps.app_text import format_subject, list_affected, list_down, list_unaffected
from console.monitor.impact.impact_text import format_length


def find_outage_error(cluster: Cluster) -> str:
    """Return the most frequent error code of the apps that are down, or an empty string if they have none."""
    parts = (cluster.apps.loads[name].count_outage_errors() for name in cluster.apps.list_down())
    return next((code for code, _ in sum_error_codes(parts)), "")


def is_outage_waiting(cluster: Cluster) -> bool:
    """Return whether an app that is down has sessions that wait."""
    return any(cluster.apps.loads[name].intervals[-1].sessions.waiting for name in cluster.apps.list_down())


def write_app_headline(explanation: SqlExplanation, impact: ImpactSummary, *, is_over: bool) -> str:
    """Return text such as `billing is down: error 1142, missing privilege. shop is unaffected.`

    The result is empty if no app needs to be named.
    """
    still_down = {} if is_over else list_down(impact, is_ongoing=True)  # One app can recover before another.
    down = still_down or list_down(impact)
    is_over = is_over or bool(down and not still_down)
    named = down or list_affected(impact)
    if not named:
        return ""
    text = f"{format_subject(named, is_past=is_over)} {'down' if down else 'affected'}"
    stall = next(iter(named.values())).find_longest(ImpactType.STALLED)
    if is_over and len(down) == 1 and stall is not None:
        text += f" for {format_length(stall)}"

    codes = {app.error_codes[0][0] if app.error_codes else "" for app in named.values()}
    if explanation.is_rejection and all(codes):
        text += f": {describe_code(codes.pop())}." if len(codes) == 1 else "."
    elif is_over:
        text += "."
    else:
        first_word, _, rest = explanation.headline.partition(" ")
        text += f": {first_word.lower() if first_word.istitle() else first_word} {rest}"
    if unaffected := list_unaffected(impact):
        text += f" {format_subject(unaffected, is_past=is_over)} unaffected."
    return text
