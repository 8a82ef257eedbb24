"""The way from a credential plugin to the person: standard error, or the screen while that holds the terminal."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Callable, Iterator

from console.util.safe_output import strip_unprintable

_screens: list[Callable[[str], None]] = []


@contextlib.contextmanager
def show_prompts_by(show: Callable[[str], None]) -> Iterator[None]:
    """Keep plugins away from the terminal, and pass what they print to `show`, as long as the context is open."""
    _screens.append(show)
    try:
        yield
    finally:
        _screens.remove(show)


def is_screen_open() -> bool:
    """Return whether a screen holds the terminal."""
    return bool(_screens)


def show_prompt(text: str) -> None:
    """Show a piece of a plugin's output at once: a question has no line end."""
    if _screens:
        _screens[-1](text)
        return
    with contextlib.suppress(OSError, ValueError):  # a revert goes on when the terminal is gone
        sys.stderr.write(strip_unprintable(text))
        sys.stderr.flush()
