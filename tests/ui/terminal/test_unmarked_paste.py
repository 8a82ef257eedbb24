"""Test that text pasted without markers changes nothing, while keys that a person presses still do."""

import random
from pathlib import Path

import pytest
from textual import events

from console.ui.keys import KEY_TABLE
from console.ui.overlays.preview import PreviewForm
from console.ui.terminal.arrival import Arrival, BurstDetector, TerminalKey
from console.ui.terminal.key_queue import MAX_COMMANDS_AHEAD
from tests.ui.driving import open_app

from .pty_app import Terminal

F12 = b"\x1b[24~"
LINES = (
    *("df", "free -h", "ps -ef", "", "", "y", "yes", "q", "uptime", "kubectl get pods -n tidb", "tail -f tikv.log"),
    *("SELECT * FROM t;", "SHOW PROCESSLIST;", "CREATE TABLE a (x INT);", "EXPLAIN ANALYZE", "Query OK, 0 rows"),
    *('[WARN] [peer.rs:42] ["leader missing"]', "a: load", ":q", ":load", ":arm a", ":revert", ":detach", "订单：q"),
)  # fmt: skip
# The keys that open each screen or dialog.
PLACES = (
    *("", "i", "t", "e", "R", "L", "K", "o", "M", "w", "r", "n", "?", "\r", "3", "5", ":search a\r", ":demo\r"),
    *("f", "f\r", "C", "A", "Q", "/", ":", ":load", ":inject kill tikv0\r"),
)
READING_CALLS = {
    *("preview", "details", "find", "history", "kpis", "report", "compare", "services", "watch_regions"),
    "cancel_diagnosis",
}
# Each case is a series of reads with their times, and whether the last is a key apart from the others.
READS = {
    "one key": ([(0, "y")], True),
    "key report": ([(0, "\x1b[13u")], True),
    "enter as CR LF": ([(0, "\r\n")], True),
    "key while the mouse moves": ([(0, "\x1b[<35;1;1M"), (0.01, "\x1b[<35;2;1My")], True),
    "fast typing with rollover": ([(0, ":"), (0.08, "l"), (0.16, "o"), (0.24, "a"), (0.25, "d"), (0.33, "\r")], True),
    "enter after a marked paste": ([(0, "\x1b[200~a\nlong\ntext\x1b[201~"), (0.1, "\r")], True),
    "scripted command": ([(0, ":inject kill tikv0\r"), (0.3, "\r")], True),
    "key after a paste has ended": ([(0, "df\rfree -h\r"), (1.1, "\r")], True),
    "one read": ([(0, "y\r")], False),
    "byte by byte": ([(0, "f"), (0.02, "\r"), (0.04, "\r")], False),
    "late line break": ([(0, "df\n"), (0.2, "\n")], False),
    "last chunk of a slow paste": ([(0, "ls\r"), (0.8, "df\r"), (1.6, "\r")], False),
    "last chunk of a long line": ([(0, "x" * 500), (0.8, "y")], False),
}


@pytest.mark.parametrize(("reads", "is_apart"), READS.values(), ids=READS.keys())
def test_key_is_apart_only_after_a_pause(reads: list[tuple[float, str]], is_apart: bool) -> None:
    detector = BurstDetector()
    arrivals = [detector.classify(text, now) for now, text in reads]
    assert arrivals[-1].is_apart == is_apart


def test_first_byte_of_a_paste_is_not_apart() -> None:
    detector = BurstDetector()
    first = detector.classify("y", 0.0)
    detector.classify("es", 0.01)
    assert not first.is_apart


def test_no_key_that_changes_the_cluster_directly_counts_as_navigation() -> None:
    assert {key.id for key in KEY_TABLE if key.changes_cluster and key.only_navigates} == {"inject", "arm", "tasks"}


@pytest.mark.thorough
async def test_confirmation_counts_only_after_its_question_was_drawn() -> None:
    async with open_app() as ui:
        await ui.run_command("inject kill tikv0")
        assert ui.app.posed_question is not None
        drawn_time = ui.app.posed_question.drawn_time

        ui.app.post_message(TerminalKey(events.Key("enter", "\r"), Arrival(drawn_time - 1, is_apart=True)))
        await ui.wait_until_idle()
        assert ui.is_overlay(PreviewForm)
        assert "before the question was shown" in ui.app.notice[0]

        ui.app.simulate_key("enter")
        await ui.wait_until_idle()
        assert "inject" in [name for name, _ in ui.session.calls]


class MarkingTerminal(Terminal):
    program = ("-m", "tests.ui.terminal.marking_app")


@pytest.mark.longest
@pytest.mark.parametrize(
    ("seed", "line_end", "state"), [(1, "\r", "healthy"), (2, "\n", "detected"), (3, "\r\n", "diagnosed")]
)
def test_paste_changes_nothing_on_any_screen(seed: int, line_end: str, state: str, tmp_path: Path) -> None:
    rng = random.Random(seed)
    calls = tmp_path / "calls"
    with MarkingTerminal("--state", state, "--calls", str(calls)) as terminal:
        terminal.read_until("tikv0")
        for number, keys in enumerate(PLACES, 1):
            terminal.send(keys.encode())
            terminal.pause()  # The screen or dialog is already drawn when the paste arrives.
            text = "".join(line + line_end for line in rng.choices(LINES, k=20))
            terminal.send(text[: MAX_COMMANDS_AHEAD - len(keys) - 1].encode() + F12)
            terminal.read_until(f"<mark {number}>", 60)
        terminal.send(b"\x11")
        assert terminal.wait() == 0

    assert b"ignored" in terminal.output
    assert {line.partition(" (")[0] for line in calls.read_text().splitlines()} - READING_CALLS == {"close"}


@pytest.mark.thorough
def test_ignored_confirmation_works_when_it_is_pressed_again() -> None:
    with Terminal() as terminal:
        terminal.read_until("tikv0")
        terminal.send(b"f\r\r")
        terminal.read_until("ignored")
        terminal.pause(after_paste=True)
        terminal.send(b"\r")
        terminal.read_until("FAULT ACTIVE")
