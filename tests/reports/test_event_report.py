"""Test that `report` has every fault and outage once, and tells open findings from fixed ones."""

import asyncio
import json
import os
import shutil
import time
from pathlib import Path
from typing import Any

import pytest

from console.cli.main import run as run_cli
from console.model.advice import Advice
from console.model.exit_codes import ExitCode
from console.model.fault import (
    DETACHED_OWNER,
    HIDDEN_NAME,
    HIDDEN_TITLE,
    Injection,
    InjectionEvent,
    InjectionRequest,
    Target,
)
from console.model.incidents.ticket import WHOLE_CLUSTER, TicketAct
from console.model.results.checklist import Checklist
from console.model.results.disruption import AppImpact, Detection, Disruption, Effect, Note, Origin, SessionLog
from console.reports.findings import list_disruption_findings, list_run_findings
from console.session.factory import open_session
from console.session.history.event_report import write_session_page
from console.session.options import Options
from console.settings import get_state_dir
from console.storage import tickets
from console.storage.audit_log import audit
from console.storage.checklists import save_checklist
from console.storage.database import open_database
from console.storage.journal import Journal
from console.storage.session_logs import FOLDER, list_session_ids, save_session_log
from console.util.structs import replace
from console.util.virtual_time import run_in_virtual_time
from tests.reports.stored_runs import build_run
from tests.support.builders import build_exit_incident
from tests.support.saved_tests import HTTP, build_row, build_test

TODAY = time.time() // 86400 * 86400
DAY = ("--from", time.strftime("%Y-%m-%d", time.gmtime(TODAY)))
STALLED = AppImpact(name="orders", effect=Effect.AFFECTED, text="stalled 19s", stalled_s=19.0)
SPARED = AppImpact(name="billing", effect=Effect.UNAFFECTED, text="unaffected", stalled_s=0.0)
KILL = Disruption(
    title="kill tikv1", origin=Origin.CONSOLE, began_wall=TODAY + 100, until_wall=TODAY + 140, project="lab",
    mode="LIVE", lab="lab", kind="kill", injections=("x1",), lasted_s=40.0, detection=Detection.DETECTED,
    detected_s=0.2, effect=Effect.AFFECTED, headline="orders stalled 19s", apps=(STALLED, SPARED), advice="Tune it.",
)  # fmt: skip


def save_log(name: str, *disruptions: Disruption, **fields: Any) -> str:
    session = f"{time.strftime('%Y%m%dT%H%M%S', time.gmtime(TODAY))}-{name}"
    logged = tuple(replace(each, session=session) for each in disruptions)
    fields = {"began_wall": TODAY, "until_wall": TODAY + 900, "mode": "LIVE"} | fields
    log = SessionLog(id=session, lab="lab", project="lab", disruptions=logged, **fields)
    save_session_log(get_state_dir(), log)
    return session


def journal_fault(name: str, at_s: float, *events: InjectionEvent) -> None:
    async def write() -> None:
        async with open_database(get_state_dir()) as db:
            journal = Journal(db, "lab")
            times = {"began_wall": TODAY + at_s, "expires_wall": TODAY + at_s + 40}
            injection = Injection(name, "lab", "kill", (Target("tikv1", "c", "n", "s"),), owner=DETACHED_OWNER, **times)
            await journal.begin(injection)
            for event in events:
                injection = await journal.transition(injection, event, "duration expired")
            await db.execute("UPDATE steps SET at_wall = ? + seq * 10 WHERE injection = ?", (TODAY + at_s, name))

    asyncio.run(write())


APPLIED = (InjectionEvent.CALL_BEGAN, InjectionEvent.CALL_ANSWERED)
REVERTED = (*APPLIED, InjectionEvent.REVERT_BEGAN, InjectionEvent.RECOVERED)


def open_ticket(component: str, at_s: float, note: str = "") -> None:
    async def write() -> None:
        async with open_database(get_state_dir()) as db:
            snapshot = build_exit_incident(component, began_wall=TODAY + at_s, now_wall=TODAY + at_s)
            ticket = await tickets.record_incident(db, "ann", snapshot)
            await tickets.record_end(db, "ann", ticket, TODAY + at_s + 43, "recovered")
            if note:
                await tickets.apply_act(db, "ann", ticket, TicketAct.NOTE, note)

    asyncio.run(write())


def read_report(capsys: pytest.CaptureFixture[str], *options: str) -> str:
    assert run_cli(["report", *options]) == ExitCode.OK
    return capsys.readouterr().out


@pytest.mark.thorough
def test_day_has_each_fault_and_outage_once_and_in_order(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    journal_fault("x1", 100, *REVERTED)
    open_ticket("tikv1", 100, "raise the <pool> size")
    save_log("own", replace(KILL, apps=(), is_ongoing=True, headline="clients stalled 3s or more"))
    missed = replace(KILL, title="latency tikv2", injections=("x2",), detection=Detection.MISSED, detected_s=None)
    missed = replace(missed, began_wall=TODAY + 700, until_wall=TODAY + 740)
    save_log("other", replace(KILL, origin=Origin.OTHER, tickets=("T1",)), missed)
    journal_fault("x3", 300, *REVERTED)
    journal_fault("x4", 400, InjectionEvent.WITHDRAWN)
    open_ticket("tikv2", 500)

    watched, unwatched, outage, undetected = json.loads(read_report(capsys, *DAY, "--json"))["events"]
    assert (watched["origin"], watched["headline"]) == ("console", "orders stalled 19s")
    assert (unwatched["origin"], unwatched["effect"], unwatched["detection"]) == ("inject", "unknown", "unknown")
    assert (outage["origin"], outage["tickets"], outage["lasted_s"]) == ("not-injected", ["T2"], 43)
    assert undetected["detection"] == "missed"

    markdown = read_report(capsys, *DAY, "--html", str(tmp_path / "day.html"))
    for text in (markdown, (tmp_path / "day.html").read_text()):
        for expected in ("no console was watching", "never detected", "billing", "raise the &lt;pool", "pool timeouts"):
            assert expected in text


def test_failed_revert_is_a_critical_finding(capsys: pytest.CaptureFixture[str]) -> None:
    journal_fault("x1", 100, *REVERTED)
    journal_fault("x2", 300, *APPLIED, InjectionEvent.REVERT_BEGAN, InjectionEvent.REVERT_FAILED)
    (finding,) = json.loads(read_report(capsys, *DAY, "--json"))["findings"]["open"]
    assert (finding["severity"], finding["sources"]) == ("critical", ["x2"])


@pytest.mark.thorough
def test_session_is_selected_by_name_and_a_damaged_one_is_reported(capsys: pytest.CaptureFixture[str]) -> None:
    assert run_cli(["report", "--session", "last"]) == ExitCode.USAGE
    first = save_log("a", KILL)
    second = save_log("b", replace(KILL, title="pause tikv2", injections=("x2",)))
    assert "pause tikv2" not in read_report(capsys, "--session", f"records/{first}.jsonl.gz")
    assert "kill tikv1" not in read_report(capsys, "--session", "last")
    assert run_cli(["report", "--session", first[:8]]) == ExitCode.USAGE
    assert run_cli(["report", "--session", first, *DAY]) == ExitCode.USAGE

    (get_state_dir() / FOLDER / f"{second}.json").write_text("{")
    assert run_cli(["report", "--session", "last"]) == ExitCode.NOT_RUN
    day = read_report(capsys, *DAY)
    assert "kill tikv1" in day
    assert f"incomplete: failed to read sessions/{second}.json" in day


def test_masked_app_is_named_only_in_the_report_of_a_period(capsys: pytest.CaptureFixture[str]) -> None:
    masked = replace(KILL, headline="app1 stalled 19s", apps=(replace(STALLED, name="app1"),))
    save_log("demo", masked, is_presented=True, app_legend={"app1": "payroll"})
    assert "payroll" not in read_report(capsys, "--session", "last", "--json")
    day = read_report(capsys, *DAY)
    assert "payroll stalled 19s" in day
    assert "app1" not in day


def test_demo_report_masks_notes_and_earlier_faults(capsys: pytest.CaptureFixture[str]) -> None:
    open_ticket("tikv1", 100, "Orders lost 10.0.3.7:4000")
    save_log("demo", replace(KILL, tickets=("T1",)), is_presented=True, app_legend={"app1": "orders"})
    for options in ((), ("--json",)):
        text = read_report(capsys, "--session", "last", *options)
        assert "app1 lost an address" in text
        assert "orders" not in text.lower()


def test_note_just_before_the_console_was_killed_is_kept(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    async def add_notes() -> None:
        async with open_database(get_state_dir()) as db:
            for at_s, text in ((145, "the pager stayed silent"), (441, "from the next session")):
                with monkeypatch.context() as patch:
                    patch.setattr(time, "time", lambda at_s=at_s: TODAY + at_s)
                    await audit.append(db, "ann", "note", {"lab": "lab", "text": text})

    save_log("killed", KILL, until_wall=TODAY + 142)
    asyncio.run(add_notes())
    report = json.loads(read_report(capsys, "--session", "last", "--json"))
    assert [note["text"] for note in report["events"][0]["notes"]] == ["the pager stayed silent"]
    assert report["notes"] == []


@pytest.mark.parametrize(("events", "is_secret"), [(APPLIED, True), (REVERTED, False)])
def test_secret_fault_is_revealed_only_once_it_has_ended(
    events: tuple[InjectionEvent, ...],
    is_secret: bool,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.setattr(time, "time", lambda: TODAY + 120)
    journal_fault("x1", 100, *events)
    seen = replace(KILL, cause="tikv1 was killed.", advice="Restart tikv1.", diagnosed_fault="kill")
    save_log("master", replace(seen, title=HIDDEN_TITLE, kind=HIDDEN_NAME, apps=()))
    save_log("other", replace(seen, origin=Origin.OTHER))
    text = read_report(capsys, *DAY, "--json")
    assert ("tikv1" not in text, "kill" not in text) == (is_secret, is_secret)


def test_overview_qualifies_partial_and_simulated_results(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    idle = replace(KILL, effect=Effect.UNAFFECTED, headline="", apps=(replace(STALLED, effect=Effect.UNKNOWN), SPARED))
    save_log("a", idle, replace(KILL, injections=("x2",), mode="SIMULATED", is_ongoing=True))
    read_report(capsys, *DAY, "--html", str(tmp_path / "day.html"))
    overview = (tmp_path / "day.html").read_text().partition("Open findings")[0]
    for expected in (
        "none on the measured apps",
        "not measured: orders",
        "lab (simulated)",
        "Unaffected until 00:02:20",
    ):
        assert expected in overview


def test_earlier_occurrence_does_not_name_the_apps_of_the_latest(capsys: pytest.CaptureFixture[str]) -> None:
    async def write() -> None:
        async with open_database(get_state_dir()) as db:
            for at_s, app in ((100, "orders"), (5000, "billing")):
                snapshot = build_exit_incident(WHOLE_CLUSTER, began_wall=TODAY + at_s, now_wall=TODAY + at_s)
                snapshot = replace(snapshot, diagnosis={"fault": "lock-wait", "apps": app})
                ticket = await tickets.record_incident(db, "ann", snapshot)
                await tickets.record_end(db, "ann", ticket, TODAY + at_s + 43, "recovered")

    asyncio.run(write())
    events = json.loads(read_report(capsys, *DAY, "--json"))["events"]
    assert [each["title"] for each in events] == [f"lock-wait {WHOLE_CLUSTER}", "lock-wait billing"]


@pytest.mark.parametrize("command", [("report", *DAY), ("report", "--session", "last"), ("export",)], ids=" ".join)
def test_restored_backup_has_the_measurements(
    command: tuple[str, ...], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    save_log("a", KILL)
    for name in ("first.db", "of-the-restored.db"):
        assert run_cli(["backup", str(tmp_path / name)]) == ExitCode.OK
        shutil.rmtree(get_state_dir())
        get_state_dir().mkdir(mode=0o700)
        shutil.copy(tmp_path / name, get_state_dir() / "console.db")
    assert run_cli(list(command)) == ExitCode.OK
    assert "orders stalled 19s" in capsys.readouterr().out


@pytest.mark.thorough
async def test_only_old_simulated_logs_expire() -> None:
    real, recent = save_log("a", KILL), save_log("b", KILL, mode="SIMULATED")
    old = save_log("c", KILL, mode="SIMULATED")
    page = get_state_dir() / FOLDER / f"{old}.html"
    page.touch()
    for name in (real, old):
        os.utime(page.with_name(f"{name}.json"), (TODAY - 31 * 86400,) * 2)
    session = await open_session(Options(sim=True, seed=1))
    await session.close("test finished")
    assert list_session_ids(get_state_dir()) == [real, recent]
    assert not page.exists()


def save_test(at_s: float, verdict: str, **fields: Any) -> Checklist:
    stamp = time.strftime("%Y%m%dT%H%M%S", time.gmtime(TODAY + at_s))
    test = build_test(build_row("tidb-pause", verdict), at=TODAY + at_s, id=f"{stamp}-a", **fields)
    test = replace(test, summary=replace(test.summary, advice=(Advice(fix="Use HTTP checks."),)))
    save_checklist(get_state_dir(), test)
    return test


@pytest.mark.parametrize(
    ("rerun", "is_fixed"),
    [({"settings": HTTP}, True), ({}, False), ({"settings": HTTP, "mode": "SIMULATED"}, False)],
    ids=["changed", "flaky", "on the simulator"],
)
def test_fix_that_a_rerun_verified_is_not_recommended(
    rerun: dict[str, Any], is_fixed: bool, capsys: pytest.CaptureFixture[str]
) -> None:
    save_test(100, "FAIL")
    save_test(86400 + 100, "PASS", **rerun)  # on the next day
    text = read_report(capsys, *DAY)
    assert ("Use HTTP checks." in text) != is_fixed
    assert ("tidb-pause" in text.partition("## Fixed findings")[2]) == is_fixed


@pytest.mark.parametrize(
    ("changes", "is_fixed"),
    [
        ({}, True),
        ({"project": "other"}, False),
        ({"began_wall": 0.0}, False),
        ({"journal": {"chaos-console": {"repeats": "r1"}}}, False),
        ({"journal": {"chaos-console": {"dry": "actions"}}}, False),
    ],
)
def test_only_a_real_rerun_fixes_a_rejected_hypothesis(changes: dict[str, Any], is_fixed: bool) -> None:
    runs = [build_run(1, "HYPOTHESIS_REJECTED"), replace(build_run(2, "HYPOTHESIS_CONFIRMED"), **changes)]
    assert [finding.is_fixed for finding in list_run_findings(runs)] == [is_fixed]


@pytest.mark.parametrize(
    ("effect", "notes", "is_fixed"),
    [
        (Effect.UNAFFECTED, (Note(0, "added retries", "T1"),), True),
        (Effect.UNAFFECTED, (), False),
        (Effect.UNKNOWN, (Note(0, "added retries", "T1"),), False),
    ],
    ids=["noted", "may be luck", "app not measured"],
)
def test_harmless_repeat_needs_a_measurement_and_a_change(effect: Effect, notes: tuple[Note], is_fixed: bool) -> None:
    repeat = replace(KILL, effect=Effect.UNAFFECTED, apps=(replace(STALLED, effect=effect), SPARED))
    (finding,) = list_disruption_findings([replace(KILL, notes=notes), repeat], ())
    assert (finding.is_fixed, bool(finding.advice)) == (is_fixed, not is_fixed)


@pytest.mark.parametrize("changes", [{"lasted_s": 3.0}, {"params": {"ms": 1.0}}, {"is_ongoing": True}], ids=str)
def test_milder_repeat_fixes_nothing(changes: dict[str, Any]) -> None:
    repeat = replace(KILL, effect=Effect.UNAFFECTED, apps=(replace(STALLED, effect=Effect.UNAFFECTED),), **changes)
    (finding,) = list_disruption_findings([replace(KILL, notes=(Note(0, "added retries", "T1"),)), repeat], ())
    assert not finding.is_fixed


@pytest.mark.longest
def test_session_logs_its_fault_and_writes_its_page(capsys: pytest.CaptureFixture[str]) -> None:
    async def play() -> tuple[str, float | None]:
        session = await open_session(Options(sim=True, seed=1))
        try:
            await session.start()
            await asyncio.sleep(15)
            await session.operations.inject(InjectionRequest("kill", "tikv1", duration_s=25))
            session.note("the pager stayed silent")
            await asyncio.sleep(50)
            return (await write_session_page(session)).read_text(), session.view().latest_record.impact.stalled_s
        finally:
            await session.close("test finished")

    page, stalled_s = run_in_virtual_time(play())
    (event,) = json.loads(read_report(capsys, "--session", "last", "--json"))["events"]
    assert event["headline_s"] == round(stalled_s, 1)
    assert (event["origin"], event["detection"], event["tickets"]) == ("console", "detected", ["T1"])
    assert all(text in page for text in (event["headline"], "the pager stayed silent", "Shorten Raft elections"))
