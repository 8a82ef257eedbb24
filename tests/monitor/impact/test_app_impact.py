"""Test each SQL app's impact during a fault. A drop counts only if the app was trying."""

import msgspec
import pytest

from console.model.application import Period
from console.model.clients.impact_summary import ImpactSummary
from console.model.cluster import Cluster
from console.model.impact_periods import ImpactPeriod, ImpactType, Source
from console.model.injections.fault_record import FaultRecord
from console.model.observation import Observation
from console.model.results.disruption import Disruption, Effect, Origin
from console.model.sql.app_traffic import APPS_KIND, AppCounts, AppRound
from console.model.sql.sql_evidence import SQL_MONITOR
from console.monitor.impact.apps.app_impact import AppImpactLog
from console.monitor.impact.apps.app_text import list_affected, list_down, list_unaffected
from console.monitor.impact.attribution import summarize_span
from console.monitor.state import fold
from console.session.fault_records.disruptions import add_measurements
from console.util.structs import replace
from tests.support.impact import measure_impact

FAULT = Period(60, 80)
SERVED = AppCounts(successes=40)


def summarize(before: AppCounts, during: AppCounts | None, *, is_measured: bool = True) -> ImpactSummary:
    """Return the fault's impact if `billing` behaves as given, beside `shop`."""
    cluster = Cluster()
    for t in range(2, 101, 2):
        is_in_fault = FAULT.began < t <= FAULT.ended
        counts = during if is_in_fault else before
        latest = AppRound(2.0, {"shop": SERVED} | ({} if counts is None else {"billing": counts}))
        if is_measured or not is_in_fault:
            cluster = fold(cluster, Observation(t, SQL_MONITOR, APPS_KIND, msgspec.to_builtins(latest)))
    return summarize_span(measure_impact(cluster, [FAULT]), *FAULT, is_exact=True)


@pytest.mark.parametrize("before", [SERVED, AppCounts(successes=1)], ids=["large", "small"])
@pytest.mark.parametrize(("during", "errors"), [(AppCounts(waiting=1), 0), (AppCounts(errors={"9005": 3}), 30)])
def test_app_that_keeps_trying_is_stalled(before: AppCounts, during: AppCounts, errors: int) -> None:
    summary = summarize(before, during)
    assert (summary.apps["billing"].stalled_s, summary.apps["billing"].errors) == (FAULT.seconds, errors)
    assert list_unaffected(summary) == ["shop"]


def test_job_that_pauses_during_a_fault_is_neither_stalled_nor_unaffected() -> None:
    summary = summarize(SERVED, None)
    assert (list_affected(summary), list_unaffected(summary)) == ({}, ["shop"])


def test_nobody_is_unaffected_without_counts() -> None:
    summary = summarize(SERVED, None, is_measured=False)
    assert (list_affected(summary), list_unaffected(summary)) == ({}, [])
    assert summary.apps["shop"].stalled_s is None


@pytest.mark.parametrize(("code", "affected"), [("1062", []), ("9005", ["billing"])])
def test_only_new_errors_affect_an_app(code: str, affected: list[str]) -> None:
    summary = summarize(AppCounts(400, errors={"1062": 1}), AppCounts(400, errors={code: 12}))
    assert list(list_affected(summary)) == affected


def summarize_small_app(rounds: dict[int, AppCounts]) -> ImpactSummary:
    """Return the fault's impact if `mailer` runs a statement every 4s, except in the given rounds."""
    cluster = Cluster()
    for t in range(2, 101, 2):
        counts = rounds.get(t, AppCounts(successes=int(t % 4 == 0)))
        latest = AppRound(2.0, {"shop": SERVED, "mailer": counts})
        cluster = fold(cluster, Observation(t, SQL_MONITOR, APPS_KIND, msgspec.to_builtins(latest)))
    return summarize_span(measure_impact(cluster, [FAULT]), *FAULT, is_exact=True)


def test_short_stall_of_a_small_app_is_measured_but_no_outage() -> None:
    summary = summarize_small_app({t: AppCounts(waiting=1, waited_s=t - 60) for t in range(62, 69, 2)})
    assert (summary.apps["mailer"].stalled_s, list_unaffected(summary), list_down(summary)) == (8, ["shop"], {})


def report(summary: ImpactSummary) -> Disruption:
    record = FaultRecord(
        "outage", FAULT.began, injections=(), lanes=(), ended=FAULT.ended, running=False, impact=summary
    )
    blank = Disruption(title="", origin=Origin.NONE, began_wall=0, until_wall=0, project="lab", mode="LIVE")
    return add_measurements(blank, record, Cluster())


@pytest.mark.parametrize("until", [68, 80], ids=["short stall", "outage"])
def test_stall_is_a_lower_bound_if_the_app_pauses(until: int) -> None:
    paused = report(summarize_small_app({t: AppCounts(waiting=1, waited_s=t - 60) for t in range(62, until + 1, 2)}))
    assert (paused.is_lower_bound, paused.apps[0].is_lower_bound) == (True, True)
    assert "s or more" in paused.headline
    assert "s or more" in paused.apps[0].text

    steady = report(summarize(SERVED, AppCounts(waiting=1)))
    assert (steady.headline, steady.is_lower_bound) == ("billing down 20s", False)


def test_report_has_the_errors_of_a_lone_app_that_the_totals_miss() -> None:
    summary = summarize(AppCounts(400), AppCounts(400, errors={"9005": 12}))
    assert report(replace(summary, apps={"billing": summary.apps["billing"]})).effect is Effect.AFFECTED


def test_small_app_that_waits_briefly_is_unaffected() -> None:
    assert list_unaffected(summarize_small_app({62: AppCounts(waiting=1, waited_s=1)})) == ["mailer", "shop"]


def test_errors_at_both_edges_of_an_outage_count() -> None:
    edge = AppCounts(successes=1, errors={"1142": 1})
    summary = summarize_small_app({62: edge, 80: edge} | {t: AppCounts(errors={"1142": 1}) for t in range(64, 79, 2)})
    assert summary.apps["mailer"].errors == 10


@pytest.mark.parametrize(("shop_fails_at", "is_stalled"), [(20, False), (60, True)])
def test_job_that_ends_while_another_app_is_down_is_not_stalled(shop_fails_at: int, is_stalled: bool) -> None:
    cluster = Cluster()
    for t in range(2, 81, 2):
        shop = AppCounts(errors={"1045": 9}) if t > shop_fails_at else SERVED
        latest = AppRound(2.0, {"shop": shop} | ({"batch": SERVED} if t <= 60 else {}))
        cluster = fold(cluster, Observation(t, SQL_MONITOR, APPS_KIND, msgspec.to_builtins(latest)))
    totals = [ImpactPeriod(ImpactType.STALLED, Source.TIDB, 60, 80)]
    batch = AppImpactLog().update(cluster.apps, 80, [Period(shop_fails_at, 80)], totals)["batch"]
    assert any(each.type is ImpactType.STALLED for each in batch.periods) == is_stalled
