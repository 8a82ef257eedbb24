"""The Diagnosis pane: the streaming diagnosis, ranked hypotheses, the deciding test and the recommended action."""

import sys
from collections.abc import Sequence
from typing import NamedTuple, cast

from console.model.fault import Injection, InjectionState
from console.model.health.cluster_level import list_reasons
from console.model.incidents.diagnosis import (
    RULES_AUTHOR,
    Diagnosis,
    DiagnosisRun,
    DiagnosisStatus,
    Hypothesis,
    remove_delay,
)
from console.model.view import View
from console.monitor.impact.cluster_status import Impact, build_cluster_status
from console.monitor.impact.sql_text import describe_sql_activity
from console.ui.base_app import BaseApp
from console.ui.formatting import format_count, format_seconds
from console.ui.keys import Where, apply_keymap, build_bindings, find_key
from console.ui.messages import DecidingTestRequested, Notice
from console.ui.status_labels import choose_impact_tone
from console.ui.styled_text import EMPTY_LINE, Line, Span, draw_bar, join_parts, line, measure_width, pad, wrap_after
from console.ui.widgets.listing import Row, dim_line
from console.ui.widgets.text_listing import TextListing
from console.ui.wrapped_table import COMMAND_STYLE, draw_labeled, fold_lines
from console.util.formatting import format_sentence
from console.util.private_text import hide_private
from console.util.safe_output import clean_block
from console.util.structs import replace

from .base import NAME_WIDTH, Pane
from .faults import list_shown_injections
from .labeled_rows import LABEL_WIDTH, LabeledRow, draw_row, fit_rows
from .shown_diagnosis import (
    describe_agreement,
    find_contradiction,
    find_deciding_test,
    find_open_cause,
    find_open_diagnosis,
    find_shown_run,
    list_shown_hypotheses,
    list_unseen_faults,
)

_STATUS_WORDS = {
    DiagnosisStatus.STREAMING: ("streaming", "accent"),
    DiagnosisStatus.DONE: ("done", "ok"),
    DiagnosisStatus.CANCELLED: ("canceled", "warn"),
    DiagnosisStatus.FAILED: ("failed", "bad"),
}
_FIRST_STEPS = {"inject": "inject a fault", "tasks": "run a test or a demo", "help": "list the keys"}
_SEVERITY_STYLES = {"critical": "chip-bad", "warning": "chip-warn", "info": "chip-info"}
BAR_WIDTH = 16
MIN_OTHER_DETAIL_COLUMNS = 60  # a narrower pane shows only the headline of another incident
MAX_OTHER_INCIDENTS = 3


def _is_awaiting_first_token(run: DiagnosisRun) -> bool:
    """Return whether a model has the evidence but has sent no text yet. The pane shows this as "reading"."""
    return run.status is DiagnosisStatus.STREAMING and run.author != RULES_AUTHOR and not run.text


def _build_steps(run: DiagnosisRun, columns: int) -> list[Line]:
    return [row for step in run.steps for row in _wrap_paragraph(step, columns, "dim", line(("› ", "dim")), 2)]


def _describe_status(run: DiagnosisRun) -> tuple[str, str]:
    return ("reading", "accent") if _is_awaiting_first_token(run) else _STATUS_WORDS[run.status]


def _describe_scores(run: DiagnosisRun) -> str:
    """Name the injected fault. Beside a model's answer, the rules have a score of their own."""
    if run.rules_score is None:
        return "" if run.score is None else run.score.describe_outcome()
    model = "no answer" if run.score is None else run.score.grade
    return f"{run.rules_score.fault}; model {model}, rules {run.rules_score.grade}"


def _wrap_paragraph(text: str, columns: int, style: str = "t", label: Line = EMPTY_LINE, indent: int = 0) -> list[Line]:
    """Wrap text, with an optional label before the first line."""
    return wrap_after(pad(label, indent), clean_block(text), columns - indent, style)


class _RunState(NamedTuple):
    """The parts of a diagnosis run that affect scrolling."""

    author: str
    started: float
    status: DiagnosisStatus
    has_text: bool


class DiagnosisView(Pane, TextListing):
    """Shows the rule-based and model diagnoses of the current incident."""

    number = 5
    title = "Diagnosis"
    follows_end = True
    BINDINGS = build_bindings(Where.DIAGNOSIS)

    def __init__(self, *, id: str | None = None) -> None:  # noqa: A002
        super().__init__(id=id)
        self.shows_evidence = False  # Whether the hypotheses are shown below the diagnosis.
        self._last_run_state: _RunState | None = None

    def watch_view(self) -> None:
        """Auto-scroll while a new diagnosis streams in. Before and after streaming, scroll to the top."""
        run = self.view.diagnosis
        previous = self._last_run_state
        current = None if run is None else _RunState(run.author, run.started, run.status, bool(run.text))
        self._last_run_state = current
        if current is not None and current != previous:
            has_scrolled = self._has_operator_scrolled(previous, current)
            self.set_follow(self._is_streaming_text and not has_scrolled)
            if not has_scrolled:
                self.first_row = 0
        self.rebuild()

    def _has_operator_scrolled(self, previous: _RunState | None, current: _RunState) -> bool:
        """Return whether the operator has scrolled during the current diagnosis, so that the pane must not scroll
        itself.
        """
        if previous is None or (previous.author, previous.started) != (current.author, current.started):
            return False  # The run is new.
        is_waiting_at_top = not previous.has_text and not self.first_row
        return not self.follow and not is_waiting_at_top

    def action_decide(self) -> None:
        """Run the read-only test that distinguishes two competing hypotheses.

        The result also appears on the timeline.
        """
        self.post_message(DecidingTestRequested())

    def action_copy(self) -> None:
        """Copy the recommended commands. The console never runs them itself."""
        diagnosis = find_open_diagnosis(self.view)
        commands = diagnosis.commands if diagnosis is not None and not diagnosis.is_over else ()
        if commands:
            cast(BaseApp, self.app).copy_text("\n".join(commands), "commands")
        else:
            self.post_message(Notice("no commands to copy", "info"))

    @property
    def streaming(self) -> bool:
        run = self.view.diagnosis
        return run is not None and run.status is DiagnosisStatus.STREAMING

    @property
    def _is_streaming_text(self) -> bool:
        return self.streaming and self.view.diagnosis is not None and bool(self.view.diagnosis.text)

    def build_footer(self) -> Line:
        if self.streaming:
            is_paused = self._is_streaming_text and not self.follow
            return super().build_footer() if is_paused else line(("esc", "key"), (" cancel", "dim"))
        parts = []
        if find_shown_run(self.view) is not None and not self.shows_evidence:
            parts.append(line(("E", "key"), (" evidence", "dim")))
        rows_below = len(self._all_rows) - self.first_row - self.body_height
        if rows_below > 0:
            parts.append(line((f"{rows_below} more below", "dim")))
        return join_parts(parts, self.body_width - 2)

    def build_rows(self, columns: int) -> list[Row]:
        run = find_shown_run(self.view)
        undetected_faults: list[Line] = []
        for text in list_unseen_faults(self.view):
            undetected_faults += _wrap_paragraph(text, columns, "strong")
        if run is None:
            return [Row(each) for each in undetected_faults or self._build_no_diagnosis(columns)]

        diagnosis = find_open_diagnosis(self.view)
        lines = self._build_run(run, diagnosis, undetected_faults, columns)
        is_history = diagnosis is not None and diagnosis.is_over and not build_cluster_status(self.view).causes
        if is_history and not undetected_faults:
            lines = [dim_line(each) for each in lines]
        return [Row(each) for each in self._drop_gaps_to_fit(lines)]

    def _build_run(
        self, run: DiagnosisRun, diagnosis: Diagnosis | None, undetected_faults: list[Line], columns: int
    ) -> list[Line]:
        """Return all lines for a diagnosis run.

        The diagnosis text is fitted into the rows that the other parts leave free, unless the evidence is shown.
        """
        above = [*self._build_notes(run, diagnosis, columns), *undetected_faults]
        other_incidents = build_other_incidents(self.view, run, columns)
        follow_up = self._build_follow_up(run, diagnosis, columns)
        steps = [] if self.streaming else _build_steps(run, columns)  # They must not push the answer out of view.
        if diagnosis is None:
            return [*above, *steps, *other_incidents, *follow_up]

        used_rows = len(above) + len(other_incidents) + sum(1 for each in follow_up if each)  # Gaps can be dropped.
        height = sys.maxsize if self.shows_evidence else self.body_height - used_rows
        return [*above, *self._build_diagnosis(run, diagnosis, columns, height), *other_incidents, *follow_up, *steps]

    def _drop_gaps_to_fit(self, lines: list[Line]) -> list[Line]:
        """Remove the empty lines if that avoids scrolling, but not while text is still arriving."""
        filled_lines = [each for each in lines if each]
        fits_only_without_gaps = len(filled_lines) <= self.body_height < len(lines)
        return filled_lines if fits_only_without_gaps and not self.streaming else lines

    def _build_notes(self, run: DiagnosisRun, diagnosis: Diagnosis | None, columns: int) -> list[Line]:
        """Return the model's status, and a note if the incident was a false alarm."""
        rows = [] if run.author == RULES_AUTHOR else [*self._build_status_lines(run, columns), EMPTY_LINE]
        has_stalled = diagnosis is not None and bool(diagnosis.stalled_s)
        if not has_stalled and any(each.is_transient for each in self.view.incidents if each.id == run.incident):
            rows.append(line(("withdrawn: false alarm, no action needed", "warn")))
        return rows

    def _build_diagnosis(self, run: DiagnosisRun, diagnosis: Diagnosis, columns: int, height: int) -> list[Line]:
        """Return the headline and labeled rows. Client impact always comes from measurements, never from a model."""
        rule_diagnosis = self.view.verdicts.get(run.incident, diagnosis)
        sections = diagnosis.sections
        if sections is None:  # A model wrote it. Only rule-based diagnoses have sections.
            headline = diagnosis.summary
            rows = [LabeledRow("Cause", ((diagnosis.narrative, "t"),))]
            impact = rule_diagnosis.sections.impact if rule_diagnosis.sections else ()
        else:
            headline = sections.headline.removesuffix(".")
            if run.author != RULES_AUTHOR:
                headline += " (rule-based)"
            rows = [
                LabeledRow("Cause", _style_sentences(sections.cause)),
                LabeledRow("Evidence", _style_sentences(sections.evidence), is_optional=True),
            ]
            impact = sections.impact
        rows.append(LabeledRow("Impact", _style_sentences(impact, self._choose_impact_style(run))))

        injection = self.view.find_cause(run.incident)
        rows.append(LabeledRow("Action", describe_action(diagnosis, injection, self.view)))
        if outcome := _describe_scores(run):
            rows.append(LabeledRow("Injected", ((outcome, "t"),)))
        head = _wrap_paragraph(headline, columns, "strong")
        lines = [*head, EMPTY_LINE, *fit_rows(rows, columns, height - len(head))]
        commands = " ".join((*diagnosis.commands, *diagnosis.suggested))
        is_private = self.view.is_presented and hide_private(commands) != commands
        return lines if injection is not None or is_private else lines + build_commands(diagnosis, columns)

    def _choose_impact_style(self, run: DiagnosisRun) -> str:
        for record in self.view.fault_records:
            if record.has_incident(run.incident):
                return choose_impact_tone(record.impact)
        return "t"

    def _build_follow_up(self, run: DiagnosisRun, diagnosis: Diagnosis | None, columns: int) -> list[Line]:
        """Return the rows below the diagnosis. Streaming text comes last because the pane scrolls with it."""
        rows = [*self._build_contradiction(run, columns), *self._build_ambiguity(run, columns)]
        is_model = run.author != RULES_AUTHOR
        is_model_diagnosis_shown = run.diagnosis is not None and diagnosis is not None and diagnosis.sections is None
        if is_model and run.text and not is_model_diagnosis_shown:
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
            if self.view.why_simulated and not self.view.is_presented:  # The reason can contain private paths.
                text = f"No incidents.\nSimulator in use: {self.view.why_simulated}"
        elif build_cluster_status(self.view).is_unknown:
            reasons = list_reasons(self.view.cluster, self.view.incidents)
            reason = reasons[0] if reasons else "state unknown"
            text = f"{reason[:1].upper()}{reason[1:]}. Diagnosis is paused until the cluster is observable."
        else:
            return self._build_known_facts(columns)
        return _wrap_paragraph(text, columns, "dim") + self._build_first_steps()

    def _build_known_facts(self, columns: int) -> list[Line]:
        """Show the measurements behind a header that no diagnosis explains."""
        view = self.view
        status = build_cluster_status(view)
        facts = [format_sentence(reason) for reason in list_reasons(view.cluster, view.incidents)[:MAX_OTHER_INCIDENTS]]
        if status.client_state is not None:
            facts += describe_sql_activity(view.cluster)
        headline = _wrap_paragraph(status.state.sentence, columns, "strong")
        return headline + _wrap_paragraph("\n".join(facts or ["The cause is not known yet."]), columns, "t")

    def _build_first_steps(self) -> list[Line]:
        """Offer the next steps, until the user has taken one."""
        view = self.view
        app = cast(BaseApp, self.app)
        has_begun = view.fault_records or view.checklist or view.experiment or view.is_presented or view.chapter
        is_healthy = build_cluster_status(view).state.impact is Impact.NONE
        if has_begun or app.read_only or view.disarmed or not is_healthy or not app.connected:
            return []
        lines = [EMPTY_LINE]
        for action, text in _FIRST_STEPS.items():
            if key := find_key(action):
                lines.append(line((apply_keymap(key, app.keymap).first_key, "key"), f"  {text}"))
        return lines

    def _build_status_lines(self, run: DiagnosisRun, columns: int) -> list[Line]:
        word, style = _describe_status(run)
        duration = "" if run.finished is None else f" in {format_seconds(run.finished - run.started)}"
        if _is_awaiting_first_token(run):
            duration = f" the evidence for {max(0.0, self.view.now - run.started):.0f}s"
        parts = [line((run.author, "strong")), line((word, style), (duration, "dim"))]
        if run.first_text is not None:
            parts.append(line(("first token ", "dim"), format_seconds(run.first_text - run.started)))
        if run.tokens_out is not None:
            parts.append(line((f"{format_count(run.tokens_in or 0)} in, {format_count(run.tokens_out)} out", "dim")))
        if run.cost_usd is not None:
            parts.append(line((f"${run.cost_usd:.4f}", "dim")))
        rows = [join_parts(parts, columns)]
        if self.streaming:
            rows += _build_steps(run, columns)
        if agreement := describe_agreement(self.view):
            rows += _wrap_paragraph(agreement, columns, "dim")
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
        if test := find_deciding_test(run, other_run):
            rows += _wrap_paragraph(test, columns, "strong", line(("Next test", "head")), LABEL_WIDTH)
        return rows

    def _build_ambiguity(self, run: DiagnosisRun, columns: int) -> list[Line]:
        """Return the rows that show two competing hypotheses of one diagnosis and the test that distinguishes them."""
        ambiguity = run.diagnosis.ambiguity if run.diagnosis is not None else None
        if ambiguity is None:
            return []
        question = f"{ambiguity.between[0]} or {ambiguity.between[1]}?"
        rows = [EMPTY_LINE, *_wrap_paragraph(question, columns, "warn", line(("Undecided", "head")), LABEL_WIDTH)]
        rows += _wrap_paragraph(ambiguity.test, columns, "t", line(("Next test", "head")), LABEL_WIDTH)
        test_result = self.view.looks.get(run.incident, "")
        if test_result:
            rows += _wrap_paragraph(test_result, columns, "t", line(("Result", "head")), LABEL_WIDTH)
        if ambiguity.probe:
            hint = " reruns the test" if test_result else " runs this read-only test"
            rows.append(line(*pad(EMPTY_LINE, LABEL_WIDTH), ("enter", "key"), (hint, "dim")))
        return rows

    def build_status(self) -> Line:
        run = find_shown_run(self.view)
        diagnosis = find_open_diagnosis(self.view)
        if run is None:
            return EMPTY_LINE
        if diagnosis is not None and diagnosis.is_over and not self.streaming:
            cause = find_open_cause(self.view, run.incident)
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
            unseen = list_unseen_faults(self.view)
            return [line((unseen[0] if unseen else "no incident to diagnose", "dim"))]
        if diagnosis is None:
            return [self.build_status(), line((run.error, "bad"))] if run.error else [self.build_status()]
        warning = line(("▲ CONTRADICTION", "warn")) if find_contradiction(self.view) is not None else EMPTY_LINE
        return [warning, line((diagnosis.headline, "dim" if diagnosis.is_over else "strong")), self.build_status()]


def _build_severity(diagnosis: Diagnosis) -> Span:
    return f" {diagnosis.severity} ", _SEVERITY_STYLES.get(diagnosis.severity, "badge")


def _style_sentences(sentences: Sequence[str], first_style: str = "t") -> tuple[Span, ...]:
    return tuple((text, "t" if index else first_style) for index, text in enumerate(sentences))


def build_other_incidents(view: View, run: DiagnosisRun, columns: int) -> list[Line]:
    """Return a row with the headlines of other ongoing incidents. Only the most severe incident is shown in full."""
    confirmed = [each for each in build_cluster_status(view).causes if each.incident.is_confirmed]
    others = [each for each in confirmed if not each.is_over and each.incident.id != run.incident]
    if not others:
        return []
    sentences: list[Span] = [(f"{each.diagnosis.headline}.", "strong") for each in others[-MAX_OTHER_INCIDENTS:]]
    sections = others[0].diagnosis.sections
    if len(others) == 1 and sections is not None and columns >= MIN_OTHER_DETAIL_COLUMNS:
        sentences += [(text, "t") for text in (*sections.cause[1:], *sections.impact[:1])]
    return draw_row("Also", sentences, columns)


def describe_action(diagnosis: Diagnosis, injection: Injection | None, view: View) -> tuple[Span, ...]:
    """Return the recommended action, or how to revert an injected fault. Empty if the cause has ended."""
    if diagnosis.is_over:
        return ()
    if injection is None:
        return ((diagnosis.action, "t"),)
    if view.playback is not None or injection.state is InjectionState.REVERTING:
        return ()
    if view.is_testing:
        return (("None; the test reverts this fault.", "t"),)
    if view.read_only:
        return (("Revert this fault from where it was injected.", "t"),)
    if len(list_shown_injections(view)) == 1:
        return (("Press x to revert the fault.", "t"),)
    return ((f"Type :revert {injection.place}.", "t"),)


def build_commands(diagnosis: Diagnosis, columns: int) -> list[Line]:
    """Return the repair commands and their risks, unless the cause has ended."""
    if diagnosis.is_over:
        return []
    commands = [line((command, COMMAND_STYLE)) for command in diagnosis.commands]
    rows = fold_lines(draw_labeled("Commands", commands, LABEL_WIDTH), columns)
    if diagnosis.commands:
        rows.append(line(" " * LABEL_WIDTH, ("never run automatically; ", "dim"), ("c", "key"), (" copy", "dim")))
    suggestions = [f"suggested (unverified): {command}" for command in diagnosis.suggested]
    rows += _wrap_list("Model", suggestions, columns, "dim")
    rows += _wrap_list("Risks", diagnosis.risks, columns, "warn")
    return rows


def _wrap_list(label: str, items: Sequence[str], columns: int, style: str) -> list[Line]:
    """Wrap each item as a paragraph, with the label before the first one."""
    rows: list[Line] = []
    for index, text in enumerate(items):
        head = line((label, "head")) if index == 0 else EMPTY_LINE
        rows += _wrap_paragraph(text, columns, style, head, LABEL_WIDTH)
    return rows


def build_hypotheses(diagnosis: Diagnosis, columns: int) -> list[Line]:
    """Return the rows for the top hypothesis and its plausible alternatives."""
    rows = [EMPTY_LINE]
    for rank, hypothesis in enumerate(list_shown_hypotheses(diagnosis), 1):
        if diagnosis.is_over:
            hypothesis = replace(hypothesis, test="")
        rows += _build_hypothesis(rank, hypothesis, columns)
    return rows


def _build_hypothesis(rank: int, hypothesis: Hypothesis, columns: int) -> list[Line]:
    """Return the rows for a hypothesis: a confidence bar, the evidence for and against, and the deciding test."""
    tone = "accent" if rank == 1 else "dim"
    name = line((f"{rank} ", "dim"), (f"{hypothesis.fault} ", "strong"), (hypothesis.component, "strong"))
    right = line(*draw_bar(hypothesis.confidence, BAR_WIDTH, tone), (f" {100 * hypothesis.confidence:2.0f}%", tone))
    room = columns - measure_width(right) - 1
    rows = [line(*pad(name, room), " ", *right)]
    for text in hypothesis.supporting:
        rows += _wrap_paragraph(remove_delay(text), columns - 2, "t", line("  ", ("+ ", "ok")), 4)
    for text in hypothesis.against:
        rows += _wrap_paragraph(remove_delay(text), columns - 2, "t", line("  ", ("− ", "bad")), 4)
    if hypothesis.test:
        rows += _wrap_paragraph(hypothesis.test, columns - 2, "info", line("  ", ("To confirm: ", "head")), 14)
    return rows
