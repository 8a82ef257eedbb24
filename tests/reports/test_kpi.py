"""Test the KPIs and their targets, with synthetic records and with no data.

A ticket's history has one occurrence per "opened", "reopened" or "back" entry. It lasts until "over", or else until the
end of the period. An "injected" entry marks its occurrence as planned. Watched time is when a console was monitoring.
"""

from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest

from console.model.incidents.ticket import Ticket, TicketEntry, TicketState, format_end
from console.model.session.listed_rows import Kpi, KpiResult
from console.reports.kpi import calculate_kpis, list_outages
from console.reports.period_figures import count_people
from console.storage.audit_log.audit import append
from console.storage.audit_log.audit_rows import LoginHour, list_login_hours
from console.storage.database import open_database
from console.storage.fault_times import FaultTime
from console.storage.runs import StoredRun
from console.storage.watch_log import WatchedTime
from console.util.structs import replace
from tests.support.builders import build_attempt

HOUR_S = 3600.0
DAY_S = 24 * HOUR_S


def build_ticket(
    component: str = "tikv1", symptom: str = "exited", state: TicketState = TicketState.RESOLVED
) -> Ticket:
    return Ticket(
        id="T1",
        lab="lab",
        project="lab",
        mode="LIVE",
        component=component,
        symptom=symptom,
        severity="critical",
        state=state,
        count=1,
        first_wall=0.0,
        last_wall=0.0,
        began_wall=0.0,
        over_wall=0.0,
    )


def build_history(*entries: tuple[str, float]) -> list[TicketEntry]:
    return [TicketEntry(at, "ann", what, "") for what, at in entries]


def build_watched_time(began: float = 0.0, ended: float = 2 * DAY_S, *components: str) -> WatchedTime:
    return WatchedTime("s", "lab", "LIVE", components or ("tikv1", "tikv2"), began, ended)


def build_run(
    status: str = "HYPOTHESIS_CONFIRMED", detection: float | None = 1.0, recovery: float | None = 5.0
) -> StoredRun:
    return cast(StoredRun, SimpleNamespace(status=status, detection_s=detection, recovery_s=recovery))


def map_by_name(rows: list[Kpi]) -> dict[str, Kpi]:
    return {r.name: r for r in rows}


def calculate_by_name(days: int, *, runs=(), histories=(), watched=(), faults=()) -> dict[str, Kpi]:
    """Calculate the KPIs of the first `days` days. Each history is a ticket with its entries."""
    return map_by_name(calculate_kpis(0.0, days * DAY_S, runs, histories, watched, faults))


def test_kpis_without_data_neither_pass_nor_fail() -> None:
    rows = calculate_kpis(0.0, DAY_S, runs=[], histories=[], watched_times=[])
    assert {r.result for r in rows} == {KpiResult.NO_DATA}
    assert len(rows) == 7  # p50 and p95 of detection and recovery, open tickets, incident interval, hypotheses


@pytest.mark.parametrize(
    ("entries", "uptime"),
    [
        ([("opened", DAY_S), ("over", DAY_S + HOUR_S)], 100 * 47 / 48),  # down for 1 of the 48 watched hours
        (
            [
                ("opened", DAY_S),
                ("over", DAY_S + HOUR_S),
                ("reopened", DAY_S + 2 * HOUR_S),
                ("over", DAY_S + 3 * HOUR_S),
            ],
            100 * 46 / 48,
        ),
        ([("opened", DAY_S), ("injected", DAY_S + 1), ("over", DAY_S + HOUR_S)], 100.0),
        # Only the second occurrence counts, and it covers the last 12 of the 48 hours.
        ([("opened", DAY_S), ("over", DAY_S + HOUR_S), ("injected", DAY_S + HOUR_S), ("back", 1.5 * DAY_S)], 75.0),
        ([("opened", -DAY_S), ("note", 1.0), ("over", HOUR_S)], 100 * 47 / 48),
    ],
    ids=["once", "twice", "injected", "injected, then recurs", "from before the window"],
)
def test_uptime_covers_watched_time_and_excludes_injections(entries: list[tuple[str, float]], uptime: float) -> None:
    histories = [(build_ticket(), build_history(*entries))]
    two_consoles = [build_watched_time(), build_watched_time(HOUR_S, DAY_S)]  # their overlap counts once
    rows = calculate_by_name(days=2, histories=histories, watched=two_consoles)
    assert rows["uptime tikv1"].value == pytest.approx(uptime)
    assert rows["uptime tikv2"].value == 100.0


KILL_TIKV1 = FaultTime("f1", "kill", "lab", frozenset({"tikv1"}), began_wall=DAY_S, ended_wall=DAY_S + 60)
OPENED_DURING_KILL = TicketEntry(DAY_S + 2, "ann", "opened", "")
ENDED_AFTER_KILL = TicketEntry(DAY_S + 70, "ann", "over", format_end(lasted_s=68.0, missed_operations=1234.0))


def test_injection_of_another_process_is_no_incident() -> None:
    """Its ticket may have been written by a console that knew nothing of the injection."""
    histories = [(build_ticket(), [OPENED_DURING_KILL, ENDED_AFTER_KILL])]
    assert list_outages(histories, 2 * DAY_S, [KILL_TIKV1]) == []


def test_outage_counts_during_an_injection_into_another_store() -> None:
    histories = [(build_ticket(), [OPENED_DURING_KILL, ENDED_AFTER_KILL])]
    kill_tikv2 = replace(KILL_TIKV1, components=frozenset({"tikv2"}))
    (outage,) = list_outages(histories, 2 * DAY_S, [kill_tikv2])
    assert outage.lost == 1234.0
    assert outage.ended - outage.began == 68.0


def test_open_ticket_of_an_injected_fault_is_not_counted() -> None:
    ticket = replace(build_ticket(state=TicketState.OPEN), began_wall=DAY_S + 2)
    rows = calculate_by_name(days=2, histories=[(ticket, [OPENED_DURING_KILL])], faults=[KILL_TIKV1])
    assert rows["open critical tickets"].value == 0


def test_slowness_is_not_downtime() -> None:
    histories = [(build_ticket(symptom="slow"), build_history(("opened", DAY_S)))]
    rows = calculate_by_name(days=2, histories=histories, watched=[build_watched_time()])
    assert rows["uptime tikv1"].value == 100.0
    assert rows["mean time between incidents"].value == 48.0  # it is still an incident: one in 48 hours


def test_percentiles_are_values_that_were_measured() -> None:
    """Detection takes 1s to 40s. Percentiles use the nearest rank, and the target for both is at most 20s."""
    runs = [build_run(detection=float(n), recovery=None) for n in range(1, 41)]
    rows = calculate_by_name(days=1, runs=runs)
    assert rows["detection p50"].value == 20.0
    assert rows["detection p95"].value == 38.0
    assert rows["detection p50"].result == KpiResult.PASS
    assert rows["detection p95"].result == KpiResult.FAIL
    assert rows["recovery p95"].result is KpiResult.NO_DATA


def test_inconclusive_hypotheses_are_not_counted() -> None:
    runs = [build_run(), build_run(), build_run("HYPOTHESIS_REJECTED"), build_run("EXPERIMENT_FAILED")]
    rows = calculate_by_name(days=1, runs=runs)
    assert rows["hypotheses confirmed"].value == pytest.approx(100 * 2 / 3)  # the failed run tested no hypothesis


def test_an_open_critical_ticket_fails() -> None:
    """A held ticket stays open after its incident ends, and the target is zero."""
    histories = [(build_ticket(state=TicketState.HELD), build_history(("opened", 1.0), ("over", 2.0)))]
    rows = calculate_by_name(days=1, histories=histories)
    assert rows["open critical tickets"].result is KpiResult.FAIL


def test_unwatched_time_does_not_count_as_free_of_incidents() -> None:
    """One watched hour without incidents cannot show that the 24h target is met."""
    rows = calculate_by_name(days=1, watched=[build_watched_time(ended=HOUR_S)])
    assert rows["mean time between incidents"].result is KpiResult.NO_DATA
    assert list_outages([], DAY_S) == []


def test_user_count_and_drill_kpis() -> None:
    """A drill is a diagnosis exercise. An attempt passes with 60 points, and the target pass rate is 80%."""
    logins = [LoginHour(0.0, "ann"), LoginHour(HOUR_S, "ann"), LoginHour(HOUR_S, "bob"), LoginHour(DAY_S, "eve")]
    attempts = [
        build_attempt("ann", points=points, seconds=9.0, answer="kill", at_wall=HOUR_S) for points in (100, 100, 20)
    ]
    rows = map_by_name(count_people(since=0.0, until=DAY_S, logins=logins, attempts=attempts))

    assert rows["people on this machine"].value == 2  # ann counts once, and eve is outside the period
    assert rows["people on this machine"].result == KpiResult.COUNT  # has no target
    assert rows["drills passed"].value == pytest.approx(66.7, abs=0.1)
    assert rows["drills passed"].result is KpiResult.FAIL
    assert rows["time to a first passed drill"].value == pytest.approx(9 / 60)  # the 9s attempt, in minutes


def test_drill_kpi_has_no_data_without_attempts() -> None:
    rows = map_by_name(count_people(since=DAY_S, until=2 * DAY_S, logins=[], attempts=[]))
    assert rows["drills passed"].result is KpiResult.NO_DATA


async def test_a_login_is_counted_once_an_hour(tmp_path: Path) -> None:
    """The audit log records the OS user, which is the same for all three actors."""
    async with open_database(tmp_path, repair=True) as db:
        for n in range(3):
            await append(db, f"pid {n}", "inject", {})
        hours = await list_login_hours(db, since=0.0, until=1e12)
    assert len({login.login for login in hours}) == 1
    assert len(hours) <= 2, "the hour may change during the test"


def test_each_occurrence_has_its_own_first_acknowledgement() -> None:
    history = build_history(
        ("opened", 0.0), ("acknowledged", 5.0), ("acknowledged", 8.0), ("over", 9.0), ("back", 20.0)
    )
    first, second = list_outages([(build_ticket(), history)], DAY_S)
    assert first.acknowledged == 5.0
    assert second.acknowledged is None
