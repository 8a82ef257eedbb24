"""Stores the log of each session in the data directory, one JSON file each.

They are not in the database, because a new table would lock out the older consoles and watchdogs that share it.
"""

from __future__ import annotations

import calendar
import contextlib
import os
import time
from pathlib import Path
from typing import NamedTuple

import msgspec

from console.model.results.disruption import SessionLog
from console.util.data_folder import make_private_folder, refuse_link
from console.util.input import caps, text_file

from .checklists import MAX_UNIX_TIME

FOLDER = "sessions"
MAX_CLOCK_LEAD_S = 86400.0  # A session in virtual time logs times that are later than its file.
_STAMP_FORMAT = "%Y%m%dT%H%M%S"


class StoredLogs(NamedTuple):
    logs: list[SessionLog]
    problems: list[str]  # one for each file that could not be read


def save_session_log(home: Path, log: SessionLog) -> None:
    """Write the file atomically. Raises OSError."""
    partial = refuse_link(make_private_folder(home / FOLDER) / f"{log.id}.part")
    partial.write_bytes(msgspec.json.encode(log))
    partial.replace(partial.with_suffix(".json"))


def list_session_ids(home: Path) -> list[str]:
    """Return the IDs of the stored sessions, oldest first."""
    return sorted(path.stem for path in (home / FOLDER).glob("*.json"))


def read_session_log(home: Path, session_id: str) -> SessionLog:
    """Raises ValueError, with the file name and the reason."""
    try:
        log = msgspec.json.decode(text_file.read_file(_build_path(home, session_id), caps.OWN_FILE), type=SessionLog)
    except (OSError, ValueError, msgspec.DecodeError, RecursionError) as error:
        raise ValueError(f"failed to read {FOLDER}/{session_id}.json: {error}") from error
    times = [log.began_wall, log.until_wall, *(t for e in log.disruptions for t in (e.began_wall, e.until_wall))]
    if not all(0 <= t <= MAX_UNIX_TIME for t in times):
        raise ValueError(f"failed to read {FOLDER}/{session_id}.json: it has an invalid time")
    return log


def list_session_logs(home: Path, since: float, until: float) -> StoredLogs:
    """Return the logs that overlap a period in Unix seconds. Other files are not opened."""
    stored = StoredLogs([], [])
    for session_id in list_session_ids(home):
        with contextlib.suppress(OSError, ValueError):  # Reading it reports the problem.
            began = calendar.timegm(time.strptime(session_id.partition("-")[0], _STAMP_FORMAT))
            if began >= until or os.stat(_build_path(home, session_id)).st_mtime + MAX_CLOCK_LEAD_S < since:
                continue
        try:
            log = read_session_log(home, session_id)
        except ValueError as error:
            stored.problems.append(str(error))
        else:
            stored.logs.extend([log] if log.until_wall >= since else [])
    return stored


def _build_path(home: Path, session_id: str) -> Path:
    return home / FOLDER / f"{session_id}.json"
