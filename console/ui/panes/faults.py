"""The Faults pane: the active injections with their remaining time, then all kinds and whether they work here."""

from __future__ import annotations

from itertools import groupby

from console.model.fault import Injection, InjectionState
from console.model.text import pluralize
from console.model.view import FaultEntry, View
from console.ui.formatting import format_age, format_clock
from console.ui.keys import Where, build_bindings
from console.ui.messages import Notice, RevertRequested
from console.ui.status_words import measure_time_left
from console.ui.styled_text import (
    EMPTY_LINE,
    Line,
    clean_text,
    count_cells,
    cut,
    draw_bar,
    fit_words,
    join_parts,
    line,
    measure_width,
    pad,
    wrap,
)
from console.ui.widgets.listing import Row, filter_rows

from .base import Pane

_STATE_STYLES = {
    InjectionState.INTENT: "act",
    InjectionState.APPLYING: "act",
    InjectionState.APPLIED: "bad",
    InjectionState.VERIFIED: "bad",
    InjectionState.REVERTING: "warn",
    InjectionState.WATCHED: "warn",
    InjectionState.PARTIAL: "chip-bad",
    InjectionState.FAILED: "chip-bad",
}
_STATE_WORDS = {
    InjectionState.PARTIAL: "PARTLY REVERTED",
    InjectionState.FAILED: "REVERT FAILED",
    InjectionState.WATCHED: "reverted, still watched",
}
KIND_WIDTH = 18
FRAME_ROWS = 2
INJECTION_ROWS = 2
LABEL_WIDTH = 16
INJECTION_PREFIX = "injection:"
KIND_PREFIX = "kind:"


def measure_life_left(injection: Injection, view: View) -> float:
    """Return the remaining share of an injection's lifetime, 0 to 1."""
    total_s = injection.expires_wall - injection.began_wall
    return measure_time_left(injection, view) / total_s if total_s > 0 else 0.0


def format_running_time(injection: Injection, view: View) -> str:
    """Return how long an injection has been active, as `12s ago`."""
    return f"{format_age(view.wall - injection.began_wall)} ago"


def count_fault_rows(view: View) -> int:
    """Return the rows of the pane without its catalogue while a fault or an incident lasts, else 0."""
    is_eventful = view.active or (view.timer is not None and view.timer.running)
    return FRAME_ROWS + max(1, INJECTION_ROWS * len(view.active)) if is_eventful else 0


class Faults(Pane):
    """Active injections and the catalogue."""

    number = 3
    title = "Faults"
    BINDINGS = build_bindings(Where.FAULTS)
    _catalogue_cache: tuple[tuple[FaultEntry, ...], int, list[Row]] | None = None

    @property
    def kind(self) -> str:
        """The selected kind of fault, or an empty text."""
        return self.cursor.removeprefix(KIND_PREFIX) if self.cursor.startswith(KIND_PREFIX) else ""

    @property
    def injection(self) -> str:
        """The id of the selected injection, or an empty text."""
        return self.cursor.removeprefix(INJECTION_PREFIX) if self.cursor.startswith(INJECTION_PREFIX) else ""

    def action_undo(self) -> None:
        """Revert the selected injection, or the only active one."""
        active = self.view.active
        chosen = self.injection or (active[0].id if len(active) == 1 else "")
        if chosen:
            self.post_message(RevertRequested(chosen))
        else:
            self.post_message(Notice("no injection is selected", "info"))

    def build_rows(self, columns: int) -> list[Row]:
        view = self.view
        rows = [r for i in view.active for r in self._build_injection(i, columns)]
        if not rows:
            injection_impossible = view.read_only or view.playback is not None or not view.cluster.instances
            hint = (
                EMPTY_LINE if injection_impossible else line(("f", "key"), (" injects on the selected target", "dim"))
            )
            nothing = "nothing is injected" if view.cluster.instances else "this console has injected nothing"
            rows = [Row(join_parts([line((f"○ {nothing}", "dim")), hint], columns))]
        if self.size.height <= count_fault_rows(view):
            return rows
        rows.append(Row(EMPTY_LINE))
        if not view.faults:
            waits = f"waiting for {view.starting}" if view.starting else "the kinds of faults appear here"
            return [*rows, Row(line((waits, "dim")))]
        rows += filter_rows(self._get_catalogue(columns), self.filter_text)
        kind = self.kind or next((i.kind for i in view.active if i.id == self.injection), "")
        entry = next((e for e in view.faults if e.fault.kind == kind), None)
        description = describe_kind(entry, columns) if entry is not None else []
        spare = self.body_height - len(rows)
        return [*rows, Row(EMPTY_LINE), *(Row(r) for r in description[: spare - 1])] if spare > 4 else rows

    def redraw_for_cursor(self) -> None:
        """Draw the description of the selected kind below the catalogue, where there is room."""
        self.rebuild()

    # injections

    def _build_injection(self, injection: Injection, columns: int) -> list[Row]:
        view = self.view
        tone = _STATE_STYLES.get(injection.state, "dim")
        state = _STATE_WORDS.get(injection.state, injection.state.value)
        what = line(("◆ ", "act"), (injection.component, "strong"), (f"  {injection.kind}", "act"))
        since = line((format_running_time(injection, view), "dim"))
        top = line(*what, "  ", *join_parts([line((state, tone)), since], columns - measure_width(what) - 2))
        if injection.state.stuck or injection.state.undone:
            note = injection.note or "needs attention: see chaos-console injections"
            return [Row(top, INJECTION_PREFIX + injection.id), Row(cut(line(("  ", "t"), (note, "warn")), columns))]
        left = measure_time_left(injection, view)
        label = line((f" {format_clock(left)} left", "warn" if left < 30 else "t"))
        room = max(6, min(60, columns - measure_width(label) - 2))
        drain = line("  ", *draw_bar(measure_life_left(injection, view), room, "act"), *label)
        return [Row(top, INJECTION_PREFIX + injection.id), Row(drain)]

    # catalogue

    def _get_catalogue(self, columns: int) -> list[Row]:
        """Return the rows of the catalogue.

        They are cached, because a view comes every second and rarely changes them.
        """
        if (
            self._catalogue_cache is None
            or self._catalogue_cache[0] is not self.view.faults
            or self._catalogue_cache[1] != columns
        ):
            self._catalogue_cache = self.view.faults, columns, self._build_catalogue(columns)
        return self._catalogue_cache[2]

    def _build_catalogue(self, columns: int) -> list[Row]:
        rows: list[Row] = []
        for family, entries in groupby(self.view.faults, key=lambda e: e.fault.family):
            rows.append(Row(line((family, "head"))))
            rows += [Row(build_entry_line(e, columns), KIND_PREFIX + e.fault.kind) for e in entries]
        return rows

    # frame

    def build_status(self) -> Line:
        view = self.view
        if not view.faults:
            return EMPTY_LINE
        if not all(e.availability.known for e in view.faults):
            return line((f"{len(view.faults)} kinds, not checked{'' if view.read_only else ' yet'}", "dim"))
        usable = sum(e.availability.ok for e in view.faults)
        return line((f"{usable} of {len(view.faults)} work here", "dim"))

    def build_footer(self) -> Line:
        if self.injection:
            return line(("x", "key"), (" reverts this one", "dim"))
        return EMPTY_LINE

    def build_summary(self) -> list[Line]:
        view = self.view
        if not view.active:
            usable = sum(e.availability.ok for e in view.faults)
            all_checked = view.faults and all(e.availability.known for e in view.faults)
            kinds = [line((f"{pluralize(usable, 'kind')} work here", "dim"))] if all_checked else []
            return [line(("nothing is injected", "dim")), *kinds]
        return [
            line(
                ("◆ ", "act"),
                (f"{i.component} ", "strong"),
                (i.kind, "act"),
                f" {format_clock(measure_time_left(i, view))} left",
            )
            for i in view.active
        ]


def describe_kind(entry: FaultEntry, columns: int) -> list[Line]:
    """Return the lines that describe a kind: its signs for an observer, its targets and its parameters."""
    fault = entry.fault
    fits = ", ".join(fault.target_words)
    labelled = [
        ("expected signs", fault.signature),
        ("about", fault.help),
        ("mechanism", fault.mechanism),
        ("targets", fits),
    ]
    labelled += [
        (p.name, f"{p.low:g} to {p.high:g} {p.unit}, {p.default:g} by default: {p.help}") for p in fault.params
    ]
    if entry.availability.remedy:
        labelled.append(("remedy", entry.availability.remedy))
    rows = [line((fault.title, "strong"), (f"  {fault.family}", "dim"))]
    for label, text in labelled:
        for n, part in enumerate(wrap(text, columns - LABEL_WIDTH) if text else []):
            rows.append(line(*pad(line((label if n == 0 else "", "head")), LABEL_WIDTH), (part, "t")))
    return rows


def build_entry_line(entry: FaultEntry, columns: int) -> Line:
    """Return one line for a kind: its name and what it does, or dimmed with the reason why it cannot work here."""
    fault = entry.fault
    availability = entry.availability
    kind = clean_text(fault.kind)
    kind_width = max(KIND_WIDTH if columns >= 50 else 14, count_cells(kind) + 1)
    if availability.ok:
        head = line("  ", *pad(line((kind, "t")), kind_width))
        return line(*head, *fit_words(fault.summary, columns - measure_width(head), "dim"))
    head = line("  ", *pad(line((kind, "faint")), kind_width), ("✖ ", "faint"))
    return line(*head, *fit_words(availability.reason, columns - measure_width(head), "faint"))
