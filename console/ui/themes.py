"""Locates the style sheets and defines the color themes.

`chaos` is dark and `projector` is light. `colour-blind` is dark and shows states in blue, yellow and orange. `ansi`
uses the terminal's own palette, and `mono` uses no colors.
"""

import os
from collections.abc import Mapping
from pathlib import Path, PurePath
from typing import NamedTuple

from textual.theme import Theme

from console.model.session.theme_names import THEME_BY_ALIAS, THEMES
from console.util.installation import require_unchanged_source

_PACKAGE = Path(__file__).resolve().parent.parent
# The style sheets use these values as $c-<name> (colors) and $s-<name> (text styles). They are chosen to survive
# conversion to 256 colors, where a bluish dark gray would turn navy and a lighter red would turn pink.
_CHAOS_STYLES = {
    "c-text": "#c9d1dc", "c-strong": "#f2f5f9", "c-dim": "#8c97a8", "c-faint": "#4a4f57", "c-accent": "#5fc7d8",
    "c-ok": "#7cc78f", "c-warn": "#e5b567", "c-bad": "#f2666f", "c-act": "#b59df2", "c-info": "#7fb0e6",
    "c-area": "#3f8fa6", "c-zero": "#f2666f", "c-frame": "#3a3f46", "c-frame-focus": "#5fc7d8",
    "c-on-chip": "#0f1114", "c-chip-quiet": "#2a2f36", "c-cursor": "#272c33", "c-cursor-blur": "#1c1f23",
    "c-kill": "#d9222b", "c-on-kill": "#ffffff", "c-kill-idle": "#8c97a8", "c-kill-idle-back": "#2a2f36",
    "c-field": "#2f353d", "c-alarm": "#a31520", "c-on-alarm": "#ffffff", "c-overlay": "#171a1e",
    "s-chip": "bold", "s-dim": "none", "s-cursor": "none", "s-kill": "bold", "s-kill-idle": "none",
    "s-title-focus": "bold", "s-field": "none", "s-alarm": "bold", "s-cursor-blur": "none",
    "s-badge": "bold", "s-badge-quiet": "none", "s-chip-quiet": "bold",
}  # fmt: skip
_PROJECTOR_STYLES = {
    "c-text": "#101010", "c-strong": "#000000", "c-dim": "#3c3c3c", "c-faint": "#8c8c8c", "c-accent": "#00319e",
    "c-ok": "#005c1a", "c-warn": "#8a4200", "c-bad": "#b80012", "c-act": "#5b1199", "c-info": "#00319e",
    "c-area": "#2a5bd0", "c-zero": "#b80012", "c-frame": "#5c5c5c", "c-frame-focus": "#00319e",
    "c-on-chip": "#ffffff", "c-chip-quiet": "#dcdcdc", "c-cursor": "#ffe9a8", "c-cursor-blur": "#ededed",
    "c-kill": "#c40014", "c-on-kill": "#ffffff", "c-kill-idle": "#000000", "c-kill-idle-back": "#dcdcdc",
    "c-field": "#ffe9a8", "c-alarm": "#b80012", "c-on-alarm": "#ffffff", "c-overlay": "#ffffff",
    "s-chip": "bold", "s-dim": "none", "s-cursor": "bold", "s-kill": "bold", "s-kill-idle": "bold",
    "s-title-focus": "bold reverse", "s-field": "bold", "s-alarm": "bold", "s-cursor-blur": "none",
    "s-badge": "bold", "s-badge-quiet": "bold", "s-chip-quiet": "bold",
}  # fmt: skip
# The Okabe-Ito palette, lightened for text. No state depends on distinguishing red from green.
_COLOUR_BLIND_STYLES = {
    **_CHAOS_STYLES,
    "c-ok": "#6cbdf0", "c-warn": "#f0e442", "c-bad": "#ff9a4d", "c-act": "#dd9cc4", "c-info": "#9fc4e8",
    "c-area": "#3a8fc4", "c-zero": "#ff9a4d", "c-kill": "#a84300", "c-alarm": "#8a3700",
}  # fmt: skip
_ANSI_STYLES = {
    "c-text": "ansi_default", "c-strong": "ansi_default", "c-dim": "ansi_default", "c-faint": "ansi_bright_black",
    "c-accent": "ansi_cyan", "c-ok": "ansi_green", "c-warn": "ansi_yellow", "c-bad": "ansi_red",
    "c-act": "ansi_magenta", "c-info": "ansi_blue", "c-area": "ansi_cyan", "c-zero": "ansi_red",
    "c-frame": "ansi_bright_black", "c-frame-focus": "ansi_cyan", "c-on-chip": "ansi_black",
    "c-chip-quiet": "ansi_default", "c-cursor": "ansi_default", "c-cursor-blur": "ansi_default",
    "c-kill": "ansi_red", "c-on-kill": "ansi_bright_white", "c-kill-idle": "ansi_default",
    "c-kill-idle-back": "ansi_default", "c-field": "ansi_default", "c-alarm": "ansi_red",
    "c-on-alarm": "ansi_bright_white", "c-overlay": "ansi_default",
    "s-chip": "bold", "s-dim": "dim", "s-cursor": "reverse", "s-kill": "bold", "s-kill-idle": "bold",
    "s-title-focus": "bold reverse", "s-field": "reverse", "s-alarm": "bold", "s-cursor-blur": "bold",
    "s-badge": "bold reverse", "s-badge-quiet": "bold", "s-chip-quiet": "bold",
}  # fmt: skip
# Without colors, urgent text is reversed and minor text is dimmed. Every state also has a text label.
_MONO_STYLES = {
    **{name: "ansi_default" for name in _ANSI_STYLES if name.startswith("c-")},
    "s-chip": "bold reverse", "s-dim": "dim", "s-cursor": "reverse", "s-kill": "bold reverse", "s-kill-idle": "none",
    "s-title-focus": "bold reverse", "s-field": "reverse", "s-alarm": "bold reverse", "s-cursor-blur": "bold",
    "s-badge": "bold", "s-badge-quiet": "none", "s-chip-quiet": "bold",
}  # fmt: skip


# Colors for the session summary, which is rendered without a screen. `CARD_STYLES` is keyed by text style name.
CARD_BACKGROUND = (15, 17, 20)
CARD_STYLES = {
    **{name: _CHAOS_STYLES[f"c-{name}"] for name in ("dim", "faint", "ok", "warn", "act", "info", "area")},
    "t": _CHAOS_STYLES["c-text"],
    "strong": f"bold {_CHAOS_STYLES['c-strong']}",
    "chip-warn": f"bold {_CHAOS_STYLES['c-on-chip']} on {_CHAOS_STYLES['c-warn']}",
    "chip-ok": f"bold {_CHAOS_STYLES['c-on-chip']} on {_CHAOS_STYLES['c-ok']}",
    "chip-quiet": f"bold on {_CHAOS_STYLES['c-chip-quiet']}",
    "head": _CHAOS_STYLES["c-dim"],
    "bad": _CHAOS_STYLES["c-bad"],
    "curve": f"bold {_CHAOS_STYLES['c-accent']}",
    "area-zero": _CHAOS_STYLES["c-zero"],
    "chip-bad": f"bold {_CHAOS_STYLES['c-on-kill']} on {_CHAOS_STYLES['c-kill']}",
    "alarm": f"bold {_CHAOS_STYLES['c-on-alarm']} on {_CHAOS_STYLES['c-alarm']}",
}


def find_style_root() -> Path:
    """Return `<package>/styles` or `<package>/../styles`, whichever exists.

    Raises FileNotFoundError if neither does.
    """
    for root in (_PACKAGE / "styles", _PACKAGE.parent / "styles"):
        if (root / "base.tcss").is_file():
            return root
    raise FileNotFoundError(f"stylesheets not found next to {_PACKAGE}: the installation is incomplete")


def find_style_sheets(*names: str) -> list[str | PurePath]:
    """Return the style sheets of a screen that is loaded on first use. Raises OSError if the source has changed."""
    require_unchanged_source()  # A style sheet of another version could break every screen.
    root = find_style_root()
    return [root / f"{name}.tcss" for name in names]


class Border(NamedTuple):
    """The characters of a border: corners clockwise from the top left, then horizontal and vertical lines."""

    top_left: str
    top_right: str
    bottom_right: str
    bottom_left: str
    horizontal: str
    vertical: str


ROUND_BORDER = Border("╭", top_right="╮", bottom_right="╯", bottom_left="╰", horizontal="─", vertical="│")
SINGLE_BORDER = Border("┌", top_right="┐", bottom_right="┘", bottom_left="└", horizontal="─", vertical="│")
HEAVY_BORDER = Border("┏", top_right="┓", bottom_right="┛", bottom_left="┗", horizontal="━", vertical="┃")

# Maps a theme name to (pane border, focused pane border).
BORDERS_BY_THEME: Mapping[str, tuple[Border, Border]] = {
    "chaos": (ROUND_BORDER, ROUND_BORDER),
    "projector": (SINGLE_BORDER, HEAVY_BORDER),
    "colour-blind": (ROUND_BORDER, ROUND_BORDER),
    "ansi": (SINGLE_BORDER, HEAVY_BORDER),
    "mono": (SINGLE_BORDER, HEAVY_BORDER),
}


def _build_theme(name: str, colours: dict[str, str], *, background: str, dark: bool, ansi: bool = False) -> Theme:
    return Theme(
        name=name,
        primary=colours["c-accent"],
        secondary=colours["c-act"],
        accent=colours["c-accent"],
        warning=colours["c-warn"],
        error=colours["c-bad"],
        success=colours["c-ok"],
        foreground=colours["c-text"],
        background=background,
        surface=background,
        panel=background,
        dark=dark,
        ansi=ansi,
        variables={**colours, **({"ansi-background": "ansi_black", "ansi-foreground": "ansi_white"} if ansi else {})},
    )


ALL_THEMES: tuple[Theme, ...] = (
    _build_theme("chaos", _CHAOS_STYLES, background="#0f1114", dark=True),
    _build_theme("projector", _PROJECTOR_STYLES, background="#ffffff", dark=False),
    _build_theme("colour-blind", _COLOUR_BLIND_STYLES, background="#0f1114", dark=True),
    _build_theme("ansi", _ANSI_STYLES, background="ansi_default", dark=True, ansi=True),
    _build_theme("mono", _MONO_STYLES, background="ansi_default", dark=True, ansi=True),
)


def choose_default_theme(environ: Mapping[str, str] = os.environ) -> str:
    """Return `mono` if NO_COLOR is set, `ansi` if the terminal has few colors, and `chaos` otherwise."""
    term = environ.get("TERM", "")
    if environ.get("NO_COLOR"):
        return "mono"
    rich_terminal = environ.get("COLORTERM") or "256" in term or term in ("xterm-kitty", "alacritty", "foot", "wezterm")
    return "chaos" if rich_terminal or not term else "ansi"


def choose_theme(name: str | None) -> str:
    """Return the requested theme, or the default if there is no such theme."""
    name = THEME_BY_ALIAS.get(name or "", name)
    return name if name in THEMES else choose_default_theme()


def find_next_theme(name: str) -> str:
    return THEMES[(THEMES.index(name) + 1) % len(THEMES)] if name in THEMES else THEMES[0]
