"""Decides which keys have nothing to act on, so that the footer omits them. They stay bound."""

from console.model.incidents.diagnosis import DiagnosisStatus
from console.model.view import View

from .keys import Where
from .panes.shown_diagnosis import find_contradiction, find_open_diagnosis, find_shown_run

# These work on every screen, but would crowd out the keys of a secondary one.
DASHBOARD_HINTS = frozenset({"load", "check", "incidents", "timeline", "experiments", "reports"})
DISCONNECTED_HINTS = frozenset({"retry", "back", "help", "quit", "quit-soft"})


def list_idle_keys(view: View) -> set[tuple[Where, str]]:
    """Return the scope and ID of each key that would do nothing useful in this view."""
    run = find_shown_run(view)
    diagnosis = find_open_diagnosis(view)
    is_open = diagnosis is not None and not diagnosis.is_over
    has_test = diagnosis is not None and diagnosis.ambiguity is not None and bool(diagnosis.ambiguity.probe)
    is_unplanned = run is not None and view.find_cause(run.incident) is None
    can_act = view.playback is None and not view.read_only and (not view.is_testing or bool(view.background_task))
    can_start = can_act and not view.is_testing and not view.disarmed
    is_useful = {
        (Where.SCREEN, "diagnose"): bool(view.incidents) and (view.has_model or view.diagnosis is None),
        (Where.SCREEN, "check"): can_start or view.cluster.consistency is not None,
        (Where.SCREEN, "load"): can_start or view.load_on,
        (Where.SCREEN, "experiments"): can_start,
        (Where.SCREEN, "arm"): bool(view.disarmed),
        (Where.DASHBOARD, "inject"): can_start,
        (Where.DASHBOARD, "tasks"): not view.active and view.chapter is None,
        (Where.DASHBOARD, "undo"): can_act and bool(view.active),
        (Where.DASHBOARD, "evidence"): run is not None,
        (Where.DASHBOARD, "card"): bool(view.fault_records or view.cluster.consistency),
        (Where.REGIONS, "undo"): can_act and bool(view.active),
        (Where.FAULTS, "choose"): can_start or bool(view.active),
        (Where.DIAGNOSIS, "hold"): run is not None and run.status is DiagnosisStatus.STREAMING,
        (Where.DIAGNOSIS, "decide"): view.playback is None and is_open and (has_test or find_contradiction(view)),
        (Where.DIAGNOSIS, "copy"): diagnosis is not None and is_open and is_unplanned and bool(diagnosis.commands),
        (Where.DEMO, "previous"): view.chapter is not None and view.chapter.number > 1,
    }
    return {key for key in is_useful if not is_useful[key]}
