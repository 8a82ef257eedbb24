"""Activities for the corpus experiments. They log their calls to the file named by the DIARY environment variable."""

import os
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any


def write(line: str) -> str:
    """Append a line to the log file."""
    with open(os.environ["DIARY"], "a") as diary:
        diary.write(f"{line}\n")
    return line


def say(word: str, seconds: float = 0.0, after: str = "") -> str:
    """Sleep for `seconds`, wait until `after` has been logged (if given), and log `word`."""
    time.sleep(seconds)
    diary = Path(os.environ["DIARY"])
    while after and not (diary.exists() and f"{after}\n" in diary.read_text()):
        time.sleep(0.02)
    return write(word)


def said(word: str) -> bool:
    """Return whether `word` has been logged, and log the query."""
    with open(os.environ["DIARY"], "a+") as diary:
        diary.seek(0)
        found = f"{word}\n" in diary.readlines()
    write(f"asked for {word}")
    return found


def fail(word: str) -> None:
    """Log `word` and raise ValueError."""
    write(word)
    raise ValueError(word)


def handed(secrets: Mapping[str, Any], configuration: Mapping[str, Any]) -> str:
    """Log the names of the secrets and configuration keys passed to the activity."""
    return write(f"{sorted(secrets)} {sorted(configuration)}")


def within(value: Any, least: int) -> bool:
    """A tolerance check that passes if the length of `value` is at least `least`."""
    return len(value) >= least
