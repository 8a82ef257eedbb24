"""Test that the dashboard and the demo layout cut no headline, and that each large number says what it measures."""

import re
from functools import cache

import pytest

from console.model.clients.impact_summary import ImpactSummary
from console.model.impact_periods import ImpactPeriod, ImpactType, Source
from console.model.view import Chapter, ChapterFocus, View
from console.monitor.impact.cluster_status import build_cluster_status
from console.ui.panes.timer import describe_client_impact
from console.ui.widgets.header import Header
from console.util.structs import replace
from tests.ui import fakes
from tests.ui.app_views import CJK_NAME, LONG_NAMES, build_apps
from tests.ui.driving import Driver, open_app

CASES = (  # The apps that are down, the lengths of their stalls, and the time to detect.
    (("shop",), (14,), 0.3),
    (("inventory_service",), (9, 140), 12.3),
    (("customer_order_history_v2", "mail"), (9, 140), 0.3),
    (LONG_NAMES, (14,), 123.4),
    ((CJK_NAME,), (4000, 5), 1234.5),
    (tuple("abcdef"), (14,), 0.3),
)
CAPTION = "Round three locks the stock table from a SQL client, as a forgotten transaction would. " * 4 + "Watch it."
CHAPTER = Chapter(7, 12, "Round 3: a forgotten transaction", CAPTION, waiting=True, focus=ChapterFocus.TIMER)


def build_stalls(source: Source, *lengths: float, **flags: bool) -> ImpactSummary:
    periods = (
        ImpactPeriod(ImpactType.STALLED, source, 10_000 * n, 10_000 * n + each) for n, each in enumerate(lengths)
    )
    return ImpactSummary(source, tuple(replace(each, **flags) for each in periods), is_complete=True)


def build_outage(impact: ImpactSummary, detection_s: float = 0.3, title: str = "kill tikv1") -> View:
    view = build_apps(*impact.apps, "healthy", down=impact.apps, view=fakes.build_explained())
    lanes = (("probe", view.latest_record.began + detection_s),)
    return replace(view, fault_records=(replace(view.latest_record, title=title, lanes=lanes, impact=impact),))


@cache
def list_outages() -> list[View]:
    views = []
    for names, lengths, detection_s in CASES:
        apps = dict.fromkeys(names, build_stalls(Source.SQL_APP, *lengths))
        views.append(build_outage(ImpactSummary(Source.TIDB, apps=apps), detection_s))
    bounded = build_stalls(Source.CLIENT, 9, 140, is_end_unknown=True)
    return [*views, build_outage(bounded, 123.4, "cut-between tikv0~tikv1,tikv2")]


def read_headlines(ui: Driver) -> str:
    lines = [each for each in ui.read_text("#topology").splitlines() if "clients" in each]
    return "\n".join((ui.read_text(Header), ui.read_text("#timer"), *lines))


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("size", "chapter"),
    [((80, 24), None), ((80, 24), CHAPTER), ((100, 30), CHAPTER), ((120, 40), None), ((160, 48), None)],
)
async def test_no_headline_is_cut(size: tuple[int, int], chapter: Chapter | None) -> None:
    async with open_app(size=size) as ui:
        for view in list_outages():
            await ui.show(replace(view, chapter=chapter, is_presented=chapter is not None))
            assert "…" not in read_headlines(ui), ui.screen_text
            timer = ui.read_text("#timer")
            assert re.search("stalled|down", timer), ui.screen_text
            assert ("longest" in timer) == any(
                len(each.periods) > 1 for each in (view.latest_record.impact, *view.latest_record.impact.apps.values())
            ), ui.screen_text
            assert chapter is None or "Watch it." in " ".join(ui.screen_text.split())


@pytest.mark.thorough
async def test_totals_name_their_subject_beside_the_apps() -> None:
    apps = {"orders": build_stalls(Source.SQL_APP, 12), "catalog": build_stalls(Source.SQL_APP, 11)}
    async with open_app(view=build_outage(replace(build_stalls(Source.TIDB, 11), apps=apps)), size=(100, 30)) as ui:
        assert "traffic" in ui.read_text("#timer")


@pytest.mark.parametrize(
    ("impact", "text"),
    [
        (build_stalls(Source.CLIENT, 14), "clients stalled 14s"),
        (build_stalls(Source.CLIENT, 3, 14, 5), "clients stalled 14s (longest)"),
        (build_stalls(Source.CLIENT, 14, is_end_unknown=True), "clients stalled 14s or more"),
        (build_stalls(Source.CLIENT, 1400), "clients stalled 23min"),
    ],
)
def test_large_number_says_what_it_measures(impact: ImpactSummary, text: str) -> None:
    record = replace(fakes.build_explained().latest_record, impact=impact)
    assert describe_client_impact(record).describe()[0][0] == text


def test_sentence_keeps_the_case_of_an_app_name() -> None:
    assert build_cluster_status(build_apps("search", "shop", down=["search"])).state.sentence.startswith(
        "search down for"
    )
    assert build_cluster_status(fakes.build_view()).state.sentence == "Healthy."
