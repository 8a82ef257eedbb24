"""Test the Apps pane: its rows, their order, what it says about the rest, and why apps are not measured."""

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from console.model.impact_periods import ImpactPeriod, ImpactType, Source
from console.model.sql.app_traffic import OTHER_APPS, AppCounts, AppRound
from console.model.sql.sql_evidence import ConnectResult, SqlProbeRound
from console.model.view import View
from console.session.app_poller import SERVER_MISSING
from console.session.game_master import remove_opinion
from console.session.sql_aliases import SqlAliases
from console.session.sql_monitor import NO_PASSWORD
from console.ui.layout import AppsForm
from console.ui.panes import app_readings
from console.ui.panes.app_readings import explain_unmeasured, list_readings
from console.ui.panes.app_sparkline import choose_axis, draw_app_sparkline
from console.ui.panes.apps import NO_APPS, choose_apps_form
from console.ui.styled_text import clip_middle, count_cells, get_plain_text
from console.ui.terminal.plain_characters import make_plain
from console.util.structs import replace
from tests.ui import checklists, fakes, parts
from tests.ui.app_views import (
    CJK_NAME,
    FAILED,
    LONG_NAMES,
    ROUND_S,
    add_tidb,
    build_apps,
    build_polled,
    build_summary_disabled,
    build_without_login,
    count_round,
    list_tenants,
)
from tests.ui.driving import Driver, open_app

SIZES = [(80, 24), (100, 30), (160, 48)]
SERVED = AppCounts(successes=30)
REJECTED = "the SQL login of monitor at 10.0.1.5:3390 was rejected"


def list_states(view: View) -> list[str]:
    return [f"{name} {condition}" for name, condition in list_readings(view)]


def read_words(ui: Driver) -> str:
    return " ".join(re.sub("[│┃]", " ", ui.read_text("#apps")).split())


async def show_later(ui: Driver, view: View) -> None:
    """A calm dashboard draws new metrics only every few seconds."""
    await ui.show(replace(view, now=ui.app.view.now + 10))


@pytest.mark.thorough
@pytest.mark.parametrize("size", SIZES)
async def test_each_app_has_a_row_worst_first(size: tuple[int, int]) -> None:
    view = build_polled(lambda t: AppRound(ROUND_S, {"billing": SERVED, "catalog": FAILED if t > 276 else SERVED}))
    async with open_app(view=view, size=size) as ui:
        assert re.search(r"catalog down 24s 0 4\.0 ▆+[▃▄▅]?×+ billing served 10 0 ▆+ ", read_words(ui))
        assert "more" not in read_words(ui)


def test_traffic_and_pauses_do_not_reorder_the_rows() -> None:
    apps = {OTHER_APPS: SERVED, "tenant10": AppCounts(successes=9000), "tenant2": SERVED}
    view = build_polled(lambda t: AppRound(ROUND_S, apps | ({"cron": SERVED} if t < 200 else {})))
    assert list_states(view) == ["cron idle", "tenant2 served", "tenant10 served", "other apps served"]


def test_unconfirmed_and_unmeasured_apps_come_before_healthy_ones() -> None:
    def poll(t: int) -> AppRound:
        return AppRound(ROUND_S, {"a": SERVED, "z": FAILED if t > 294 else SERVED}, unmeasured=("evicted",))

    assert list_states(build_polled(poll)) == ["z suspect", "evicted not measured", "a served"]


@pytest.mark.parametrize(
    ("impact_type", "state"),
    [(ImpactType.STALLED, "stalled"), (ImpactType.FAILING, "failing"), (ImpactType.HIGH_LATENCY, "slowed")],
)
def test_ongoing_impact_refines_the_state_unless_it_is_outdated(impact_type: ImpactType, state: str) -> None:
    view = build_apps("a", "z", view=fakes.build_detected())
    period = ImpactPeriod(impact_type, Source.SQL_APP, began=290, ended=view.now, is_ongoing=True)

    def add_period(age_s: float) -> View:
        app = replace(view.impact.apps["z"], t=view.now - age_s, periods=(period,))
        return replace(view, impact=replace(view.impact, apps={"z": app}))

    assert list_states(add_period(age_s=1)) == [f"z {state}", "a served"]
    assert list_states(add_period(age_s=20)) == ["a served", "z served"]


@pytest.mark.thorough
@pytest.mark.parametrize("size", [*SIZES, (60, 18)])
async def test_every_app_is_reachable_and_the_rest_is_counted(size: tuple[int, int]) -> None:
    names = list_tenants(50)
    async with open_app(view=build_apps(*names, down=["tenant30"]), size=size) as ui:
        await ui.press("6")
        seen = set[str]()
        for _ in names:
            shown = re.findall(r"tenant\d+", read_words(ui))
            rest = 50 - len(shown)
            summary = "all served" if "tenant30" in shown else f"1 down, {rest - 1} served"
            assert f" {rest} more: {summary} " in read_words(ui)
            seen.update(shown)
            if "tenant50" in shown:
                break
            await ui.press("pagedown")
        assert seen == set(names)


@pytest.mark.thorough
async def test_full_screen_and_filter() -> None:
    async with open_app(view=build_apps(*list_tenants(38), *LONG_NAMES, down=["tenant7"]), size=(160, 48)) as ui:
        await ui.press("shift+tab", "z")
        assert all(f" {name} " in ui.screen_text for name in (*list_tenants(38), *LONG_NAMES))
        await ui.run_command("filter !served")
        assert re.findall(r"tenant\d+", read_words(ui)) == ["tenant7"]
        await ui.run_command("filter nothing")
        assert "no app matches the filter" in read_words(ui)


@pytest.mark.thorough
@pytest.mark.parametrize("size", SIZES)
async def test_names_are_text_and_keep_the_columns_aligned(size: tuple[int, int]) -> None:
    view = build_apps(*LONG_NAMES, CJK_NAME, "[b]x\x1b[2J")
    async with open_app(view=view, size=size) as ui:
        rows = ui.read_text("#apps").splitlines()[2:6]
        assert len({count_cells(row.partition("served")[0]) for row in rows}) == 1
        assert re.search(r"\[b\]x .*east .*west .*一区 ", read_words(ui))
        assert "\x1b" not in ui.screen_text


@pytest.mark.thorough
@given(text=st.text("ab_订单", max_size=64), limit=st.integers(0, 70))
def test_clipped_name_fits(text: str, limit: int) -> None:
    clipped = clip_middle(text, limit)
    assert count_cells(clipped) <= limit
    assert (clipped == text) is (count_cells(text) <= limit)


def test_sparkline_tells_unmeasured_idle_and_unserved_time_apart() -> None:
    counts = {285: SERVED, 291: AppCounts(), 294: FAILED, 297: AppCounts(waiting=1), 300: AppCounts(successes=1)}
    cluster = build_polled(lambda t: AppRound(ROUND_S, {"shop": counts[t]}) if t in counts else None).cluster
    axis = choose_axis(cluster.apps, cluster.t, columns=20)
    sparkline = get_plain_text(draw_app_sparkline(cluster.apps.loads["shop"].intervals, axis))
    assert sparkline == "··············▆·▁××▂"
    assert make_plain(sparkline) == "..............#._xx_"


@pytest.mark.thorough
async def test_apps_that_are_no_longer_measured_show_the_reason_and_no_rates() -> None:
    async with open_app(view=build_summary_disabled(), size=(100, 30)) as ui:
        assert "not measured: the statement summary is disabled (tidb_enable_stmt_summary)" in read_words(ui)
        assert re.search(r"billing not measured [▅▆]+·+ shop not measured [▅▆]+·+ ", read_words(ui))


@pytest.mark.thorough
@pytest.mark.parametrize("size", SIZES)
async def test_missing_password_is_shown_and_enter_opens_the_whole_reason(size: tuple[int, int]) -> None:
    async with open_app(view=build_without_login(NO_PASSWORD), size=size) as ui:
        assert "6 Apps not measured: no SQL password was given" in read_words(ui)
        await ui.press("6", "enter")
        assert NO_PASSWORD in read_words(ui)


def test_reasons() -> None:
    never = add_tidb(fakes.build_view())
    stopped = build_polled(lambda t: count_round(t, "ab") if t < 280 else None)
    failed_probe = SqlProbeRound("lb:4000", ConnectResult.SILENT, t=parts.NOW)
    no_endpoint = replace(stopped.cluster, sql=replace(stopped.cluster.sql, rounds=(failed_probe,)))
    assert not explain_unmeasured(build_apps("shop"))
    assert explain_unmeasured(build_without_login(REJECTED)) == REJECTED
    assert explain_unmeasured(build_polled(lambda _: AppRound(problem=SERVER_MISSING))) == SERVER_MISSING
    assert explain_unmeasured(never) == app_readings.NO_LOGIN
    assert explain_unmeasured(add_tidb(fakes.build_replay())) == app_readings.NOT_RECORDED
    assert explain_unmeasured(stopped) == app_readings.NO_COUNTS
    assert explain_unmeasured(replace(stopped, cluster=no_endpoint)) == app_readings.ENDPOINT_FAILING


@pytest.mark.thorough
@pytest.mark.parametrize("size", SIZES)
async def test_a_running_test_is_the_reason(size: tuple[int, int]) -> None:
    view = build_polled(lambda t: count_round(t, "ab") if t < 280 else None)
    async with open_app(view=replace(view, checklist=checklists.RUNNING), size=size) as ui:
        assert read_words(ui) == "6 Apps not measured: a test is running"


@pytest.mark.thorough
async def test_demo_shows_no_real_name() -> None:
    view = build_apps("billing", "catalog", down=["catalog"])
    masked = SqlAliases().mask_cluster(view.cluster)
    async with open_app(view=fakes.change_view(view, cluster=masked, is_presented=True)) as ui:
        assert re.search(r"app2 down .* app1 served", read_words(ui))
        assert not re.search("billing|catalog", ui.screen_text)
    rejected = build_polled(lambda _: AppRound(problem=REJECTED))
    assert explain_unmeasured(replace(rejected, is_presented=True)) == "the SQL login at an address was rejected"


def test_demo_has_the_pane_only_if_it_has_something_to_report() -> None:
    views = (build_apps(), build_apps("shop"), build_without_login(NO_PASSWORD))
    forms = [choose_apps_form(replace(view, is_presented=True)) for view in views]
    assert forms == [AppsForm.ABSENT, AppsForm.LINE, AppsForm.LINE]


@pytest.mark.thorough
async def test_calm_rates_are_redrawn_once_per_period_but_a_failure_immediately() -> None:
    def build_view(t: float, counts: AppCounts) -> View:
        view = build_polled(lambda at: AppRound(ROUND_S, {"a": SERVED, "b": counts if at > 290 else SERVED}))
        return replace(view, cluster=replace(view.cluster, t=t))

    async with open_app(view=build_view(300, SERVED)) as ui:
        await show_later(ui, build_view(302, AppCounts(successes=60)))
        assert "b served 10 " in read_words(ui)
        await show_later(ui, build_view(304, AppCounts(successes=60)))
        assert "b served 20 " in read_words(ui)
        await show_later(ui, build_view(304, FAILED))
        assert re.search("b (suspect|down)", read_words(ui))


async def test_map_does_not_cut_the_duration_of_an_outage() -> None:
    async with open_app(view=build_apps("shop", "billing_api_v22", down=["billing_api_v22"]), size=(80, 24)) as ui:
        assert re.search(r"clients: .*(down for 24s|down) +│", ui.read_text("#topology"))


@pytest.mark.thorough
async def test_help_lists_the_pane_key() -> None:
    async with open_app(view=build_apps("shop"), size=(160, 60)) as ui:
        await ui.press("question_mark", "tab")
        assert "1 to 6" in ui.screen_text


def test_drill_shows_the_same_measurements() -> None:
    view = build_apps("billing", "catalog", down=["catalog"], view=fakes.build_detected())
    assert list_states(remove_opinion(view)) == ["catalog down", "billing served"]


@pytest.mark.thorough
async def test_pane_follows_the_number_of_apps_and_needs_tidb() -> None:
    async with open_app(view=build_polled(lambda _: AppRound(ROUND_S))) as ui:
        assert read_words(ui) == f"6 Apps {NO_APPS}"
        await show_later(ui, build_polled(lambda _: AppRound(ROUND_S, {"shop": SERVED})))
        assert read_words(ui) == "6 Apps shop served · 10 QPS · 0 errors/s"
        await show_later(ui, build_apps("shop", "billing"))
        assert "NAME STATE QPS ERR/S TREND billing served" in read_words(ui)

        await ui.press("6", "z")
        await show_later(ui, fakes.build_view())
        assert "Topology" in ui.screen_text
        await ui.press("escape", "6")
        assert "Apps" not in ui.screen_text
        assert "no SQL apps" in ui.notice


@pytest.mark.thorough
async def test_long_outage_is_shown_in_full() -> None:
    view = build_polled(lambda t: AppRound(ROUND_S, {"billing": SERVED, "catalog": FAILED if t > 177 else SERVED}))
    async with open_app(view=view, size=(80, 24)) as ui:
        assert "catalog down 123s" in read_words(ui)
