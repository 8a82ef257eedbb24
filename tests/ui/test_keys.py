"""Test that every key binding has an action, is unique in its context and appears in the help.

Each entry of `KEY_TABLE` has a context (`Where`), comma-separated `keys`, and a `verb` if it is also a `:` command.
Textual runs an action such as "pane(1)" by calling the method `action_pane`.
"""

from collections import Counter

import pytest

from console.extras.advisor.screen import ProposalList
from console.extras.assessment.screen import TrialList
from console.extras.drills.screen import DrillForm
from console.ui.app import ConsoleApp
from console.ui.command_dispatch import _COMMAND_HANDLERS
from console.ui.keys import (
    KEY_TABLE,
    Where,
    apply_keymap,
    build_textual_keymap,
    list_command_keys,
    list_keys,
    list_rebindable_actions,
)
from console.ui.overlays.preview import PreviewForm
from console.ui.panes.diagnosis import DiagnosisView
from console.ui.panes.faults import Faults
from console.ui.panes.topology import Topology
from console.ui.screens.dashboard import Dashboard
from console.ui.screens.details import DetailsScreen, LogTail
from console.ui.screens.experiments import RunScreen
from console.ui.screens.incidents import IncidentList
from console.ui.screens.regions import RegionsScreen
from console.ui.screens.search import FoundList
from console.ui.screens.timeline import EventList
from console.ui.widgets.listing import Listing

from . import fakes
from .driving import open_app

# These classes implement the actions of each key context.
OWNERS = {
    Where.APP: (ConsoleApp,),
    Where.SCREEN: (Dashboard, DetailsScreen),
    Where.DASHBOARD: (Dashboard,),
    Where.DISCONNECTED: (Dashboard,),
    Where.REGIONS: (Listing, RegionsScreen),
    Where.RUN: (RunScreen,),
    Where.LIST: (Listing,),
    Where.TOPOLOGY: (Topology,),
    Where.FAULTS: (Faults,),
    Where.DIAGNOSIS: (DiagnosisView,),
    Where.DETAILS: (LogTail,),
    Where.TIMELINE: (EventList,),
    Where.INCIDENTS: (IncidentList,),
    Where.SEARCH: (FoundList,),
    Where.ADVICE: (ProposalList,),
    Where.DRILL: (DrillForm,),
    Where.TRIAL: (TrialList,),
    Where.REPLAY: (Dashboard,),
    Where.DEMO: (Dashboard,),
    Where.DIALOG: (PreviewForm,),
}


@pytest.mark.parametrize("where", list(OWNERS))
def test_every_binding_has_its_action(where: Where) -> None:
    for key in list_keys(where):
        if key.keys:
            name = f"action_{key.action.split('(')[0]}"
            assert any(hasattr(owner, name) for owner in OWNERS[where]), (where, key.id)


def test_no_duplicate_bindings_in_one_context() -> None:
    for where in Where:
        counts = Counter(name for key in list_keys(where) for name in key.keys.split(",") if name)
        duplicates = [name for name, count in counts.items() if count > 1]
        assert duplicates == [], where


def test_required_keys_are_bound() -> None:
    known = {k: key.id for key in KEY_TABLE for k in key.keys.split(",")}
    wanted_keys = (
        "ctrl+r ctrl+c ctrl+q ctrl+p ctrl+z q question_mark colon slash tab enter space escape h j k l f y d i t s T z"
    )
    for wanted in wanted_keys.split():
        assert wanted in known, wanted


def test_every_verb_has_a_handler() -> None:
    for key in list_command_keys():
        assert key.verb in _COMMAND_HANDLERS or hasattr(Dashboard, f"action_{key.action.split('(')[0]}"), key.verb


def test_keymap_cannot_unbind_kill_switch() -> None:
    kill = next(k for k in KEY_TABLE if k.id == "kill")
    assert apply_keymap(kill, {"kill": "f12"}).keys == "ctrl+r,f12"


def test_keymap_ignores_unknown_actions() -> None:
    assert build_textual_keymap({"inject": "n", "nonsense": "x"}) == {"DASHBOARD.inject": "n"}


def test_only_actions_with_a_key_can_be_rebound() -> None:
    assert "inject" in list_rebindable_actions()
    assert "note" not in list_rebindable_actions(), "it has no key to rebind"


async def test_first_help_page_fits_80x24_and_points_to_second() -> None:
    async with open_app(size=(80, 24)) as ui:
        await ui.press("question_mark")
        text = ui.read_text("#help")
        assert set(text.split()) >= {"j/k", "ctrl+r", "f", "x", "d", "y", "r", "C", "q"}
        assert text.index("Navigate") < text.index("j/k") < text.index("Faults") < text.index(" f ")
        assert "tab all keys and commands" in text

        await ui.press("pagedown")
        assert ui.read_text("#help") == text, "there is nothing to scroll"


@pytest.mark.thorough
async def test_help_in_a_replay_leaves_out_keys_that_need_a_cluster() -> None:
    async with open_app(view=fakes.build_replay(), size=(160, 100)) as ui:
        await ui.press("question_mark")
        first_page = ui.read_text("#help")
        await ui.press("tab")

        for text in (first_page, ui.read_text("#help")):
            assert "play or pause the replay" in text
            assert not set(text.split()) & {"f", "x", "C", "y", "ctrl+r"}  # inject, revert, check, load, kill switch


@pytest.mark.thorough
async def test_help_lists_all_context_keys_and_commands() -> None:
    async with open_app() as ui:
        await ui.press("question_mark", "tab")
        shown: list[str] = []
        for _ in range(6):  # enough pages to reach the end
            shown.append(ui.read_text("#help"))
            await ui.press("pagedown")

        text = "\n".join(shown)
        for where in (Where.APP, Where.SCREEN, Where.DASHBOARD, Where.TOPOLOGY, Where.LIST, Where.DIALOG):
            assert where.value in text
            for key in list_keys(where):
                if key.keys and not key.id.startswith("pane("):  # The keys 1 to 5 share one help row.
                    assert key.key_text in text, key.id
        for key in list_command_keys():
            assert key.verb in text


@pytest.mark.thorough
async def test_a_users_keymap_is_used_and_shown() -> None:
    async with open_app(keymap={"inject": "n"}) as ui:
        assert "n inject" in ui.read_text("Footer")
        await ui.press("n")
        assert ui.overlay is not None
