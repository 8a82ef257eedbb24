"""Test selecting and copying text, where a copy arrives, and the mouse on headers, scrollbars and footer hints."""

import base64
import os
import pty
import select
import shutil
import subprocess
from pathlib import Path

import pytest

from console.model.advice import Advice
from console.model.checks import CheckStatus
from console.model.result_summary import ResultSummary
from console.model.results.checklist import Checklist
from console.model.session.tasks import Task
from console.ui.clipboard import deliver_copy
from console.ui.screens.help import HelpScreen
from console.ui.styled_text import line
from console.ui.table import Column, fit_grid
from console.ui.widgets.listing import Listing, Row
from tests.ui import fakes
from tests.ui.driving import Driver, open_app

SERVER_LINE = "server tidb0 10.0.1.1:4000 check port 10080 on-marked-down shutdown-sessions inter 2s fall 3"
CODE = "if ready:\n    connect(timeout=30)"
COMMAND = "chaos-console app test --only x --url http://127.0.0.1:8080/pay -- sh -c 'migrate && serve --port 8080'"


def find_text(ui: Driver, selector: str, text: str) -> tuple[int, int]:
    return next((row.index(text), y) for y, row in enumerate(ui.read_text(selector).splitlines()) if text in row)


async def drag(ui: Driver, selector: str, start: tuple[int, int], end: tuple[int, int]) -> None:
    await ui.pilot.mouse_down(selector, offset=start)
    await ui.pilot.hover(selector, offset=end)
    await ui.pilot.mouse_up(selector, offset=end)
    await ui.wait_until_idle()


async def copy_between(ui: Driver, selector: str, first: str, last: str) -> str:
    x, y = find_text(ui, selector, last)
    await drag(ui, selector, find_text(ui, selector, first), (x + len(last) - 1, y))
    await ui.press("ctrl+c")
    assert ui.app.is_running
    return ui.app.clipboard


@pytest.mark.thorough
async def test_diagnosis_can_be_copied() -> None:
    async with open_app(view=fakes.build_diagnosed(), size=(160, 48)) as ui:
        copied = await copy_between(ui, "#diagnosis", "tikv1 is down", "revert the fault.")
    assert copied.startswith("tikv1 is down, not slow")
    assert copied.endswith("leaders moved.\nAction    Press x to revert the fault.")


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("first", "last", "copied"),
    [("option", "fall 3", f"option httpchk\n{SERVER_LINE}"), ("if ready", "=30)", CODE), ("chaos-", "8080'", COMMAND)],
    ids=["config", "code", "command"],
)
async def test_wrapped_fix_is_copied_as_it_must_be_pasted(first: str, last: str, copied: str) -> None:
    advice = (Advice(fix="A.", config=f"option httpchk\n{SERVER_LINE}"), Advice(config=CODE, commands=(COMMAND,)))
    summary = ResultSummary(status=CheckStatus.FAIL, reason="it hung", advice=advice)
    async with open_app(size=(80, 24)) as ui:
        ui.app.show_results(Checklist(id="a", task=Task.APP_TEST, project="", mode="", began_wall=0, summary=summary))
        await ui.wait_until_idle()
        assert await copy_between(ui, "ResultPages", first, last) == copied


class Numbers(Listing):
    def build_rows(self, columns: int) -> list[Row]:
        header = fit_grid((Column("a", "NAME", 8), Column("b", "VALUE", 8)), columns).build_header()
        return [Row(header), *(Row(line(f"row {n}"), str(n)) for n in range(99))]


@pytest.mark.thorough
async def test_header_stays_visible_and_scrollbar_drags() -> None:
    async with open_app() as ui:
        numbers = Numbers()
        numbers.set_styles("dock: top; height: 12;")
        await ui.press("question_mark")
        await ui.app.current.mount(numbers)
        await ui.wait_until_idle()
        right = numbers.size.width - 1

        await drag(ui, "Numbers", (right, 1), (right - 5, 10))
        rows = ui.read_text("Numbers").splitlines()
        assert ("NAME" in rows[1], "row 98" in rows[10], numbers.cursor) == (True, True, "0")

        await ui.pilot.click("Numbers", offset=(3, 1))
        assert numbers.cursor == "0", "the header covers a row"
        await ui.pilot.click("Numbers", offset=(3, 2))
        assert numbers.cursor == "90"
        numbers.move_cursor(-1)
        rows = ui.read_text("Numbers").splitlines()
        assert ("NAME" in rows[1], "row 89" in rows[2]) == (True, True)


@pytest.mark.thorough
async def test_footer_hint_is_a_button() -> None:
    async with open_app() as ui:
        await ui.pilot.click("Footer", offset=find_text(ui, "Footer", "help"))
        await ui.wait_until_idle()
        assert isinstance(ui.app.screen, HelpScreen)


@pytest.mark.parametrize(
    ("environ", "is_claimed"),
    [
        ({"TERM": "xterm-256color"}, True),
        ({"TERM": "screen", "STY": "1.pts-0"}, False),
        ({"TERM": "tmux-256color"}, False),
        ({"TERM": "xterm-256color", "TERM_PROGRAM": "Apple_Terminal"}, False),
    ],
)
def test_copy_is_claimed_only_if_it_can_arrive(environ: dict, is_claimed: bool, tmp_path: Path) -> None:
    message, _ = deliver_copy("订单", tmp_path / "copied.txt", environ)
    assert ("to the clipboard" in message, str(tmp_path) in message) == (is_claimed, True)
    assert (tmp_path / "copied.txt").read_bytes() == "订单\n".encode()


@pytest.mark.thorough
@pytest.mark.skipif(not shutil.which("tmux"), reason="it needs tmux")
def test_copy_reaches_the_terminal_through_default_tmux(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)  # A socket's path must be short.
    monkeypatch.setenv("TMUX", "socket,0,0")
    assert deliver_copy("lost", None)[0].startswith("not copied; tmux")

    terminal, device = pty.openpty()
    tmux = ["tmux", "-S", "socket", "-f", os.devnull]
    environ = {"PATH": os.environ["PATH"], "TERM": "xterm-256color"}
    client = subprocess.Popen([*tmux, "new", "echo ready; cat"], stdin=device, stdout=device, env=environ)

    def read_until(expected: bytes) -> None:
        output = b""
        while expected not in output:
            assert select.select([terminal], [], [], 30)[0], output
            output += os.read(terminal, 65536)

    try:
        read_until(b"ready")
        assert deliver_copy("订单", None) == ("copied to the clipboard", "good")
        read_until(base64.b64encode("订单".encode()))
    finally:
        subprocess.run([*tmux, "kill-server"], check=False, timeout=30)
        client.wait(30)
        os.close(terminal)
        os.close(device)
