"""Test reverts from another terminal: a failure in one lab, at any step, does not stop the others' reverts.

The `labs` fixture has two mock labs, "first" and "second". Each has one active injection, whose ID is the lab's name.
Reverting a whole lab also disarms it, which blocks injections until it is armed again. An autouse fixture puts the
state directory and config file.
"""

from collections.abc import AsyncIterator, Callable, Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from console.faults.revert import revert_procedure
from console.model.fault import Injection, InjectionEvent, InjectionState, Outcome, Refusal, Revert, Target
from console.platforms.docker import commands as lab_commands
from console.platforms.docker import platform as docker_platform
from console.platforms.docker.engine import EngineError, find_endpoints
from console.platforms.docker.faults import orphans
from console.session.crash_recovery import offline_revert
from console.session.crash_recovery.offline_revert import RevertReport, arm_labs, list_injections, revert_labs
from console.settings import Settings, get_config_path, get_state_dir
from console.storage import Database, StorageError
from console.storage.audit_log import audit
from console.storage.journal import Journal
from console.storage.labs import EMBEDDED_PREFIX, read_arming, remember_lab, set_disarmed
from console.storage.leases import CONSOLE_LEASE, RUN_LEASE, acquire_lease
from console.util.data_folder import DATABASE_FILE

FIRST_LAB, SECOND_LAB = "e1/first", "e2/second"
RETRY_NOTICE = "faults may still be active; the watchdog retries until it responds"


@dataclass
class TwoLabs:
    """Records the reverted injections, the closed engine connections, and the settings that each lab was given."""

    db: Database
    is_first_engine_down: bool = False
    is_first_journal_full: bool = False
    reverted: list[str] = field(default_factory=list)
    watchdogs: list[str] = field(default_factory=list)
    closed: list[str] = field(default_factory=list)
    settings: list[Settings] = field(default_factory=list)

    async def revert_one(self, lab: Any, journal: Journal, injection: Injection, reason: str, **_: Any) -> Revert:
        if lab.id == FIRST_LAB and self.is_first_journal_full:
            raise StorageError("the journal's disk is full")
        self.reverted.append(injection.id)
        await journal.transition(injection, InjectionEvent.RECOVERED)
        return Revert(injection.id, "kill", "tikv1", Outcome.COMPLETE, "put back")

    async def start_watchdog(self, _db: Database, _path: Path, _address: str, _project: str, lab: str) -> None:
        self.watchdogs.append(lab)


@pytest.fixture
async def labs(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[TwoLabs]:
    db = await Database.open_in(get_state_dir())
    two_labs = TwoLabs(db)
    for lab in (FIRST_LAB, SECOND_LAB):
        project = lab.partition("/")[2]
        await remember_lab(db, lab, f"unix:///{project}.sock", project)
        target = Target("tikv1", "c", "n", "s")
        undo = {"container": "c"}
        await Journal(db, lab).begin(
            Injection(project, lab, "kill", (target,), state=InjectionState.VERIFIED, undo=undo, owner="dead")
        )
    install_mocks(two_labs, monkeypatch)
    yield two_labs
    await db.close()


def install_mocks(labs: TwoLabs, monkeypatch: pytest.MonkeyPatch) -> None:
    """Mock the engines and the revert procedure. Each step succeeds unless a flag of `labs` makes it fail."""

    class Engine:
        def __init__(self, where: Any) -> None:
            self.url = where.url

    class Lab:
        platform, hosts, own_platform = "docker", ("",), None
        controller = "the engine"

        def __init__(self, lab: str, engine: Engine, project: str) -> None:
            self.id, self.engine, self.project = lab, engine, project

        def at_host(self, host: str) -> Lab:
            return self

        async def list_machines(self) -> None:
            if "first" in self.engine.url and labs.is_first_engine_down:
                raise EngineError("connection refused")

        @staticmethod
        def create_from_settings(lab: str, engines: Iterable[Engine], project: str, settings: Settings) -> Lab:
            labs.settings.append(settings)
            return Lab(lab, next(iter(engines)), project)

        async def disconnect(self) -> None:
            labs.closed.append(self.engine.url)

    async def find_nothing(*_: Any) -> list[Any]:
        return []

    monkeypatch.setattr(orphans, "sweep", find_nothing)
    monkeypatch.setattr(docker_platform, "Engine", Engine)
    monkeypatch.setattr(docker_platform, "DockerLab", Lab)
    monkeypatch.setattr(revert_procedure, "revert_one", labs.revert_one)
    monkeypatch.setattr(offline_revert, "ensure_watchdog_running", labs.start_watchdog)


async def test_all_labs_are_reverted_and_disarmed(labs: TwoLabs) -> None:
    report = await revert_labs(injection=None)
    assert sorted(result.injection for result in report.results) == ["first", "second"]  # Labs revert concurrently.
    assert sorted(report.disarmed) == ["first", "second"]
    assert report == RevertReport(report.results, disarmed=report.disarmed)  # All error lists are empty.

    for lab in (FIRST_LAB, SECOND_LAB):
        arming = await read_arming(labs.db, lab)
        assert arming.disarmed
    assert [r.action for r in await audit.read_rows(labs.db)] == ["revert", "revert"]
    assert set(labs.closed) == {"unix:///first.sock", "unix:///second.sock"}


async def test_an_injection_that_never_started_is_not_undone(labs: TwoLabs) -> None:
    await labs.db.execute("UPDATE injections SET state = 'intent' WHERE id = 'first'")
    report = await revert_labs(injection=None)

    assert labs.reverted == ["second"]
    assert [(each.injection, each.detail) for each in report.results if each.outcome is Outcome.COMPLETE] == [
        ("first", revert_procedure.NOT_BEGUN_REASON),
        ("second", "put back"),
    ]
    assert [row.action for row in await audit.read_rows(labs.db)] == ["revert", "revert"]
    assert labs.watchdogs == [FIRST_LAB]  # It deletes the marker, whose write may still arrive.


@pytest.mark.parametrize(
    ("holders", "is_disarmed"),
    [
        pytest.param({CONSOLE_LEASE: "a", RUN_LEASE: "a"}, True, id="running test"),
        pytest.param({CONSOLE_LEASE: "a"}, False, id="idle dashboard"),
        pytest.param({RUN_LEASE: "a"}, False, id="finished test"),
        pytest.param({CONSOLE_LEASE: "b", RUN_LEASE: "a"}, False, id="idle dashboard after a test"),
    ],
)
async def test_lab_without_faults_is_disarmed_only_during_a_run(labs: TwoLabs, holders, is_disarmed: bool) -> None:
    await revert_labs(injection=None, disarm=False)
    for lease, holder in holders.items():
        await acquire_lease(labs.db, FIRST_LAB, lease, holder, seconds=3600)
    await revert_labs(injection=None)
    assert (await read_arming(labs.db, FIRST_LAB)).disarmed == is_disarmed


async def test_revert_can_select_one_project_or_injection(labs: TwoLabs) -> None:
    by_project = await revert_labs(injection=None, project="second", disarm=False)
    assert [result.injection for result in by_project.results] == ["second"]

    by_injection = await revert_labs(injection="first")
    arming = await read_arming(labs.db, FIRST_LAB)
    assert [result.injection for result in by_injection.results] == ["first"]
    assert not arming.disarmed, "reverting one fault does not disarm"

    already_reverted = await revert_labs(injection="second")
    assert already_reverted.results == []


async def test_unreachable_engine_does_not_stop_other_reverts(labs: TwoLabs) -> None:
    labs.is_first_engine_down = True
    report = await revert_labs(injection=None)
    assert labs.reverted == ["second"]
    (error,) = report.unreachable
    assert error == f"first: the engine at unix:///first.sock is unreachable: connection refused; {RETRY_NOTICE}"
    journal = Journal(labs.db, FIRST_LAB)
    assert [each.state for each in await journal.list_live()] == [InjectionState.REVERTING]
    assert await journal.find_revert_reason("first") == "revert from the command line"
    assert labs.watchdogs == [FIRST_LAB]
    assert set(labs.closed) == {"unix:///first.sock", "unix:///second.sock"}


async def test_engine_without_certificates_is_reported_unreachable(
    labs: TwoLabs, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse_first(url: str) -> Any:
        if "first" in url:
            raise EngineError("the certificates of first are gone")
        return find_endpoints(url)

    monkeypatch.setattr(docker_platform, "find_endpoints", refuse_first)
    report = await revert_labs(injection=None)

    assert labs.reverted == ["second"]
    assert report.unreachable == [f"first: the certificates of first are gone; {RETRY_NOTICE}"]


async def test_unreadable_settings_do_not_prevent_the_revert(labs: TwoLabs, tmp_path: Path) -> None:
    """The revert uses the default settings and reports the error once."""
    get_config_path().write_text("[observe]\npoll = 'x'\n")
    report = await revert_labs(injection=None)
    assert sorted(labs.reverted) == ["first", "second"]
    assert all(s == Settings() for s in labs.settings)
    (reason,) = report.write_errors
    assert "failed to read settings" in reason
    assert "observe.poll" in reason


async def test_failed_disarm_does_not_prevent_the_revert(labs: TwoLabs, monkeypatch: pytest.MonkeyPatch) -> None:
    """The revert runs before the disarm."""

    async def failing_disarm(db: Database, lab: str, **fields: Any) -> None:
        if lab == FIRST_LAB:
            raise StorageError("read-only")
        await set_disarmed(db, lab, **fields)

    monkeypatch.setattr(offline_revert, "set_disarmed", failing_disarm)
    report = await revert_labs(injection=None)

    assert sorted(labs.reverted) == ["first", "second"]
    assert report.write_errors == ["first: failed to disarm: read-only"]
    assert (await read_arming(labs.db, SECOND_LAB)).disarmed


async def test_failed_audit_write_does_not_prevent_the_revert(labs: TwoLabs, monkeypatch: pytest.MonkeyPatch) -> None:
    real_append = audit.append

    async def failing_append(db: Database, actor: str, action: str, data: dict[str, Any], **_: Any) -> None:
        if data["lab"] == FIRST_LAB:
            raise StorageError("disk full")
        await real_append(db, actor, action, data)

    monkeypatch.setattr(audit, "append", failing_append)
    report = await revert_labs(injection=None)

    assert sorted(labs.reverted) == ["first", "second"]
    assert report.write_errors == ["first: audit log: disk full"]


async def test_journal_failure_does_not_stop_other_reverts(labs: TwoLabs) -> None:
    labs.is_first_journal_full = True
    report = await revert_labs(injection=None)
    assert labs.reverted == ["second"]
    assert report.failed == ["first: the journal's disk is full"]
    assert set(labs.closed) == {"unix:///first.sock", "unix:///second.sock"}


async def test_simulations_of_dead_consoles_are_closed_first(labs: TwoLabs) -> None:
    """An embedded simulator dies with its console, so its injection is closed without contacting an engine."""
    lab = f"{EMBEDDED_PREFIX}abc/sim"
    await remember_lab(labs.db, lab, "unix:///gone.sock", "sim")
    await Journal(labs.db, lab).begin(Injection("sunk", lab, "kill", (), undo={"container": "c"}))
    report = await revert_labs(injection=None)

    assert sorted(labs.reverted) == ["first", "second"]
    assert not report.unreachable
    assert [i.id for i in await list_injections(everything=False)] == []
    assert {i.id for i in await list_injections(everything=True)} == {"first", "second", "sunk"}


async def test_arming_needs_a_reason_and_names_what_it_armed(labs: TwoLabs) -> None:
    await revert_labs(injection=None)
    refused = await arm_labs(" ", project=None)
    assert isinstance(refused, Refusal)
    assert await arm_labs("looked at", project="second") == ["armed: second at unix:///second.sock"]
    assert await arm_labs("looked at", project=None) == ["armed: first at unix:///first.sock"]
    assert await arm_labs("looked at", project=None) == []


async def test_labs_with_same_name_are_distinguished(labs: TwoLabs) -> None:
    """All stopped simulated clusters share one line."""
    url_by_lab = {
        "e/lab": "unix:///a.sock",
        "f/lab": "unix:///b.sock",
        f"{EMBEDDED_PREFIX}1/lab": "unix:///c.sock",
        f"{EMBEDDED_PREFIX}2/lab": "unix:///d.sock",
    }
    for lab, url in url_by_lab.items():
        await remember_lab(labs.db, lab, url, "lab")
        await set_disarmed(labs.db, lab, disarmed=True, reason="kill switch", actor="somebody")
    armed = await arm_labs("looked at", project=None)

    assert armed == [
        "armed: lab at unix:///a.sock",
        "armed: lab at unix:///b.sock",
        "armed: lab in stopped simulated clusters",
    ]


async def test_down_continues_after_a_failed_revert(
    labs: TwoLabs, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """`chaos-console down` first calls `_revert_all`, which must print errors instead of raising them."""
    labs.is_first_engine_down = True
    await lab_commands._revert_all("first")
    assert "first: the engine at unix:///first.sock is unreachable" in capsys.readouterr().err

    async def raise_unusable(*_: Any, **__: Any) -> RevertReport:
        raise StorageError("console.db is no file")

    monkeypatch.setattr(lab_commands, "revert_labs", raise_unusable)
    await lab_commands._revert_all("first")
    assert capsys.readouterr().err == "chaos-console: console.db is no file\n"


@pytest.mark.parametrize(
    "operation",
    [
        lambda: revert_labs(injection=None),
        lambda: list_injections(everything=False),
        lambda: arm_labs("because", project=None),
    ],
    ids=["revert", "list", "arm"],
)
async def test_unopenable_database_is_an_error(operation: Callable[[], Any]) -> None:
    (get_state_dir() / DATABASE_FILE).mkdir(parents=True)
    with pytest.raises(StorageError, match=DATABASE_FILE):
        await operation()


def test_data_directory_is_isolated_per_test(tmp_path: Path) -> None:
    assert get_state_dir() == tmp_path / "state"
