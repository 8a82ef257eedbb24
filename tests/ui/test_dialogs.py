"""Test the injection, command and arming dialogs, and that they capture all keys.

The cursor starts on tikv0. The fake session records previews and injections as (fault, target, parameters, duration).
"""

from __future__ import annotations

import pytest

from console.faults.guard import MAX_DURATION_S, MIN_DURATION_S
from console.model.component import Role
from console.model.fault import Refusal
from console.model.fault_catalogue import FAULTS
from console.ui.overlays.command import CommandPrompt
from console.ui.overlays.inject import KindPicker, TargetPicker, can_inject, list_targets
from console.ui.overlays.preview import DURATION_PARAM, PreviewForm, choose_step
from console.ui.screens.base import ConsoleScreen
from console.ui.screens.details import DetailsScreen
from console.util.structs import replace
from tests.support.marks import parametrize_first_quick

from . import fakes
from .driving import open_app
from .fake_session import FakeSession

QUORUM_REFUSAL = Refusal("quorum", "tikv1 holds the only other replica: its loss would take the majority")


@pytest.mark.thorough
async def test_f_lists_applicable_faults_and_enter_twice_injects() -> None:
    async with open_app() as d:
        await d.press("j", "f")
        assert d.is_overlay(KindPicker)
        text = d.read_text("KindPicker Sheet")
        assert "Inject into tikv1" in text
        assert text.index("for other targets") < min(text.index("leader-transfer"), text.index("client-paused"))
        await d.press("enter")
        assert d.is_overlay(PreviewForm)
        assert d.session.list_calls("preview") == [("kill", "tikv1", {}, None)]
        text = d.read_text("PreviewForm Sheet")
        for word in (
            "docker kill (SIGKILL)",
            "quorum holds",
            "automatically after 300s",
            "docker start",
            "tikvlab-tikv1-1",
        ):
            assert word in text
        assert not d.session.list_calls("inject")
        await d.press("enter")
        assert d.session.list_calls("inject") == [("kill", "tikv1", {}, None)]
        assert d.overlay is None
        assert d.notice.startswith("kill injected into tikv1")


@pytest.mark.thorough
async def test_typing_filters_fault_types_and_esc_clears() -> None:
    """Enter selects the typed fault type, not the first one in the list."""
    async with open_app() as d:
        await d.press("f")
        await d.press(*"lat")  # in `isolate-pd`, too
        assert d.overlay.sheet.cursor == "latency"
        await d.press(*"ency")
        assert "Inject into tikv0  /latency" in d.read_text("KindPicker Sheet")
        assert d.overlay.sheet.cursor == "latency"
        await d.press("escape")
        assert "partition" in d.read_text("KindPicker Sheet")
        await d.press(*"kill")
        assert d.overlay.sheet.cursor == "kill"
        await d.press("x")
        assert "no fault type matches 'killx'" in d.read_text("KindPicker Sheet")
        await d.press("enter", "backspace", "enter")
        assert d.session.list_calls("preview") == [("kill", "tikv0", {}, None)]


def test_store_is_a_target_by_role_whatever_its_name() -> None:
    view = fakes.build_view()
    store = next(c for c in view.cluster.instances.values() if c.role is Role.STORE)
    other = replace(view, cluster=replace(view.cluster, instances={"kv-a": replace(store, service="kv-a")}))
    kill = next(e.fault for e in view.faults if e.fault.kind == "kill")
    assert can_inject(other, kill, "kv-a")
    assert "kv-a" in list_targets(other, kill)
    assert not can_inject(view, kill, "kv-a")


async def test_esc_goes_back_from_preview_to_choice_to_dashboard() -> None:
    async with open_app() as d:
        await d.press("f", "enter", "escape")
        assert d.is_overlay(KindPicker)
        await d.press("escape")
        assert d.overlay is None
        assert d.app.focused is d.app.current.panes[0]  # type: ignore[attr-defined]
        assert not d.session.list_calls("inject")


async def test_footer_shows_dialog_keys() -> None:
    async with open_app() as d:
        await d.press("f")
        assert d.read_text("Footer").strip() == "type to filter · enter preview · esc back  ctrl+q quit"
        await d.press("enter")
        assert "enter inject" in d.read_text("Footer")
        await d.press("escape", "escape")
        assert "f inject" in d.read_text("Footer")


async def test_a_refusal_is_shown_and_enter_injects_nothing() -> None:
    async with open_app(FakeSession(refusal=QUORUM_REFUSAL)) as d:
        await d.press("f", "enter")
        assert "✖ refused" in d.read_text("PreviewForm Sheet")
        assert "majority" in d.read_text("PreviewForm Sheet")
        await d.press("enter")
        assert not d.session.list_calls("inject")
        assert "majority" in d.notice


async def test_refused_injection_keeps_form_open() -> None:
    async with open_app(FakeSession(inject_refusal=QUORUM_REFUSAL)) as d:
        await d.press("f", "enter", "enter")
        assert isinstance(d.overlay, PreviewForm)
        assert "majority" in d.read_text("PreviewForm Sheet")
        assert d.notice.startswith("refused")


@pytest.mark.thorough
async def test_unavailable_fault_type_shows_reason() -> None:
    async with open_app() as d:
        await d.press("f")
        assert "✖ no sch_netem in this kernel" in d.read_text("KindPicker Sheet")
        sheet = d.overlay.sheet
        while sheet.cursor != "loss":
            await d.press("down")
        await d.press("enter")
        assert isinstance(d.overlay, KindPicker)
        assert "no sch_netem" in d.notice
        assert "load the module" in d.notice


@pytest.mark.thorough
async def test_duration_and_parameters_can_be_stepped_and_typed() -> None:
    async with open_app() as d:
        await d.press("colon")
        await d.type_text("inject latency tikv2")
        await d.press("enter")
        assert isinstance(d.overlay, PreviewForm)
        await d.press("right")
        assert d.overlay.values["duration"] == 300.0 + choose_step(d.overlay.fields[0])
        await d.press("left", "left")
        await d.press("1", "2", "0")
        assert d.overlay.values["duration"] == 120.0
        await d.press("j", "2", "5", "0", "0")
        assert "2500ms is outside 1 to 2000ms" in d.read_text("PreviewForm Sheet")
        await d.press("enter")
        assert not d.session.list_calls("inject")
        await d.press("backspace", "enter")
        assert d.session.list_calls("inject") == [("latency", "tikv2", {"delay": 250.0, "jitter": 10.0}, 120.0)]


async def test_inapplicable_fault_type_opens_target_picker() -> None:
    async with open_app() as d:
        await d.press("3", "enter", *"client", "enter")
        assert isinstance(d.overlay, TargetPicker)
        assert "tikv0" not in d.read_text("TargetPicker Sheet")
        assert "ycsb" in d.read_text("TargetPicker Sheet")


@parametrize_first_quick("opener", [("f",), ("f", "enter"), ("colon",), ("slash",)])
async def test_dialog_blocks_dashboard_keys(opener: tuple[str, ...]) -> None:
    async with open_app() as d:
        await d.press(*opener)
        before = list(d.session.calls)
        opened = d.overlay
        await d.press("y", "d", "i", "t", "tab", "z")
        assert [c for c in d.session.calls if c[0] != "preview"] == [c for c in before if c[0] != "preview"]
        assert d.overlay is opened
        assert d.app.screen is d.app.screen_stack[0]


# the command line


async def test_keys_typed_right_after_colon_reach_prompt() -> None:
    from textual import events

    async with open_app() as d:
        for ch in ":inject kill tikv1":
            name = {":": "colon", " ": "space"}.get(ch, ch)
            d.app.post_message(events.Key(name, ch))
        await d.wait_until_idle()
        await d.wait_until_idle()
        assert d.overlay.input.value == "inject kill tikv1"
        assert not d.session.calls


@pytest.mark.thorough
async def test_completion_tab_history_and_choice() -> None:
    CommandPrompt.history.clear()
    async with open_app() as d:
        await d.press("ctrl+p")
        await d.type_text("diag")
        await d.press("tab")
        assert d.overlay.input.value == "diagnose "
        await d.press("enter")
        assert d.session.list_calls("diagnose")
        await d.press("colon", "up")
        assert d.overlay.input.value == "diagnose"
        await d.press("escape", "colon")
        await d.type_text("inj")
        await d.press("enter")  # half a word is completed by the suggestion
        assert d.overlay.input.value == "inject "
        await d.type_text("pa")
        await d.press("enter")
        assert d.overlay.input.value == "inject pause "
        await d.press("down", "down", "down", "enter")
        assert isinstance(d.overlay, PreviewForm)
        assert d.overlay.target == "tikv0"


@parametrize_first_quick(
    ("line", "call"),
    [
        ("load", ("toggle_load", ())),
        ("revert tikv1", ("revert", ("inj-7",))),
        ("revert", ("revert_all", ("kill switch",))),
        ("kill-switch", ("revert_all", ("kill switch",))),
        ("arm lab is quiet again", ("arm", ("lab is quiet again",))),
        ("note here it comes", ("note", ("here it comes",))),
        ("details tikv2", ("details", ("tikv2",))),
        ("cancel", ("cancel_diagnosis", ())),
    ],
)
async def test_commands_call_session_actions(line: str, call: tuple[str, tuple[object, ...]]) -> None:
    async with open_app(view=fakes.build_detected()) as d:
        await d.press("colon")
        await d.type_text(line)
        await d.press("enter")
        assert call in d.session.calls


@parametrize_first_quick(
    ("line", "message"),
    [
        ("frobnicate", "unknown command frobnicate"),
        ("inject kill nobody", "unknown target nobody"),
        ("seek 5", "seek works only in a replay"),
        ("next", "next works only in a demo"),
        ("abort-demo", "no demo is running"),
        ("revert tikv2", "no active faults on tikv2"),
        ("cancel", "no diagnosis in progress"),
    ],
)
async def test_invalid_command_shows_notice(line: str, message: str) -> None:
    async with open_app() as d:
        await d.press("colon")
        await d.type_text(line)
        await d.press("enter")
        assert message in d.notice
        assert not [c for c in d.session.calls if c[0] != "cancel_diagnosis"]


@pytest.mark.thorough
async def test_theme_previews_while_typing_and_is_remembered_on_enter_only() -> None:
    saved_themes: list[str] = []
    async with open_app(on_theme=saved_themes.append) as d:
        await d.press("colon")
        await d.type_text("theme projector")
        assert d.app.theme == "projector"
        await d.press("escape")
        assert d.app.theme == "chaos"
        assert saved_themes == []
        await d.press("colon")
        await d.type_text("theme mono")
        await d.press("enter")
        assert (d.app.theme, saved_themes) == ("mono", ["mono"])
        await d.press("T")
        assert (d.app.theme, saved_themes) == ("chaos", ["mono", "chaos"])


@pytest.mark.thorough
async def test_details_and_filter_work_by_command() -> None:
    async with open_app() as d:
        await d.press("colon")
        await d.type_text("filter tikv2")
        await d.press("enter")
        assert "tikv1" not in d.read_text("#topology")
        await d.press("colon")
        await d.type_text("details tikv2")
        await d.press("enter")
        assert isinstance(d.app.screen, DetailsScreen)


# arming


async def test_arming_needs_a_reason() -> None:
    async with open_app(view=fakes.build_disarmed()) as d:
        assert "DISARMED" in d.read_text("#faults")
        assert "kill switch at 14:02:11" in d.read_text("#faults")
        await d.press("A", "enter")
        assert not d.session.list_calls("arm")
        assert "arming requires a reason" in d.notice
        await d.type_text("all stores are back")
        await d.press("enter")
        assert d.session.list_calls("arm") == [("all stores are back",)]
        assert d.overlay is None


@pytest.mark.thorough
async def test_preview_shows_the_refusal_while_disarmed() -> None:
    refusal = Refusal("disarmed", "the console is disarmed: arm it first")
    async with open_app(FakeSession(fakes.build_disarmed(), refusal=refusal, inject_refusal=refusal)) as d:
        await d.press("f", "enter")
        assert "arm it first" in d.read_text("PreviewForm Sheet")


async def test_dialogs_fit_the_smallest_screen() -> None:
    async with open_app(size=(80, 24), view=replace(fakes.build_view(), disarmed="")) as d:
        await d.press("f")
        assert d.overlay.size.height <= 22
        await d.press("enter")
        assert "enter inject" in d.screen_text
        assert d.overlay.size.width <= 80


async def test_command_typed_in_one_burst_is_executed() -> None:
    from textual import events

    async with open_app() as d:
        for ch in ":load\r":
            name = {":": "colon", "\r": "enter"}.get(ch, ch)
            d.app.post_message(events.Key(name, ch))
        for _ in range(4):
            await d.wait_until_idle()
        assert d.session.list_calls("toggle_load")
        assert d.overlay is None


async def test_notice_stays_while_screens_change() -> None:
    async with open_app() as d:
        await d.press("d", "t")
        assert d.notice == "diagnosing inc-3"
        await d.press("escape")
        assert d.notice == "diagnosing inc-3"
        d.app.clear_notice()
        assert d.notice == ""


async def test_a_number_below_zero_can_be_typed_where_it_is_allowed() -> None:
    async with open_app() as d:
        assert isinstance(d.app.screen, ConsoleScreen)
        await d.app.screen.open_overlay(PreviewForm(FAULTS["clock-skew"], "tikv1"))
        await d.press("j", "minus", "9", "0")
        assert d.overlay.values["offset"] == -90.0
        await d.press("minus")
        assert d.overlay.values["offset"] == 90.0


@pytest.mark.thorough
async def test_keys_that_come_before_the_next_frame_reach_a_new_dialog() -> None:
    async with open_app() as d:
        with d.app.batch_update():  # suspends layout
            await d.press("f", *"part", "enter")
        assert isinstance(d.overlay, PreviewForm)
        assert d.overlay.fault.kind == "partition"


async def test_enter_is_not_lost_while_the_preview_is_being_checked() -> None:
    async with open_app() as d:
        await d.press("j", "f", "enter")
        form = d.overlay
        preview = form.preview
        form.preview = None
        await d.press("enter")
        assert not d.session.list_calls("inject")
        form.show_preview(preview)
        await d.wait_until_idle()
        assert d.session.list_calls("inject") == [("kill", "tikv1", {}, None)]


async def test_the_form_closes_as_soon_as_the_injection_is_accepted(monkeypatch: pytest.MonkeyPatch) -> None:
    async with open_app() as d:
        monkeypatch.setattr(d.app.operator, "inject", lambda request: None)  # it never ends
        await d.press("f")
        await d.press("enter")
        await d.press("enter")
        assert d.app.current.overlay.injecting
        await d.show(replace(d.app.view, injections=(fakes.build_injection(),)))
        assert d.app.current.overlay is None


def test_the_preview_allows_the_same_durations_as_the_guard() -> None:
    assert (DURATION_PARAM.low, DURATION_PARAM.high) == (MIN_DURATION_S, MAX_DURATION_S)
