"""The screens that open by name. Each module is imported on first use, so that the first paint waits for none."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from .base import ConsoleScreen


def _load_incidents() -> type[ConsoleScreen]:
    from .incidents import IncidentsScreen

    return IncidentsScreen


def _load_timeline() -> type[ConsoleScreen]:
    from .timeline import TimelineScreen

    return TimelineScreen


def _load_regions() -> type[ConsoleScreen]:
    from .regions import RegionsScreen

    return RegionsScreen


def _load_experiments() -> type[ConsoleScreen]:
    from .experiments import ExperimentsScreen

    return ExperimentsScreen


def _load_reports() -> type[ConsoleScreen]:
    from .reports import ReportsScreen

    return ReportsScreen


def _load_audit() -> type[ConsoleScreen]:
    from .audit import AuditScreen

    return AuditScreen


def _load_kpis() -> type[ConsoleScreen]:
    from .kpis import KpisScreen

    return KpisScreen


def _load_services() -> type[ConsoleScreen]:
    from .services import ServicesScreen

    return ServicesScreen


def _load_drill() -> type[ConsoleScreen]:
    from console.extras.drills.screen import DrillScreen

    return DrillScreen


def _load_trial() -> type[ConsoleScreen]:
    from console.extras.assessment.screen import TrialScreen

    return TrialScreen


# Not Textual's SCREENS: it would keep one instance of each, and these screens start anew each time they open.
SCREEN_LOADERS: Mapping[str, Callable[[], type[ConsoleScreen]]] = {
    "incidents": _load_incidents,
    "timeline": _load_timeline,
    "regions": _load_regions,
    "experiments": _load_experiments,
    "reports": _load_reports,
    "audit": _load_audit,
    "kpis": _load_kpis,
    "services": _load_services,
    "drill": _load_drill,
    "trial": _load_trial,
}
