"""The help screen, generated from the key table: common keys by task, then all keys and commands."""

from collections.abc import Mapping, Sequence
from itertools import chain, groupby, zip_longest
from typing import NamedTuple

from textual.app import ComposeResult

from console.ui.keys import Key, Where, apply_keymap, build_bindings, list_command_keys, list_keys
from console.ui.styled_text import EMPTY_LINE, Line, line, measure_width, pad, wrap, wrap_after
from console.ui.widgets.listing import Row
from console.ui.widgets.text_listing import TextListing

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
    "Faults": ("inject", "undo", "kill", "load", "check", "tasks", "experiments"),
    "Diagnose": ("diagnose", "evidence", "decide", "copy", "hold", "regions", "incidents", "timeline"),
    "Results": ("card", "reports"),
    "General": ("command", "quit-soft"),
}
_ACTION_ORDER = list(chain.from_iterable(_ACTIONS_BY_TASK.values()))
_SHARED_SCOPES = (
    Where.APP, Where.SCREEN, Where.OVER, Where.PAIR, Where.LIST, Where.DASHBOARD, Where.TOPOLOGY, Where.FAULTS,
    Where.DIAGNOSIS,
)  # fmt: skip


class HelpKeys(NamedTuple):
    """The keys listed on the help screen, given the user's keymap and the session type."""

    keymap: Mapping[str, str]
    is_replay: bool = False

    def list_bound(self, scope: Where) -> list[Key]:
        """Return the usable keys of a scope, with the user's keymap applied."""
        return [apply_keymap(key, self.keymap) for key in list_keys(scope) if key.keys and self.is_working(key)]

    def is_working(self, key: Key) -> bool:
        """Return whether an action works in this session."""
        return key.works_in_replay or not self.is_replay


class _CommonEntry(NamedTuple):
    task: str
    key: Key
    key_text: str
    help: str


class _SectionEntry(NamedTuple):
    key_text: str  # The keys, or a command with its arguments.
    help: str
    key_style: str = "key"


def build_section(title: str, entries: list[_SectionEntry], columns: int) -> list[Line]:
    key_width = KEY_WIDTH
    if columns > NARROW_SECTION_WIDTH:
        key_width = max([KEY_WIDTH, *(len(entry.key_text) + 2 for entry in entries)])

    lines = [line((title, "accent"))]
    for entry in entries:
        head = line("  ", (entry.key_text, entry.key_style))
        lines += wrap_after(pad(head, key_width + 2), entry.help, columns - key_width - 2)
    return [*lines, EMPTY_LINE]


def _list_key_help(scope: Where, help_keys: HelpKeys) -> list[_SectionEntry]:
    """Return the entries for a scope's keys. The pane number keys share the first entry."""
    entries = []
    pane_keys = []
    for key in help_keys.list_bound(scope):
        if key.id.startswith("pane("):
            pane_keys.append(key.keys)
        else:
            entries.append(_SectionEntry(key.key_text, key.help))
    if pane_keys:
        entries.insert(0, _SectionEntry(f"{pane_keys[0]} to {pane_keys[-1]}", "go to pane by number"))
    return entries


def _list_command_help(help_keys: HelpKeys, columns: int) -> list[_SectionEntry]:
    entries = []
    for key in filter(help_keys.is_working, list_command_keys()):
        usage = key.command_text if columns > NARROW_SECTION_WIDTH else key.verb
        entries.append(_SectionEntry(usage, key.help, key_style="info"))
    return entries


def build_main_page(scopes: tuple[Where, ...], help_keys: HelpKeys, columns: int, rows: int) -> list[Line]:
    """Return the common keys for these scopes, grouped by task. Low-ranking keys are dropped until the page fits."""
    entries = _list_common_entries(scopes, help_keys)
    spaced_lines = _draw_tasks(entries, columns, gap=[EMPTY_LINE])
    if len(spaced_lines) <= rows:
        return spaced_lines
    lines = _draw_tasks(entries, columns, gap=[])
    while len(lines) > rows and len(entries) > 1:
        entries.pop()
        lines = _draw_tasks(entries, columns, gap=[])
    return lines


def _list_common_entries(scopes: tuple[Where, ...], help_keys: HelpKeys) -> list[_CommonEntry]:
    """Return the kill switch, the selection keys, and then the footer keys by rank."""
    kill_keys = [key for key in help_keys.list_bound(Where.APP) if key.id == "kill"]
    keys_by_text: dict[str, Key] = {}
    for scope in scopes:  # The most specific scope wins.
        for key in help_keys.list_bound(scope):
            if key.footer_rank and key.id != "help":
                keys_by_text.setdefault(key.first_key, key)
    ranked_keys = sorted(keys_by_text.values(), key=lambda key: -key.footer_rank)
    return [
        *map(_build_common_entry, kill_keys),
        _build_selection_entry(help_keys),
        *map(_build_common_entry, ranked_keys),
    ]


def _build_common_entry(key: Key) -> _CommonEntry:
    return _CommonEntry(_find_task(key), key, key.first_key, key.help)


def _build_selection_entry(help_keys: HelpKeys) -> _CommonEntry:
    """Return one entry for moving down and up. It shows the last key of each action, which is `j/k` by default."""
    navigation_keys = {key.id: key for key in help_keys.list_bound(Where.LIST)}
    down = navigation_keys["down"]
    down_text = down.key_text.split("/")[-1]
    up_text = navigation_keys["up"].key_text.split("/")[-1]
    return _CommonEntry(_find_task(down), down, f"{down_text}/{up_text}", "select the next or previous item")


def _find_task(key: Key) -> str:
    if key.where not in _SHARED_SCOPES:
        return key.where.value
    for task, actions in _ACTIONS_BY_TASK.items():
        if key.id in actions:
            return task
    return "General"


def _rank_entry(entry: _CommonEntry) -> tuple[int, str]:
    """Return the sort key for an entry.

    Keys that are specific to one screen come first, then the actions in `_ACTION_ORDER`, then all other keys.
    """
    if entry.task not in _ACTIONS_BY_TASK:
        return -1, entry.task
    if entry.key.id in _ACTION_ORDER:
        return _ACTION_ORDER.index(entry.key.id), entry.task
    return len(_ACTION_ORDER), entry.task


def _draw_tasks(entries: Sequence[_CommonEntry], columns: int, gap: Sequence[Line]) -> list[Line]:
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


class HelpList(TextListing):
    """Shows either the common keys or all keys."""

    def __init__(self, scopes: tuple[Where, ...], help_keys: HelpKeys) -> None:
        super().__init__(id="help")
        self.scopes = scopes
        self.help_keys = help_keys
        self.shows_all = False

    def build_heading(self) -> Line:
        return line(("Help: all keys" if self.shows_all else "Help: common keys", "title-focus"))

    def build_footer(self) -> Line:
        other_page = " common keys" if self.shows_all else " all keys and commands"
        return line(("tab", "key"), (other_page, "dim"), (" · ", "dim"), ("esc", "key"), (" back", "dim"))

    def build_rows(self, columns: int) -> list[Row]:
        if not self.shows_all:
            return [Row(row) for row in build_main_page(self.scopes, self.help_keys, columns, self.body_height)]
        if columns < MIN_TWO_COLUMN_WIDTH:
            return [Row(row) for row in chain.from_iterable(self._build_sections(columns))]
        column_width = (columns - COLUMN_GAP) // 2
        return [Row(row) for row in arrange_in_columns(self._build_sections(column_width), column_width)]

    def _build_sections(self, width: int) -> list[list[Line]]:
        """Return the sections of the all keys page: the current scopes, the commands, then the other scopes."""
        current_scopes = [Where.APP, *(scope for scope in self.scopes if scope is not Where.OVER)]
        playing_scopes = (Where.REPLAY,) if self.help_keys.is_replay else (Where.REPLAY, Where.DEMO)
        other_scopes = [scope for scope in (Where.LIST, Where.DIALOG, *playing_scopes) if scope not in current_scopes]

        sections = [
            build_section(scope.value, _list_key_help(scope, self.help_keys), width) for scope in current_scopes
        ]
        sections.append(build_section("Command line", _list_command_help(self.help_keys, width), width))
        sections += [build_section(scope.value, _list_key_help(scope, self.help_keys), width) for scope in other_scopes]
        return sections


def arrange_in_columns(blocks: list[list[Line]], column_width: int) -> list[Line]:
    """Arrange blocks in two columns of about the same height, in order."""
    target_height = (sum(map(len, blocks)) + 1) // 2
    left_column: list[Line] = []
    left_count = 0
    for block in blocks:
        block_middle = len(left_column) + len(block) // 2
        if block_middle >= target_height:
            break
        left_column += block
        left_count += 1
    right_column = chain.from_iterable(blocks[left_count:])

    lines = []
    for left, right in zip_longest(left_column, right_column, fillvalue=EMPTY_LINE):
        if measure_width(right):
            lines.append(line(*pad(left, column_width), " " * COLUMN_GAP, *right))
        else:
            lines.append(left)
    return lines


class HelpScreen(ConsoleScreen):
    BINDINGS = build_bindings(Where.HELP)
    HAS_FILTER = False
    MAIN_LIST = HelpList
    PLACES = (Where.HELP, Where.OVER, Where.SCREEN)

    def __init__(self, scopes: tuple[Where, ...]) -> None:
        super().__init__()
        self._scopes = scopes

    def compose_body(self) -> ComposeResult:
        yield HelpList(self._scopes, HelpKeys(self.console.keymap, self.console.transport is not None))

    def action_other_page(self) -> None:
        page = self.query_one(HelpList)
        page.shows_all = not page.shows_all
        page.first_row = 0
        page.rebuild()

    def action_help(self) -> None:
        self.go_back()
