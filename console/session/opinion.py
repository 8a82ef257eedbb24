"""Removes the console's opinion from a view, for people who are to find the fault by themselves."""

from __future__ import annotations

from dataclasses import replace

from console.model.view import View

HIDDEN_SOURCES = ("detected", "diagnosis")  # sources of timeline events that reveal the fault


def remove_opinion(view: View) -> View:
    """Return the view with all measurements, but without incidents, diagnoses and marks."""
    visible_events = tuple(e for e in view.timeline if e.source not in HIDDEN_SOURCES)
    return replace(
        view,
        incidents=(),
        verdicts={},
        causes={},
        looks={},
        timer=None,
        diagnosis=None,
        earlier=(),
        timeline=visible_events,
        marks=(),
    )
