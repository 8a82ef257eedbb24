"""The names of the colour themes, for callers that do not load the screen."""

from __future__ import annotations

THEMES = ("chaos", "projector", "colour-blind", "ansi", "mono")
THEME_BY_ALIAS = {"dark": "chaos", "light": "projector"}
THEME_NAMES = (*THEMES, *THEME_BY_ALIAS)
