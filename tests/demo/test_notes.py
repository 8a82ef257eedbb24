"""Test the presenter's notes in a second terminal."""

from __future__ import annotations

from pathlib import Path

import pytest

from console.demo.notes import NotesFile, follow_demo
from console.model.view import Chapter


def test_the_notes_follow_the_demo_to_its_end(tmp_path: Path) -> None:
    notes = NotesFile(tmp_path)
    printed = list[str]()
    steps = iter(
        [
            lambda: notes.write_chapter(
                Chapter(
                    3, 7, "Fault", "A store is killed.", waiting=False, notes="Ask who sees it.", following="Detection"
                )
            ),
            lambda: notes.write_chapter(Chapter(7, 7, "Report", "The results.")),
            notes.write_end,
        ]
    )
    # Each time the follower sleeps, the demo takes its next step.
    follow_demo(tmp_path, printed.append, sleep=lambda _: next(steps)())
    text = "\n".join(printed)
    assert "3/7  Fault" in text
    assert "notes  Ask who sees it." in text
    assert "next   Detection" in text
    assert "next   the end" in text
    assert printed[-1].endswith("the demo has ended")
    assert (tmp_path / "demo-notes.json").stat().st_mode & 0o777 == 0o600


def test_notes_clock_updates_in_place(tmp_path: Path) -> None:
    notes = NotesFile(tmp_path)
    printed = list[str]()
    clock_lines = list[str]()
    steps = iter(
        [lambda: notes.write_chapter(Chapter(3, 7, "Fault", "A store is killed.")), lambda: None, notes.write_end]
    )
    follow_demo(tmp_path, printed.append, print_clock=clock_lines.append, sleep=lambda _: next(steps)())
    assert clock_lines == ["00:00  Fault"]


def test_unwritable_folder_disables_only_the_notes(tmp_path: Path) -> None:
    folder = tmp_path / "gone"
    notes = NotesFile(folder)
    notes.write_chapter(Chapter(1, 7, "Health", "Well."))
    assert not folder.exists()
    folder.mkdir()
    notes.write_chapter(Chapter(2, 7, "Load", "Clients write."))
    assert '"Load"' in (folder / "demo-notes.json").read_text()


@pytest.mark.parametrize(
    "content", [b"{", b"[]", b'{"number": 1}', b"\xff", b"[" * 90_000, b'{"over": ' + b" " * 200_000 + b"1}"]
)
def test_malformed_notes_file_is_ignored(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "demo-notes.json").write_bytes(content)
    notes = NotesFile(tmp_path)
    printed = list[str]()
    steps = iter([lambda: notes.write_chapter(Chapter(7, 7, "Report", "The results.")), notes.write_end])
    follow_demo(tmp_path, printed.append, sleep=lambda _: next(steps)())
    assert printed[-1].endswith("the demo has ended")
