"""Test the presenter's notes in a second terminal."""

from pathlib import Path

import pytest

from console.demo.notes import NotesFile, follow_demo
from console.model.view import Chapter


def follow_steps(folder: Path, steps: list, **options) -> list[str]:
    """Follow a demo that takes its next step whenever the follower sleeps, and return the printed lines."""
    printed = list[str]()
    remaining = iter(steps)
    follow_demo(folder, printed.append, sleep=lambda _: next(remaining)(), **options)
    return printed


def test_the_notes_follow_the_demo_to_its_end(tmp_path: Path) -> None:
    notes = NotesFile(tmp_path)
    fault = Chapter(
        number=3, total=7, title="Fault", caption="A store is killed.", waiting=False, notes="Ask who sees it.",
        following="Detection",
    )  # fmt: skip
    report = Chapter(number=7, total=7, title="Report", caption="The results.")
    steps = [lambda: notes.write_chapter(fault), lambda: notes.write_chapter(report), notes.write_end]

    printed = follow_steps(tmp_path, steps)

    text = "\n".join(printed)
    assert "3/7  Fault" in text
    assert "notes  Ask who sees it." in text
    assert "next   Detection" in text
    assert "next   the end" in text
    assert printed[-1].endswith("the demo has ended")
    assert (tmp_path / "demo-notes.json").stat().st_mode & 0o777 == 0o600


def test_notes_clock_updates_in_place(tmp_path: Path) -> None:
    notes = NotesFile(tmp_path)
    clock_lines = list[str]()
    chapter = Chapter(number=3, total=7, title="Fault", caption="A store is killed.")
    steps = [lambda: notes.write_chapter(chapter), lambda: None, notes.write_end]
    follow_steps(tmp_path, steps, print_clock=clock_lines.append)

    assert clock_lines == ["00:00  Fault"]  # Only the idle step, which changes no chapter, updates the clock.


def test_unwritable_folder_disables_only_the_notes(tmp_path: Path) -> None:
    folder = tmp_path / "gone"
    notes = NotesFile(folder)
    notes.write_chapter(Chapter(number=1, total=7, title="Health", caption="Well."))
    assert not folder.exists()

    folder.mkdir()
    notes.write_chapter(Chapter(number=2, total=7, title="Load", caption="Clients write."))
    assert '"Load"' in (folder / "demo-notes.json").read_text()


@pytest.mark.parametrize(
    "content",
    [b"{", b"[]", b'{"number": 1}', b"\xff", b"[" * 90_000, b'{"over": ' + b" " * 200_000 + b"1}"],
    ids=["truncated", "not an object", "missing fields", "not UTF-8", "deeply nested", "too large"],
)
def test_malformed_notes_file_is_ignored(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "demo-notes.json").write_bytes(content)
    notes = NotesFile(tmp_path)
    chapter = Chapter(number=7, total=7, title="Report", caption="The results.")
    printed = follow_steps(tmp_path, [lambda: notes.write_chapter(chapter), notes.write_end])
    assert printed[-1].endswith("the demo has ended")
