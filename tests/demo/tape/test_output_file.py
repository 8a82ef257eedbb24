"""Test that the output path is checked before recording, so that unrelated files are never overwritten."""

from pathlib import Path

import pytest

from console.demo.tape.output_file import NotWritableError, check_path, format_tape, write_tape


@pytest.mark.parametrize("version", [2, 3])
def test_existing_asciicast_is_overwritten(tmp_path: Path, version: int) -> None:
    path = tmp_path / "x.cast"
    for title in ("the first", "the second ✓"):
        check_path(path)
        write_tape(path, format_tape([], (80, 24), version=version, title=title))
    assert "the second ✓" in path.read_text(encoding="utf-8")
    assert list(tmp_path.iterdir()) == [path]  # No temporary file is left.


def test_empty_file_is_overwritten(tmp_path: Path) -> None:
    """`mktemp` creates an empty file."""
    path = tmp_path / "x.cast"
    path.touch()
    check_path(path)  # does not raise


@pytest.mark.parametrize(
    "content",
    [b"notes\n", b'{"flight_record":1}\n', b'{"version":1}\n', b"\x1f\x8b\x08", b"\n", b"[2]\n", b"x" * 100_000],
    ids=["text", "console recording", "unsupported version", "gzip", "blank line", "JSON list", "huge line"],
)
def test_non_asciicast_file_is_not_overwritten(tmp_path: Path, content: bytes) -> None:
    path = tmp_path / "x.cast"
    path.write_bytes(content)
    with pytest.raises(NotWritableError, match="not an asciicast"):
        check_path(path)
    assert path.read_bytes() == content


@pytest.mark.parametrize(
    ("place", "why"),
    [
        (".", "is a directory"),
        ("nowhere/x.cast", "does not exist"),
        ("/proc/x.cast", "failed to write"),
        ("/dev/null", "not an asciicast"),
        ("x" * 300, "File name too long"),
    ],
)
def test_unusable_output_path_is_rejected(tmp_path: Path, place: str, why: str) -> None:
    with pytest.raises(NotWritableError, match=why):
        check_path(tmp_path / place)  # An absolute `place` replaces `tmp_path`.
