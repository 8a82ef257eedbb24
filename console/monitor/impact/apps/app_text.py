"""Says which SQL apps a fault or an incident has affected, and which it has not."""

from collections.abc import Iterable

from console.model.clients.impact_summary import ImpactSummary
from console.model.impact_periods import ImpactPeriod, ImpactType, Source
from console.model.sql.app_traffic import OTHER_APPS
from console.monitor.impact.thresholds import MIN_MISSED_S
from console.util.formatting import join_words

MAX_NAMED_APPS = 3


def format_apps(names: Iterable[str], limit: int = MAX_NAMED_APPS) -> str:
    """Return text such as `billing and shop`, or `billing, mail, shop and 2 more apps`."""
    listed = list(names)
    if len(listed) > limit + 1:
        listed[limit:] = [f"{len(listed) - limit} more apps"]
    return join_words(listed)


def format_subject(names: Iterable[str], *, is_past: bool = False) -> str:
    """Return text such as `billing is`, or `billing and shop were`."""
    listed = list(names)
    singular, plural = ("was", "were") if is_past else ("is", "are")
    is_plural = len(listed) > 1 or listed == [OTHER_APPS]
    return f"{format_apps(listed)} {plural if is_plural else singular}"


def list_affected(summary: ImpactSummary) -> dict[str, ImpactSummary]:
    """Return the apps that text should name, worst first. A lone app is named only if the totals miss its impact."""
    if len(summary.apps) == 1 and summary.stalled_s:
        return {}
    affected = {name: app for name, app in summary.apps.items() if app.periods}
    if len(summary.apps) == 1:
        return {name: app for name, app in affected.items() if app.stalled_s}
    return dict(sorted(affected.items(), key=lambda pair: (-(pair[1].stalled_s or 0.0), -pair[1].errors, pair[0])))


def list_instead_of_totals(summary: ImpactSummary) -> dict[str, ImpactSummary]:
    """Return the affected apps, unless the totals are a client's own reports or show a stall that the apps miss."""
    affected = list_affected(summary)
    if summary.periods and summary.source is not Source.TIDB:
        return {}
    return {} if summary.stalled_s and not list_stalled(summary) else affected


def list_stalled(summary: ImpactSummary) -> dict[str, ImpactSummary]:
    return {name: app for name, app in list_affected(summary).items() if app.stalled_s}


def totals_show_worst_stall(summary: ImpactSummary) -> bool:
    """Return whether no app has stalled for clearly longer than all clients together."""
    max_stalled_s = (summary.stalled_s or 0.0) + MIN_MISSED_S
    return all((app.stalled_s or 0.0) <= max_stalled_s for app in list_stalled(summary).values())


def list_down(summary: ImpactSummary, *, is_ongoing: bool = False) -> dict[str, ImpactSummary]:
    """Return the affected apps that have had an outage, or only those whose outage is ongoing."""
    return {
        name: app
        for name, app in list_affected(summary).items()
        if is_outage(app) and (not is_ongoing or _is_still_down(app.select(ImpactType.STALLED)[-1]))
    }


def _is_still_down(stall: ImpactPeriod) -> bool:
    """A stall goes on after its outage if a steady app has stopped trying."""
    return stall.is_ongoing and stall.tried is not None and stall.tried.ended >= stall.ended


def list_unaffected(summary: ImpactSummary) -> list[str]:
    """Return the apps that were served and measured throughout."""
    return [name for name, app in summary.apps.items() if app.is_complete and not app.periods and not app.is_elsewhere]


def is_outage(app: ImpactSummary) -> bool:
    """Return whether an app kept trying and got nothing."""
    return any(period.tried is not None for period in app.select(ImpactType.STALLED))
