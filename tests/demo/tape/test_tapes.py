"""Test that asciicasts are deterministic for a seed and reproduce the console's screen on playback."""

import json
import os
import shutil
import subprocess
import sys
from dataclasses import replace
from pathlib import Path
from unittest import mock

import pyte
import pytest
from click.testing import CliRunner

from console.demo import commands
from console.demo.script import load_scripts
from console.demo.tape.recording import SizeError, TapeFormat, parse_size, record_demo, record_replay
from console.demo.tape.virtual_session import play_demo
from console.monitor.observe.record import read_record
from tests.conftest import RECORDS

DEMO_NAME = "pd-leader-pause"
RECORD_PATH = RECORDS / "kill_store_leader.jsonl.gz"


def read_events(path: Path) -> tuple[dict[str, object], list[tuple[float, str, str]]]:
    """Return the header and the (time, code, data) events. Code "o" is output, and "m" is a marker."""
    header, *rest = path.read_text().splitlines()
    return json.loads(header), [tuple(json.loads(line)) for line in rest]


def render_last_screen(path: Path, size: tuple[int, int]) -> str:
    """Return the final screen, after checking that the terminal is restored with an empty last line for the prompt."""
    columns, rows = size
    screen = pyte.Screen(columns, rows)
    stream = pyte.Stream(screen)
    for _, code, data in read_events(path)[1]:
        if code == "o":
            stream.feed(data)
    assert screen.cursor.x == 0
    assert screen.cursor.y == rows - 1
    assert screen.cursor.hidden is False
    assert screen.cursor.attrs == screen.default_char
    assert not screen.display[-1].strip()
    return "\n".join(screen.display)


@pytest.mark.longest
def test_demo_is_written_as_asciicast_v2(tmp_path: Path) -> None:
    script = load_scripts()["store-pause"]
    path = tmp_path / "x.cast"
    finished = play_demo(script, seed=3)
    sampled = replace(finished, frames=list(finished.frames[::16]))  # Render fewer frames to save time.
    record_demo(path, script, sampled, TapeFormat((80, 24)))

    header, events = read_events(path)
    assert header["version"] == 2
    assert header["width"] == 80
    assert header["height"] == 24

    times = [t for t, _, _ in events]
    markers = [data for _, code, data in events if code == "m"]
    assert times == sorted(times)
    assert markers == [chapter.shown_title for chapter in script.chapter]
    screen = render_last_screen(path, (80, 24))
    assert " SIM " in screen  # the header's mark for a simulated cluster
    assert "7/7 Result" in screen  # the last chapter


def test_demo_passes_its_theme_to_the_asciicast(tmp_path: Path) -> None:
    with mock.patch.object(commands, "_record_tape", return_value=0) as record:
        CliRunner().invoke(commands.demo, ["--theme", "projector", "--record", str(tmp_path / "x.cast")])
    assert record.call_args.kwargs["form"].theme == "projector"


@pytest.mark.longest
def test_record_is_written_as_asciicast_v3(tmp_path: Path) -> None:
    path = tmp_path / "x.cast"
    record_replay(
        path, read_record(RECORD_PATH), TapeFormat((100, 30), version=3), blind=False, reveal=False, speed=30.0
    )

    header, events = read_events(path)
    assert header["term"] == {"cols": 100, "rows": 30, "type": "xterm-256color"}
    delays = [delay for delay, _, _ in events]  # Version 3 stores the time since the previous event.
    assert all(delay >= 0 for delay in delays)
    # The replay runs at 30x, and the last frame is held for 3s.
    assert sum(delays) == pytest.approx(read_record(RECORD_PATH).duration / 30 + 3.0, abs=0.5)
    assert "detected" in [data for _, code, data in events if code == "m"]
    assert "REPLAY" in render_last_screen(path, (100, 30))


@pytest.mark.longest
def test_the_same_seed_prints_the_same_lines(tmp_path: Path) -> None:
    """The two processes have different hash seeds, so their set iteration order differs."""
    outputs = [
        subprocess.run(
            [sys.executable, "-m", "console", "demo", "--auto", "--sim", "--seed", "5", "--scenario", DEMO_NAME],
            env={**os.environ, "PYTHONHASHSEED": seed, "CHAOS_CONSOLE_HOME": str(tmp_path)},
            capture_output=True, text=True, check=True, timeout=120,
        ).stdout
        for seed in ("1", "2")
    ]  # fmt: skip
    assert outputs[0] == outputs[1]
    assert "[7/7] Result" in outputs[0]


@pytest.mark.parametrize("text", ["", "120", "0x0", "120x", "39x10", "40x9", "9999x40", "-1x40", "1e2x40", "²x40"])
def test_invalid_terminal_size_is_rejected(text: str) -> None:
    """A size is COLUMNSxROWS, from 40x10 to 400x120."""
    with pytest.raises(SizeError):
        parse_size(text)


@pytest.mark.skipif(shutil.which("agg") is None, reason="no agg here")
@pytest.mark.parametrize("version", [2, 3])
def test_agg_renders_asciicast(tmp_path: Path, version: int) -> None:
    """agg is asciinema's own program, and refuses an invalid file."""
    tape, picture = tmp_path / "x.cast", tmp_path / "x.gif"
    record_replay(
        tape, read_record(RECORD_PATH), TapeFormat((80, 24), version=version), blind=False, reveal=False, speed=60.0
    )
    subprocess.run(["agg", tape, picture], check=True, capture_output=True, timeout=120)
    assert picture.read_bytes().startswith(b"GIF8")
