"""Test the regions screen and the commands `regions`, `stores` and `logs`.

In `fakes.build_electing()`, tikv1 is down, and each of the regions 1000 to 1007 is in a different state.
The r key opens the screen.
"""

import pytest

from console.model.view import Chapter, ChapterFocus
from console.ui.commands import Command, Problem, parse_command, suggest_completions
from console.ui.screens.dashboard import Dashboard
from console.ui.screens.regions import RegionsScreen
from console.util.structs import replace
from tests.ui import fakes
from tests.ui.driving import Driver, open_app


def read_row(ui: Driver, region: int) -> str:
    return next(row for row in ui.read_text("#regions").splitlines() if str(region) in row)


@pytest.mark.thorough
async def test_region_states_are_labeled_at_80_columns() -> None:
    async with open_app(size=(80, 24), view=fakes.build_electing(), theme="mono") as ui:
        await ui.press("r")
        assert "★ leader" in read_row(ui, region=1000)
        # tikv1 still leads region 1001, and lost region 1002 to tikv2 2s ago.
        assert "no leader" in read_row(ui, region=1001)
        assert "★" not in read_row(ui, region=1001), "a dead store is not shown as leader, even if PD reports it"
        assert "tikv1 → tikv2 2s" in read_row(ui, region=1002)
        assert "peer down" in read_row(ui, region=1003)
        assert "lagging" in read_row(ui, region=1004)
        assert "learner" in read_row(ui, region=1005)
        assert "hot" in read_row(ui, region=1006)
        assert "no quorum" in read_row(ui, region=1007)  # tikv1 is one of only two voters.


@pytest.mark.thorough
async def test_enter_shows_peers_range_and_operator() -> None:
    async with open_app(size=(80, 24), view=fakes.build_electing()) as ui:
        await ui.press("r", *"jjjjj", "enter")  # Open region 1005, which has a learner.
        for text in ("tikv0 leader, tikv2 learner", "usertable:user5", "usertable:user6", "mv peer: store [2] to [3]"):
            assert text in ui.read_text("#region")

        await ui.press("escape")
        assert ui.is_screen(RegionsScreen)


@pytest.mark.thorough
async def test_regions_are_watched_only_while_they_are_on_the_screen() -> None:
    async with open_app(view=fakes.build_electing()) as ui:
        assert not ui.session.list_calls("watch_regions")

        await ui.press("r", "t")  # The timeline covers the regions screen.
        assert ui.session.list_calls("watch_regions") == [(True,), (False,)]

        await ui.press("escape", "escape")  # Return to the regions, then to the dashboard.
        assert ui.session.list_calls("watch_regions") == [(True,), (False,)] * 2


@pytest.mark.thorough
async def test_many_stores_get_a_summary_and_a_list() -> None:
    async with open_app(size=(80, 24), view=fakes.build_electing(stores=30)) as ui:
        await ui.press("r")
        assert "22 other stores" in ui.read_text("#regions")  # Only 8 of the 30 stores get a row.
        assert "tikv2 (lagging)" in read_row(ui, region=1004)


@pytest.mark.thorough
async def test_replay_without_regions_shows_notice_and_still_plays() -> None:
    async with open_app(view=fakes.build_replay()) as ui:
        await ui.press("r", "space")
        assert "The recording has no region list" in ui.read_text("#regions")
        assert "LEADERS" in ui.read_text("#regions")  # The per-store summary needs no region list.
        assert ui.session.list_calls("play_pause")


@pytest.mark.thorough
async def test_an_old_list_shows_its_age() -> None:
    view = fakes.build_electing()
    async with open_app(view=replace(view, now=view.now + 40)) as ui:
        await ui.press("r")
        assert "as of 40s ago" in ui.read_text("#regions")


@pytest.mark.thorough
async def test_chapter_opens_its_screen() -> None:
    """A demo chapter's focus selects the screen. CARD is the session summary, here without a consistency check."""
    view = fakes.build_electing()
    async with open_app(size=(80, 24), view=view) as ui:
        await ui.show(
            replace(view, chapter=Chapter(number=1, total=2, title="Result", caption="", focus=ChapterFocus.CARD))
        )
        assert "not checked" in ui.read_text("CardText")

        await ui.show(
            replace(
                view, chapter=Chapter(number=2, total=2, title="Diagnosis", caption="", focus=ChapterFocus.DIAGNOSIS)
            )
        )
        assert ui.is_screen(Dashboard)
        assert ui.app.focused.id == "diagnosis"


@pytest.mark.thorough
async def test_commands_navigate_between_screens() -> None:
    async with open_app(view=fakes.build_electing()) as ui:
        await ui.run_command("logs tikv0")
        await ui.run_command("logs tikv2")
        assert "Log: tikv2" in ui.screen_text

        await ui.run_command("regions")
        assert ui.is_screen(RegionsScreen)

        await ui.run_command("stores")
        assert ui.is_screen(Dashboard)
        assert ui.app.current.zoomed
        assert ui.app.current.target == "tikv0"


def test_logs_takes_a_component_and_leaves_questions_to_the_advisor() -> None:
    """With a leading slash or several words, `logs` is the chat command, which asks the advisor."""
    view = fakes.build_view()
    assert [suggestion.word for suggestion in suggest_completions("logs ti", view)] == ["tikv0", "tikv1", "tikv2"]
    assert isinstance(parse_command("logs tikv9", view), Problem)

    for text in ("/logs tikv0", "logs what went wrong"):
        command = parse_command(text, view)
        assert isinstance(command, Command)
        assert command.verb == "ask"


@pytest.mark.thorough
async def test_regions_screen_shows_fault_and_x_reverts_it() -> None:
    view = fakes.build_detected()
    (kill,) = view.injections
    async with open_app(view=view) as ui:
        await ui.press("r")
        assert "◆ kill tikv1" in ui.read_text("#regions")

        await ui.press("x")
        assert ui.session.list_calls("revert") == [(kill.id,)]
        assert isinstance(ui.app.screen, RegionsScreen)
