"""Test a damaged journal: all readable rows are kept, and the damage is reported until somebody acknowledges it.

The journal is the SQLite table of injected faults. An injection is *live* until it is reverted. `db.unwritable` is the
reason why only an in-memory copy is open, or "". `db.attach()` retries the file.
"""

import random
import sqlite3
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from console.model.fault import InjectionEvent
from console.storage import Database
from console.storage.audit_log import audit
from console.storage.connection import open_copy
from console.storage.damage.salvage import Salvaged, Value, insert_rows, read_schema, salvage_rows
from console.storage.journal import Journal, acknowledge_damages, list_unacknowledged_damages
from console.storage.labs import remember_lab, set_disarmed
from console.util.data_folder import DATABASE_FILE

from .builders import build_injection, export_tables

PAGE_SIZE = 4096
HEADER_SIZE = 100
INJECTION_COUNT = 60
LIVE_COUNT = INJECTION_COUNT // 2 + 1  # every second injection, and the large one
RANDOM = random.Random(7)
Corruption = Callable[[bytearray], None]


async def create_journal(folder: Path) -> bytearray:
    """Return the bytes of a new database with many injections (odd ones reverted) and rows in other tables."""
    db = await Database.open_in(folder)
    journal = Journal(db, "lab/1")
    await remember_lab(db, "lab/1", "unix:///x.sock", "lab")
    await set_disarmed(db, "lab/1", disarmed=True, reason="it's \u00fcber", actor="ann")
    await audit.append(db, "ann", "note", {"why": "x"})
    for number in range(INJECTION_COUNT):
        injection = build_injection(f"i{number:02}", params={"percent": 10.5, "n": 3}, began_wall=float(number))
        await journal.begin(injection)
        if number % 2:
            await journal.transition(injection, InjectionEvent.RECOVERED, "back")
    await journal.begin(build_injection("large", params={"x" * 9000: 1.0}, began_wall=99.0))  # takes pages of its own
    await db.close()
    return bytearray((folder / DATABASE_FILE).read_bytes())


def build_overwrite(start: int, length: int) -> Corruption:
    def overwrite(image: bytearray) -> None:
        image[start : start + length] = RANDOM.randbytes(length)

    return overwrite


def cut_end(image: bytearray) -> None:
    del image[len(image) * 19 // 20 :]


def clear_beginning(image: bytearray) -> None:
    image[: 2 * PAGE_SIZE] = bytes(2 * PAGE_SIZE)


CORRUPTIONS = {
    "header": build_overwrite(start=0, length=HEADER_SIZE),
    "schema": build_overwrite(start=0, length=PAGE_SIZE),
    "beginning": clear_beginning,
    "a page in the middle": build_overwrite(9 * PAGE_SIZE, PAGE_SIZE),
    "half a page": build_overwrite(12 * PAGE_SIZE + 2000, length=2048),
    "end": cut_end,
}


def normalize_rows(rows: dict[str, list[dict[str, object]]]) -> dict[str, list[str]]:
    return {table: sorted(map(str, rows[table])) for table in rows}


@pytest.mark.thorough
async def test_page_reader_gives_the_same_rows_as_sqlite(tmp_path: Path) -> None:
    """A healthy file gives the same rows: every table, every type of value, and rows larger than a page."""
    image = await create_journal(tmp_path)
    db = await Database.open_in(tmp_path)
    by_sqlite = normalize_rows(await export_tables(db))
    await db.close()

    rebuilt = tmp_path / "anew.db"
    (await Database.open(rebuilt)).path.stat()  # creates the empty tables
    with sqlite3.connect(rebuilt) as connection:
        insert_rows(connection, salvage_rows(image))

    db = await Database.open(rebuilt)
    assert normalize_rows(await export_tables(db)) == by_sqlite
    await db.close()


def test_tables_have_distinct_column_signatures() -> None:
    """Salvage assigns a row to a table by the number and types of its values, so no two tables may look alike."""
    table_by_signature: dict[tuple[str, ...], str] = {}
    for name, columns in read_schema().items():
        for length in range(1, len(columns) + 1):
            # A row that predates a migration is shorter, but it can lack only columns that have a default.
            if any(column.default is None for column in columns[length:]):
                continue
            # SQLite stores a whole REAL as an integer, so the two types are indistinguishable.
            signature = tuple(
                "REAL" if c.type == "INTEGER" and not c.is_row_number else c.type for c in columns[:length]
            )
            assert signature not in table_by_signature, f"{name} and {table_by_signature[signature]}"
            table_by_signature[signature] = name


@pytest.mark.thorough
@pytest.mark.parametrize("corrupt", CORRUPTIONS.values(), ids=CORRUPTIONS)
async def test_readable_rows_survive_the_damage(tmp_path: Path, corrupt: Corruption) -> None:
    image = await create_journal(tmp_path)
    corrupt(image)
    (tmp_path / DATABASE_FILE).write_bytes(image)

    # Without repair, the readable rows are available and the file is untouched.
    unrepaired = await Database.open_in(tmp_path, repair=False)
    salvaged_ids = {injection.id for injection in await Journal(unrepaired, "lab/1").list_live()}
    (damage,) = await list_unacknowledged_damages(unrepaired)
    assert "it is damaged" in unrepaired.unwritable
    await unrepaired.close()
    assert (tmp_path / DATABASE_FILE).read_bytes() == bytes(image), "reading does not modify the file"
    assert len(salvaged_ids) >= LIVE_COUNT // 2, "local damage leaves at least half of the rows"

    # A repair recovers the same rows and keeps a copy of the damaged file.
    db = await Database.open_in(tmp_path)
    assert {injection.id for injection in await Journal(db, "lab/1").list_live()} == salvaged_ids
    (damage,) = await list_unacknowledged_damages(db)
    assert (tmp_path / damage.file).read_bytes() == bytes(image)

    live_ids = {f"i{n:02}" for n in range(0, INJECTION_COUNT, 2)} | {"large"}
    reported_lost_ids = {id_ for id_ in live_ids - salvaged_ids if id_ in str(damage)}
    assert salvaged_ids <= live_ids
    is_complete = salvaged_ids == live_ids
    may_have_lost_ids = corrupt is cut_end  # Truncation can remove every trace of a row.
    assert is_complete or reported_lost_ids or may_have_lost_ids, "a lost row is reported if its ID is readable"
    await db.close()


async def test_unreadable_database_is_reported(tmp_path: Path) -> None:
    (tmp_path / DATABASE_FILE).write_bytes(b"this is no database" * 100)
    db = await Database.open_in(tmp_path)
    (damage,) = await list_unacknowledged_damages(db)
    assert "file is not a database; 0 injections could be read" in damage.message
    await Journal(db, "lab/1").begin(build_injection())  # The rebuilt database is writable.
    await db.close()


async def test_damage_is_reported_until_acknowledged(tmp_path: Path) -> None:
    (tmp_path / DATABASE_FILE).write_bytes(b"\xff" * 9000)
    for _ in range(2):
        db = await Database.open_in(tmp_path)
        (damage,) = await list_unacknowledged_damages(db)
        await db.close()

    db = await Database.open_in(tmp_path)
    assert await acknowledge_damages(db, "ann", "looked") == [damage]
    assert await list_unacknowledged_damages(db) == []
    assert await acknowledge_damages(db, "ann", "again") == []
    await db.close()


@pytest.mark.thorough
@pytest.mark.parametrize("step", range(3))
async def test_interrupted_rebuild_loses_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, step: int) -> None:
    """A process dies at one of the first three file renames of a rebuild. The next process completes it."""
    image = await create_journal(tmp_path)
    image[:HEADER_SIZE] = bytes(HEADER_SIZE)
    (tmp_path / DATABASE_FILE).write_bytes(image)
    (tmp_path / f"{DATABASE_FILE}-wal").write_bytes(b"no log")
    replace = Path.replace
    count = iter(range(100))

    def die_at_step(self: Path, target: Path) -> Path:
        if next(count) == step:
            raise KeyboardInterrupt
        return replace(self, target)

    with monkeypatch.context() as patch:
        patch.setattr(Path, "replace", die_at_step)
        with pytest.raises(KeyboardInterrupt):
            await Database.open_in(tmp_path)

    unrepaired = await Database.open_in(tmp_path, repair=False)
    assert len(await Journal(unrepaired, "lab/1").list_live()) == LIVE_COUNT
    await unrepaired.close()

    db = await Database.open_in(tmp_path)
    assert len(await Journal(db, "lab/1").list_live()) == LIVE_COUNT
    assert len(await list_unacknowledged_damages(db)) == 1
    assert db.unwritable == ""
    await db.close()


@pytest.mark.thorough
async def test_file_is_not_replaced_while_another_console_has_it_open(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Until the other console closes the file, the salvaged rows are read from a copy."""
    from console.storage import database as opening

    monkeypatch.setattr(opening, "BUSY_TIMEOUT_S", 0.2)
    await create_journal(tmp_path)
    other_console = await Database.open_in(tmp_path)
    damaged = bytearray((tmp_path / DATABASE_FILE).read_bytes())
    damaged[:HEADER_SIZE] = bytes(HEADER_SIZE)
    with (tmp_path / DATABASE_FILE).open("r+b") as file:
        file.write(damaged)

    db = await Database.open_in(tmp_path)
    assert "it is damaged" in db.unwritable
    assert len(await Journal(db, "lab/1").list_live()) == LIVE_COUNT

    await other_console.close()
    assert await db.attach()
    assert db.unwritable == ""
    await db.close()


def build_injection_row(state: str) -> tuple[Value, ...]:
    """Build a raw row of the injection "a". Only its state matters: "verified" is live."""
    return ("a", "lab", "kill", "[]", "{}", state, 1.0, 2.0, "o", "b", 3.0, "{}", "", "[]", 0.0)


@pytest.mark.parametrize(
    "states", [("reverted", "verified"), ("verified", "reverted")], ids=["live last", "live first"]
)
def test_live_copy_of_a_row_wins(tmp_path: Path, states: tuple[str, str]) -> None:
    """An unused page may hold an older copy of a row. The live one wins, because a second revert does no harm."""
    rows = [build_injection_row(state) for state in states]

    with open_copy(tmp_path / "none.db") as connection:
        insert_rows(connection, Salvaged({"injections": rows}))
        stored_states = [state for (state,) in connection.execute("SELECT state FROM injections")]
    connection.close()

    assert stored_states == ["verified"]


async def erase_table(folder: Path, table: str) -> None:
    image = await create_journal(folder)
    with closing(sqlite3.connect(folder / DATABASE_FILE)) as db:
        (page,) = db.execute("SELECT rootpage FROM sqlite_schema WHERE name=?", (table,)).fetchone()
    image[(page - 1) * PAGE_SIZE : page * PAGE_SIZE] = bytes(PAGE_SIZE)
    (folder / DATABASE_FILE).write_bytes(image)


@pytest.mark.thorough
@pytest.mark.parametrize("table", ["injections", "injections_by_lab", "labs", "lever", "leases"])
async def test_open_without_the_full_check_repairs_what_a_revert_reads(tmp_path: Path, table: str) -> None:
    await erase_table(tmp_path, table)
    db = await Database.open_in(tmp_path, checks_all=False)
    assert len(await list_unacknowledged_damages(db)) == 1
    assert len(await Journal(db, "lab/1").list_live()) == LIVE_COUNT
    await db.close()


@pytest.mark.thorough
async def test_damage_that_a_revert_meets_is_repaired_by_the_next_open_and_loses_no_result(tmp_path: Path) -> None:
    await erase_table(tmp_path, "steps")
    db = await Database.open_in(tmp_path, checks_all=False)
    assert await list_unacknowledged_damages(db) == []
    journal = Journal(db, "lab/1")
    await journal.transition(await journal.get("large"), InjectionEvent.RECOVERED)
    await db.close()

    db = await Database.open_in(tmp_path, checks_all=False)
    assert len(await list_unacknowledged_damages(db)) == 1
    assert len(await Journal(db, "lab/1").list_live()) == LIVE_COUNT - 1
    assert not db.is_suspect
    await db.close()
