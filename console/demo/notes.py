"""Shows presenter notes in a second terminal. The demo writes its current chapter to a file, which is polled."""

import json
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from console.model.view import Chapter
from console.util.input import caps, json_text, text_file
from console.util.safe_output import clean_line

NOTES_FILE_NAME = "demo-notes.json"
CHECK_PERIOD_S = 0.25
MAX_LINE_LENGTH = 5000  # The legend can name 64 apps.
TIME_PERIOD_S = 15.0  # How often the elapsed time is printed.
_CHAPTER_KEYS = {"number", "total", "title", "caption", "notes", "following"}


class NotesFile:
    """Writes the current chapter to the notes file. Write errors are ignored, which only disables the notes."""

    def __init__(self, home: Path) -> None:
        self._path = home / NOTES_FILE_NAME
        self._began = time.time()
        self._shown: tuple[int, str] = (0, "")

    def write_chapter(self, chapter: Chapter, legend: Mapping[str, str] = frozendict()) -> None:
        """Write the chapter and the real name of each masked app, unless they were the last ones written."""
        apps = ", ".join(f"{alias} is {name}" for alias, name in legend.items())
        if (chapter.number, apps) == self._shown:
            return
        self._shown = (chapter.number, apps)
        self._write_file(
            {
                "began": self._began,
                "number": chapter.number,
                "total": chapter.total,
                "title": chapter.title,
                "caption": chapter.caption,
                "notes": chapter.notes,
                "following": chapter.following,
                "apps": apps,
            }
        )

    def write_end(self) -> None:
        self._write_file({"began": self._began, "over": time.time(), "apps": self._shown[1]})

    def _write_file(self, data: dict[str, object]) -> None:
        try:
            temporary = self._path.with_suffix(".new")
            temporary.write_text(json.dumps(data), encoding="utf-8")
            temporary.chmod(0o600)
            temporary.replace(self._path)
        except OSError:
            return


def follow_demo(
    home: Path,
    print_text: Callable[[str], None],
    *,
    print_clock: Callable[[str], None] | None = None,
    sleep: Callable[[float], None] = time.sleep,
) -> None:
    """Wait for a demo to start, and print its presenter notes until it ends.

    If `print_clock` is given, it updates the elapsed time in place. Otherwise the time is printed every 15 seconds.
    """
    path = home / NOTES_FILE_NAME
    previous_text = ""
    printed_at = 0.0
    print_text("waiting for a demo (`chaos-console demo` in another terminal)")
    while True:
        text, data = _read_file(path)
        has_changed = bool(text) and text != previous_text
        has_ended = "over" in data
        # An end marker that is already there at the first read belongs to an earlier demo.
        if has_changed and has_ended and previous_text:
            if data.get("apps"):  # The result and its report use the same aliases.
                print_text(clean_line(f"  apps   {data['apps']}", MAX_LINE_LENGTH))
            print_text(f"{_format_elapsed(data)}  the demo has ended")
            return

        is_running = bool(data) and not has_ended
        if has_changed and not has_ended:
            printed_at = time.time()
            for line in format_chapter(data):
                print_text(clean_line(line, MAX_LINE_LENGTH))
        elif is_running and print_clock is not None:
            print_clock(f"{_format_elapsed(data)}  {clean_line(data['title'], 60)}")
        elif is_running and time.time() - printed_at >= TIME_PERIOD_S:
            printed_at = time.time()
            print_text(f"{_format_elapsed(data)}  {data['title']}")
        if has_changed:
            previous_text = text
        sleep(CHECK_PERIOD_S)


def format_chapter(data: dict[str, object]) -> list[str]:
    lines = [
        "",
        f"{_format_elapsed(data)}  {data['number']}/{data['total']}  {data['title']}",
        f"  says   {data['caption']}",
        f"  notes  {data['notes'] or '-'}",
    ]
    if data.get("apps"):
        lines.append(f"  apps   {data['apps']}")
    return [*lines, f"  next   {data['following'] or 'the end'}"]


def _read_file(path: Path) -> tuple[str, dict[str, Any]]:
    """Return the file's text and parsed data. Both are empty if the file is missing or invalid."""
    try:
        raw = text_file.read_file(path, caps.SETTINGS_FILE)
        data = json_text.decode_json(raw, caps.SETTINGS_FILE)
        if not isinstance(data, dict):
            return "", {}
        is_valid = "over" in data or data.keys() >= _CHAPTER_KEYS
        return (raw.decode(), data) if is_valid else ("", {})
    except OSError, ValueError:
        return "", {}


def _format_elapsed(data: dict[str, object]) -> str:
    elapsed_s = max(0.0, time.time() - float(str(data.get("began") or time.time())))
    return f"{int(elapsed_s) // 60:02d}:{int(elapsed_s) % 60:02d}"
