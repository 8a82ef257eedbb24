"""Test storing checklists, which are the results of a test run. `FAILED` is a sample; its content does not matter."""

import pytest

from console.storage.checklists import list_checklist_files, read_checklist, save_checklist
from tests.ui.checklists import FAILED


def test_saved_checklist_is_read_back(tmp_path):
    save_checklist(tmp_path, FAILED)
    (path,) = list_checklist_files(tmp_path)
    assert read_checklist(path) == FAILED


@pytest.mark.parametrize(
    "content",
    [b"", b"\xff\xfe", b'{"id": 1}', b'{"x":' + b"[" * 100_000],
    ids=["empty", "not UTF-8", "wrong shape", "nested too deeply"],
)
def test_damaged_file_is_listed_as_unreadable(tmp_path, content):
    path = tmp_path / "test.json"
    path.write_bytes(content)
    checklist = read_checklist(path)
    assert checklist.verdict == "UNREADABLE"
    assert str(path) in checklist.summary.next_steps[0]
