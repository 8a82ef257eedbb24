"""Test that the dashboard shows only the keys, rows and labels that apply."""

import asyncio

import pytest

from console.model.clients.client_impact import TrafficHistory
from console.model.impact_periods import ImpactPeriod, ImpactType, Source
from console.model.view import SIMULATED_SOURCE, TimelineEvent
from console.monitor.impact.impact_text import describe_impact, summarize_impact
from console.ui.panes.shown_diagnosis import find_open_diagnosis, list_shown_hypotheses
from console.ui.panes.strip import filter_events
from console.ui.panes.timer import list_timings
from console.ui.styled_text import get_plain_text
from console.ui.widgets.chart import draw_chart
from console.ui.widgets.time_axis import TimeAxis
from console.util.structs import replace
from tests.ui import fakes
from tests.ui.driving import open_app
from tests.ui.playing import play


@pytest.mark.thorough
async def test_footer_offers_only_useful_keys() -> None:
    view = fakes.build_diagnosed()
    async with open_app(view=view) as ui:
        await ui.press("E")
        assert "R results" in ui.read_text("Footer")
        for hint in ("diagnose", "run test", "pause"):
            assert hint not in ui.read_text("Footer")

        await ui.show(replace(fakes.build_contradicting(), has_model=True))
        assert "d diagnose" in ui.read_text("Footer")
        assert "enter run test" in ui.read_text("Footer")

        await ui.press("t")
        assert "R results" not in ui.read_text("Footer")


@pytest.mark.thorough
async def test_idle_dashboard_shows_server_usage_and_arrows_select_stores() -> None:
    views = await asyncio.to_thread(play, 10, tidb=2, zones=3)
    async with open_app(view=views[-1], size=(80, 24)) as ui:
        assert "max CPU" in ui.screen_text
        assert "max disk" in ui.screen_text
        assert "store links" not in ui.screen_text
        assert "+1" not in ui.screen_text

        await ui.press("right", "right", "left")
        assert "▸ tikv1" in ui.screen_text
        await ui.press("right", "right")
        assert ui.app.focused.id == "diagnosis"


def test_timer_has_a_platform_row_only_with_a_platform() -> None:
    view = fakes.build_injected()
    record = replace(view.fault_records[0], lanes=())
    by_pd = replace(view, cluster=replace(view.cluster, instances={}))
    assert "docker" in dict(list_timings(record, view))
    assert "docker" not in dict(list_timings(record, by_pd))


def test_simulator_addresses_need_a_filter() -> None:
    event = TimelineEvent(0.0, SIMULATED_SOURCE, "DOCKER_HOST=unix:///sim.sock", "info")
    assert filter_events((event,), "") == []
    assert filter_events((event,), "from:simulated") == [event]


@pytest.mark.parametrize(("columns", "labels"), [(70, 2), (110, 3)])
def test_a_narrow_chart_labels_two_periods(columns: int, labels: int) -> None:
    periods = [ImpactPeriod(ImpactType.STALLED, Source.CLIENT, t, t + 15) for t in (5, 25, 45)]
    lines = draw_chart(TrafficHistory(baseline_ops=20), periods, (), TimeAxis(0, columns, columns), 5)
    assert "".join(map(get_plain_text, lines)).count("stalled 15s") == labels


@pytest.mark.thorough
def test_a_zone_kill_has_one_hypothesis_with_all_evidence() -> None:
    diagnosis = find_open_diagnosis(play("kill zone:zone-b", 5, zones=3)[-1])
    (shown,) = list_shown_hypotheses(diagnosis)
    assert len(diagnosis.hypotheses) > 1
    assert all(set(each.supporting) <= set(shown.supporting) for each in diagnosis.hypotheses)


@pytest.mark.longest
def test_an_outage_leads_over_a_slowdown_and_does_not_call_clients_unaffected() -> None:
    views = play("latency tikv1", 15, "kill pd2", 6, "revert", 15)
    assert find_open_diagnosis(views[-22]).component == "tikv1"
    assert find_open_diagnosis(views[-16]).component == "pd2"

    shared = views[-1].fault_records[1].impact
    assert "unaffected" not in summarize_impact(shared) + describe_impact(shared, is_open=False)
    assert "RawKV unaffected" in summarize_impact(replace(shared, is_shared=False))


@pytest.mark.thorough
def test_simulated_tidb_reports_the_rate_of_the_workload() -> None:
    """Reconnecting sends SET statements, which are not client traffic."""
    views = play("load on", 25, tidb=2, zones=3)[-20:]
    rates = [server.metrics.rates["sql_n"] for view in views for server in view.cluster.sql_servers.values()]
    assert sum(rates) / len(views) == pytest.approx(20, abs=0.5)
