"""The Diagnosis pane: the streaming diagnosis, ranked hypotheses, the deciding test and the recommended action."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from typing import cast

from console.model.diagnosis import (
    RULES_AUTHOR,
    Diagnosis,
    DiagnosisRun,
    DiagnosisStatus,
    Hypothesis,
    remove_delay,
)
from console.model.fault import Injection, InjectionState
from console.model.health.cluster_level import list_reasons
from console.model.health.cluster_status import Impact, build_cluster_status
from console.model.view import View
from console.ui.base_app import BaseApp
from console.ui.formatting import format_count, format_seconds
from console.ui.keys import Where, build_bindings
from console.ui.messages import DecidingTestRequested, Notice
from console.ui.status_words import choose_impact_tone
from console.ui.styled_text import EMPTY_LINE, Line, Span, draw_bar, join_parts, line, measure_width, pad, wrap
from console.ui.widgets.listing import Row, dim_line
from console.util.safe_output import clean_block
from console.util.structs import replace

from .base import NAME_WIDTH, Pane
from .faults import list_shown_injections
from .labeled_rows import LABEL_WIDTH, LabeledRow, fit_rows

_STATUS_WORDS = {
    DiagnosisStatus.STREAMING: ("streaming", "accent"),
    DiagnosisStatus.DONE: ("done", "ok"),
    DiagnosisStatus.CANCELLED: ("cancelled", "warn"),
    DiagnosisStatus.FAILED: ("failed", "bad"),
}
_SEVERITY_STYLES = {"critical": "chip-bad", "warning": "chip-warn", "info": "chip-info"}
BAR_WIDTH = 16
MAX_OTHER_INCIDENTS = 3
MIN_SHOWN_CONFIDENCE = 0.05  # Alternative hypotheses below this confidence are hidden.


def find_rules_answer(view: View) -> DiagnosisRun | None:
    """Return the current rule-based diagnosis of the incident that a model is diagnosing, or None."""
    run = view.diagnosis
    if run is None or run.author == RULES_AUTHOR or run.incident not in view.verdicts:
        return None
    diagnosis = view.verdicts[run.incident]
    return DiagnosisRun(run.incident, RULES_AUTHOR, DiagnosisStatus.DONE, run.started, diagnosis=diagnosis)


def find_shown_run(view: View) -> DiagnosisRun | None:
    """Return the diagnosis run to display, or None.

    A diagnosis of a cause that has ended is hidden once a new fault or incident starts.
    """
    run = None if build_cluster_status(view).is_unknown else view.diagnosis
    if run is None or run.status is DiagnosisStatus.STREAMING:
        return run
    causes = build_cluster_status(view).causes
    if any(cause.incident.id == run.incident and not cause.is_over for cause in causes):
        return run
    is_of_present_fault = any(record.has_incident(run.incident) for record in view.fault_records if record.running)
    news = [cause.incident.opened for cause in causes if not cause.is_over]
    in_force = {cause.incident.id for cause in causes if cause.is_in_force} - {run.incident}
    news += [record.began for record in view.fault_records if not record.incident or record.incident in in_force]
    is_newest = view.latest_record is not None and view.latest_record.incident == run.incident and is_of_present_fault
    return None if any(t > run.started for t in news) and not is_newest else run


def list_unseen_faults(view: View) -> list[str]:
    """Return a message for each undetected active fault. If no fault is active, consider the most recent one."""
    if build_cluster_status(view).is_unknown:
        return []
    present = [record for record in view.fault_records if record.running] or view.fault_records[-1:]
    return [
        f"Not detected yet: {record.title}." if record.running else f"Not detected: {record.title}."
        for record in present
        if record.detected is None and record.injections
    ]


def find_open_diagnosis(view: View) -> Diagnosis | None:
    """Return the diagnosis to display and take commands from, or None.

    If the symptoms have ended but the fault is still active, the diagnosis says so. If the cause is ongoing, the
    severity is raised to match the cluster status.
    """
    run = find_shown_run(view)
    if run is None:
        return None
    status = build_cluster_status(view)
    cause = next((cause for cause in status.causes if cause.incident.id == run.incident), None)
    if cause is not None and cause.is_in_force and cause.diagnosis.is_over:
        return _mark_still_active(cause.diagnosis)
    if cause is None or cause.diagnosis.is_over:
        return _choose_author(view)
    diagnosis = _choose_author(view)
    return diagnosis and replace(diagnosis, severity=status.raise_severity(diagnosis.severity))


def _mark_still_active(diagnosis: Diagnosis) -> Diagnosis:
    note = "No symptoms now; fault still active."
    sections = diagnosis.sections and replace(diagnosis.sections, evidence=(note,))
    return replace(diagnosis, narrative=f"{diagnosis.headline}. {note}", sections=sections)


def _choose_author(view: View) -> Diagnosis | None:
    """Return the model's diagnosis if there is one, otherwise the rule-based diagnosis.

    The rule-based diagnosis is also preferred if the model contradicts it on an incident with a reported cause (a
    fact), or if the cause has ended, because only the rule-based text says so.
    """
    rules = find_rules_answer(view)
    if rules and rules.diagnosis:
        is_stated = any(i.facts for i in view.incidents if i.id == rules.incident)
        if rules.diagnosis.is_over or (is_stated and find_contradiction(view)):
            return rules.diagnosis
    return next((r.diagnosis for r in (view.diagnosis, rules) if r and r.diagnosis), None)


def find_contradiction(view: View) -> DiagnosisRun | None:
    """Return the rule-based run, or else the latest run by another author, if it contradicts the diagnosis.

    Two diagnoses of an incident disagree if they name a different fault or component.
    """
    run = view.diagnosis
    if run is None or run.diagnosis is None:
        return None
    answer = (run.diagnosis.fault, run.diagnosis.component)
    for other in (find_rules_answer(view), *reversed(view.earlier)):
        if other and other.incident == run.incident and other.author != run.author and other.diagnosis is not None:
            return other if (other.diagnosis.fault, other.diagnosis.component) != answer else None
    return None


def find_deciding_test(run: DiagnosisRun, other: DiagnosisRun) -> str:
    """Return a test that distinguishes two diagnoses, or an empty string.

    If one diagnosis lists the other as a hypothesis, that hypothesis's test is used. Otherwise the first test is used.
    """
    for a, b in ((run, other), (other, run)):
        if a.diagnosis is None or b.diagnosis is None:
            continue
        rival = (b.diagnosis.fault, b.diagnosis.component)
        rival_tests = [h.test for h in a.diagnosis.hypotheses if (h.fault, h.component) == rival and h.test]
        if rival_tests:
            return rival_tests[0]
    diagnoses = [each.diagnosis for each in (run, other) if each.diagnosis is not None]
    tests = [hypothesis.test for diagnosis in diagnoses for hypothesis in diagnosis.hypotheses if hypothesis.test]
    return tests[0] if tests else ""


def _is_reading(run: DiagnosisRun) -> bool:
    return run.status is DiagnosisStatus.STREAMING and run.author != RULES_AUTHOR and not run.text


def _describe_status(run: DiagnosisRun) -> tuple[str, str]:
    """Return the (label, style) for a run's status."""
    return ("reading", "accent") if _is_reading(run) else _STATUS_WORDS[run.status]


def _wrap_paragraph(text: str, columns: int, style: str = "t", label: Line = EMPTY_LINE, indent: int = 0) -> list[Line]:
    """Wrap text, with an optional label before the first line."""
    rows = wrap(clean_block(text), columns - indent)
    first = pad(label, indent) if indent else label
    return [line(*(first if n == 0 else ((" " * indent, "t"),)), (row, style)) for n, row in enumerate(rows)]


class DiagnosisView(Pane):
    """Shows the rule-based and model diagnoses of the current incident."""

    number = 5
    title = "Diagnosis"
    follows_end = True
    BINDINGS = build_bindings(Where.DIAGNOSIS)

    def __init__(self, *, id: str | None = None) -> None:  # noqa: A002
        super().__init__(id=id)
        self.shows_evidence = False  # Whether the hypotheses are shown below the diagnosis.
        # The displayed run's author, start time, status and whether it has any text yet.
        self._shown_run: tuple[str, float, DiagnosisStatus, bool] | None = None

    def watch_view(self) -> None:
        """Auto-scroll while a new diagnosis streams in. Before and after streaming, scroll to the top."""
        run = self.view.diagnosis
        run_state = None if run is None else (run.author, run.started, run.status, bool(run.text))
        before = self._shown_run
        self._shown_run = run_state
        if run_state is not None and run_state != before:
            is_new = before is None or before[:2] != run_state[:2]
            read_along = self.follow or (before is not None and not before[3] and not self.first_row)
            self.set_follow(self._is_writing and (is_new or read_along))
            if is_new or read_along:
                self.first_row = 0
        self.rebuild()

    def action_decide(self) -> None:
        """Run the deciding test. The result also appears on the timeline."""
        self.post_message(DecidingTestRequested())

    def action_copy(self) -> None:
        """Copy the recommended commands. The console never runs them itself."""
        from console.ui.screen_copies import copy_text

        diagnosis = find_open_diagnosis(self.view)
        commands = diagnosis.commands if diagnosis is not None and not diagnosis.is_over else ()
        if commands:
            message = copy_text(self.app, "\n".join(commands), cast(BaseApp, self.app).copied_file)
            self.post_message(Notice(message, "good"))
        else:
            self.post_message(Notice("no commands to copy", "info"))

    @property
    def streaming(self) -> bool:
        """Whether a diagnosis is streaming."""
        run = self.view.diagnosis
        return run is not None and run.status is DiagnosisStatus.STREAMING

    @property
    def _is_writing(self) -> bool:
        return self.streaming and self.view.diagnosis is not None and bool(self.view.diagnosis.text)

    def build_footer(self) -> Line:
        if self.streaming:
            is_paused = self._is_writing and not self.follow
            return super().build_footer() if is_paused else line(("esc", "key"), (" cancel", "dim"))
        below = len(self._all_rows) - self.first_row - self.body_height
        more_line = line((f"{below} more below", "dim")) if below > 0 else EMPTY_LINE
        has_evidence = find_shown_run(self.view) is not None and not self.shows_evidence
        return join_parts(
            [line(("E", "key"), (" evidence", "dim")) if has_evidence else (), more_line], self.body_width - 2
        )

    def build_rows(self, columns: int) -> list[Row]:
        run = find_shown_run(self.view)
        unseen = [row for text in list_unseen_faults(self.view) for row in _wrap_paragraph(text, columns, "strong")]
        if run is None:
            return [Row(r) for r in unseen or self._build_no_diagnosis(columns)]
        diagnosis = find_open_diagnosis(self.view)
        above = [*self._build_notes(run, diagnosis, columns), *unseen]
        others = build_other_incidents(self.view, run, columns)
        below = self._build_follow_up(run, diagnosis, columns)
        rows = [*above, *others]
        if diagnosis is not None:
            height = sys.maxsize if self.shows_evidence else self.body_height - len([*rows, *filter(None, below)])
            rows += self._build_diagnosis(run, diagnosis, columns, height)
        rows += below

        is_history = diagnosis is not None and diagnosis.is_over and not build_cluster_status(self.view).causes
        if is_history and not unseen:
            rows = [dim_line(row) for row in rows]
        filled_rows = [row for row in rows if row]
        fits_without_gaps = not self.streaming and len(filled_rows) <= self.body_height < len(rows)
        return [Row(r) for r in (filled_rows if fits_without_gaps else rows)]

    def _build_notes(self, run: DiagnosisRun, diagnosis: Diagnosis | None, columns: int) -> list[Line]:
        """Return the model's status, and a note if the incident was a false alarm."""
        rows = [] if run.author == RULES_AUTHOR else [*self._build_status_lines(run, columns), EMPTY_LINE]
        has_stalled = diagnosis is not None and bool(diagnosis.stalled_s)
        if not has_stalled and any(i.flicker for i in self.view.incidents if i.id == run.incident):
            rows.append(line(("withdrawn: false alarm, no action needed", "warn")))
        return rows

    def _build_diagnosis(self, run: DiagnosisRun, diagnosis: Diagnosis, columns: int, height: int) -> list[Line]:
        """Return the headline and labeled rows. Client impact always comes from measurements, never from a model."""
        measured = self.view.verdicts.get(run.incident, diagnosis)
        sections = diagnosis.sections
        if sections is None:
            headline = diagnosis.summary
            rows = [LabeledRow("Cause", ((diagnosis.narrative, "t"),))]
            impact = measured.sections.impact if measured.sections else ()
        else:
            headline = sections.headline.removesuffix(".") + ("" if run.author == RULES_AUTHOR else " (rule-based)")
            rows = [
                LabeledRow("Cause", _style_sentences(sections.cause)),
                LabeledRow("Evidence", _style_sentences(sections.evidence), is_optional=True),
            ]
            impact = sections.impact
        rows.append(LabeledRow("Impact", _style_sentences(impact, self._choose_impact_style(run))))

        cause = self.view.find_cause(run.incident)
        rows.append(LabeledRow("Action", describe_action(diagnosis, cause, self.view)))
        if run.score is not None:
            rows.append(LabeledRow("Injected", ((run.score.describe_outcome(), "t"),)))
        head = _wrap_paragraph(headline, columns, "strong")
        lines = [*head, EMPTY_LINE, *fit_rows(rows, columns, height - len(head))]
        return lines if cause is not None else lines + build_commands(diagnosis, columns)

    def _choose_impact_style(self, run: DiagnosisRun) -> str:
        records = (record for record in self.view.fault_records if record.has_incident(run.incident))
        return next((choose_impact_tone(record.impact) for record in records), "t")

    def _build_follow_up(self, run: DiagnosisRun, diagnosis: Diagnosis | None, columns: int) -> list[Line]:
        """Return the rows below the diagnosis. Streaming text comes last because the pane scrolls with it."""
        rows = [*self._build_contradiction(run, columns), *self._build_ambiguity(run, columns)]
        is_model = run.author != RULES_AUTHOR
        is_model_shown = run.diagnosis is not None and diagnosis is not None and diagnosis.sections is None
        if is_model and run.text and not is_model_shown:
            rows += [EMPTY_LINE, *_wrap_paragraph(run.text.rstrip(), columns, "dim", line(("Model", "head")), 7)]
        if diagnosis is not None and not self.streaming and self.shows_evidence:
            rows += build_hypotheses(diagnosis, columns)
        if run.note and not is_model:
            rows += [EMPTY_LINE, *_wrap_paragraph(run.note, columns, "dim")]
        return rows

    def _build_no_diagnosis(self, columns: int) -> list[Line]:
        if self.view.is_opinion_hidden:
            text = "Diagnosis hidden until you answer."
        elif build_cluster_status(self.view).state.impact is Impact.NONE:
            text = "No incidents. A diagnosis appears here when one is detected."
        elif build_cluster_status(self.view).is_unknown:
            reason = next(iter(list_reasons(self.view.cluster, self.view.incidents)), "state unknown")
            text = f"{reason[:1].upper()}{reason[1:]}. Diagnosis is paused until the cluster is observable."
        else:
            reasons = list_reasons(self.view.cluster, self.view.incidents)[:MAX_OTHER_INCIDENTS]
            text = "\n".join(["No incident has been diagnosed yet.", *reasons])
        return _wrap_paragraph(text, columns, "dim")

    def _build_status_lines(self, run: DiagnosisRun, columns: int) -> list[Line]:
        word, style = _describe_status(run)
        duration = "" if run.finished is None else f" in {format_seconds(run.finished - run.started)}"
        if _is_reading(run):
            duration = f" the evidence for {max(0.0, self.view.now - run.started):.0f}s"
        parts = [line((run.author, "strong")), line((word, style), (duration, "dim"))]
        if run.first_text is not None:
            parts.append(line(("first token ", "dim"), format_seconds(run.first_text - run.started)))
        if run.tokens_out is not None:
            parts.append(line((f"{format_count(run.tokens_in or 0)} in, {format_count(run.tokens_out)} out", "dim")))
        if run.cost_usd is not None:
            parts.append(line((f"${run.cost_usd:.4f}", "dim")))
        rows = [join_parts(parts, columns)]
        if run.error:
            rows += _wrap_paragraph(run.error, columns, "bad", line(("✖ ", "bad")), 2)
        if run.note:
            rows += _wrap_paragraph(run.note, columns, "dim")
        return rows

    def _build_contradiction(self, run: DiagnosisRun, columns: int) -> list[Line]:
        other_run = find_contradiction(self.view)
        if other_run is None or other_run.diagnosis is None or run.diagnosis is None:
            return []
        own_diagnosis = run.diagnosis
        other_diagnosis = other_run.diagnosis
        message = (
            f"{run.author}: {own_diagnosis.fault} on {own_diagnosis.component}; "
            f"{other_run.author}: {other_diagnosis.fault} on {other_diagnosis.component}."
        )
        rows = [EMPTY_LINE, line(("▲ CONTRADICTION ", "chip-warn")), *_wrap_paragraph(message, columns, "warn")]
        test = find_deciding_test(run, other_run)
        return rows + (
            _wrap_paragraph(test, columns, "strong", line(("Next test", "head")), LABEL_WIDTH) if test else []
        )

    def _build_ambiguity(self, run: DiagnosisRun, columns: int) -> list[Line]:
        """Return the rows that show two competing hypotheses of one diagnosis and the test that distinguishes them."""
        ambiguity = run.diagnosis.ambiguity if run.diagnosis is not None else None
        if ambiguity is None:
            return []
        question = f"{ambiguity.between[0]} or {ambiguity.between[1]}?"
        rows = [EMPTY_LINE, *_wrap_paragraph(question, columns, "warn", line(("Undecided", "head")), LABEL_WIDTH)]
        rows += _wrap_paragraph(ambiguity.test, columns, "t", line(("Next test", "head")), LABEL_WIDTH)
        result = self.view.looks.get(run.incident, "")
        if result:
            rows += _wrap_paragraph(result, columns, "t", line(("Result", "head")), LABEL_WIDTH)
        if ambiguity.probe:
            hint = " reruns the test" if result else " runs this read-only test"
            rows.append(line(*pad(EMPTY_LINE, LABEL_WIDTH), ("enter", "key"), (hint, "dim")))
        return rows

    def build_status(self) -> Line:
        run = find_shown_run(self.view)
        diagnosis = find_open_diagnosis(self.view)
        if run is None:
            return EMPTY_LINE
        if diagnosis is not None and diagnosis.is_over and not self.streaming:
            cause = next(
                (each for each in build_cluster_status(self.view).causes if each.incident.id == run.incident), None
            )
            if cause is not None and not cause.is_in_force:
                return line(("recovering", "dim"))
            return line(("watching" if self.view.find_cause(run.incident) else "ended", "dim"))
        if run.author == RULES_AUTHOR and diagnosis is not None:
            return line(("rule-based " if self.body_width > NAME_WIDTH * 2 else "", "dim"), _build_severity(diagnosis))
        word, style = _describe_status(run)
        return line((run.author, "dim"), (f" {word}", style))

    def build_summary(self) -> list[Line]:
        run = find_shown_run(self.view)
        diagnosis = find_open_diagnosis(self.view)
        if build_cluster_status(self.view).is_unknown:
            return [line(("state unknown", "dim"))]
        if run is None:
            return [line((next(iter(list_unseen_faults(self.view)), "no incident to diagnose"), "dim"))]
        if diagnosis is None:
            return [self.build_status(), line((run.error, "bad"))] if run.error else [self.build_status()]
        clash = line(("▲ CONTRADICTION", "warn")) if find_contradiction(self.view) is not None else EMPTY_LINE
        return [clash, line((diagnosis.headline, "dim" if diagnosis.is_over else "strong")), self.build_status()]


def _build_severity(diagnosis: Diagnosis) -> Span:
    return f" {diagnosis.severity} ", _SEVERITY_STYLES.get(diagnosis.severity, "badge")


def _style_sentences(sentences: Sequence[str], first_style: str = "t") -> tuple[Span, ...]:
    return tuple((text, "t" if index else first_style) for index, text in enumerate(sentences))


def build_other_incidents(view: View, run: DiagnosisRun, columns: int) -> list[Line]:
    """Return the headlines of other ongoing incidents. Only the most severe incident is shown in full."""
    other_causes = [
        c
        for c in build_cluster_status(view).causes
        if c.incident.sure and not c.is_over and c.incident.id != run.incident
    ]
    headlines = (f"{cause.diagnosis.headline}." for cause in other_causes[-MAX_OTHER_INCIDENTS:])
    return [row for headline in headlines for row in _wrap_paragraph(headline, columns, "strong")]


def describe_action(diagnosis: Diagnosis, cause: Injection | None, view: View) -> tuple[Span, ...]:
    """Return the recommended action, or how to revert an injected fault. Empty if the cause has ended."""
    if diagnosis.is_over:
        return ()
    if cause is None:
        return ((diagnosis.action, "t"),)
    if view.playback is not None or cause.state is InjectionState.REVERTING:
        return ()
    if view.read_only:
        return (("Revert this fault from where it was injected.", "t"),)
    if len(list_shown_injections(view)) == 1:
        return (("Press x to revert the fault.", "t"),)
    return ((f"Type :revert {cause.place} to revert it.", "t"),)


def build_commands(diagnosis: Diagnosis, columns: int) -> list[Line]:
    """Return the repair commands and their risks, unless the cause has ended."""
    if diagnosis.is_over:
        return []
    rows = list[Line]()
    for n, command in enumerate(diagnosis.commands):
        rows += _wrap_paragraph(command, columns, "info", line(("" if n else "Commands", "head")), LABEL_WIDTH)
    if diagnosis.commands:
        hint = ("never run automatically; ", "dim"), ("c", "key"), (" copy", "dim")
        rows.append(line((" " * LABEL_WIDTH, "t"), *hint))
    for n, suggested in enumerate(diagnosis.suggested):
        label = line(("" if n else "Model", "head"))
        rows += _wrap_paragraph(f"suggested (unverified): {suggested}", columns, "dim", label, LABEL_WIDTH)
    for n, risk in enumerate(diagnosis.risks):
        rows += _wrap_paragraph(risk, columns, "warn", line(("" if n else "Risks", "head")), LABEL_WIDTH)
    return rows


def build_hypotheses(diagnosis: Diagnosis, columns: int) -> list[Line]:
    """Return the rows for the top hypothesis and its plausible alternatives."""
    shown_hypotheses = (h for n, h in enumerate(diagnosis.hypotheses) if not n or h.confidence >= MIN_SHOWN_CONFIDENCE)
    shown_hypotheses = (replace(h, test="") if diagnosis.is_over else h for h in shown_hypotheses)
    return [
        EMPTY_LINE,
        *(row for rank, h in enumerate(shown_hypotheses, 1) for row in _build_hypothesis(rank, h, columns)),
    ]


def _build_hypothesis(rank: int, h: Hypothesis, columns: int) -> list[Line]:
    """Return the rows for a hypothesis: a confidence bar, the evidence for and against, and the deciding test."""
    tone = "accent" if rank == 1 else "dim"
    name = line((f"{rank} ", "dim"), (f"{h.fault} ", "strong"), (h.component, "strong"))
    right = line(*draw_bar(h.confidence, BAR_WIDTH, tone), (f" {100 * h.confidence:2.0f}%", tone))
    room = columns - measure_width(right) - 1
    rows = [line(*pad(name, room), " ", *right)]
    for text in h.supporting:
        rows += _wrap_paragraph(remove_delay(text), columns - 2, "t", line("  ", ("+ ", "ok")), 4)
    for text in h.against:
        rows += _wrap_paragraph(remove_delay(text), columns - 2, "t", line("  ", ("− ", "bad")), 4)
    if h.test:
        rows += _wrap_paragraph(h.test, columns - 2, "info", line("  ", ("To confirm: ", "head")), 14)
    return rows
