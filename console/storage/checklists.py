"""Stores the checklists of finished tests in the data directory, one JSON file each."""

import contextlib
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec

from console.model.result_summary import build_unmeasured_summary
from console.model.results.checklist import Checklist
from console.model.session.tasks import Task
from console.model.view import Mode
from console.util.data_folder import find_moved, make_private_folder, refuse_link
from console.util.input import caps, text_file
from console.util.safe_output import clean_structure
from console.util.structs import replace

from .old_checklists import convert_checklist

FOLDER = "test-results"
FORMAT = 2  # Files without this key come from version 0.12 or earlier.
MAX_LISTED = 100
MAX_UNIX_TIME = 1e11


def save_checklist(home: Path, checklist: Checklist) -> None:
    """Write the file atomically, with secrets redacted. Raises OSError."""
    partial = refuse_link(make_private_folder(home / FOLDER) / f"{checklist.id}.part")
    partial.write_bytes(msgspec.json.encode({"format": FORMAT, **clean_structure(msgspec.to_builtins(checklist))}))
    partial.replace(partial.with_suffix(".json"))


def list_checklist_files(home: Path) -> list[Path]:
    """Return the newest files. Their names start with the time."""
    return sorted((home / FOLDER).glob("*.json"), reverse=True)[:MAX_LISTED]


def list_checklists(home: Path, since: float, until: float) -> tuple[list[Checklist], list[str]]:
    """Return the cluster and app tests of a period and the next `MAX_LISTED`, and the errors of unreadable files."""
    first, end = (time.strftime("%Y%m%dT%H%M%S", time.gmtime(max(0, t))) for t in (since, until))
    paths = sorted(path for path in (home / FOLDER).glob("*.json") if path.name >= first)
    stored = [read_checklist(path) for path in paths[: sum(path.name < end for path in paths) + MAX_LISTED]]
    errors = [f"failed to read {FOLDER}/{e.id}.json: {e.summary.reason}" for e in stored if not e.mode and e.summary]
    return [each for each in stored if each.mode and each.is_test], errors


class _RecordUse(msgspec.Struct):
    mode: str = ""
    recording: str = ""


def _list_record_uses(home: Path) -> Iterator[tuple[Path, _RecordUse]]:
    for path in (home / FOLDER).glob("*.json"):
        with contextlib.suppress(FileNotFoundError, ValueError, msgspec.DecodeError, RecursionError):
            yield path, msgspec.json.decode(text_file.read_file(path, caps.TEST_RESULT), type=_RecordUse)


def list_real_recordings(home: Path) -> set[str]:
    """Return the file names of the recordings of stored tests on real clusters. Raises OSError."""
    return {use.recording for _, use in _list_record_uses(home) if use.recording and use.mode != Mode.SIMULATED}


def find_recorded_checklist(home: Path, recording: Path) -> Checklist | None:
    """Return the stored test that a recording contains, even if it was compressed since. Raises OSError."""
    name = recording.name.removesuffix(".gz")
    return next((read_checklist(path) for path, use in _list_record_uses(home) if use.recording == name), None)


def find_checklist(home: Path, test_id: str) -> Checklist | None:
    """Return the stored test with this ID, or None."""
    return next((read_checklist(path) for path in (home / FOLDER).glob("*.json") if path.stem == test_id), None)


def read_checklist(path: Path) -> Checklist:
    """Read a stored test. A damaged file gives a placeholder with the error, so that others are still listed."""
    try:
        saved = msgspec.json.decode(text_file.read_file(path, caps.TEST_RESULT), type=dict[str, Any])
        if saved.get("format", FORMAT) != FORMAT:
            return _build_placeholder(path, "a newer version saved it")
        checklist = msgspec.convert(saved, Checklist) if "format" in saved else convert_checklist(saved)
    except (OSError, ValueError, msgspec.DecodeError, RecursionError) as error:
        return _build_placeholder(path, str(error))
    if checklist.is_running or not 0 <= checklist.began_wall <= MAX_UNIX_TIME:
        return _build_placeholder(path, "it has no verdict or no valid time")
    return replace(checklist, page=checklist.page and str(find_moved(checklist.page, path.parent.parent)))


def _build_placeholder(path: Path, reason: str) -> Checklist:
    summary = replace(build_unmeasured_summary(reason, f"Restore or delete {path}."), own_label="UNREADABLE")
    return Checklist(id=path.stem, task=Task.CLUSTER_TEST, project="unknown", mode="", began_wall=0.0, summary=summary)
