"""The Faults pane: active injections with their remaining time, followed by the outcomes of earlier faults."""

from console.model.fault import HIDDEN_TITLE, Injection, InjectionState, group_by_request
from console.model.injections.fault_record import FaultRecord
from console.model.labs.lab_check import ForeignFault
from console.model.view import FaultEntry, View
from console.model.vocabulary import FaultType, Symptom
from console.monitor.impact.fault_outcome import FaultOutcome, build_outcome
from console.ui.keys import Where, build_bindings
from console.ui.status_labels import measure_time_left
from console.ui.styled_text import (
    EMPTY_LINE,
    Line,
    clean_text,
    count_cells,
    cut,
    draw_bar,
    fit_words,
    get_plain_text,
    line,
    measure_width,
    pad,
    wrap,
)
from console.ui.widgets.bars import DISARMED_BAR_WIDTH, build_disarmed_bar
from console.ui.widgets.listing import Row, is_match
from console.util.formatting import format_duration

from .base import Pane

_STATE_STYLES = {
    InjectionState.INTENT: "act",
    InjectionState.APPLYING: "act",
    InjectionState.APPLIED: "dim",
    InjectionState.VERIFIED: "dim",
    InjectionState.REVERTING: "warn",
    InjectionState.WATCHED: "warn",
    InjectionState.PARTIAL: "chip-bad",
    InjectionState.FAILED: "chip-bad",
}
_STATE_WORDS = {
    InjectionState.INTENT: "preparing",
    InjectionState.APPLYING: "injecting",
    InjectionState.APPLIED: "verifying",
    InjectionState.VERIFIED: "active",
    InjectionState.PARTIAL: "PARTLY REVERTED",
    InjectionState.FAILED: "REVERT FAILED",
    InjectionState.WATCHED: "reverted, monitoring",
}
_SERIES_WORDS = {
    InjectionState.INTENT: "preparing",
    InjectionState.APPLYING: "restarting",
    InjectionState.APPLIED: "recovering",
}
_BRIEF_WORDS = {
    "detected in": "detected",
    "clients stalled": "stalled",
    "clients unaffected": "no impact",
    "clients slowed": "slowed",
    "read probes": "reads",
    "transactions blocked for": "txns blocked",
}
KIND_WIDTH = 18
NARROW_KIND_WIDTH = 14  # Used below `MIN_WIDE_COLUMNS`.
MIN_WIDE_COLUMNS = 50
TIME_LEFT_WIDTH = 12
MIN_BAR_WIDTH = 6
MAX_EARLIER = 100
INDENT = 2
EXPIRY_WARNING_S = 30
NO_OWN_FAULTS = "No faults from this console"


def measure_life_left(injection: Injection, view: View) -> float:
    """Return the remaining fraction of an injection's duration, from 0 to 1."""
    total_s = injection.expires_wall - injection.began_wall
    return measure_time_left(injection, view) / total_s if total_s > 0 else 0.0


def list_shown_injections(view: View) -> list[tuple[Injection, str]]:
    """Return (injection, progress label) for each active injection. A rolling restart lists only its current step."""
    shown_injections = list[tuple[Injection, str]]()
    for request in group_by_request(view.injections):
        active = [injection for injection in request if injection.state.live]
        if active and active[0].kind == FaultType.ROLLING_RESTART and active[0].state in _SERIES_WORDS:
            step = f"{len(request) - len(active) + 1} of {len(request)}"
            shown_injections.append((active[0], f"{step}: {_SERIES_WORDS[active[0].state]}"))
        else:
            shown_injections += [(each, _describe_progress(each, view)) for each in _collapse_domain(active)]
    return shown_injections


def _collapse_domain(active: list[Injection]) -> list[Injection]:
    """Return a single injection to represent a fault that targets a whole host or zone.

    All injections are returned if any of them needs manual intervention or has already been reverted.
    """
    if not active or not active[0].domain:
        return active
    if any(injection.state.stuck or injection.state.undone for injection in active):
        return active
    for injection in active:
        if injection.state is not InjectionState.VERIFIED:
            return [injection]  # Show the one that is still in progress.
    return [active[0]]


def _describe_progress(injection: Injection, view: View) -> str:
    times = injection.params.get("times")
    if injection.kind == FaultType.CRASH_LOOP and injection.state is InjectionState.APPLYING and times:
        return f"killed {min(_count_exits(injection, view), times):.0f} of {times:.0f} times"
    return _STATE_WORDS.get(injection.state, injection.state.label)


def _count_exits(injection: Injection, view: View) -> int:
    """Return how many times a process has exited, taking the highest count in the incidents caused by the injection."""
    counts: list[int] = []
    for record in view.fault_records:
        if injection not in record.injections:
            continue
        for linked in record.incidents:
            counts += [finding.times for finding in linked.incident.findings if finding.symptom is Symptom.EXITED]
    return max(counts, default=0)


class Faults(Pane):
    """Lists active injections and earlier faults."""

    number = 3
    title = "Faults"
    BINDINGS = build_bindings(Where.FAULTS)

    @property
    def injection(self) -> str:
        """The ID of the selected injection, or an empty string."""
        return self.cursor

    def action_choose(self) -> None:
        self.post_message(self.Chosen(self, self.cursor))

    def build_rows(self, columns: int) -> list[Row]:
        view = self.view
        rows = self._build_disarmed_rows(columns) if view.disarmed else []
        for injection, progress in list_shown_injections(view):
            rows += self._build_active(injection, progress, columns)
        for fault in view.foreign_faults:
            rows += map(Row, _build_foreign_lines(fault, view, columns))
        if not rows:
            empty_text = _describe_absence(view) if view.cluster.instances else NO_OWN_FAULTS
            rows = [Row(line((f"○ {empty_text}", "dim")))]
        return rows + self._build_earlier_rows(columns)

    def _build_disarmed_rows(self, columns: int) -> list[Row]:
        """Return the bar that shows that injection is blocked.

        If the reason does not fit, it is wrapped below the bar.
        """
        reason = self.view.disarmed
        if count_cells(reason) <= columns - DISARMED_BAR_WIDTH:
            return [Row(each) for each in build_disarmed_bar(reason, columns)]
        rows = [Row(each) for each in build_disarmed_bar("", columns)]
        return rows + [Row(line((text, "warn"))) for text in wrap(reason, columns)]

    def _build_earlier_rows(self, columns: int) -> list[Row]:
        """Return the outcomes of earlier faults that match the filter, newest first."""
        earlier = [record for record in self.view.fault_records[-MAX_EARLIER:] if not _is_listed_as_active(record)]
        outcomes = [build_outcome(record) for record in reversed(earlier)]
        outcomes.sort(key=lambda outcome: not outcome.is_injected)  # List injected faults first.
        width = min(columns // 3, max((count_cells(outcome.title) for outcome in outcomes), default=0))

        rows: list[Row] = []
        for outcome in outcomes:
            lines = [*_build_outcome_lines(outcome, width, columns), *_build_side_effect_lines(outcome)]
            if is_match(self.filter_text, " ".join(map(get_plain_text, lines))):
                rows += map(Row, lines)
        return rows

    def _build_active(self, injection: Injection, progress: str, columns: int) -> list[Row]:
        """Return the rows for an active injection. A fault's side effects are listed under its first injection."""
        rows = self._build_injection(injection, progress, columns)
        for record in self.view.fault_records:
            if record.injection == injection.id:
                rows += map(Row, _build_side_effect_lines(build_outcome(record)))
        return rows

    def _build_injection(self, injection: Injection, progress: str, columns: int) -> list[Row]:
        label = line(*name_injection(injection), "  ")
        state = line((progress, _STATE_STYLES.get(injection.state, "dim")))
        if injection.state.stuck or injection.state.undone:
            note = injection.note or "needs attention: see chaos-console injections"
            return [Row(line(*label, *state), injection.id), Row(cut(line("  ", (note, "warn")), columns))]
        if not _has_time_left(injection):
            return [Row(line(*label, *state), injection.id)]
        time_left = line(" ", *self._build_time_left(injection))
        room = columns - measure_width(label) - measure_width(state) - TIME_LEFT_WIDTH - 2
        bar = EMPTY_LINE
        if room >= MIN_BAR_WIDTH:
            bar = line("  ", *draw_bar(measure_life_left(injection, self.view), room, "act"))
        return [Row(line(*label, *state, *bar, *time_left), injection.id)]

    def _build_time_left(self, injection: Injection) -> Line:
        return _format_time_left(measure_time_left(injection, self.view))

    # Border

    def build_status(self) -> Line:
        view = self.view
        if view.read_only or view.playback or view.is_testing or view.disarmed or not view.cluster.instances:
            return EMPTY_LINE
        return line(("f", "key"), (" inject", "dim"))

    def build_footer(self) -> Line:
        return build_revert_hint(self.view)

    def build_collapsed_lines(self) -> list[Line]:
        if self.view.disarmed and not self.view.active:
            return [(*self.build_collapsed_name(), *build_disarmed_bar(self.view.disarmed, self.summary_width)[0])]
        return super().build_collapsed_lines()

    def build_summary(self) -> list[Line]:
        view = self.view
        if view.active or view.foreign_faults:
            parts = []
            for injection, progress in list_shown_injections(view):
                state = self._build_time_left(injection) if _has_time_left(injection) else line(progress)
                parts.append(line(*name_injection(injection), " ", *state))
            for fault in view.foreign_faults:
                parts += [line(*_name_foreign(fault), " ", *_build_expiry(fault, view)), _name_owner(fault)]
            return [*parts, self.build_footer()]

        injected_records = [record for record in view.fault_records if record.injection]
        if injected_records:
            outcome = build_outcome(injected_records[-1])
            title = line(("last: ", "dim"), outcome.title)
            has_room = measure_width(title) + count_cells(f" · {outcome.clients}") <= self.summary_width
            return [title, line(outcome.clients if has_room else _shorten(outcome.clients)), self.build_status()]
        return [
            line((_describe_absence(view), "dim")),
            self.build_status(),
        ]


def build_revert_hint(view: View) -> Line:
    """Return the hint for the revert key, or an empty line if nothing can be reverted."""
    if view.read_only or all(injection.state is InjectionState.REVERTING for injection in view.active):
        return EMPTY_LINE
    is_one = len(list_shown_injections(view)) == 1
    return line(("x", "key"), (" revert" if is_one else " revert selected", "dim"))


def describe_nothing_to_revert(view: View) -> str:
    return "only its owner can revert another user's fault" if view.foreign_faults else "no active faults"


def name_injection(injection: Injection) -> Line:
    """Return an injection's marker, fault type and target."""
    if injection.is_hidden:
        return line((f"◆ {HIDDEN_TITLE}", "act"))
    place = injection.component if injection.domain and injection.state.stuck else injection.program or injection.place
    return line((f"◆ {injection.kind}", "act"), (f" {place}", "strong"))


def _describe_absence(view: View) -> str:
    if view.foreign_faults_doubt:
        return NO_OWN_FAULTS
    has_failure = any(record.running and not record.injections for record in view.fault_records)
    return "No injected faults" if has_failure else "No active faults"


def _build_foreign_lines(fault: ForeignFault, view: View, columns: int) -> list[Line]:
    """Return another user's fault, with its owner on a second line if necessary. It cannot be selected."""
    first = line(*_name_foreign(fault), "  ", *_build_expiry(fault, view))
    owner = line("  ", *_name_owner(fault), (" · last known" if view.foreign_faults_doubt else "", "warn"))
    return [line(*first, *owner)] if measure_width(first) + measure_width(owner) <= columns else [first, owner]


def _name_foreign(fault: ForeignFault) -> Line:
    if fault.is_hidden:
        return line((f"◇ {HIDDEN_TITLE}", "act"))
    return line((f"◇ {fault.kind}", "act"), (f" {fault.target}", "strong"))


def _name_owner(fault: ForeignFault) -> Line:
    return line((f"by {fault.owner}", "dim"))


def _build_expiry(fault: ForeignFault, view: View) -> Line:
    left_s = fault.expires_wall - view.wall
    return _format_time_left(left_s) if left_s >= 0 else line((f"expired {format_duration(-left_s)} ago", "warn"))


def _format_time_left(left_s: float) -> Line:
    return line((f"{format_duration(left_s)} left", "warn" if left_s < EXPIRY_WARNING_S else "t"))


def _has_time_left(injection: Injection) -> bool:
    """Return whether to show the remaining time. While injecting or reverting, progress is shown instead."""
    return injection.state is InjectionState.VERIFIED and bool(injection.expires_wall)


def _is_listed_as_active(record: FaultRecord) -> bool:
    return any(injection.state.live for injection in record.injections)


def _build_outcome_lines(outcome: FaultOutcome, title_width: int, columns: int) -> list[Line]:
    """Format a fault outcome on one line, abbreviated if needed. If it still does not fit, wrap it below the title."""
    mark = ("▲ ", "warn") if outcome.is_ongoing and not outcome.is_injected else ("· ", "dim")
    words = f"{outcome.detection} · {outcome.clients}"
    width = max(title_width, count_cells(outcome.title))
    for text in (words, _shorten(words)):
        if INDENT + width + INDENT + count_cells(text) <= columns:
            return [line(mark, *pad(line(outcome.title), width), (" " * INDENT + text, "dim"))]
    first = line(mark, outcome.title, (" " * INDENT + outcome.detection, "dim"))
    return [first, *(line((" " * INDENT + row, "dim")) for row in wrap(outcome.clients, columns - INDENT))]


def _shorten(words: str) -> str:
    for whole, brief in _BRIEF_WORDS.items():
        words = words.replace(whole, brief)
    return words


def _build_side_effect_lines(outcome: FaultOutcome) -> list[Line]:
    return [line((" " * INDENT + f"side effect: {name}", "warn")) for name in outcome.side_effects]


def build_entry_line(entry: FaultEntry, columns: int) -> Line:
    """Return a fault type's name and summary. If it is unavailable, dim it and show the reason instead."""
    fault = entry.fault
    availability = entry.availability
    kind = clean_text(fault.kind)
    min_kind_width = KIND_WIDTH if columns >= MIN_WIDE_COLUMNS else NARROW_KIND_WIDTH
    kind_width = max(min_kind_width, count_cells(kind) + 1)
    if availability.ok:
        head = line("  ", *pad(line((kind, "t")), kind_width))
        return line(*head, *fit_words(fault.summary, columns - measure_width(head), "dim"))
    head = line("  ", *pad(line((kind, "faint")), kind_width), ("✖ ", "faint"))
    return line(*head, *fit_words(availability.reason, columns - measure_width(head), "faint"))
