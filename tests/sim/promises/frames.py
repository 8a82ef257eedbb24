"""Reads what the header, the chart, the timer and the diagnoses of a dashboard say about failures and client impact."""

import re

from console.model.health.cluster_level import Level
from console.model.impact_periods import ImpactType
from console.model.view import View
from console.model.vocabulary import Symptom
from console.monitor.impact.cluster_status import ClusterStatus, Impact, build_cluster_status

from .apps import APPS
from .history import Frame, ShownPeriod

_HEADER_STALL = re.compile(r"(?:stalled|failing) for (?:(\d+)m ?)?(\d+)s")
_HEADER_DOWNTIME = re.compile(r" down for (?:(\d+)m ?)?(\d+)s")
_DOWN_SUBJECT = re.compile(r"((?:\w+, )*(?:\w+ and )?\w+(?: more apps)?) (?:is |are )?down\b")
_SQL_USERS = frozenset((*APPS, "batch", "dba", "root"))


def read_frame(user: str, opened: float, now: float, view: View) -> Frame:
    zero = now - view.now
    status = build_cluster_status(view)
    stall = view.impact.find_ongoing(ImpactType.STALLED)
    header = status.client_state.summary if status.client_state else ""
    stalled_s_by_view = {"chart": stall and stall.seconds}
    app_down_s_by_view = {}
    down_apps = view.cluster.apps.list_down()
    if down_apps and (downtime_s := _read_seconds(_HEADER_DOWNTIME, header)) is not None:
        app_stalls = [view.impact.apps[name].find_ongoing(ImpactType.STALLED) for name in down_apps]
        shortest_s = min(each.seconds for each in app_stalls) if all(app_stalls) else None
        app_down_s_by_view = {"periods": shortest_s, "header": downtime_s}
    else:
        stalled_s_by_view["header"] = _read_seconds(_HEADER_STALL, header)
    # The timer and the Faults pane show a record, whose stall may have been split at a later injection.
    recorded = [each for record in view.fault_records for each in record.impact.select(ImpactType.STALLED)]
    for period in recorded:
        if period.is_ongoing and not period.is_continuation:
            stalled_s_by_view["timer"] = period.seconds
    return Frame(
        user,
        opened,
        now,
        periods=[
            ShownPeriod(
                each.type.value,
                zero + each.began,
                zero + each.ended,
                each.errors,
                each.is_ongoing,
                each.ended - each.began - each.seconds,
            )
            for each in view.impact.periods
        ],
        stalled_s_by_view={} if status.is_unknown else stalled_s_by_view,
        app_down_s_by_view=app_down_s_by_view,
        severities=tuple(cause.diagnosis.severity for cause in status.causes),
        named=frozenset(name for cause in status.causes for name in cause.incident.components),
        down_apps_by_view=_read_down_apps(view, status),
        is_header_critical=status.state.impact >= Impact.STALLED,
        is_green=view.level is Level.GREEN,
        is_blind=status.is_unknown,
    )


def _read_seconds(pattern: re.Pattern[str], text: str) -> int | None:
    match = pattern.search(text)
    return match and 60 * int(match[1] or 0) + int(match[2])


def _read_down_apps(view: View, status: ClusterStatus) -> dict[str, frozenset[str]]:
    down = frozenset(view.cluster.apps.list_down())

    def read_names(lists: list[str]) -> frozenset[str]:
        text = " ".join(lists)
        return _SQL_USERS.intersection(re.findall(r"\w+", text)) | (down if "more apps" in text else frozenset())

    findings = [each for cause in status.causes for each in cause.incident.findings]
    headlines = [cause.diagnosis.sections.headline for cause in status.causes if cause.diagnosis.sections]
    return {
        "model": down,
        "incident": read_names([each.other for each in findings if each.active and each.symptom is Symptom.APP_DOWN]),
        "header": read_names(_DOWN_SUBJECT.findall(status.state.summary)),
        "diagnosis": read_names(_DOWN_SUBJECT.findall(" ".join(headlines))),
    }
