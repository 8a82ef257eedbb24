"""Test that tampering with the audit log is detected unless the attacker has the key.

Each row has a keyed hash that covers the previous row's hash. To expose truncation, HEAD_FILE has a signed *anchor*:
the number and hash of the latest row. ANCHORS_FILE keeps periodic copies of it, in these tests for rows 1 and 10.
"""

import hashlib
import json
import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path

import pytest

from console.storage import Database, StorageError
from console.storage.audit_log import audit, audit_anchor
from console.storage.audit_log.audit_anchor import ANCHORS_FILE, GENESIS_HASH, HEAD_FILE, KEY_FILE
from console.storage.backup import back_up
from console.storage.database import open_database
from console.util.correlation import use_correlation_id
from console.util.data_folder import DATABASE_FILE

ROW_COUNT = 12


@contextmanager
def open_with_sqlite(home: Path) -> Iterator[sqlite3.Connection]:
    """Open the database as the sqlite3 command line does."""
    with closing(sqlite3.connect(home / DATABASE_FILE)) as connection, connection:
        yield connection


def build_sql_tampering(*statements: str) -> Callable[[Path], None]:
    def run_statements(home: Path) -> None:
        with open_with_sqlite(home) as connection:
            for statement in statements:
                connection.execute(statement)

    return run_statements


def build_plain_row(seq: int, data: str, previous: str) -> tuple[object, ...]:
    """Build a row with a correct hash but without the key, as a reader of the source could."""
    fields = [seq, 1.0, "ann", "arm", data, previous]
    return (*fields, hashlib.sha256(json.dumps(fields, separators=(",", ":")).encode()).hexdigest())


def recompute_hashes(home: Path) -> None:
    """Change a row and recompute every hash after it."""
    with open_with_sqlite(home) as connection:
        (previous,) = connection.execute("SELECT hash FROM audit WHERE seq = 4").fetchone()
        for seq in range(5, ROW_COUNT + 1):
            row = build_plain_row(seq, "{}", previous)
            connection.execute("REPLACE INTO audit VALUES (?, ?, ?, ?, ?, ?, ?)", row)
            previous = str(row[-1])


def replace_log(home: Path) -> None:
    """Replace the log by another of the same length that is consistent in itself."""
    with open_with_sqlite(home) as connection:
        connection.execute("DELETE FROM audit")
        previous = GENESIS_HASH
        for seq in range(1, ROW_COUNT + 1):
            row = build_plain_row(seq, "{}", previous)
            connection.execute("INSERT INTO audit VALUES (?, ?, ?, ?, ?, ?, ?)", row)
            previous = str(row[-1])


def forge_row(home: Path) -> None:
    """Add a row whose hash is right except for the key."""
    with open_with_sqlite(home) as connection:
        (previous,) = connection.execute("SELECT hash FROM audit WHERE seq = ?", (ROW_COUNT,)).fetchone()
        connection.execute(
            "INSERT INTO audit VALUES (?, ?, ?, ?, ?, ?, ?)", build_plain_row(ROW_COUNT + 1, "{}", previous)
        )


def delete_database(home: Path) -> None:
    for path in home.glob(f"{DATABASE_FILE}*"):
        path.unlink()


def restore_old_head(home: Path) -> None:
    """Roll the log and its head back to row 1. The anchors file still has the anchor of row 10."""
    old = (home / ANCHORS_FILE).read_text().splitlines(keepends=True)[0]
    build_sql_tampering("DELETE FROM audit WHERE seq > 1")(home)
    (home / HEAD_FILE).write_text(old)


# Each value is (a function that tampers with the data directory, the start of the expected error).
TAMPERINGS: dict[str, tuple[Callable[[Path], object], str]] = {
    "edited": (build_sql_tampering("UPDATE audit SET data = '{}' WHERE seq = 3"), "row 3 was modified"),
    "actor": (build_sql_tampering("UPDATE audit SET actor = 'bob' WHERE seq = 3"), "row 3 was modified"),
    "removed": (build_sql_tampering("DELETE FROM audit WHERE seq = 2"), "row 2 is missing"),
    "truncated": (
        build_sql_tampering(f"DELETE FROM audit WHERE seq = {ROW_COUNT}"),
        "expected 12 rows, found 11: the last one",
    ),
    "emptied": (build_sql_tampering("DELETE FROM audit"), "expected 12 rows, found 0"),
    "reordered": (
        build_sql_tampering(
            "UPDATE audit SET seq = 99 WHERE seq = 4",
            "UPDATE audit SET seq = 4 WHERE seq = 5",
            "UPDATE audit SET seq = 5 WHERE seq = 99",
        ),
        "row 4 does not follow",
    ),
    "recomputed": (recompute_hashes, "row 5 was modified"),
    "replaced": (replace_log, "row 1 was modified"),
    "forged": (forge_row, "row 13 was modified or forged"),
    "dropped": (build_sql_tampering("DROP TABLE audit"), "failed to read the log"),
    "another table": (
        build_sql_tampering("DROP TABLE audit", "CREATE TABLE audit (seq, hash BLOB)"),
        "failed to read the log",
    ),
    "odd values": (
        build_sql_tampering(
            "DROP TABLE audit",
            "CREATE TABLE audit (seq, at_wall, actor, action, data, previous, hash)",
            "INSERT INTO audit VALUES (1, x'ff', NULL, 1e999, x'00', 0, x'ff')",
        ),
        "row 1",
    ),
    "deleted": (delete_database, "expected 12 rows, found 0: the database was deleted or replaced"),
    "head edited": (lambda home: (home / HEAD_FILE).write_text('{"count": 1} 00'), "audit.head was changed"),
    "head gone": (lambda home: (home / HEAD_FILE).unlink(), "audit.head is missing"),
    "head rolled back": (restore_old_head, "expected 10 rows, found 1"),
    "key gone": (lambda home: (home / KEY_FILE).unlink(), "audit.key is missing"),
    "key emptied": (lambda home: (home / KEY_FILE).write_text(""), "audit.key contains no key"),
    "anchors edited": (lambda home: (home / ANCHORS_FILE).write_text("{} 00\n"), "line 1 of records/audit-anchors.txt"),
}


@pytest.fixture(autouse=True)
def _frequent_anchors(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(audit_anchor, "ANCHOR_EVERY_ROWS", 10)


def list_files(home: Path) -> list[Path]:
    return [path for path in home.rglob("*") if path.is_file()]


async def write_rows(home: Path, rows: int) -> None:
    async with open_database(home) as db:
        for n in range(rows):
            await audit.append(db, "ann", "inject", {"n": n})


async def find_tampering(home: Path) -> str | None:
    """Return the verification error, or None if the log is intact."""
    async with open_database(home) as db:
        return (await audit.verify(db)).fault


@pytest.mark.parametrize("tampering", TAMPERINGS)
async def test_any_tampering_is_found_despite_later_rows(tmp_path: Path, tampering: str) -> None:
    await write_rows(tmp_path, ROW_COUNT)
    assert await find_tampering(tmp_path) is None

    tamper, expected_message = TAMPERINGS[tampering]
    tamper(tmp_path)
    error = await find_tampering(tmp_path)
    assert error is not None
    assert error.startswith(expected_message)
    assert "\n" not in error

    with suppress(StorageError):  # raised by a log that cannot be written
        await write_rows(tmp_path, 2)
    assert await find_tampering(tmp_path) is not None


async def test_crash_between_row_and_head_is_not_tampering(tmp_path: Path) -> None:
    """A row is written before the head, so a crash can leave the head one row behind."""
    await write_rows(tmp_path, 3)
    before = (tmp_path / HEAD_FILE).read_text()
    await write_rows(tmp_path, 1)
    (tmp_path / HEAD_FILE).write_text(before)
    assert await find_tampering(tmp_path) is None

    await write_rows(tmp_path, 1)
    assert await find_tampering(tmp_path) is None


async def test_log_written_before_key_existed_still_verifies(tmp_path: Path) -> None:
    """Such rows are counted as `unsealed`."""
    async with open_database(tmp_path):
        pass  # creates the tables, but no key yet
    with open_with_sqlite(tmp_path) as connection:
        connection.execute("INSERT INTO audit VALUES (?, ?, ?, ?, ?, ?, ?)", build_plain_row(1, "{}", GENESIS_HASH))
    assert await find_tampering(tmp_path) is None

    await write_rows(tmp_path, 2)
    async with open_database(tmp_path) as db:
        assert await audit.verify(db) == audit.AuditCheck(rows=3, fault=None, unsealed=1)


async def test_backup_without_key_reports_missing_key(tmp_path: Path) -> None:
    await write_rows(tmp_path / "home", 2)
    (tmp_path / "restored").mkdir()
    async with open_database(tmp_path / "home") as db:
        await back_up(db, tmp_path / "restored" / DATABASE_FILE)
    assert (await find_tampering(tmp_path / "restored") or "").startswith("audit.key is missing")


async def test_two_processes_write_one_chain(tmp_path: Path) -> None:
    one, two = await Database.open_in(tmp_path), await Database.open_in(tmp_path)
    for n in range(4):
        await audit.append(one if n % 2 else two, "ann", "note", {})
    assert (await audit.verify(one)).fault is None
    await one.close()
    await two.close()


@pytest.mark.parametrize("tampering", ["truncated", "removed", "dropped", "deleted", "key gone"])
async def test_accepted_loss_is_recorded_and_the_log_continues(tmp_path: Path, tampering: str) -> None:
    await write_rows(tmp_path, ROW_COUNT)
    tamper, _ = TAMPERINGS[tampering]
    tamper(tmp_path)

    async with open_database(tmp_path) as db:
        accepted_error = (await audit.accept_loss(db, "ann", "the disk died")).fault
        assert accepted_error is not None
        (last_row,) = await audit.read_rows(db, limit=1)
    assert json.loads(last_row.data)["fault"] == accepted_error

    await write_rows(tmp_path, 2)
    assert await find_tampering(tmp_path) is None
    assert [path for path in list_files(tmp_path) if "accepted-" in path.name], "the previous file is preserved"

    # Later tampering is still detected.
    build_sql_tampering("UPDATE audit SET data = '{}' WHERE seq = (SELECT max(seq) FROM audit)")(tmp_path)
    assert await find_tampering(tmp_path) is not None


async def test_rows_of_one_intent_share_a_correlation_id(tmp_path: Path) -> None:
    async with open_database(tmp_path) as db:
        with use_correlation_id() as correlation_id:
            await audit.append(db, "ann", "inject", {})
            with use_correlation_id():  # A nested block inherits the ID.
                await audit.append(db, "ann", "revert", {})
        await audit.append(db, "ann", "load", {})
        stored_ids = [json.loads(row.data).get("correlation") for row in await audit.read_rows(db)]
    assert stored_ids == [correlation_id, correlation_id, None]


async def test_key_is_owner_only_and_stored_nowhere_else(tmp_path: Path) -> None:
    await write_rows(tmp_path, 1)
    assert (tmp_path / KEY_FILE).stat().st_mode & 0o777 == 0o600
    secret = json.loads((tmp_path / KEY_FILE).read_text())["key"]
    assert secret.encode() not in b"".join(path.read_bytes() for path in list_files(tmp_path) if path.name != KEY_FILE)
