"""The help screen, from the table of keys: the main keys of the calling screen, then all keys and commands."""

from __future__ import annotations

from collections.abc import Mapping

from textual.app import ComposeResult

from console.ui.keys import Key, Where, apply_keymap, build_bindings, list_command_keys, list_keys
from console.ui.styled_text import EMPTY_LINE, Line, line, measure_width, pad, wrap
from console.ui.widgets.listing import Listing, Row

from .base import ConsoleScreen

KEY_WIDTH = 14
MIN_TWO_COLUMN_WIDTH = 100


def build_section(title: str, entries: list[tuple[str, str, str]], columns: int) -> list[Line]:
    """Return a heading with its lines; `entries` are (keys, help, style of the keys)."""
    out = [line((title, "accent"))]
    lead = max([KEY_WIDTH, *(len(k) + 2 for k, _, _ in entries)]) if columns > 60 else KEY_WIDTH
    for keys, text, style in entries:
        for n, row in enumerate(wrap(text, columns - lead - 2)):
            out.append(line(*pad(line(("  ", "t"), (keys if n == 0 else "", style)), lead + 2), row))
    return [*out, EMPTY_LINE]


def _list_key_help(where: Where, keymap: Mapping[str, str]) -> list[tuple[str, str, str]]:
    bound_keys = [apply_keymap(k, keymap) for k in list_keys(where) if k.keys]
    panes = [k.keys for k in bound_keys if k.id.startswith("pane(")]
    lines = [(k.key_text, k.help, "key") for k in bound_keys if not k.id.startswith("pane(")]
    return ([(f"{panes[0]} to {panes[-1]}", "go to pane by number", "key")] if panes else []) + lines


def _list_command_help(columns: int) -> list[tuple[str, str, str]]:
    def format_usage(key: Key) -> str:
        return f"{key.verb} {key.usage}".strip()

    return [(format_usage(k) if columns > 60 else k.verb, k.help, "info") for k in list_command_keys()]


def build_main_page(places: tuple[Where, ...], keymap: Mapping[str, str], columns: int, rows: int) -> list[Line]:
    """Return the kill switch, then as many keys of these places as fit, in the order of their weight in the footer."""
    keys_by_text: dict[str, Key] = {}
    for where in places:  # the most specific place has a key
        for key in (apply_keymap(each, keymap) for each in list_keys(where) if each.show and each.keys):
            keys_by_text.setdefault(key.first_key, key)
    kill = next(apply_keymap(key, keymap) for key in list_keys(Where.APP) if key.id == "kill")
    ranked_keys = sorted((key for key in keys_by_text.values() if key.id != "help"), key=lambda key: -key.show)
    lead = max(len(key.first_key) for key in (kill, *ranked_keys)) + 2
    lines = list[Line]()
    for key in (kill, *ranked_keys):
        parts = wrap(key.help, columns - lead)
        if len(lines) + len(parts) > rows:
            break
        lines += [line(*pad(line(("" if n else key.first_key, "key")), lead), part) for n, part in enumerate(parts)]
    return lines


class HelpList(Listing):
    """The text of the help screen."""

    def __init__(self, places: tuple[Where, ...], keymap: Mapping[str, str]) -> None:
        super().__init__(id="help")
        self.key_places = places
        self.keymap = keymap
        self.shows_all = False

    def build_heading(self) -> Line:
        return line(("Help: all keys" if self.shows_all else "Help: common keys", "title-focus"))

    def build_footer(self) -> Line:
        other_page = " common keys" if self.shows_all else " all keys and commands"
        return line(("tab", "key"), (other_page, "dim"), (" · ", "dim"), ("esc", "key"), (" back", "dim"))

    def build_rows(self, columns: int) -> list[Row]:
        if not self.shows_all:
            return [Row(row) for row in build_main_page(self.key_places, self.keymap, columns, self.body_height)]
        order = [Where.APP, *(w for w in self.key_places if w is not Where.OVER)]
        other_scopes = [w for w in (Where.LIST, Where.DIALOG, Where.REPLAY, Where.DEMO) if w not in order]
        half = columns if columns < MIN_TWO_COLUMN_WIDTH else (columns - 4) // 2
        blocks = [build_section(w.value, _list_key_help(w, self.keymap), half) for w in order]
        blocks.append(build_section("Command line", _list_command_help(half), half))
        blocks += [build_section(w.value, _list_key_help(w, self.keymap), half) for w in other_scopes]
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
    """The screen for `?`."""

    BINDINGS = build_bindings(Where.HELP)
    MAIN_LIST = HelpList
    PLACES = (Where.HELP, Where.OVER, Where.SCREEN)

    def __init__(self, places: tuple[Where, ...]) -> None:
        super().__init__()
        self._places = places

    def compose_body(self) -> ComposeResult:
        yield HelpList(self._places, self.console.keymap)

    def action_other_page(self) -> None:
        page = self.query_one(HelpList)
        page.shows_all = not page.shows_all
        page.first_row = 0
        page.rebuild()

    def action_help(self) -> None:
        self.go_back()
