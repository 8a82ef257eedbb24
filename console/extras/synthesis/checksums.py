"""Writes and verifies checksums for a session's files, in the format of `sha256sum -c`.

The hash of the checksum file is recorded in an audit log entry, called the seal. If the audit log is intact, this entry
proves that the files have not changed. It is not a legal notarization.
"""

import hashlib
import json
from collections.abc import Iterable, Mapping
from pathlib import Path

from console.storage import Database
from console.storage.audit_log import audit
from console.storage.audit_log.audit_rows import list_action_rows
from console.util.safe_output import clean_line

SUMS_FILE = "SHA256SUMS"
AUDIT_ACTION = "notarised"
DIGEST_LENGTH = 64
NAME_OFFSET = DIGEST_LENGTH + 2  # a checksum line is the digest, two spaces and the file name


def hash_file(path: Path) -> str:
    """Return the SHA-256 of a file. Raises OSError."""
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def build_sums(files: Iterable[Path], folder: Path) -> str:
    """Return a `sha256sum` line for each file. Paths inside `folder` are relative, and others are absolute.

    Raises `OSError` if a file cannot be read, or `ValueError` if its name cannot be represented in this format.
    """
    rows = []
    for path in files:
        resolved_path = path.resolve()
        name = str(resolved_path)
        if resolved_path.is_relative_to(folder.resolve()):
            name = str(resolved_path.relative_to(folder.resolve()))
        if clean_line(name, 4096) != name or "\\" in name:
            raise ValueError(f"{clean_line(name, 200)}: invalid file name for a checksum list")
        rows.append(f"{hash_file(path)}  {name}")
    rows.sort(key=lambda row: row[NAME_OFFSET:])
    return "".join(f"{row}\n" for row in rows)


async def seal_session(
    db: Database, actor: str, session: str, written_path: Path, summary: Path, **facts: int | str
) -> None:
    """Record the hashes of the checksum file and the summary in the audit log.

    `facts` are stored with the entry for KPIs and search. Raises `StorageError` or `OSError`.
    """
    data = {
        **facts,
        "session": session,
        "sums": hash_file(written_path),
        "summary": hash_file(summary),
        "path": _resolve_path(written_path),
    }
    await audit.append(db, actor, AUDIT_ACTION, data)


async def find_changes(db: Database, session: str, written_path: Path, summary: Path, folder: Path) -> list[str]:
    """Verify a session's files and the audit log, and return a message for each problem. Raises `StorageError`."""
    seal = await _find_seal(db, session, _resolve_path(written_path))
    if seal is None:
        return [f"the local audit log has no seal for session {session} in this directory"]
    verification = await audit.verify(db)
    log = [f"the audit log itself: {verification.fault}"] if verification.fault else []
    return [*_list_changes(seal, written_path, summary, folder), *log]


def _resolve_path(path: Path) -> str:
    return str(path.resolve())


def _list_changes(seal: Mapping[str, object], written_path: Path, summary: Path, folder: Path) -> list[str]:
    expected = [(str(written_path), written_path, seal.get("sums")), (str(summary), summary, seal.get("summary"))]
    try:
        rows = [row.partition("  ") for row in written_path.read_text(encoding="utf-8", errors="replace").splitlines()]
    except OSError:
        rows = []
    expected += [(name, folder / name, sum_) for sum_, _, name in rows]
    results = [(name, _check_file(path, str(sum_))) for name, path, sum_ in expected]
    return [f"{clean_line(name, 500)}: {reason}" for name, reason in results if reason is not None]


def _check_file(path: Path, expected_digest: str) -> str | None:
    try:
        return None if hash_file(path) == expected_digest else "changed since it was sealed"
    except OSError as error:
        return f"cannot be read: {error.strerror or error}"


async def _find_seal(db: Database, session: str, path: str) -> dict[str, object] | None:
    """Return the latest audit log entry with the checksums of a session at the given path, or None."""
    for row in reversed(await list_action_rows(db, AUDIT_ACTION)):
        data = json.loads(row.data)
        if (data.get("session"), data.get("path")) == (session, path):
            return dict(data)
    return None
