"""The state of the SQL endpoint, as shown on the cluster map and in the topology table."""

from typing import NamedTuple

from console.model.view import View
from console.model.vocabulary import Symptom
from console.ui.styled_text import Line, clean_text, line


class EndpointStatus(NamedTuple):
    """A short label for the map, and a full line with the probe result and address."""

    label: Line
    detail: Line
    is_failing: bool


def describe_endpoint(view: View) -> EndpointStatus | None:
    """Return None without a recent probe. A failed probe is only a warning until detection confirms it."""
    evidence = view.cluster.sql
    latest = evidence.find_round(view.cluster.t)
    if latest is None:
        return None
    findings = (finding for incident in view.incidents for finding in incident.findings)
    is_down = any(finding.active and finding.symptom is Symptom.SQL_ENDPOINT_DOWN for finding in findings)
    if is_down:
        glyph, tone = "✖", "bad"
        # The latest probe can succeed while failures are intermittent.
        latest = next((each for each in reversed(evidence.rounds) if each.has_failed), latest)
    elif latest.has_failed:
        glyph, tone = "▲", "warn"
    else:
        glyph, tone = "●", "dim"
    head = line((glyph, tone), (" endpoint", "bad" if is_down else "t"))
    detail = line(*head, (f" {latest.result}", tone), (f" · {clean_text(latest.endpoint)}", "dim"))
    return EndpointStatus(head, detail, is_down or latest.has_failed)
