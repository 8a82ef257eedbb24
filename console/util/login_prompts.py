"""Routes the output of credential plugins to stderr, or to the UI while the UI owns the terminal."""

import contextlib
import sys
from collections.abc import Callable, Iterator

from console.util.safe_output import strip_unprintable

_screens: list[Callable[[str], None]] = []


@contextlib.contextmanager
def show_prompts_by(show: Callable[[str], None]) -> Iterator[None]:
    """Redirect plugin output from the terminal to `show` for the duration of the block."""
    _screens.append(show)
    try:
        yield
    finally:
        _screens.remove(show)


def is_screen_open() -> bool:
    """Return whether the UI owns the terminal."""
    return bool(_screens)


def show_prompt(text: str) -> None:
    """Show a chunk of plugin output immediately, because a prompt does not end with a newline."""
    if _screens:
        _screens[-1](text)
        return
    with contextlib.suppress(OSError, ValueError):  # a revert must continue even if the terminal is gone
        sys.stderr.write(strip_unprintable(text))
        sys.stderr.flush()
