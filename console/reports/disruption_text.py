"""The content of a report on faults and outages, with the wording that its Markdown and HTML forms share."""

from collections.abc import Iterator, Sequence
from typing import Any

from msgspec import Struct, to_builtins

from console.model.fault_types import FAULTS
from console.model.results.checklist import Checklist, Facts
from console.model.results.disruption import Detection, Disruption, Effect, Note, Origin, ReportFinding, SessionLog
from console.model.results.scenario_history import group_results
from console.model.view import Mode
from console.storage.runs import StoredRun
from console.util.formatting import format_outage, format_sentence, format_utc_clock, join_words, pluralize

from . import comparison
from .findings import split_findings

_BLIND_SPOTS = (
    "Failures inside an app, such as connection pool timeouts, and errors returned to its users. Such requests never "
    "reach the database, so an app can have had many more errors than are listed. Check its own logs.",
    "An app that was idle, or that shares both its SQL user and its database with another, cannot be told apart.",
    "Changes to an app's code or config. A finding counts as fixed only once a rerun has passed.",
    "Lost or duplicated writes, unless a test checked the data. This page measures availability.",
)


class EventReport(Struct, frozen=True, kw_only=True):
    """Everything that happened in a period (Unix seconds) or in one session."""

    since: float
    until: float
    session: SessionLog | None = None
    disruptions: Sequence[Disruption] = ()  # oldest first
    notes: Sequence[Note] = ()  # those that belong to no disruption
    findings: Sequence[ReportFinding] = ()
    tests: Sequence[Checklist] = ()
    runs: Sequence[StoredRun] = ()
    problems: Sequence[str] = ()  # stored data that could not be read

    def summarize(self) -> str:
        """Return text such as `3 injected faults and 1 unplanned incident; 2 findings open, 1 fixed`."""
        injected_count = sum(each.origin is not Origin.NONE for each in self.disruptions)
        unplanned = pluralize(len(self.disruptions) - injected_count, "unplanned incident")
        still_open, fixed = split_findings(self.findings)
        findings = f"{pluralize(len(still_open), 'finding')} open, {len(fixed)} fixed"
        return f"{pluralize(injected_count, 'injected fault')} and {unplanned}; {findings}"

    def list_caveats(self) -> Iterator[str]:
        total = len(self.disruptions)
        if count := sum(each.mode == Mode.SIMULATED for each in self.disruptions):
            share = "Everything" if count == total else f"{count} of {total} events"
            yield f"{share} happened on a simulated cluster, which says nothing about a real one."
        if count := sum(each.effect is Effect.UNKNOWN for each in self.disruptions):
            yield f"The client impact of {count} of {pluralize(total, 'event')} is unknown, or only partly measured."
        yield from (format_sentence(f"this report is incomplete: {problem}") for problem in self.problems)

    def list_blind_spots(self) -> list[str]:
        return [*_BLIND_SPOTS, "Outages that began and ended while no console was watching."]

    def to_data(self) -> dict[str, Any]:
        still_open, fixed = split_findings(self.findings)
        return {
            "since": self.since,
            "until": self.until,
            "session": None if self.session is None else self.session.id,
            "summary": self.summarize(),
            "events": to_builtins(list(self.disruptions)),
            "notes": to_builtins(list(self.notes)),
            "findings": {"open": to_builtins(still_open), "fixed": to_builtins(fixed)},
            "tests": [comparison.to_data(group) for group in group_results(self.tests)],
            "runs": [{"id": run.id, "experiment": run.experiment, "status": run.status} for run in self.runs],
            "caveats": list(self.list_caveats()),
            "cannot_see": self.list_blind_spots(),
        }


def describe_origin(each: Disruption) -> str:
    return f"injected by “{each.started_by}”" if each.run else each.origin.label


def describe_length(each: Disruption) -> str:
    """Return how long the cause was active. That is not the client impact, which is usually shorter."""
    if each.lasted_s is not None:
        return f"{'fault active for' if each.injections else 'cause lasted'} {format_outage(each.lasted_s)}"
    if each.session and not each.injections:
        return "end not observed" if each.is_ongoing else "began before the console"
    return "not reverted" if each.injections else "still open"


def describe_detection(each: Disruption) -> str:
    if each.detected_s is not None:
        return f"{each.detected_s:.1f}s after {'the injection' if each.injections else 'its estimated start'}"
    if each.detection is Detection.MISSED:
        return "not detected while a console was watching" if each.is_ongoing else "never detected"
    if each.session:
        return "unknown, because it began before the console"
    return "detected, but the time was not stored" if each.tickets else _explain_unwatched(each)


def summarize_effect(each: Disruption) -> str:
    """Return the one duration that stands for the disruption, or why there is none."""
    if each.headline:
        return each.headline
    if each.effect is Effect.UNAFFECTED:
        return "none on the measured apps" if any(app.effect is Effect.UNKNOWN for app in each.apps) else "none"
    if each.session:
        return "none measured, but not ruled out"
    return each.clients or ("not stored" if each.tickets else _explain_unwatched(each))


def _explain_unwatched(each: Disruption) -> str:
    expired = ", or its log has expired" if each.mode == Mode.SIMULATED else ""
    return f"unknown, because no console was watching{expired}"


def describe_cluster(each: Disruption) -> str:
    return f"{each.project} (simulated)" if each.mode == Mode.SIMULATED else each.project


def group_apps(each: Disruption) -> dict[Effect, tuple[str, str]]:
    """Return a label and the app names for each effect. The names are empty if it has no app."""
    until = f" until {format_utc_clock(each.until_wall)} UTC" if each.is_ongoing else ""
    labels = {
        Effect.AFFECTED: "Affected",
        Effect.UNAFFECTED: f"Unaffected{until}",
        Effect.UNKNOWN: "Idle or not measured",
    }
    return {
        effect: (label, join_words([app.name for app in each.apps if app.effect is effect]))
        for effect, label in labels.items()
    }


def list_facts(each: Disruption) -> Facts:
    """Return a disruption's details, in reading order. The apps are grouped by effect."""
    fault = FAULTS.get(each.kind)
    wrong = " This does not name the injected fault." if each.is_misdiagnosed else ""
    groups = group_apps(each)
    totals = "All apps together" if each.apps else "Clients"
    is_total_needed = (
        each.session and each.clients != each.headline and (not each.apps or each.effect is Effect.AFFECTED)
    )
    until = f"measured only until {format_utc_clock(each.until_wall)} UTC, so the impact may have been greater"
    facts = (
        ("Fault", "" if fault is None or each.cause else fault.title),
        ("Diagnosis" if each.injections else "Cause", each.cause + wrong if each.cause else each.diagnosed_fault),
        ("Detected", describe_detection(each)),
        ("Impact", summarize_effect(each)),
        *((f"App {app.name}", app.text) for app in each.apps if app.effect is Effect.AFFECTED),
        groups[Effect.UNAFFECTED],
        groups[Effect.UNKNOWN],
        (totals, each.clients if is_total_needed else ""),
        ("Verdict", each.result),
        ("Side effects", join_words(each.side_effects)),
        *(("Caveat", text) for text in (*each.blind_spots, until if each.is_ongoing and each.session else "")),
        ("Revert", each.revert),
        *(("Note", note.text) for note in each.notes),
    )
    return tuple((label, text) for label, text in facts if text)
