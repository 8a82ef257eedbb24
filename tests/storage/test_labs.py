"""Test the registry of labs (clusters under test), which lets commands find them without a running console."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from console.model.fault import Injection, InjectionState, Target
from console.storage import Database
from console.storage.audit_log.audit import AuditTrail, read_rows, verify
from console.storage.journal import Journal
from console.storage.labs import (
    KnownLab,
    find_engine_url,
    list_disarmed_labs,
    list_labs,
    list_labs_with_live,
    remember_lab,
    set_disarmed,
)

FIRST_LAB = KnownLab(id="e1/one", engine_url="unix:///one.sock", project="one")
SECOND_LAB = KnownLab(id="e2/two", engine_url="ssh://two", project="two")


@pytest.fixture
async def db(tmp_path: Path) -> AsyncIterator[Database]:
    database = await Database.open_in(tmp_path)
    for lab in (FIRST_LAB, SECOND_LAB):
        await remember_lab(database, lab.id, lab.engine_url, lab.project)
    yield database
    await database.close()


async def begin_injection(db: Database, lab: KnownLab, state: InjectionState = InjectionState.VERIFIED) -> None:
    target = Target("tikv1", container_id="c", container_name="n", started_at="s")
    injection = Injection(f"x-{lab.project}", lab.id, "kill", (target,), state=state, undo={"container": "c"})
    await Journal(db, lab.id).begin(injection)


async def test_lab_keeps_its_latest_engine_url(db: Database) -> None:
    assert await list_labs(db) == [FIRST_LAB, SECOND_LAB]
    await remember_lab(db, FIRST_LAB.id, "tcp://moved:2376", "one")
    assert [lab.engine_url for lab in await list_labs(db)] == ["tcp://moved:2376", "ssh://two"]


async def test_labs_with_live_injections_are_listed(db: Database) -> None:
    """A partially reverted fault may still affect the cluster, so it counts as live."""
    await begin_injection(db, FIRST_LAB, InjectionState.REVERTED)
    await begin_injection(db, SECOND_LAB, InjectionState.PARTIAL)
    assert await list_labs_with_live(db) == [SECOND_LAB]


async def test_disarmed_labs_are_listed(db: Database) -> None:
    assert await list_disarmed_labs(db) == []
    await set_disarmed(db, SECOND_LAB.id, disarmed=True, reason="kill switch", actor="tester")
    assert await list_disarmed_labs(db) == [SECOND_LAB]
    await set_disarmed(db, SECOND_LAB.id, disarmed=False, reason="looked at", actor="tester")
    assert await list_disarmed_labs(db) == []


async def test_engine_url_is_found_by_lab_or_project(db: Database) -> None:
    assert await find_engine_url(db, lab=SECOND_LAB.id, project="") == "ssh://two"
    assert await find_engine_url(db, lab="another/one", project="one") == "unix:///one.sock"
    assert await find_engine_url(db, lab="another/three", project="three") is None


@pytest.mark.parametrize(
    ("column", "text", "revertible", "is_stuck"),
    [
        pytest.param("state", "sublimated", True, True, id="unknown state"),
        pytest.param("targets", "{", True, False, id="truncated targets"),
        pytest.param("params", "[1]", True, False, id="params are not an object"),
        pytest.param("undo", '{"cont', False, True, id="truncated undo"),
    ],
)
async def test_damaged_row_needs_an_operator_and_hides_no_other(
    db: Database, column: str, text: str, revertible: bool, is_stuck: bool
) -> None:
    """A revert needs only `undo`. An injection is stuck (needs an operator) if that or its state is unreadable."""
    await begin_injection(db, FIRST_LAB)  # gets the ID x-one
    target = Target("tikv2", container_id="d", container_name="n", started_at="s")
    await Journal(db, FIRST_LAB.id).begin(
        Injection("y", FIRST_LAB.id, "kill", (target,), undo={"container": "d"}, began_wall=1.0)
    )
    await db.execute(f"UPDATE injections SET {column} = ? WHERE id = 'x-one'", (text,))

    damaged, intact = await Journal(db, FIRST_LAB.id).list_live()

    assert damaged.id == "x-one"
    assert bool(damaged.undo) == revertible
    assert intact.id == "y"
    assert intact.note == ""
    assert damaged.note.startswith(f"its row in the journal is damaged ({column}: ")
    assert damaged.state.stuck is is_stuck


async def test_failed_audit_write_is_reported(db: Database) -> None:
    """A failed audit write must not block a revert."""
    trail = AuditTrail(db, "tester")
    errors = list[str]()
    trail.failed = errors.append

    assert await trail.append("inject", {"kind": "kill"})
    await db.close()  # makes the next write fail
    assert not await trail.append("revert", {"kind": "kill"})
    assert len(errors) == 1
    assert str(db.path) in errors[0]


async def test_failed_audit_write_is_logged_without_a_listener(db: Database, caplog: pytest.LogCaptureFixture) -> None:
    await db.close()
    assert not await AuditTrail(db, "tester").append("revert", {})
    assert "failed to write the audit log" in caplog.text


async def test_audit_rows_form_one_chain_without_secrets(db: Database) -> None:
    trail = AuditTrail(db, "tester")
    for number in range(3):
        await trail.append("arm", {"n": number, "reason": "token=verysecretindeed"})
    rows = await read_rows(db)

    assert (await verify(db)).fault is None
    assert [row.actor for row in rows] == ["tester"] * 3
    assert not [row for row in rows if "verysecretindeed" in row.data]
    assert [row.seq for row in await read_rows(db, limit=2)] == [2, 3]  # A limit keeps the newest rows.
