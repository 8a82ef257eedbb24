"""Test that the header, the chart, the diagnosis and the timer show what clients experience now."""

import asyncio
import re

import pytest

from console.model.impact_periods import ImpactPeriod, ImpactType, Source
from console.model.view import View
from console.ui.panes.latency_rise import MAX_AGE_S, find_latency_rise
from console.ui.panes.shown_diagnosis import find_shown_run
from console.ui.panes.timer import list_shown_records
from console.ui.widgets.header import build_header_fields, compose_header
from console.util.structs import replace
from tests.ui import fakes
from tests.ui.driving import open_app
from tests.ui.playing import play


def add_period(view: View, impact_type: ImpactType, began_ago_s: float, ended_ago_s: float = 0.0) -> View:
    span = (view.now - began_ago_s, view.now - ended_ago_s)
    period = ImpactPeriod(impact_type, Source.CLIENT, *span, is_ongoing=not ended_ago_s, errors=9, latency_ms=38.0)
    return replace(view, impact=replace(view.impact, periods=(*view.impact.periods, period)))


@pytest.mark.thorough
@pytest.mark.parametrize("size", [(80, 24), (120, 36), (160, 48)])
async def test_chart_shows_latency_if_throughput_holds(size: tuple[int, int]) -> None:
    views = await asyncio.to_thread(play, "load on", 25, "latency tikv1", 20, tidb=2)
    async with open_app(view=views[-25], size=size) as ui:
        assert "Throughput" in ui.read_text("#throughput")
        await ui.show(views[-1])
        chart = ui.read_text("#throughput")
        assert re.search(r"Latency \(ms\).*ops/s.*mean latency.*baseline", chart)
        assert "░" in chart
        assert "high latency for" in chart


def test_latency_gives_way_to_a_drop_and_expires() -> None:
    view = fakes.build_view()
    rising = add_period(view, ImpactType.HIGH_LATENCY, 20)
    assert find_latency_rise(rising) is not None
    assert find_latency_rise(add_period(rising, ImpactType.STALLED, 200, 190)) is not None
    assert find_latency_rise(add_period(rising, ImpactType.STALLED, 35, 21)) is None
    assert find_latency_rise(add_period(view, ImpactType.HIGH_LATENCY, 90, MAX_AGE_S + 1)) is None


@pytest.mark.parametrize("ended_ago_s", [0, 5])
def test_an_ended_incident_is_hidden_by_later_errors(ended_ago_s: float) -> None:
    view = fakes.build_ended()
    view = replace(view, now=view.now + 60)
    for unaffected in (view, add_period(view, ImpactType.UNKNOWN, 20, ended_ago_s)):
        assert find_shown_run(unaffected) is not None
        assert list_shown_records(unaffected)

    failing = add_period(view, ImpactType.FAILING, 20, ended_ago_s)
    assert find_shown_run(failing) is None
    assert not list_shown_records(failing)


@pytest.mark.parametrize("impact_type", [each for each in ImpactType if each is not ImpactType.UNKNOWN])
def test_header_chips_never_touch(impact_type: ImpactType) -> None:
    view = add_period(fakes.build_injected(), impact_type, 200)
    fields = build_header_fields(view, connected=True, failed=False, quiet=0, read_only=False)
    for columns in range(80, 200):
        styles = " ".join(style for text, style in compose_header(fields, "kill", columns) if text)
        assert not re.search(r"chip-\w+ chip-act", styles), columns
