"""Color theme names, for code that must not import the UI."""

THEMES = ("chaos", "projector", "colour-blind", "ansi", "mono")
THEME_BY_ALIAS = {"dark": "chaos", "light": "projector"}
THEME_NAMES = (*THEMES, *THEME_BY_ALIAS)
