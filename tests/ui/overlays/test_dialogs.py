"""Test the injection, command and arming dialogs, and that they capture all keys.

The cursor starts on tikv0. The fake session records previews and injections as (fault, target, parameters, duration).
Its previews always describe a `docker kill` that keeps quorum and expires after 300s.
The f key opens the fault picker, with kill selected. Enter opens the preview, and enter again injects the fault.
"""

import pytest

from console.faults.safety.guard import MAX_DURATION_S, MIN_DURATION_S
from console.model.component import Role
from console.model.fault import Refusal
from console.model.fault_types import FAULTS
from console.ui.overlays.command import CommandPrompt
from console.ui.overlays.inject import KindPicker, TargetPicker, can_inject, list_targets
from console.ui.overlays.preview import DURATION_PARAM, PreviewForm, choose_step
from console.ui.screens.base import ConsoleScreen
from console.ui.screens.details import DetailsScreen
from console.util.structs import replace
from tests.ui import fakes
from tests.ui.driving import open_app
from tests.ui.fake_session import FakeSession

QUORUM_REFUSAL = Refusal("quorum", "tikv1 holds the only other replica: its loss would take the majority")


@pytest.mark.thorough
async def test_f_lists_applicable_faults_and_enter_twice_injects() -> None:
    async with open_app() as ui:
        await ui.press("j", "f")
        assert ui.is_overlay(KindPicker)
        text = ui.read_text("KindPicker Sheet")
        assert "Inject into tikv1" in text
        # These two faults target PD and the client, not a store.
        assert text.index("for other targets") < min(text.index("leader-transfer"), text.index("client-paused"))

        # The first enter previews the kill.
        await ui.press("enter")
        assert ui.is_overlay(PreviewForm)
        assert ui.session.list_calls("preview") == [("kill", "tikv1", {}, None)]
        text = ui.read_text("PreviewForm Sheet")
        for word in (
            "docker kill (SIGKILL)",
            "quorum holds",
            "automatically after 300s",
            "docker start",
            "tikvlab-tikv1-1",
        ):
            assert word in text
        assert not ui.session.list_calls("inject")

        # The second enter injects it.
        await ui.press("enter")
        assert ui.session.list_calls("inject") == [("kill", "tikv1", {}, None)]
        assert ui.overlay is None
        assert ui.notice.startswith("kill injected into tikv1")


@pytest.mark.thorough
async def test_typing_filters_fault_types_and_esc_clears() -> None:
    """Enter selects the typed fault type, not the first one in the list."""
    async with open_app() as ui:
        await ui.press("f")
        await ui.press(*"lat")  # in `isolate-pd`, too
        assert ui.overlay.sheet.cursor == "latency"

        await ui.press(*"ency")
        assert "Inject into tikv0  /latency" in ui.read_text("KindPicker Sheet")
        assert ui.overlay.sheet.cursor == "latency"

        await ui.press("escape")
        assert "partition" in ui.read_text("KindPicker Sheet")

        await ui.press(*"kill")
        assert ui.overlay.sheet.cursor == "kill"

        await ui.press("x")
        assert "no fault type matches 'killx'" in ui.read_text("KindPicker Sheet")

        await ui.press("enter", "backspace", "enter")  # Without a match, the first enter does nothing.
        assert ui.session.list_calls("preview") == [("kill", "tikv0", {}, None)]


def test_store_is_a_target_by_role_whatever_its_name() -> None:
    view = fakes.build_view()
    store = next(container for container in view.cluster.instances.values() if container.role is Role.STORE)
    other = replace(view, cluster=replace(view.cluster, instances={"kv-a": replace(store, service="kv-a")}))
    kill = next(e.fault for e in view.faults if e.fault.kind == "kill")

    assert can_inject(other, kill, "kv-a")
    assert "kv-a" in list_targets(other, kill)
    assert not can_inject(view, kill, "kv-a"), "the original cluster has no such server"


@pytest.mark.thorough
async def test_esc_goes_back_from_preview_to_choice_to_dashboard() -> None:
    async with open_app() as ui:
        await ui.press("f", "enter", "escape")
        assert ui.is_overlay(KindPicker)

        await ui.press("escape")
        assert ui.overlay is None
        assert ui.app.focused is ui.app.current.panes[0]  # type: ignore[attr-defined]
        assert not ui.session.list_calls("inject")


@pytest.mark.thorough
async def test_footer_shows_dialog_keys() -> None:
    async with open_app() as ui:
        await ui.press("f")
        assert ui.read_text("Footer").strip() == "type to filter · enter preview · esc back  ctrl+q quit"

        await ui.press("enter")
        assert "enter inject" in ui.read_text("Footer")

        await ui.press("escape", "escape")
        assert "f inject" in ui.read_text("Footer")


@pytest.mark.thorough
async def test_a_refusal_is_shown_and_enter_injects_nothing() -> None:
    async with open_app(FakeSession(refusal=QUORUM_REFUSAL)) as ui:
        await ui.press("f", "enter")
        assert "✖ refused" in ui.read_text("PreviewForm Sheet")
        assert "majority" in ui.read_text("PreviewForm Sheet")

        await ui.press("enter")
        assert not ui.session.list_calls("inject")
        assert "majority" in ui.notice


@pytest.mark.thorough
async def test_refused_injection_keeps_form_open() -> None:
    async with open_app(FakeSession(inject_refusal=QUORUM_REFUSAL)) as ui:
        await ui.press("f", "enter", "enter")
        assert isinstance(ui.overlay, PreviewForm)
        assert "majority" in ui.read_text("PreviewForm Sheet")
        assert ui.notice.startswith("refused")


@pytest.mark.thorough
async def test_unavailable_fault_type_shows_reason() -> None:
    """In the sample catalog, loss is unavailable because the kernel has no netem module."""
    async with open_app() as ui:
        await ui.press("f")
        assert "✖ no sch_netem in this kernel" in ui.read_text("KindPicker Sheet")

        sheet = ui.overlay.sheet
        while sheet.cursor != "loss":
            await ui.press("down")
        await ui.press("enter")
        assert isinstance(ui.overlay, KindPicker)
        assert "no sch_netem" in ui.notice
        assert "load the module" in ui.notice


@pytest.mark.thorough
async def test_duration_and_parameters_can_be_stepped_and_typed() -> None:
    """The form's fields are duration (300s), delay (100ms, at most 2000ms) and jitter (10ms)."""
    async with open_app() as ui:
        await ui.run_command("inject latency tikv2")
        assert isinstance(ui.overlay, PreviewForm)

        # Step the duration, then type one.
        await ui.press("right")
        assert ui.overlay.values["duration"] == 300.0 + choose_step(ui.overlay.fields[0])

        await ui.press("left", "left")
        await ui.press("1", "2", "0")
        assert ui.overlay.values["duration"] == 120.0

        # A delay that is out of range blocks the injection.
        await ui.press("j", "2", "5", "0", "0")
        assert "2500ms is outside 1 to 2000ms" in ui.read_text("PreviewForm Sheet")

        await ui.press("enter")
        assert not ui.session.list_calls("inject")

        # Correct the delay to 250ms.
        await ui.press("backspace", "enter")
        assert ui.session.list_calls("inject") == [("latency", "tikv2", {"delay": 250.0, "jitter": 10.0}, 120.0)]


@pytest.mark.thorough
async def test_inapplicable_fault_type_opens_target_picker() -> None:
    """client-paused cannot target the selected store, only the ycsb client."""
    async with open_app() as ui:
        await ui.press("3", "enter", *"client", "enter")  # Open the picker from the faults pane.
        assert isinstance(ui.overlay, TargetPicker)
        assert "tikv0" not in ui.read_text("TargetPicker Sheet")
        assert "ycsb" in ui.read_text("TargetPicker Sheet")


@pytest.mark.thorough
@pytest.mark.parametrize(
    "opener", [("f",), ("f", "enter"), ("colon",), ("slash",)], ids=["picker", "preview", "command", "filter"]
)
async def test_dialog_blocks_dashboard_keys(opener: tuple[str, ...]) -> None:
    async with open_app() as ui:
        await ui.press(*opener)
        before = list(ui.session.calls)
        opened = ui.overlay
        await ui.press("y", "d", "i", "t", "tab", "z")  # On the dashboard, each calls the session or navigates.

        assert [c for c in ui.session.calls if c[0] != "preview"] == [c for c in before if c[0] != "preview"]
        assert ui.overlay is opened
        assert ui.app.screen is ui.app.screen_stack[0]


# the command line


@pytest.mark.thorough
async def test_keys_typed_right_after_colon_reach_prompt() -> None:
    from textual import events

    async with open_app() as ui:
        for ch in ":inject kill tikv1":
            name = {":": "colon", " ": "space"}.get(ch, ch)
            ui.app.post_message(events.Key(name, ch))
        await ui.wait_until_idle()
        await ui.wait_until_idle()

        assert ui.overlay.input.value == "inject kill tikv1"
        assert not ui.session.calls


@pytest.mark.thorough
async def test_completion_tab_history_and_choice() -> None:
    CommandPrompt.history.clear()
    async with open_app() as ui:
        # Tab completes a command.
        await ui.press("ctrl+p")
        await ui.type_text("diag")
        await ui.press("tab")
        assert ui.overlay.input.value == "diagnose "

        await ui.press("enter")
        assert ui.session.list_calls("diagnose")

        # Up recalls it from the history.
        await ui.press("colon", "up")
        assert ui.overlay.input.value == "diagnose"

        await ui.press("escape", "colon")
        await ui.type_text("inj")
        await ui.press("enter")  # half a word is completed by the suggestion
        assert ui.overlay.input.value == "inject "

        await ui.type_text("pa")
        await ui.press("enter")
        assert ui.overlay.input.value == "inject pause "

        # The arrow keys choose a suggested target: tikv0 follows the three PD members.
        await ui.press("down", "down", "down", "enter")
        assert isinstance(ui.overlay, PreviewForm)
        assert ui.overlay.target == "tikv0"


@pytest.mark.thorough
@pytest.mark.parametrize(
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
    """The sample view has one active fault: inj-7, a kill of tikv1."""
    async with open_app(view=fakes.build_detected()) as ui:
        await ui.run_command(line)
        assert call in ui.session.calls


@pytest.mark.thorough
@pytest.mark.parametrize(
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
    async with open_app() as ui:
        await ui.run_command(line)
        assert message in ui.notice
        assert not [c for c in ui.session.calls if c[0] != "cancel_diagnosis"]


@pytest.mark.thorough
async def test_theme_previews_while_typing_and_is_remembered_on_enter_only() -> None:
    saved_themes: list[str] = []
    async with open_app(on_theme=saved_themes.append) as ui:
        await ui.press("colon")
        await ui.type_text("theme projector")
        assert ui.app.theme == "projector"

        await ui.press("escape")
        assert ui.app.theme == "chaos"
        assert saved_themes == []

        await ui.run_command("theme mono")
        assert ui.app.theme == "mono"
        assert saved_themes == ["mono"]

        await ui.press("T")  # The next theme after mono, the last one, is chaos.
        assert ui.app.theme == "chaos"
        assert saved_themes == ["mono", "chaos"]


@pytest.mark.thorough
async def test_details_and_filter_work_by_command() -> None:
    async with open_app() as ui:
        await ui.run_command("filter tikv2")
        assert "tikv1" not in ui.read_text("#topology")
        await ui.run_command("details tikv2")
        assert isinstance(ui.app.screen, DetailsScreen)


# arming


@pytest.mark.thorough
async def test_arming_needs_a_reason() -> None:
    async with open_app(view=fakes.build_disarmed()) as ui:
        assert "DISARMED" in ui.read_text("#faults")
        assert "kill switch at 14:02:11" in ui.read_text("#faults")

        await ui.press("A", "enter")
        assert not ui.session.list_calls("arm")
        assert "arming requires a reason" in ui.notice

        await ui.type_text("all stores are back")
        await ui.press("enter")
        assert ui.session.list_calls("arm") == [("all stores are back",)]
        assert ui.overlay is None


@pytest.mark.thorough
async def test_preview_shows_the_refusal_while_disarmed() -> None:
    refusal = Refusal("disarmed", "the console is disarmed: arm it first")
    async with open_app(FakeSession(fakes.build_disarmed(), refusal=refusal, inject_refusal=refusal)) as ui:
        await ui.press("f", "enter")
        assert "arm it first" in ui.read_text("PreviewForm Sheet")


@pytest.mark.thorough
async def test_dialogs_fit_the_smallest_screen() -> None:
    async with open_app(size=(80, 24), view=replace(fakes.build_view(), disarmed="")) as ui:
        await ui.press("f")
        assert ui.overlay.size.height <= 22  # 24 rows minus the header and footer

        await ui.press("enter")
        assert "enter inject" in ui.screen_text
        assert ui.overlay.size.width <= 80


@pytest.mark.thorough
async def test_command_typed_in_one_burst_is_executed() -> None:
    from textual import events

    async with open_app() as ui:
        for ch in ":load\r":
            name = {":": "colon", "\r": "enter"}.get(ch, ch)
            ui.app.post_message(events.Key(name, ch))
        for _ in range(4):
            await ui.wait_until_idle()
        assert ui.session.list_calls("toggle_load")
        assert ui.overlay is None


@pytest.mark.thorough
async def test_notice_leaves_the_keys_visible_and_only_a_failure_follows_to_another_screen() -> None:
    async with open_app() as ui:
        await ui.press("d")  # Diagnose, which shows the fake session's reply.
        *_, notice, footer = ui.screen_text.splitlines()
        assert "diagnosing inc-3" in notice
        assert "q quit" in footer

        await ui.press("t")
        assert ui.notice == ""

        ui.app.show_notice("revert FAILED", "bad")
        await ui.press("escape")
        assert "revert FAILED" in ui.screen_text

        ui.app.clear_notice()
        assert ui.notice == ""


@pytest.mark.thorough
async def test_a_number_below_zero_can_be_typed_where_it_is_allowed() -> None:
    async with open_app() as ui:
        assert isinstance(ui.app.screen, ConsoleScreen)

        await ui.app.screen.open_overlay(PreviewForm(FAULTS["clock-skew"], "tikv1"))
        await ui.press("j", "minus", "9", "0")
        assert ui.overlay.values["offset"] == -90.0

        await ui.press("minus")
        assert ui.overlay.values["offset"] == 90.0


@pytest.mark.thorough
async def test_keys_that_come_before_the_next_frame_reach_a_new_dialog() -> None:
    async with open_app() as ui:
        with ui.app.batch_update():  # suspends layout
            await ui.press("f", *"part", "enter")
        assert isinstance(ui.overlay, PreviewForm)
        assert ui.overlay.fault.kind == "partition"


@pytest.mark.thorough
async def test_enter_is_not_lost_while_the_preview_is_being_checked() -> None:
    async with open_app() as ui:
        await ui.press("j", "f", "enter")
        form = ui.overlay
        preview = form.preview
        form.preview = None  # as if the session had not responded yet
        await ui.press("enter")

        assert not ui.session.list_calls("inject")

        form.show_preview(preview)
        await ui.wait_until_idle()
        assert ui.session.list_calls("inject") == [("kill", "tikv1", {}, None)]


@pytest.mark.thorough
async def test_the_form_closes_as_soon_as_the_injection_is_accepted(monkeypatch: pytest.MonkeyPatch) -> None:
    async with open_app() as ui:
        monkeypatch.setattr(ui.app.operator, "inject", lambda request: None)  # The request never completes.
        await ui.press("f")
        await ui.press("enter")
        await ui.press("enter")

        assert ui.app.current.overlay.injecting

        await ui.show(replace(ui.app.view, injections=(fakes.build_injection(),)))
        assert ui.app.current.overlay is None


def test_the_preview_allows_the_same_durations_as_the_guard() -> None:
    assert DURATION_PARAM.low == MIN_DURATION_S
    assert DURATION_PARAM.high == MAX_DURATION_S
