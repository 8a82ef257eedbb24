"""Test each SQL app's impact during a fault. A drop counts only if the app was trying."""

from __future__ import annotations

import msgspec
import pytest

from console.model.application import Period
from console.model.clients.impact_summary import ImpactSummary
from console.model.cluster import Cluster
from console.model.impact_periods import ImpactPeriod, ImpactType, Source
from console.model.observation import Observation
from console.model.sql.app_traffic import APPS_KIND, AppCounts, AppRound
from console.model.sql.sql_evidence import SQL_MONITOR
from console.monitor.impact.apps.app_impact import AppImpactLog
from console.monitor.impact.apps.app_text import list_affected, list_down, list_unaffected
from console.monitor.impact.attribution import summarize_span
from console.monitor.state import fold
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
