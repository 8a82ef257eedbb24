"""The session summary: faults, detection times, client impact, crashes and data check results.

The summary is safe to share. It contains only fault types, metrics and component names, and no users, hosts, processes
or paths.
"""

import re
from collections.abc import Sequence

from console.model.application import DataStatus
from console.model.checks import CheckStatus
from console.model.cluster import Cluster
from console.model.component import SERVER_ROLES, Role
from console.model.consistency import CheckState, Verdict, format_analysis
from console.model.crash import EndReason
from console.model.health.membership import list_components
from console.model.impact_periods import ImpactType
from console.model.injections.fault_record import FaultRecord, align_periods
from console.model.result_summary import ResultSummary
from console.model.results.checklist import Checklist, ChecklistRow, ScenarioChart
from console.model.session.tasks import Task
from console.model.view import Mode, View
from console.monitor.impact.apps.app_outcome import summarize_clients
from console.monitor.impact.fault_outcome import FaultOutcome, build_outcome
from console.monitor.impact.headline import find_headline
from console.tikv.server_ends import is_ending_fault, list_possible_crashes, list_seen_crashes
from console.ui.panes.large_figures import WORST_APP
from console.util.formatting import format_duration, join_words, pluralize
from console.util.private_text import hide_private
from console.util.safe_output import clean_line
from console.util.structs import replace

from .formatting import format_seconds

MAX_OUTCOMES = 40  # Only the most recent outcomes are shown.
MAX_CAPTION_NAME = 15  # With its effect, it fits below a large number.
MAX_TEXT_LENGTH = 300
_STALL_NOTE = (
    "a stall is measured on client throughput; the data check's own requests fail until its last region is back"
)
_PLAIN_NAME_PATTERN = re.compile(r"(tikv|pd|tidb|tiflash|ticdc|tiproxy|store|ycsb|load)-?\d{0,4}")


class ClosingCard:
    """Builds the result document of a demo or any other session from its view."""

    def __init__(self, view: View) -> None:
        self._view = view
        self._aliases = _choose_aliases(view.cluster)
        self._chapter = view.chapter or view.result_chapter
        self._fault_labels = dict(self._chapter.fault_labels) if self._chapter is not None else {}
        faults = [record for record in view.fault_records if record.injection]
        self._fault_count = len(faults)
        self._faults = dict(list(enumerate(faults, 1))[-MAX_OUTCOMES:])  # Keyed by fault number.
        self._incidents = [record for record in view.fault_records if not record.injection][-MAX_OUTCOMES:]

    @property
    def has_content(self) -> bool:
        """Whether there is any fault, incident, crash or consistency check to report."""
        cluster = self._view.cluster
        return bool(self._view.fault_records or cluster.crashes or cluster.consistency)

    @property
    def title(self) -> str:
        return f"Chaos Console: {self._subject}"

    @property
    def _subject(self) -> str:
        """The fault count, the cluster size and whether the cluster was simulated."""
        view = self._view
        origin = "a simulated" if view.mode is Mode.SIMULATED or view.was_simulated else "a live"
        product = "TiDB" if list_components(view.cluster, Role.TIDB) else "TiKV"
        stores = pluralize(len(list_components(view.cluster, Role.STORE)), "store")
        return f"{pluralize(self._fault_count, 'fault')} on {origin} {product} cluster of {stores}"

    @property
    def _has_stall(self) -> bool:
        return any(record.impact.stalled_s for record in self._faults.values())

    @property
    def _is_comparison(self) -> bool:
        return self._chapter is not None and bool(self._chapter.tuned_settings)

    def build_result(self) -> Checklist:
        view = self._view
        rows = [self._build_fault_row(number, record) for number, record in self._faults.items()]
        for outcome in map(build_outcome, self._incidents):
            name = self._hide_names(outcome.title)
            rows.append(ChecklistRow(name=name, figure="not injected", clients=outcome.client_effect))
        return Checklist(
            id="",
            task=Task.DEMO,
            title=self.title,
            project="",
            mode=Mode.SIMULATED if view.was_simulated else view.mode,
            began_wall=view.wall,
            summary=self._summarize(),
            rows=tuple(rows),
            row_title="fault",
            figure_title="detection",
            highlights=self._list_highlights(),
            facts=tuple((label.capitalize(), text) for label, text in self._list_facts()),
            notes=(("Times", _STALL_NOTE),) if self._list_checks() and self._has_stall else (),
            chart=self._build_chart(),
        )

    def _summarize(self) -> ResultSummary:
        """Return the verdict of a finished demo. Any other session has no criteria, so it can only fail."""
        view = self._view
        if any(check.analysis.verdict is Verdict.VIOLATED and not check.was_stale for check in self._list_checks()):
            return ResultSummary(status=CheckStatus.FAIL, reason="the consistency check found a violation")
        if list_seen_crashes(view.cluster, view.incidents):
            return ResultSummary(status=CheckStatus.FAIL, reason="a server crashed")
        application = view.cluster.application
        if application is not None and any(each.status is DataStatus.FAILED for each in application.verifications):
            return ResultSummary(status=CheckStatus.FAIL, reason="the app's verify command failed")
        if self._chapter is None or (result := self._chapter.result) is None:
            return ResultSummary(status=None, own_label="SUMMARY", reason=self._subject)
        if any(check.analysis.verdict is Verdict.VIOLATED for check in self._list_checks()):
            result = replace(result, reason=f"{result.reason}; the check caught the deliberate stale reads")
        advice = tuple(replace(each, why=self._hide_names(each.why)) for each in result.advice)
        return replace(result, reason=self._hide_names(result.reason), advice=advice)

    def _list_highlights(self) -> tuple[tuple[str, float], ...]:
        """Return the times of a single fault, or the stalls of the faults that a demo compares."""
        times = {}
        for record in self._faults.values():
            if self._is_comparison and (label := self._fault_labels.get(record.injection)):
                times[f"stall {label}"] = record.impact.stalled_s
            elif self._fault_count == 1:
                outcome = build_outcome(record)
                times = {
                    "time to detect": outcome.detected_s,
                    **_caption_stall(record),
                    "until PD noticed": outcome.pd_noticed_s,
                }
        return tuple((caption, seconds) for caption, seconds in times.items() if seconds is not None)

    def _hide_names(self, text: str) -> str:
        """Replace component names that may be hostnames, and redact other private data."""
        for name in sorted(self._aliases, key=len, reverse=True):
            text = re.sub(rf"(?<![\w.-]){re.escape(name)}(?![\w-])", self._aliases[name], text)
        return clean_line(hide_private(text), MAX_TEXT_LENGTH)

    def _build_fault_row(self, number: int, record: FaultRecord) -> ChecklistRow:
        outcome = build_outcome(record)
        fault_name = self._hide_names(outcome.title)
        round_title = self._hide_names(record.injections[0].title)
        title = round_title or fault_name
        if label := self._fault_labels.get(record.injection):
            title = f"{title}, {label}"
        duration_text = "ongoing" if record.ended is None else format_duration(record.ended - record.began)
        is_numbered = self._fault_count == 1 or re.search(rf"\b{number}\b", round_title)
        # Round titles and app names need the room.
        cell = ("injected", fault_name) if round_title else ("PD noticed", _describe_notice(outcome, record))
        has_run = not label or self._is_comparison
        return ChecklistRow(
            name=title if is_numbered else f"{number} {title}",
            figure=_describe_detection(outcome) if has_run or outcome.detected_s is not None else "—",
            extra_cells=(("lasted", duration_text), cell),
            clients=summarize_clients(record, names_clients=False),
        )

    def _list_facts(self) -> list[tuple[str, str]]:
        facts = [*self._list_check_facts(), *self._list_verify_facts()] or [("data", "not checked")]
        if (chapter := self._chapter) is not None and chapter.tuned_settings:
            facts.insert(0, ("tuned", chapter.tuned_settings))
        facts += self._list_crash_facts()
        for number, record in self._faults.items():
            if side_effects := build_outcome(record).side_effects:
                text = f"{join_words(side_effects)}, a side effect of {self._name_faults([number])}"
                facts.append(("also", self._hide_names(text)))
        if left_out := self._fault_count - len(self._faults):
            facts.append(("omitted", f"the first {pluralize(left_out, 'fault')}"))
        return facts

    def _list_crash_facts(self) -> list[tuple[str, str]]:
        cluster = self._view.cluster
        incidents = self._view.incidents
        facts = [("crash", self._hide_names(crash.summary)) for crash in list_seen_crashes(cluster, incidents)]
        expected_ids = {record.incident for record in self._view.fault_records if is_ending_fault(record.kind)}
        unexpected_incidents = (incident for incident in incidents if incident.id not in expected_ids)
        if names := list_possible_crashes(cluster, unexpected_incidents):
            facts.append(("crashes", self._hide_names(f"possible: {join_words(names)} {EndReason.SILENT.label}")))
        if facts:
            return facts
        if not cluster.instances:
            return [("crashes", "not visible from PD alone")]
        return [("crashes", "no unexpected crashes" if expected_ids else "none detected")]

    def _list_check_facts(self) -> list[tuple[str, str]]:
        """Return each consistency check's verdict, the faults it covered and its read mode.

        Several checks get one row each, which starts with the faults and names the read mode only if any was stale.
        """
        checks = self._list_checks()
        facts = list[tuple[str, str]]()
        has_stale_reads = any(check.was_stale for check in checks)
        for check in checks:
            verdict = self._hide_names(format_analysis(check.analysis))
            coverage = self._describe_coverage(check)
            coverage_and_reads = f"{coverage}, {_describe_reads(check)}"
            if len(checks) == 1:
                facts += [("data", verdict), ("checked", coverage_and_reads)]
            elif has_stale_reads:
                facts.append(("data", f"{coverage_and_reads}; {verdict}"))
            else:
                facts.append(("data", f"{coverage}: {verdict}"))
        unchecked_numbers = []
        for number, record in self._faults.items():
            if not any(_is_partly_checked(check, record) for check in checks):
                unchecked_numbers.append(number)
        if checks and unchecked_numbers:
            label, _ = facts[-1]  # This continues the last row.
            facts.append((label, f"{self._name_faults(unchecked_numbers)}: not checked"))
        return facts

    def _list_verify_facts(self) -> list[tuple[str, str]]:
        """Return the result of the user's verify command, which checks their application's data.

        The command's output is omitted because it may be private.
        """
        application = self._view.cluster.application
        if application is None or not application.verifications:
            return []
        failures = [each for each in application.verifications if each.status is DataStatus.FAILED]
        result = failures[0] if failures else application.verifications[-1]
        earlier = [number for number, record in self._faults.items() if record.began < result.t]
        later = [number for number in self._faults if number not in earlier]

        when = f"after {self._name_faults([earlier[-1]])}" if earlier else "before any fault"
        text = f"verify {result.status.label} {when}"
        if later and not failures:
            text += f"; not checked after {self._name_faults(later)}"
        return [("app data", text)]

    def _list_checks(self) -> list[CheckState]:
        cluster = self._view.cluster
        checks = [] if cluster.consistency is None else [*cluster.earlier_checks, cluster.consistency]
        return [
            each
            for each in checks
            if each.analysis.checked or each.is_running or each.analysis.verdict is Verdict.VIOLATED
        ]

    def _describe_coverage(self, check: CheckState) -> str:
        wholly_checked = []
        partly_checked = []
        for number, record in self._faults.items():
            if _is_wholly_checked(check, record):
                wholly_checked.append(number)
            elif _is_partly_checked(check, record):
                partly_checked.append(number)

        parts = []
        if wholly_checked:
            parts.append(f"throughout {self._name_faults(wholly_checked)}")
        if partly_checked:
            parts.append(f"during part of {self._name_faults(partly_checked)}")
        return " and ".join(parts) or "outside any fault"

    def _name_faults(self, numbers: Sequence[int]) -> str:
        """Format fault numbers, for example `the fault`, `fault 2` or `faults 1 to 4 and 7`."""
        if self._fault_count == 1:
            return "the fault"
        if len(numbers) == 1 and (label := self._fault_labels.get(self._faults[numbers[0]].injection)):
            return f"fault {numbers[0]} ({label})"
        consecutive_runs: list[list[int]] = []
        for number in numbers:
            if consecutive_runs and number == consecutive_runs[-1][-1] + 1:
                consecutive_runs[-1].append(number)
            else:
                consecutive_runs.append([number])

        words = list[str]()
        for run in consecutive_runs:
            if len(run) > 2:
                words.append(f"{run[0]} to {run[-1]}")
            else:
                words += map(str, run)
        noun = "fault" if len(numbers) == 1 else "faults"
        return f"{noun} {join_words(words)}"

    def _build_chart(self) -> ScenarioChart | None:
        """Return the session's chart. If there are several faults, they are marked by number."""
        view = self._view
        impact = view.impact
        series = impact.history if impact.history.samples else impact.shown
        if series is None:
            return None
        numbered_marks = [(record.began, str(number)) for number, record in self._faults.items()]
        return ScenarioChart(
            source=series.source,
            baseline_ops=series.baseline_ops,
            rates=tuple((sample.t, sample.seconds, sample.ops) for sample in series.samples),
            periods=tuple(align_periods(impact.periods, view.fault_records)),
            marks=tuple(numbered_marks if self._fault_count > 1 else view.marks),
        )


def _caption_stall(record: FaultRecord) -> dict[str, float]:
    """Return the dashboard's large number by its caption, if it is a stall."""
    headline = find_headline(record)
    if headline is None or headline.period.type is not ImpactType.STALLED:
        return {}
    if headline.period.is_lower_bound:
        return {f"{headline.effect} at least": headline.period.seconds}
    caption = f"{WORST_APP} {headline.effect}" if len(headline.subject) > MAX_CAPTION_NAME else headline.caption
    return {f"longest of {headline.repeats} stalls" if headline.repeats > 1 else caption: headline.period.seconds}


def _describe_detection(outcome: FaultOutcome) -> str:
    if outcome.detected_s is not None:
        detection_text = format_seconds(outcome.detected_s)
        return f"{detection_text}, {outcome.diagnosis_note}" if outcome.diagnosis_note else detection_text
    if outcome.began_before_session:
        return "—"
    return "not yet" if outcome.is_in_force else "undetected"


def _describe_notice(outcome: FaultOutcome, record: FaultRecord) -> str:
    if outcome.pd_noticed_s is not None:
        return format_seconds(outcome.pd_noticed_s)
    if outcome.began_before_session:
        return "—"
    if not record.pd_sees:
        return "invisible to PD"
    if outcome.is_in_force:
        return "not yet"
    return "ended first" if record.reverted is None else "reverted first"


def _describe_reads(check: CheckState) -> str:
    if check.was_stale:
        return "with stale follower reads enabled: a healthy TiKV also fails this check"
    return "with strongly consistent reads"


def _is_partly_checked(check: CheckState, record: FaultRecord) -> bool:
    """Return whether the check was running during any part of the fault."""
    if check.recorded is None:
        return False
    began, ended = check.recorded
    began_before_fault_ended = record.ended is None or began < record.ended
    return began_before_fault_ended and record.began < ended


def _is_wholly_checked(check: CheckState, record: FaultRecord) -> bool:
    """Return whether the check started before the fault and either outlasted it or is still running."""
    if check.recorded is None or not _is_partly_checked(check, record):
        return False
    began, ended = check.recorded
    if began > record.began:
        return False
    outlasted_fault = record.ended is not None and record.ended <= ended
    return check.is_running or outlasted_fault


def _choose_aliases(cluster: Cluster) -> dict[str, str]:
    """Return an alias for each server whose name may be a hostname."""
    aliases = {}
    for role in SERVER_ROLES:
        for number, name in enumerate(list_components(cluster, role, voters=False), 1):
            if not _PLAIN_NAME_PATTERN.fullmatch(name):
                aliases[name] = f"{role.traits.title} {number}"
    return aliases
