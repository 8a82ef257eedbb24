"""Test themes: default selection, rendering of every state, and readability without color."""

import re
from pathlib import Path

import pytest
from rich.color import Color, ColorSystem
from rich.segment import Segment
from textual.theme import Theme

from console.model.session.theme_names import THEMES
from console.settings import Settings
from console.ui.themes import ALL_THEMES, BORDERS_BY_THEME, choose_default_theme, choose_theme, find_next_theme

from . import fakes
from .driving import open_app
from .terminal.pty_app import Terminal


@pytest.mark.parametrize(
    ("environ", "name"),
    [
        ({"TERM": "xterm-256color"}, "chaos"),
        ({"TERM": "xterm", "COLORTERM": "truecolor"}, "chaos"),
        ({"TERM": "xterm"}, "ansi"),
        ({"TERM": "linux"}, "ansi"),
        ({"TERM": "xterm-256color", "NO_COLOR": "1"}, "mono"),
    ],
)
def test_the_default_follows_the_terminal(environ: dict[str, str], name: str) -> None:
    """The chaos theme needs at least 256 colors, ansi uses the terminal's 16, and mono uses none."""
    assert choose_default_theme(environ) == name


def test_default_setting_picks_theme_from_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TERM", "screen")  # fewer than 256 colors
    for name in ("COLORTERM", "NO_COLOR"):
        monkeypatch.delenv(name, raising=False)
    assert choose_theme(Settings().screen.theme) == "ansi"


def test_unknown_names_fall_back() -> None:
    assert choose_theme("pink") in THEMES


def test_light_is_an_alias_for_projector() -> None:
    assert choose_theme("projector") == choose_theme("light") == "projector"


def test_next_theme_cycles_through_all_themes() -> None:
    assert [find_next_theme(n) for n in THEMES] == [*THEMES[1:], THEMES[0]]


def test_every_theme_has_a_definition_and_borders() -> None:
    assert set(BORDERS_BY_THEME) == set(THEMES)
    assert tuple(t.name for t in ALL_THEMES) == THEMES


@pytest.mark.thorough
@pytest.mark.parametrize("theme", THEMES)
async def test_states_have_text_labels_in_every_theme(theme: str) -> None:
    words = {"detected": "FAULT ACTIVE", "disarmed": "DISARMED", "blind": "STATE UNKNOWN", "demo": "Detection"}
    async with open_app(theme=theme) as ui:
        for state, word in words.items():
            await ui.show(fakes.STATES[state])
            assert word in ui.screen_text
            assert "ctrl+r revert all" in ui.screen_text


@pytest.mark.longest
@pytest.mark.parametrize("theme", [None, "chaos"])
def test_no_color_is_obeyed_on_a_real_terminal(theme: str | None) -> None:
    options = ["--theme", theme] if theme else []
    with Terminal("--inject", *options, NO_COLOR="1", COLORTERM="truecolor") as terminal:
        terminal.read_until("FAULT ACTIVE")
        terminal.send(b"q")
        terminal.wait()

        style_codes = re.findall(rb"\x1b\[([0-9;]*)m", terminal.output)
        # SGR 38 and 48 set extended colors. 30-37, 40-47 and 90-97 set palette colors.
        color_codes = [code for code in style_codes if re.search(rb"(^|;)([34]8;|[349][0-7])", code)]

        assert not color_codes
        assert b"ctrl+r revert all" in terminal.output


def test_dark_grays_stay_distinct_with_256_colors() -> None:
    def get_color_number(name: str) -> int:
        return Color.parse(colours[name]).downgrade(ColorSystem.EIGHT_BIT).number or 0

    chaos = next(t for t in ALL_THEMES if t.name == "chaos")
    colours = {**chaos.variables, "background": chaos.background or ""}
    greys = ("background", "c-overlay", "c-cursor", "c-cursor-blur", "c-chip-quiet", "c-frame", "c-faint", "c-field")

    assert all(get_color_number(name) >= 232 for name in greys)  # Colors 232 to 255 are the grayscale ramp.
    assert len({get_color_number(n) for n in ("background", "c-cursor", "c-chip-quiet", "c-faint")}) == 4
    assert get_color_number("c-kill") == 160  # red, not pink


@pytest.mark.thorough
@pytest.mark.parametrize("theme", ["ansi", "mono"])
async def test_few_colours_use_the_terminal_palette(theme: str) -> None:
    async with open_app(view=fakes.build_detected(), theme=theme) as ui:
        strips = ui.app.current._compositor.render_strips()
        segments: list[Segment] = [s for strip in strips for s in strip]
        styles = [segment.style for segment in segments if segment.style]
        colours = {color for style in styles for color in (style.color, style.bgcolor) if color is not None}

        assert all(color.is_default or color.is_system_defined for color in colours)

        if theme == "mono":  # Reverse video replaces color for emphasis.
            assert all(color.is_default for color in colours)
            chip = next(s for s in segments if "FAULT ACTIVE" in s.text)
            assert chip.style is not None
            assert chip.style.reverse


@pytest.mark.thorough
async def test_switching_themes_redraws_frames_and_colours() -> None:
    async with open_app() as ui:
        assert "╭" in ui.screen_text

        ui.app.set_theme("projector")
        await ui.wait_until_idle()
        await ui.wait_until_idle()
        assert "╭─ 2" not in ui.screen_text  # Pane 2 has lost its rounded border.
        assert "┏" in ui.screen_text  # the focused pane
        first = ui.app.current.query_one("#topology").render_line(0)
        assert any(s.style and s.style.color and s.style.color.triplet for s in first)  # an RGB color


# Decorations and disabled keys, for which WCAG 2.2 (1.4.3) asks a contrast of 3 to 1 or none.
DECORATIVE_STYLES = (
    "faint",
    "frame",
    "frame-focus",
    "area",
    "area-fill",
    "area-zero",
    "cursor",
    "cursor-blur",
)


def calculate_luminance(colour: str) -> float:
    """Return the relative luminance (WCAG 2.2)."""
    red, green, blue = (
        c / 12.92 if c <= 0.04045 else ((c + 0.055) / 1.055) ** 2.4
        for c in (n / 255 for n in Color.parse(colour).get_truecolor())
    )
    return 0.2126 * red + 0.7152 * green + 0.0722 * blue


def calculate_contrast(a: str, b: str) -> float:
    """Return the contrast, from 1 to 21."""
    low, high = sorted((calculate_luminance(a), calculate_luminance(b)))
    return (high + 0.05) / (low + 0.05)


@pytest.mark.parametrize("theme", [t for t in ALL_THEMES if not t.ansi], ids=lambda t: t.name)
def test_text_meets_minimum_contrast(theme: Theme) -> None:
    """The contrast is at least 4.5 to 1 on the text's own background and under the cursor (AA)."""
    sheet = (Path(__file__).parents[2] / "styles" / "base.tcss").read_text()
    colours = {"background": theme.background or "", **theme.variables}
    low_contrast = {}
    # Each text style is one line, such as `.ln--NAME { color: $VARIABLE; background: $VARIABLE; }`.
    for name, rules in re.findall(r"^\.ln--([\w-]+) \{ (.*) \}$", sheet, re.MULTILINE):
        foreground = re.search(r"(?<![\w-])color: \$([\w-]+)", rules)
        own_background = re.search(r"background: \$([\w-]+)", rules)
        if foreground is None or name in DECORATIVE_STYLES:
            continue
        for background in [own_background[1]] if own_background else ["background", "c-cursor", "c-overlay"]:
            ratio = calculate_contrast(colours[foreground[1]], colours[background])
            if ratio < 4.5:
                low_contrast[f"{name} on {background}"] = round(ratio, 2)

    assert not low_contrast
