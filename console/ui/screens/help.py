"""The help screen, generated from the key table: common keys by task, then all keys and commands."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import groupby
from typing import NamedTuple

from textual.app import ComposeResult

from console.ui.keys import Key, Where, apply_keymap, build_bindings, list_command_keys, list_keys
from console.ui.styled_text import EMPTY_LINE, Line, line, measure_width, pad, wrap
from console.ui.widgets.listing import Listing, Row

from .base import ConsoleScreen

KEY_WIDTH = 14
MIN_TWO_COLUMN_WIDTH = 100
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
_TASK_BY_ACTION = {action: task for task, actions in _ACTIONS_BY_TASK.items() for action in actions}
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
    out = [line((title, "accent"))]
    lead = max([KEY_WIDTH, *(len(k) + 2 for k, _, _ in entries)]) if columns > 60 else KEY_WIDTH
    for keys, text, style in entries:
        for n, row in enumerate(wrap(text, columns - lead - 2)):
            out.append(line(*pad(line(("  ", "t"), (keys if n == 0 else "", style)), lead + 2), row))
    return [*out, EMPTY_LINE]


def _list_key_help(where: Where, keys: HelpKeys) -> list[tuple[str, str, str]]:
    bound_keys = keys.list_bound(where)
    panes = [k.keys for k in bound_keys if k.id.startswith("pane(")]
    lines = [(k.key_text, k.help, "key") for k in bound_keys if not k.id.startswith("pane(")]
    return ([(f"{panes[0]} to {panes[-1]}", "go to pane by number", "key")] if panes else []) + lines


def _list_command_help(keys: HelpKeys, columns: int) -> list[tuple[str, str, str]]:
    def format_usage(key: Key) -> str:
        return f"{key.verb} {key.usage}".strip()

    commands = filter(keys.is_working, list_command_keys())
    return [(format_usage(k) if columns > 60 else k.verb, k.help, "info") for k in commands]


def build_main_page(places: tuple[Where, ...], keys: HelpKeys, columns: int, rows: int) -> list[Line]:
    """Return the common keys for these scopes, grouped by task. Low-priority keys are dropped until the page fits."""
    entries = _list_common_entries(places, keys)
    spaced_lines = _draw_tasks(entries, columns, gap=[EMPTY_LINE])
    if len(spaced_lines) <= rows:
        return spaced_lines
    while len(lines := _draw_tasks(entries, columns, gap=[])) > rows and len(entries) > 1:
        entries.pop()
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
    return _TASK_BY_ACTION.get(key.id, "General") if key.where in _SHARED_PLACES else key.where.value


def _draw_tasks(entries: Sequence[_Entry], columns: int, gap: Sequence[Line]) -> list[Line]:
    """Return a row per entry, with the task name beside the first entry of each task."""
    actions = list(_TASK_BY_ACTION)

    def rank(entry: _Entry) -> tuple[int, str]:
        if entry.task not in _ACTIONS_BY_TASK:
            return -1, entry.task
        return actions.index(entry.key.id) if entry.key.id in actions else len(actions), entry.task

    task_width = max(len(entry.task) for entry in entries) + 2 if columns >= MIN_TASK_COLUMN_WIDTH else 0
    key_width = max(len(entry.key_text) for entry in entries) + 2
    lines = list[Line]()
    for task, group in groupby(sorted(entries, key=rank), lambda entry: entry.task):
        lines += gap if lines else ()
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
        order = [Where.APP, *(w for w in self.key_places if w is not Where.OVER)]
        playing_places = (Where.REPLAY,) if self.keys.is_replay else (Where.REPLAY, Where.DEMO)
        other_scopes = [w for w in (Where.LIST, Where.DIALOG, *playing_places) if w not in order]
        half = columns if columns < MIN_TWO_COLUMN_WIDTH else (columns - 4) // 2
        blocks = [build_section(w.value, _list_key_help(w, self.keys), half) for w in order]
        blocks.append(build_section("Command line", _list_command_help(self.keys, half), half))
        blocks += [build_section(w.value, _list_key_help(w, self.keys), half) for w in other_scopes]
        if columns < MIN_TWO_COLUMN_WIDTH:
            return [Row(r) for block in blocks for r in block]
        return [Row(r) for r in arrange_in_columns(blocks, half)]


def arrange_in_columns(blocks: list[list[Line]], half: int) -> list[Line]:
    """Arrange blocks in two columns of about the same height, in order."""
    total = sum(len(b) for b in blocks)
    left_column: list[Line] = []
    while blocks and len(left_column) + len(blocks[0]) // 2 < (total + 1) // 2:
        left_column += blocks.pop(0)
    right = [row for block in blocks for row in block]
    rows = max(len(left_column), len(right))
    left_column += [EMPTY_LINE] * (rows - len(left_column))
    right += [EMPTY_LINE] * (rows - len(right))
    return [line(*pad(a, half), "    ", *b) if measure_width(b) else a for a, b in zip(left_column, right, strict=True)]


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
