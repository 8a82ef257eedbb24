"""The key and anchor files that make truncation or rewriting of the audit log detectable.

`audit.key` (mode 0600) is never stored in the database or its backups. `audit.head` holds an *anchor*: the number and
hash of the latest row. The same anchor is periodically appended to a file in the recordings directory. Anchors in both
files are signed with the key.
"""

import fcntl
import hashlib
import hmac
import json
import os
import secrets
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from msgspec import Struct, to_builtins

from console.util.data_folder import make_private_folder, refuse_link

KEY_FILE = "audit.key"
HEAD_FILE = "audit.head"
ANCHORS_FILE = Path("records", "audit-anchors.txt")
ANCHOR_EVERY_ROWS = 25  # rows between entries in `ANCHORS_FILE`
ANCHOR_EVERY_S = 3600.0
GENESIS_HASH = "0" * 64


class AnchorError(Exception):
    """A key or anchor file is unreadable or has been tampered with."""


class AuditKey(Struct, frozen=True):
    """The HMAC key that signs the audit log."""

    secret: bytes
    rows_before: int  # the number of rows that predate the key
    # Why those rows are accepted without verification. Empty if they form an unkeyed hash chain.
    accepted_reason: str = ""

    def seal(self, text: str) -> str:
        """Return the HMAC-SHA256 of a text, in hex."""
        return hmac.new(self.secret, text.encode("utf-8", "surrogatepass"), hashlib.sha256).hexdigest()


class Anchor(Struct, frozen=True):
    """A checkpoint of the log: its row count and the hash of its last row at a given time."""

    count: int
    hash: str
    at_wall: float  # Unix seconds


class Anchors:
    """Reads and writes the key and anchor files of a data directory. Every method blocks briefly."""

    def __init__(self, home: Path) -> None:
        self._home = home

    def read_key(self) -> AuditKey | None:
        """Return the key, or None if it does not exist yet. Raises AnchorError if the file is invalid."""
        try:
            key_data = json.loads((self._home / KEY_FILE).read_bytes())
            return AuditKey(bytes.fromhex(key_data["key"]), int(key_data["before"]), str(key_data["accepted"]))
        except FileNotFoundError:
            return None
        except OSError as error:
            raise AnchorError(f"failed to read {KEY_FILE}: {error.strerror or error}") from error
        except (ValueError, KeyError, TypeError) as error:
            raise AnchorError(f"{KEY_FILE} contains no key") from error

    def ensure_key(self, before: int, accepted: str = "") -> AuditKey:
        """Return the key, creating it if necessary. Raises AnchorError or OSError.

        Args:
            before: The number of rows already in the log, which a new key does not sign.
            accepted: The user's reason for accepting a failed verification, if that is why a new key is needed.
        """
        stored_key = self.read_key()
        if stored_key is not None:
            return stored_key
        draft = self._home / f"{KEY_FILE}.{secrets.token_hex(4)}"
        text = json.dumps({"key": secrets.token_hex(32), "before": before, "accepted": accepted})
        _write_private(draft, text)
        try:
            with suppress(FileExistsError):  # another process created it first
                os.link(draft, self._home / KEY_FILE)
        finally:
            draft.unlink()
        new_key = self.read_key()
        assert new_key is not None, "it was written a moment ago"
        return new_key

    def read_head(self, key: AuditKey) -> Anchor | None:
        """Return the latest anchor, or None. Raises AnchorError if its signature is invalid."""
        try:
            text = (self._home / HEAD_FILE).read_text(encoding="utf-8", errors="replace")
        except FileNotFoundError:
            return None
        except OSError as error:
            raise AnchorError(f"failed to read {HEAD_FILE}: {error.strerror or error}") from error
        anchor = _parse_anchor(key, text)
        if anchor is None:
            raise AnchorError(f"{HEAD_FILE} was changed, or belongs to another {KEY_FILE}")
        return anchor

    def read_anchors(self, key: AuditKey) -> Iterator[Anchor]:
        """Yield the anchors in `ANCHORS_FILE`, oldest first. Raises AnchorError if a signature is invalid."""
        try:
            lines = (self._home / ANCHORS_FILE).read_text(encoding="utf-8", errors="replace").splitlines(keepends=True)
        except FileNotFoundError:
            return  # the file may have been deleted with old recordings
        except OSError as error:
            raise AnchorError(f"failed to read {ANCHORS_FILE}: {error.strerror or error}") from error
        for number, line in enumerate(lines, 1):
            anchor = _parse_anchor(key, line)
            if anchor is not None:
                yield anchor
            elif line.endswith("\n"):  # an unterminated line is just an interrupted write
                raise AnchorError(f"line {number} of {ANCHORS_FILE} was changed, or belongs to another {KEY_FILE}")

    @property
    def exist(self) -> bool:
        """Whether any key or anchor file exists, which shows that the log was signed."""
        return any((self._home / name).exists() for name in (KEY_FILE, HEAD_FILE, ANCHORS_FILE))

    def advance_head(self, key: AuditKey, row: Anchor, previous_hash: str) -> None:
        """Update `audit.head` to point to a new row. Raises OSError or AnchorError.

        The file is updated only if the row directly follows the current head. Otherwise, appending a row after others
        were deleted would overwrite the evidence of the deletion.
        """
        with self._lock_key():
            old = self.read_head(key)
            if old is None:
                if row.count != key.rows_before + 1:
                    return  # the anchor file was removed
            elif old.count >= row.count:
                return  # another process has written a later row
            elif (old.count, old.hash) != (row.count - 1, previous_hash):
                return  # the row does not follow the head
            line = _seal_anchor(key, row)
            draft = self._home / f"{HEAD_FILE}.new"
            _write_private(draft, line)
            draft.replace(self._home / HEAD_FILE)
            self._append_anchor(row, line)

    def _append_anchor(self, row: Anchor, line: str) -> None:
        path = self._home / ANCHORS_FILE
        try:
            due = row.count % ANCHOR_EVERY_ROWS == 0 or time.time() - path.stat().st_mtime > ANCHOR_EVERY_S
        except FileNotFoundError:
            due = True
        if due:
            make_private_folder(path.parent)
            _write_private(path, line, os.O_APPEND)

    @contextmanager
    def _lock_key(self) -> Iterator[None]:
        with (self._home / KEY_FILE).open("rb") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            yield

    def set_aside(self) -> None:
        """Rename the current files with a timestamp suffix, so that new ones can be created. Raises OSError."""
        for name in (KEY_FILE, HEAD_FILE, ANCHORS_FILE):
            path = self._home / name
            with suppress(FileNotFoundError):
                path.replace(path.with_name(f"{path.name}.accepted-{int(time.time())}"))


def is_same_log(old_anchor: Anchor, hashes: list[str]) -> bool:
    """Return whether a log with these hashes matches the anchor, allowing for rows appended since."""
    if old_anchor.count > len(hashes):
        return False
    return old_anchor.count == 0 or hashes[old_anchor.count - 1] == old_anchor.hash


def _seal_anchor(key: AuditKey, anchor: Anchor) -> str:
    text = json.dumps(to_builtins(anchor))
    return f"{text} {key.seal(text)}\n"


def _parse_anchor(key: AuditKey, line: str) -> Anchor | None:
    text, _, seal = line.strip().rpartition(" ")
    if not hmac.compare_digest(seal.encode(), key.seal(text).encode()):
        return None
    return Anchor(**json.loads(text))


def _write_private(path: Path, text: str, extra_flags: int = os.O_TRUNC) -> None:
    """Write a file with owner-only permissions, and fsync it."""
    with open(os.open(refuse_link(path), os.O_WRONLY | os.O_CREAT | extra_flags, 0o600), "a", encoding="utf-8") as sink:
        sink.write(text)
        sink.flush()
        os.fsync(sink.fileno())
