"""The help screen, generated from the key table: common keys by task, then all keys and commands."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import chain, groupby, zip_longest
from typing import NamedTuple

from textual.app import ComposeResult

from console.ui.keys import Key, Where, apply_keymap, build_bindings, list_command_keys, list_keys
from console.ui.styled_text import EMPTY_LINE, Line, line, measure_width, pad, wrap
from console.ui.widgets.listing import Listing, Row

from .base import ConsoleScreen

KEY_WIDTH = 14
MIN_TWO_COLUMN_WIDTH = 100
COLUMN_GAP = 4
NARROW_SECTION_WIDTH = 60  # Up to this width, the key column is fixed and commands omit their arguments.
MIN_TASK_COLUMN_WIDTH = 60  # Narrower pages omit the task names.
# The actions listed under each task heading, in display order. Keys that belong to a single screen are listed before
# these, under the screen's name.
_ACTIONS_BY_TASK = {
    "Navigate": ("down", "unfold", "choose", "next-pane", "other-list", "zoom", "table", "filter", "back"),
    "Faults": ("inject", "undo", "kill", "load", "check", "experiments"),
    "Diagnose": ("diagnose", "evidence", "decide", "copy", "hold", "regions", "incidents", "timeline"),
    "Reports": ("card", "reports"),
    "General": ("command", "quit-soft"),
}
_ACTION_ORDER = list(chain.from_iterable(_ACTIONS_BY_TASK.values()))
_SHARED_PLACES = (
    Where.APP, Where.SCREEN, Where.OVER, Where.PAIR, Where.LIST, Where.DASHBOARD, Where.TOPOLOGY, Where.FAULTS,
    Where.DIAGNOSIS,
)  # fmt: skip


class HelpKeys(NamedTuple):
    """The keys listed on the help screen, given the user's keymap and the session type."""

    keymap: Mapping[str, str]
    is_replay: bool = False

    def list_bound(self, where: Where) -> list[Key]:
        """Return the usable keys of a scope, with the user's keymap applied."""
        return [apply_keymap(key, self.keymap) for key in list_keys(where) if key.keys and self.is_working(key)]

    def is_working(self, key: Key) -> bool:
        """Return whether an action works in this session."""
        return key.works_in_replay or not self.is_replay


class _Entry(NamedTuple):
    """An entry on the common keys page."""

    task: str
    key: Key
    key_text: str
    help: str


def build_section(title: str, entries: list[tuple[str, str, str]], columns: int) -> list[Line]:
    """Return a section heading and its lines. Each entry is (keys, help text, key style)."""
    key_width = KEY_WIDTH
    if columns > NARROW_SECTION_WIDTH:
        key_width = max([KEY_WIDTH, *(len(keys) + 2 for keys, _, _ in entries)])

    lines = [line((title, "accent"))]
    for keys, text, style in entries:
        head = line("  ", (keys, style))
        for row in wrap(text, columns - key_width - 2):
            lines.append(line(*pad(head, key_width + 2), row))
            head = line("  ")  # Only the first line shows the keys.
    return [*lines, EMPTY_LINE]


def _list_key_help(where: Where, keys: HelpKeys) -> list[tuple[str, str, str]]:
    """Return the entries for a scope's keys. The pane number keys share the first entry."""
    entries = []
    pane_keys = []
    for key in keys.list_bound(where):
        if key.id.startswith("pane("):
            pane_keys.append(key.keys)
        else:
            entries.append((key.key_text, key.help, "key"))
    if pane_keys:
        entries.insert(0, (f"{pane_keys[0]} to {pane_keys[-1]}", "go to pane by number", "key"))
    return entries


def _list_command_help(keys: HelpKeys, columns: int) -> list[tuple[str, str, str]]:
    entries = []
    for key in filter(keys.is_working, list_command_keys()):
        usage = f"{key.verb} {key.usage}".strip() if columns > NARROW_SECTION_WIDTH else key.verb
        entries.append((usage, key.help, "info"))
    return entries


def build_main_page(places: tuple[Where, ...], keys: HelpKeys, columns: int, rows: int) -> list[Line]:
    """Return the common keys for these scopes, grouped by task. Low-priority keys are dropped until the page fits."""
    entries = _list_common_entries(places, keys)
    spaced_lines = _draw_tasks(entries, columns, gap=[EMPTY_LINE])
    if len(spaced_lines) <= rows:
        return spaced_lines
    lines = _draw_tasks(entries, columns, gap=[])
    while len(lines) > rows and len(entries) > 1:
        entries.pop()
        lines = _draw_tasks(entries, columns, gap=[])
    return lines


def _list_common_entries(places: tuple[Where, ...], keys: HelpKeys) -> list[_Entry]:
    """Return the kill switch, the selection keys, and then the footer keys by priority."""
    kill_keys = [key for key in keys.list_bound(Where.APP) if key.id == "kill"]
    keys_by_text: dict[str, Key] = {}
    for where in places:  # The most specific scope wins.
        for key in keys.list_bound(where):
            if key.show and key.id != "help":
                keys_by_text.setdefault(key.first_key, key)
    ranked_keys = sorted(keys_by_text.values(), key=lambda key: -key.show)
    entries = [_Entry(_find_task(key), key, key.first_key, key.help) for key in (*kill_keys, *ranked_keys)]

    list_keys_by_id = {key.id: key for key in keys.list_bound(Where.LIST)}
    down = list_keys_by_id["down"]
    key_text = "/".join(key.key_text.split("/")[-1] for key in (down, list_keys_by_id["up"]))
    entries.insert(len(kill_keys), _Entry(_find_task(down), down, key_text, "select the next or previous item"))
    return entries


def _find_task(key: Key) -> str:
    if key.where not in _SHARED_PLACES:
        return key.where.value
    for task, actions in _ACTIONS_BY_TASK.items():
        if key.id in actions:
            return task
    return "General"


def _rank_entry(entry: _Entry) -> tuple[int, str]:
    """Sort the keys of a single screen first, then the listed actions in order, then any other key."""
    if entry.task not in _ACTIONS_BY_TASK:
        return -1, entry.task
    if entry.key.id in _ACTION_ORDER:
        return _ACTION_ORDER.index(entry.key.id), entry.task
    return len(_ACTION_ORDER), entry.task


def _draw_tasks(entries: Sequence[_Entry], columns: int, gap: Sequence[Line]) -> list[Line]:
    """Return a row per entry, with the task name beside the first entry of each task."""
    task_width = 0
    if columns >= MIN_TASK_COLUMN_WIDTH:
        task_width = max(len(entry.task) for entry in entries) + 2
    key_width = max(len(entry.key_text) for entry in entries) + 2
    lines = list[Line]()
    for task, group in groupby(sorted(entries, key=_rank_entry), lambda entry: entry.task):
        if lines:
            lines += gap
        heading = task if task_width else ""
        for entry in group:
            key_text = entry.key_text
            for text in wrap(entry.help, columns - task_width - key_width):
                lines.append(line((heading.ljust(task_width), "strong"), (key_text.ljust(key_width), "key"), text))
                heading = ""
                key_text = ""
    return lines


class HelpList(Listing):
    """Shows either the common keys or all keys."""

    def __init__(self, places: tuple[Where, ...], keys: HelpKeys) -> None:
        super().__init__(id="help")
        self.key_places = places
        self.keys = keys
        self.shows_all = False

    def build_heading(self) -> Line:
        return line(("Help: all keys" if self.shows_all else "Help: common keys", "title-focus"))

    def build_footer(self) -> Line:
        other_page = " common keys" if self.shows_all else " all keys and commands"
        return line(("tab", "key"), (other_page, "dim"), (" · ", "dim"), ("esc", "key"), (" back", "dim"))

    def build_rows(self, columns: int) -> list[Row]:
        if not self.shows_all:
            return [Row(row) for row in build_main_page(self.key_places, self.keys, columns, self.body_height)]
        if columns < MIN_TWO_COLUMN_WIDTH:
            return [Row(row) for row in chain.from_iterable(self._build_sections(columns))]
        half = (columns - COLUMN_GAP) // 2
        return [Row(row) for row in arrange_in_columns(self._build_sections(half), half)]

    def _build_sections(self, width: int) -> list[list[Line]]:
        """Return the sections of the all keys page: the current scopes, the commands, then the other scopes."""
        current_scopes = [Where.APP, *(where for where in self.key_places if where is not Where.OVER)]
        playing_scopes = (Where.REPLAY,) if self.keys.is_replay else (Where.REPLAY, Where.DEMO)
        other_scopes = [where for where in (Where.LIST, Where.DIALOG, *playing_scopes) if where not in current_scopes]

        sections = [build_section(where.value, _list_key_help(where, self.keys), width) for where in current_scopes]
        sections.append(build_section("Command line", _list_command_help(self.keys, width), width))
        sections += [build_section(where.value, _list_key_help(where, self.keys), width) for where in other_scopes]
        return sections


def arrange_in_columns(blocks: list[list[Line]], half: int) -> list[Line]:
    """Arrange blocks in two columns of about the same height, in order."""
    target_height = (sum(map(len, blocks)) + 1) // 2
    left_column: list[Line] = []
    # A block goes on the left if its middle is above the target height.
    while blocks and len(left_column) + len(blocks[0]) // 2 < target_height:
        left_column += blocks.pop(0)
    right_column = chain.from_iterable(blocks)

    lines = []
    for left, right in zip_longest(left_column, right_column, fillvalue=EMPTY_LINE):
        if measure_width(right):
            lines.append(line(*pad(left, half), " " * COLUMN_GAP, *right))
        else:
            lines.append(left)
    return lines


class HelpScreen(ConsoleScreen):
    """The help screen (`?`)."""

    BINDINGS = build_bindings(Where.HELP)
    MAIN_LIST = HelpList
    PLACES = (Where.HELP, Where.OVER, Where.SCREEN)

    def __init__(self, places: tuple[Where, ...]) -> None:
        super().__init__()
        self._places = places

    def compose_body(self) -> ComposeResult:
        yield HelpList(self._places, HelpKeys(self.console.keymap, self.console.transport is not None))

    def action_other_page(self) -> None:
        page = self.query_one(HelpList)
        page.shows_all = not page.shows_all
        page.first_row = 0
        page.rebuild()

    def action_help(self) -> None:
        self.go_back()
