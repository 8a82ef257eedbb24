"""Test full-text search: indexed sources, index updates and arbitrary queries."""

import sqlite3
from collections.abc import AsyncIterator
from contextlib import closing
from pathlib import Path

import pytest

from console.model.incidents.diagnosis import Advice
from console.model.incidents.ticket import TicketAct
from console.model.session.listed_rows import FoundIn
from console.model.session.session_api import UnavailableError
from console.model.session.session_events import RepositoryEvent
from console.session.history.text_search import TextSearch
from console.storage import Database, StorageError, tickets, watch_news
from console.storage.advice import add_advice
from console.storage.audit_log import audit
from console.storage.database import open_database
from console.storage.migrations import MIGRATION_STEPS
from console.storage.search import search_texts
from console.util.data_folder import DATABASE_FILE
from console.util.structs import replace

from .builders import EXIT_SIGHTING


@pytest.fixture
async def db(tmp_path: Path) -> AsyncIterator[Database]:
    """A database with ticket T1 (tikv1 was killed and exited), a note on it, and audit rows 1 to 3."""
    db = await Database.open_in(tmp_path)
    await tickets.record_incident(
        db, "ann", replace(EXIT_SIGHTING, evidence=["it exited"], diagnosis={"fault": "kill"})
    )
    await tickets.apply_act(db, "ann", "T1", TicketAct.NOTE, "The Übertragung was full of duplicates")
    for n in range(3):  # Row 1 names tikv0, row 2 tikv1, and row 3 tikv2.
        await audit.append(db, "ann", "arm", {"reason": f"the disk of tikv{n} was changed"})
    yield db
    await db.close()


async def find_names(db: Database, question: str) -> list[tuple[str, str]]:
    """Return the source and ID of each search result."""
    return [(result.where.value, result.name) for result in await search_texts(db, question)]


async def test_search_matches_all_prefixes_newest_first(db: Database) -> None:
    assert await find_names(db, "DISK chan") == [("audit", "3"), ("audit", "2"), ("audit", "1")]
    assert await find_names(db, "disk tikv1") == [("audit", "2")]
    assert await find_names(db, "ubertrag") == [("history", "T1")]  # the note; accents are ignored
    assert await find_names(db, "kill exited") == [("ticket", "T1")]


NOTES_AND_QUERIES = [
    ("重启之后主库切换很快", ["切换", "快", "主库 重启", "重启之后主库切换很快"]),
    ("重启tikv7之后，订单没有丢失", ["tikv7", "重启tikv7", "订单 TIKV7"]),
    ("リーダーが切り替わった", ["リーダー", "切り替"]),
    ("주문이 유실되지 않았다", ["유실"]),
    ("ไม่มีคำสั่งซื้อสูญหาย", ["สูญหาย"]),
    ("कोई ऑर्डर नहीं खोया", ["ऑर्डर"]),
    ("Заказы не потеряны", ["заказ"]),
    ('C:\\new "café"\nwörld 𠮷野家', ["cafe", "cafe\u0301", "world", "new", "𠮷野"]),
]


@pytest.mark.parametrize(("note", "queries"), NOTES_AND_QUERIES)
async def test_notes_are_found_in_any_language(db: Database, note: str, queries: list[str]) -> None:
    await tickets.apply_act(db, "ann", "T1", TicketAct.NOTE, note)
    await audit.append(db, "ann", "note", {"text": note})
    for query in queries:
        found = await search_texts(db, query)
        assert [(each.where.value, each.name) for each in found] == [("history", "T1"), ("audit", "4")], query
        assert all("\\u" not in each.snippet for each in found)
    assert not await search_texts(db, f"{queries[0]} 回滚")


async def test_index_of_an_earlier_version_is_rebuilt(db: Database, tmp_path: Path) -> None:
    await audit.append(db, "ann", "note", {"text": "订单没有丢失 grüße"})
    await db.close()
    with closing(sqlite3.connect(tmp_path / DATABASE_FILE)) as connection:
        connection.executescript(
            "DROP TABLE search_audit; DROP VIEW search_audit_text;"
            "CREATE VIRTUAL TABLE search_audit USING fts5(actor, action, data, content='audit', content_rowid='seq',"
            " tokenize='unicode61 remove_diacritics 2'); INSERT INTO search_audit(search_audit) VALUES ('rebuild')"
        )

    reopened = await Database.open_in(tmp_path)
    try:
        assert await find_names(reopened, "丢失 gruße") == [("audit", "4")]
        assert (await audit.verify(reopened)).fault is None
    finally:
        await reopened.close()


async def test_search_result_has_a_snippet(db: Database) -> None:
    (found,) = await search_texts(db, "duplicates")
    assert found.snippet == "The Übertragung was full of duplicates"


async def test_index_follows_changes(db: Database) -> None:
    await tickets.record_incident(db, "ann", replace(EXIT_SIGHTING, evidence=["it exited", "its lease ran out"]))
    assert await find_names(db, "lease") == [("ticket", "T1")]

    await db.execute("DELETE FROM audit WHERE seq = 2")
    await db.execute("UPDATE audit SET data = 'another' WHERE seq = 3")
    assert await find_names(db, "disk") == [("audit", "1")]


@pytest.mark.parametrize(
    "typed", ["", '"', "*", "AND", "NEAR(", 'a" OR "b', "-", "nil:*", "(", "col:x", "\x00", "é" * 999]
)
async def test_query_text_is_never_an_operator_or_an_error(db: Database, typed: str) -> None:
    """Most of these are SQLite FTS5 syntax. As plain text, they match nothing in the fixture."""
    assert await search_texts(db, typed) == []


@pytest.mark.parametrize("statement", ["DROP TABLE search_audit", "DROP TRIGGER search_audit_insert"])
async def test_missing_index_is_rebuilt(db: Database, tmp_path: Path, statement: str) -> None:
    with closing(sqlite3.connect(tmp_path / DATABASE_FILE)) as connection:
        connection.execute(statement)
    reopened = await Database.open_in(tmp_path)
    await audit.append(reopened, "ann", "arm", {"reason": "another disk"})
    assert len(await find_names(reopened, "disk")) == 4  # the fixture's 3 rows and the new one
    await reopened.close()


async def test_outdated_index_is_built_by_a_search_and_not_on_opening(db: Database, tmp_path: Path) -> None:
    await db.execute("DROP TABLE search_audit")
    async with open_database(tmp_path) as reopened:
        await audit.append(reopened, "ann", "arm", {"reason": "another disk"})
        assert not await reopened.fetch_rows("SELECT 1 FROM sqlite_schema WHERE name = 'search_audit'")
        assert len(await find_names(reopened, "another disk")) == 1


async def test_missing_table_is_a_one_line_error(db: Database) -> None:
    await db.execute("DROP TABLE reports")
    with pytest.raises(StorageError, match="report records cannot be searched"):
        await search_texts(db, "disk")
    with pytest.raises(UnavailableError, match="report records cannot be searched"):
        await TextSearch(db).find("disk")


async def test_faults_and_scenarios_are_found_without_a_database() -> None:
    """The built-in fault descriptions are searched too. That of `kill` mentions SIGKILL."""
    found = await TextSearch().find("sigkill")
    assert (FoundIn.FAULT, "kill") in {(result.where, result.name) for result in found}
    for one in found:
        assert await TextSearch().read_result(one)


async def test_audit_log_is_hidden_during_secret_fault(db: Database) -> None:
    """In a game, participants must diagnose a secret fault, which the audit log would reveal."""
    found = await TextSearch(db, secret=True).find("disk tikv1")
    (hidden,) = [result for result in found if result.where is FoundIn.AUDIT]
    assert await TextSearch(db, secret=True).read_result(hidden) == ("hidden while a game master fault is active",)


async def test_migration_indexes_existing_runs(tmp_path: Path) -> None:
    old_version = 4  # the last schema without an index
    (tmp_path / "old").mkdir()
    with closing(sqlite3.connect(tmp_path / "old" / DATABASE_FILE)) as connection, connection:
        for step in MIGRATION_STEPS[:old_version]:
            connection.executescript(step)
        # The query below matches this run's status (REJECTED) and reason (latency). The rest is filler.
        values = ["r1", "The leader goes", *["x"] * 3, 1, "HYPOTHESIS_REJECTED", "COMPLETE", "latency rose", *["x"] * 2]
        placeholders = ", ".join("?" * 17)
        connection.execute(f"INSERT INTO runs VALUES ({placeholders})", [*values, 1.0, 2.0, None, None, "x", "{}"])
        connection.execute(f"PRAGMA user_version={old_version}")

    reopened = await Database.open_in(tmp_path / "old")
    assert await find_names(reopened, "latency rejected") == [("report", "r1")]
    await reopened.close()


async def test_read_result_returns_full_text(db: Database) -> None:
    found = await search_texts(db, "tikv1")
    audited = next(result for result in found if result.where is FoundIn.AUDIT)
    assert '  "reason": "the disk of tikv1 was changed"' in await TextSearch(db).read_result(audited)
    ticket = next(result for result in found if result.where is FoundIn.TICKET)
    assert (await TextSearch(db).read_result(ticket))[0] == "it exited"  # its evidence


async def test_repository_events_are_searchable(db: Database) -> None:
    event = RepositoryEvent(5.0, "lab/cluster", "push", "Raise the memory of tikv1", "bob", "https://example.org/1")
    await watch_news.add_event(db, "push-1", event)
    (found,) = [result for result in await search_texts(db, "memory tikv1") if result.where is FoundIn.REPOSITORY]
    assert found.title == "push in lab/cluster"
    assert event.url in await TextSearch(db).read_result(found)


async def test_log_lines_are_found_newest_first_per_component(db: Database) -> None:
    async def read_logs() -> dict[str, list[str]]:
        return {"tikv0": ["slow write 1", "all well"], "tikv1": ["SLOW write 2", "slow write 3"]}

    search = TextSearch(db, read_logs=read_logs)
    found = [each for each in await search.find("slow write", logs=True) if each.where is FoundIn.LOG]
    assert [(result.name, result.snippet) for result in found] == [
        ("tikv0", "slow write 1"),
        ("tikv1", "slow write 3"),
        ("tikv1", "SLOW write 2"),
    ]
    assert await search.read_result(found[0]) == ("slow write 1", "all well")  # the match in its context

    default_results = await search.find("slow write")
    assert FoundIn.LOG not in {result.where for result in default_results}, "logs are searched only on request"


async def test_an_earlier_question_is_found_with_its_answer(db: Database) -> None:
    await add_advice(
        db, "lab", Advice("why is checkout sluggish", "answer", "rules", text="tikv2 is throttled"), usd=0.0
    )
    (found,) = await search_texts(db, "checkout throttled")
    assert found.where == FoundIn.QUESTION
    assert found.title == "why is checkout sluggish"
    assert "tikv2 is throttled" in await TextSearch(db).read_result(found)
