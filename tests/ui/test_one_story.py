"""Play seeded sequences of faults, and hold what header, map, chart, timer and diagnosis show against each other."""

from __future__ import annotations

import asyncio
import random
import re

import pytest

from console.ui.panes.timer import format_figure
from console.ui.widgets.header import Header
from tests.marks import parametrize_first_quick

from .driving import open_app
from .playing import play

STORE_FAULTS = (
    *("kill", "pause", "stop", "partition", "isolate-peers", "isolate-clients", "isolate-pd"),
    *("latency", "loss", "crash-loop", "cpu-stress", "flapping"),
)
WORD_BY_HEADLINE = {
    r"(\w+) was killed \d+ s ago": "dead",
    r"(\w+) has been frozen": "frozen",
    r"(\w+) has been cut off": "cut off",
    r"clients have been cut off from (\w+)": "cut off",
    r"network of (\w+) has been slow": "slow",
    r"(\w+) has been losing packets": "lossy",
    r"(\w+) has been in a crash loop": "crash loop",
}
PANES = ("topology", "throughput", "timer", "diagnosis")


def choose_steps(seed: int) -> tuple[str | int, ...]:
    """Return two rounds of faults; in some, a PD member fails beside a store."""
    chance = random.Random(seed)
    steps: list[str | int] = []
    for _ in range(2):
        steps += [f"{chance.choice(STORE_FAULTS)} tikv{chance.randrange(3)}", chance.randrange(6, 25)]
        if chance.random() < 0.4:
            steps += [f"{chance.choice(('kill', 'pause'))} pd{chance.randrange(3)}", chance.randrange(4, 12)]
        steps += ["revert", chance.randrange(8, 30)]
    return tuple(steps)


def read_body(text: str) -> str:
    """Return the text inside a frame as one line."""
    return " ".join(" ".join(row[1:-1] for row in text.splitlines()[1:-1]).split())


def read_box(text: str, name: str) -> str:
    """Return the lines of the map under the name of a store; for a PD member, what stands behind its name."""
    rows = text.splitlines()[1:-1]
    top = next(n for n, row in enumerate(rows) if name in row)
    left = rows[top].index(name)
    if name.startswith("pd"):
        return rows[top][left:].partition(" ─ ")[0]
    return " ".join(row[left - 4 : left + 10] for row in rows[top : top + 5])


def find_seconds(pattern: str, text: str) -> int | None:
    match = re.search(pattern, text, re.IGNORECASE)
    return int(match[1]) if match else None


def check_frame(header: str, topology: str, throughput: str, timer: str, diagnosis: str) -> None:
    story = read_body(diagnosis)
    stalled_s = find_seconds(r"clients stalled for (\d+) s", header)
    assert find_seconds(r"clients: stalled for (\d+) s", topology) == stalled_s
    if (told_s := find_seconds(r"Clients have been stalled for (\d+) s", story)) is not None and told_s > 1:
        assert stalled_s is not None
        assert abs(stalled_s - told_s) <= 1
    if stalled_s is not None:
        assert throughput.splitlines()[2].rstrip("│ ").endswith("░"), "the chart ends in its loss"
        assert "feel nothing" not in story
    if "HEALTHY" in header:
        assert not re.search("[✖‖×≈%▲┃]", read_body(topology))
        assert "of the usual" not in throughput
        assert not re.search(r"has been| ago |have been", story)
    elif "RECOVERING" not in header:
        assert "No incident." not in story
    for pattern, word in WORD_BY_HEADLINE.items():
        for name in re.findall(pattern, story):
            assert word in read_box(topology, name)
    if "Nothing seen yet" in story:
        assert "not detected yet" in read_body(timer)
    if "PD calls it" in story and "FAULT LIVE" in header and timer.count("to detect") == 1:
        assert not re.search(r"PD noticed [╌ ]*not yet", timer)


@pytest.mark.thorough
@parametrize_first_quick("seed", range(1, 25), longest=range(5, 25))
async def test_no_pane_contradicts_another_and_nothing_changes_place(seed: int) -> None:
    views = await asyncio.to_thread(play, *choose_steps(seed), seed=seed)
    figures: dict[str, float] = {}
    async with open_app(view=views[0], size=(160, 48)) as driver:
        panes = [driver.app.current.query_one(f"#{name}") for name in PANES]
        places = [pane.region for pane in panes]
        for view in views[3:]:
            driver.app.current.show_view(view)
            await driver.pilot.pause()
            texts = [driver.read_text(Header), *(pane.text_shown for pane in panes)]
            try:
                check_frame(*texts)
            except AssertionError as error:
                error.add_note("\n".join(texts))
                raise
            assert [pane.region for pane in panes] == places
            for timer in (timer for timer in view.timers if format_figure(timer, view.now) != "--"):
                figure = float(format_figure(timer, view.now))
                assert figure >= figures.get(timer.injection or timer.incident, 0.0), "a timer ran back"
                figures[timer.injection or timer.incident] = figure
    assert figures
