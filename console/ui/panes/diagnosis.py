"""The Diagnosis pane: the answer as it is written, ranked hypotheses, the test that decides, and what to do."""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

from console.model.advice import RULES_AUTHOR
from console.model.diagnosis import Diagnosis, DiagnosisRun, DiagnosisStatus, Hypothesis
from console.model.text import clean_block
from console.model.view import View
from console.ui.formatting import format_clock, format_count, format_seconds
from console.ui.keys import Where, build_bindings
from console.ui.messages import DecidingTestRequested, Notice
from console.ui.styled_text import EMPTY_LINE, Line, draw_bar, join_parts, line, measure_width, pad, wrap
from console.ui.widgets.listing import Row

from .base import Pane

if TYPE_CHECKING:
    from console.ui.host import Console

_STATUS_WORDS = {
    DiagnosisStatus.STREAMING: ("streaming", "accent"),
    DiagnosisStatus.DONE: ("done", "ok"),
    DiagnosisStatus.CANCELLED: ("cancelled", "warn"),
    DiagnosisStatus.FAILED: ("failed", "bad"),
}
_SEVERITY_STYLES = {"critical": "chip-bad", "warning": "chip-warn", "info": "chip-info"}
LABEL_WIDTH = 10
BAR_WIDTH = 16
MAX_OTHER_INCIDENTS = 3


def find_rules_answer(view: View) -> DiagnosisRun | None:
    """Return the rules' present diagnosis of the incident about which a model is asked."""
    run = view.diagnosis
    if run is None or run.author == RULES_AUTHOR or run.incident not in view.verdicts:
        return None
    diagnosis = view.verdicts[run.incident]
    return DiagnosisRun(run.incident, RULES_AUTHOR, DiagnosisStatus.DONE, run.started, diagnosis=diagnosis)


def find_standing_diagnosis(view: View) -> Diagnosis | None:
    """Return the diagnosis to act on: that of the rules, until a model has given a valid one."""
    return next((r.diagnosis for r in (view.diagnosis, find_rules_answer(view)) if r and r.diagnosis), None)


def find_contradiction(view: View) -> DiagnosisRun | None:
    """Return the other author's answer to the same incident, if it names another fault or component."""
    run = view.diagnosis
    if run is None or run.diagnosis is None:
        return None
    answer = (run.diagnosis.fault, run.diagnosis.component)
    for other in (find_rules_answer(view), *reversed(view.earlier)):
        if other and other.incident == run.incident and other.author != run.author and other.diagnosis is not None:
            return other if (other.diagnosis.fault, other.diagnosis.component) != answer else None
    return None


def find_deciding_test(run: DiagnosisRun, other: DiagnosisRun) -> str:
    """Return the test that decides between two answers: that of a hypothesis for the rival, else the first test."""
    for a, b in ((run, other), (other, run)):
        if a.diagnosis is None or b.diagnosis is None:
            continue
        rival = (b.diagnosis.fault, b.diagnosis.component)
        rival_tests = [h.test for h in a.diagnosis.hypotheses if (h.fault, h.component) == rival and h.test]
        if rival_tests:
            return rival_tests[0]
    tests = [h.test for r in (run, other) if r.diagnosis is not None for h in r.diagnosis.hypotheses if h.test]
    return tests[0] if tests else ""


def _describe_status(run: DiagnosisRun) -> tuple[str, str]:
    """Return the word for the state of a run, and its style."""
    is_reading = run.status is DiagnosisStatus.STREAMING and run.author != RULES_AUTHOR and not run.text
    return ("reading", "accent") if is_reading else _STATUS_WORDS[run.status]


def _wrap_paragraph(text: str, columns: int, style: str = "t", label: Line = EMPTY_LINE, indent: int = 0) -> list[Line]:
    """Wrap a text, with a label before its first line."""
    rows = wrap(clean_block(text), columns - indent)
    first = pad(label, indent) if indent else label
    return [line(*(first if n == 0 else ((" " * indent, "t"),)), (row, style)) for n, row in enumerate(rows)]


class DiagnosisView(Pane):
    """The answers of rules and model to the current incident."""

    number = 5
    title = "Diagnosis"
    follows_end = True
    BINDINGS = build_bindings(Where.DIAGNOSIS)

    def __init__(self, *, id: str | None = None) -> None:  # noqa: A002
        super().__init__(id=id)
        self._shown_run: tuple[str, float, DiagnosisStatus] | None = (
            None  # author, start and status of the run on screen
        )

    def watch_view(self) -> None:
        """Follow a new answer while it is written, and show a finished one from its beginning."""
        run = self.view.diagnosis
        run_state = None if run is None else (run.author, run.started, run.status)
        before, self._shown_run = self._shown_run, run_state
        if run_state is not None and run_state != before:
            is_new = before is None or before[:2] != run_state[:2]
            read_along = self.follow
            self.set_follow(run_state[2] is DiagnosisStatus.STREAMING and (is_new or self.follow))
            if is_new or read_along:
                self.first_row = 0
        self.rebuild()

    def action_decide(self) -> None:
        """Run the deciding test; its result also appears on the timeline."""
        self.post_message(DecidingTestRequested())

    def action_copy(self) -> None:
        """Copy the recommended commands; the console itself never runs them."""
        from console.ui.screen_copies import copy_text

        diagnosis = find_standing_diagnosis(self.view)
        commands = diagnosis.commands if diagnosis is not None else ()
        if commands:
            message = copy_text(self.app, "\n".join(commands), cast("Console", self.app).copied_file)
            self.post_message(Notice(message, "good"))
        else:
            self.post_message(Notice("no commands to copy", "info"))

    @property
    def streaming(self) -> bool:
        """True while an answer is being written."""
        run = self.view.diagnosis
        return run is not None and run.status is DiagnosisStatus.STREAMING

    def build_footer(self) -> Line:
        if self.streaming:
            return super().build_footer() if not self.follow else line(("esc", "key"), (" cancels", "dim"))
        below = len(self._all_rows) - self.first_row - self.body_height
        return line((f"{below} more below", "dim")) if below > 0 else EMPTY_LINE

    def build_rows(self, columns: int) -> list[Row]:
        run = self.view.diagnosis
        if run is None:
            return [Row(r) for r in self._build_no_diagnosis(columns)]
        rows = self._build_status_lines(run, columns)
        if any(i.flicker for i in self.view.incidents if i.id == run.incident):
            rows.append(line(("withdrawn: a false alarm, no action is needed", "warn")))
        diagnosis = find_standing_diagnosis(self.view)
        if diagnosis is not None and run.diagnosis is None:
            rows += [EMPTY_LINE, line(("rules  ", "head"), *build_verdict(diagnosis, columns - 7))]
            rows += _wrap_paragraph(diagnosis.narrative, columns)
            if self.streaming:
                rows += _wrap_paragraph(diagnosis.action, columns, "strong", line(("action", "head")), 7)
        elif diagnosis is not None:
            rows += [EMPTY_LINE, build_verdict(diagnosis, columns)]
        rows += build_other_incidents(self.view, run, columns)
        rows += self._build_contradiction(run, columns)
        text = run.text or (run.diagnosis.narrative if run.diagnosis is not None else "")
        if text and diagnosis is not run.diagnosis:
            rows += [EMPTY_LINE, *_wrap_paragraph(text.rstrip(), columns, "dim", line(("model", "head")), 7)]
        elif text:
            rows += [EMPTY_LINE, *_wrap_paragraph(text.rstrip(), columns)]
        rows += self._build_contest(run, columns)
        if diagnosis is not None and not self.streaming:  # the pane follows its end, where the model writes
            rows += build_answer(diagnosis, columns)
        if run.verdict:
            rows += [
                EMPTY_LINE,
                *_wrap_paragraph(run.verdict, columns, "accent", line(("revealed", "head")), LABEL_WIDTH),
            ]
        return [Row(r) for r in rows]

    def _build_no_diagnosis(self, columns: int) -> list[Line]:
        text = "The diagnosis of an incident appears here. It starts by itself when an incident is detected."
        return [EMPTY_LINE, *_wrap_paragraph(text, columns, "dim"), line(("d", "key"), (" diagnoses now", "dim"))]

    def _build_status_lines(self, run: DiagnosisRun, columns: int) -> list[Line]:
        word, style = _describe_status(run)
        duration = "" if run.finished is None else f" in {format_seconds(run.finished - run.started)}"
        if word == "reading":
            duration = f" the evidence for {max(0.0, self.view.now - run.started):.0f} s"
        parts = [line((run.author, "strong")), line((word, style), (duration, "dim"))]
        if run.first_text is not None:
            parts.append(line(("first token ", "dim"), format_seconds(run.first_text - run.started)))
        if run.tokens_out is not None:
            parts.append(line((f"{format_count(run.tokens_in or 0)} in, {format_count(run.tokens_out)} out", "dim")))
        if run.cost_usd is not None:
            parts.append(line((f"${run.cost_usd:.4f}", "dim")))
        parts.append(line((run.incident, "dim")))
        rows = [join_parts(parts, columns)]
        if run.error:
            rows += _wrap_paragraph(run.error, columns, "bad", line(("✖ ", "bad")), 2)
        if run.note:
            rows += _wrap_paragraph(run.note, columns, "dim")
        return rows

    def _build_contradiction(self, run: DiagnosisRun, columns: int) -> list[Line]:
        other = find_contradiction(self.view)
        if other is None or other.diagnosis is None or run.diagnosis is None:
            return []
        mine, theirs = run.diagnosis, other.diagnosis
        message = (
            f"{run.author} says {mine.fault} {mine.component}, {other.author} says {theirs.fault} {theirs.component}."
        )
        rows = [EMPTY_LINE, line(("▲ CONTRADICTION ", "chip-warn")), *_wrap_paragraph(message, columns, "warn")]
        test = find_deciding_test(run, other)
        return rows + (
            _wrap_paragraph(test, columns, "strong", line(("decide by", "head")), LABEL_WIDTH) if test else []
        )

    def _build_contest(self, run: DiagnosisRun, columns: int) -> list[Line]:
        """Return the contest between two hypotheses of one answer; a contest of two authors is shown above."""
        contest = run.diagnosis.contest if run.diagnosis is not None else None
        if contest is None:
            return []
        question = f"{contest.between[0]} or {contest.between[1]}?"
        rows = [EMPTY_LINE, *_wrap_paragraph(question, columns, "warn", line(("undecided", "head")), LABEL_WIDTH)]
        rows += _wrap_paragraph(contest.test, columns, "t", line(("decide by", "head")), LABEL_WIDTH)
        result = self.view.looks.get(run.incident, "")
        if result:
            rows += _wrap_paragraph(
                result.partition("Found: ")[2] or result, columns, "t", line(("result", "head")), LABEL_WIDTH
            )
        if contest.probe:
            hint = " runs the test again" if result else " runs this read-only test"
            rows.append(line(*pad(EMPTY_LINE, LABEL_WIDTH), ("enter", "key"), (hint, "dim")))
        return rows

    def build_status(self) -> Line:
        run = self.view.diagnosis
        if run is None:
            return EMPTY_LINE
        word, style = _describe_status(run)
        return line((run.author, "dim"), (f" {word}", style))

    def build_summary(self) -> list[Line]:
        run = self.view.diagnosis
        if run is None:
            return [line(("no incident to diagnose", "dim"))]
        word, style = _describe_status(run)
        head = line((word, style), (f" {run.author}", "dim"))
        diagnosis = find_standing_diagnosis(self.view)
        if diagnosis is None:
            return [head, line((run.error, "bad"))] if run.error else [head]
        top = line((f"{diagnosis.fault} {diagnosis.component}", "strong"), (f" {diagnosis.confidence:.2f}", "accent"))
        clash = line(("▲ CONTRADICTION", "warn")) if find_contradiction(self.view) is not None else EMPTY_LINE
        return [clash, top if run.diagnosis else line(("rules ", "dim"), *top), head]


def build_other_incidents(view: View, run: DiagnosisRun, columns: int) -> list[Line]:
    """Return one line for each other open incident; the worst one fills the pane."""
    open_incidents = [
        i for i in view.incidents if i.ended is None and i.sure and i.id != run.incident and i.id in view.verdicts
    ]
    rows = []
    for incident in open_incidents[-MAX_OTHER_INCIDENTS:]:
        diagnosis = view.verdicts[incident.id]
        what = line((f"{diagnosis.fault} {diagnosis.component}", "t"), (f" {diagnosis.confidence:.2f}", "dim"))
        since = line((f"for {format_clock(view.now - incident.began)}", "dim"))
        rows.append(join_parts([line(("also  ", "warn"), *what), since, line((incident.id, "dim"))], columns))
    return rows


def build_verdict(diagnosis: Diagnosis, columns: int) -> Line:
    """Return the answer in one line: fault, component, confidence and severity."""
    head = line(
        (f"{diagnosis.fault} ", "strong"), (diagnosis.component, "strong"), (f"  {diagnosis.confidence:.2f}", "accent")
    )
    return join_parts(
        [head, line((f" {diagnosis.severity} ", _SEVERITY_STYLES.get(diagnosis.severity, "badge")))],
        columns,
        ("  ", "t"),
    )


def build_answer(diagnosis: Diagnosis, columns: int) -> list[Line]:
    """Return a finished answer: first action, commands and risks, then the hypotheses."""
    rows: list[Line] = [EMPTY_LINE]
    rows += _wrap_paragraph(diagnosis.action, columns, "strong", line(("action", "head")), LABEL_WIDTH)
    for n, command in enumerate(diagnosis.commands):
        lead = line(("commands", "head")) if n == 0 else EMPTY_LINE
        rows += _wrap_paragraph(command, columns, "info", lead, LABEL_WIDTH)
    if diagnosis.commands:
        rows.append(
            line((" " * LABEL_WIDTH, "t"), ("never run by the console; ", "dim"), ("c", "key"), (" copies", "dim"))
        )
    for n, suggested in enumerate(diagnosis.suggested):
        lead = line(("model", "head")) if n == 0 else EMPTY_LINE
        rows += _wrap_paragraph(f"suggests, unchecked: {suggested}", columns, "dim", lead, LABEL_WIDTH)
    for n, risk in enumerate(diagnosis.risks):
        rows += _wrap_paragraph(risk, columns, "warn", line(("risks", "head")) if n == 0 else EMPTY_LINE, LABEL_WIDTH)
    if _build_onset(diagnosis):
        rows.append(line(*pad(line(("since", "head")), LABEL_WIDTH), *_build_onset(diagnosis)))
    rows.append(EMPTY_LINE)
    for rank, hypothesis in enumerate(diagnosis.hypotheses, 1):
        rows += _build_hypothesis(rank, hypothesis, columns)
    return rows


def _build_onset(diagnosis: Diagnosis) -> Line:
    began = "" if diagnosis.onset is None else format_clock(diagnosis.onset)
    affects = f"affects {', '.join(diagnosis.affected)}" if diagnosis.affected else ""
    return line((" · ".join(filter(None, (began, affects))), "t"))


def _build_hypothesis(rank: int, h: Hypothesis, columns: int) -> list[Line]:
    """Return one hypothesis: its confidence as a bar, the evidence for and against it, and the deciding test."""
    tone = "accent" if rank == 1 else "dim"
    name = line((f"{rank} ", "dim"), (f"{h.fault} ", "strong"), (h.component, "strong"))
    right = line(*draw_bar(h.confidence, BAR_WIDTH, tone), (f" {h.confidence:.2f}", tone))
    room = columns - measure_width(right) - 1
    rows = [line(*pad(name, room), " ", *right)]
    for text in h.supporting:
        rows += _wrap_paragraph(text, columns - 2, "t", line("  ", ("+ ", "ok")), 4)
    for text in h.against:
        rows += _wrap_paragraph(text, columns - 2, "t", line("  ", ("− ", "bad")), 4)
    if h.test:
        rows += _wrap_paragraph(h.test, columns - 2, "info", line("  ", ("test ", "head")), 7)
    return rows
