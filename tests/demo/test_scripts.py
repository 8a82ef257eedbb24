"""Test that every bundled demo runs to completion, and that an invalid script gives a one-line error."""

import re
from pathlib import Path

import pytest

from console.cli.common import CommandError
from console.demo.commands import demo
from console.demo.script import ChapterAct, ScriptError, load_scripts, read_script
from console.demo.tape.virtual_session import play_demo
from console.model.exit_codes import ExitCode
from console.model.health.component_status import UNSEEN
from console.model.impact_periods import Source
from console.monitor.impact.cluster_status import build_cluster_status
from console.session.game_master import GAME_MASTER as GAME_MASTER
from console.util.structs import replace
from tests.faults.fixtures import KINDS
from tests.support.results import format_session

# The start of a line that each demo must print. "rules:" introduces the rule-based diagnosis.
EXPECTED_LINES = {
    "store-kill": "rules: kill on tikv",
    "store-pause": "rules: pause on tikv",
    "store-partition": "rules: partition on tikv",
    "pd-leader-kill": "rules: kill on pd",
    "pd-leader-pause": "rules: pause on pd",
    "slow-disk": "rules: disk-slow on tikv",
    "consistency": "caught: Client ",  # The check catches deliberate stale reads.
    "refused": "refused, as expected (QUORUM)",
    "rolling-restart": "rolling-restart on tikv0",
    "game-master": "hidden on hidden",  # The fault type and target are secret.
    "game-day": "rules: read-only on tidb",
    "tuning": "Simulated stall: ",
    "app": "the cluster has recovered, but the app is still down after",
}


@pytest.mark.longest
@pytest.mark.parametrize("name", EXPECTED_LINES)
def test_script_plays_to_its_end(name: str) -> None:
    """The chapters come in order, without a deviation, and every fault is reverted."""
    finished = play_demo(load_scripts()[name], seed=2, tidb=2 * load_scripts()[name].needs_tidb)
    lines = [line for _, _, line in finished.lines]
    assert finished.code == 0
    assert not [line for line in lines if line.startswith(("deviation", "the cluster is not healthy yet"))]
    assert any(line.startswith(EXPECTED_LINES[name]) for line in lines), lines

    # Every chapter starts with an empty line.
    started_chapters = [chapter.number for _, chapter, line in finished.lines if not line]
    chapter_count = len(load_scripts()[name].chapter)
    assert started_chapters == list(range(1, chapter_count + 1))
    assert not finished.frames[-1].active  # A frame is a snapshot of the UI state, and `active` lists its faults.


@pytest.mark.longest
def test_app_chart_omits_the_throughput_from_before_the_app_started() -> None:
    history = play_demo(load_scripts()["app"], seed=2).frames[-1].impact.history
    assert history.source is Source.APPLICATION
    assert max(sample.ops for sample in history.samples) < 10 * history.baseline_ops  # The workload runs at 3,000.


def test_every_script_has_a_test_case() -> None:
    assert EXPECTED_LINES.keys() == load_scripts().keys()


@pytest.mark.longest
def test_demo_compares_detection_with_pd_and_ends_on_summary() -> None:
    frames = [view for view in play_demo(load_scripts()["store-kill"], seed=2).frames if view.chapter]
    captions = {view.chapter.caption for view in frames}
    assert any(
        text.startswith("The console detected the fault") and text.endswith("has not noticed yet.") for text in captions
    )
    assert any("control plane, took" in text for text in captions)
    assert all(text.endswith((".", "?")) and ". " not in text for text in captions), "one sentence each"
    assert all(view.cluster.consistency.is_running for view in frames if view.active)
    assert frames[-1].focus == "card"  # the summary pane
    assert frames[-1].chapter.caption.endswith("no data lost or corrupted.")


@pytest.mark.longest
@pytest.mark.parametrize("seed", [1, 14, 20])
def test_game_master_fault_is_detected_and_timed(seed: int) -> None:
    """Its fault is detected while it is secret, and the report has the times."""
    finished = play_demo(load_scripts()["game-master"], seed=seed)
    lines = [line for _, _, line in finished.lines]
    assert finished.code == 0
    assert "the cluster has recovered" in lines
    assert any(line.startswith("diagnosis vs. injected fault: type ✓ component ✓") for line in lines), lines

    records = [view.latest_record for view in finished.frames if view.latest_record]
    hidden_fault = next(record for record in records if record.title == "a hidden fault" and record.diagnosed)
    assert any(detected_at for _, detected_at in hidden_fault.lanes)  # one lane per detection source


@pytest.mark.longest
def test_self_ending_fault_has_ended_in_every_view() -> None:
    """A rolling restart ends without a revert. UNSEEN would mark a fault that is active but has no symptoms."""
    frames = play_demo(load_scripts()["rolling-restart"], seed=1).frames
    card = " ".join(format_session(frames[-1]).split())
    # The summary row has the fault, its targets, the time to detect, its duration, and PD's reaction.
    assert re.search(r"rolling-restart 3 servers 0.0s \d+s ended first", card), card
    assert card.startswith("PASS")
    assert "Checked throughout the fault" in card
    assert not [event for event in frames[-1].timeline if "fault still active" in event.text]
    assert not [view for view in frames if UNSEEN in build_cluster_status(view).unhealthy_components.values()]


def test_scripts_use_only_existing_fault_types() -> None:
    chapters = [chapter for script in load_scripts().values() for chapter in script.chapter]
    injected_types = {chapter.kind for chapter in chapters if chapter.does is ChapterAct.INJECT}
    assert injected_types <= {*KINDS, GAME_MASTER}  # all fault types, and the pseudo-type for a secret fault


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("title = 1", "title"),
        ('title = "x"\nchapter = []', "no chapter"),
        ('title = "x"\nblast_radius = 0\n[[chapter]]\ndoes = "health"', "targets, got 0"),
        ('title = "x"\n[[chapters]]\ndoes = "health"', "did you mean 'chapter'"),
        ("title =", "Invalid value"),
    ],
)
def test_invalid_script_is_a_one_line_error(tmp_path: Path, text: str, message: str) -> None:
    path = tmp_path / "mine.toml"
    path.write_text(text)
    with pytest.raises(ScriptError) as raised:
        read_script(path)

    assert str(path) in str(raised.value)
    assert message in str(raised.value)
    assert "\n" not in str(raised.value)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('does = "dance"', "unknown choice 'dance'"),
        ('does = "injekt"', "did you mean 'inject'"),
        ('title = "x"', "requires does or caption"),
        ('run = "true"\nundo = "true"', 'set does = "command"'),
        ('does = "command"\nrun = "true"', "requires undo"),
        ('does = "command"\nundo = "true"', "requires run"),
        ('does = "command"\nrun = "a\\u001b[2K"\nundo = "true"', "control character"),
        ('does = "command"\nrun = "a"\nundo = "b"\nsimulate = "readonly"', "did you mean 'read-only'"),
        ('does = "command"\nrun = "a"\nundo = "b"\nduration_s = 601', "duration must be"),
        ('does = "health"\nspoken = 1', "spoken"),  # an unknown field
        ('does = "health"\nread_s = "long"', "read_s: Expected"),
        ('does = "health"\nread_s = -1', "seconds, got -1"),
        ('does = "health"\nkind = "kill"', "kind requires an inject chapter"),
        ('does = "detect"\nlanes = ["dokker"]', "did you mean 'docker'"),
        ('does = "inject"', "requires kind and target"),
        ('does = "inject"\nkind = "kil"\ntarget = "tikv1"', "did you mean 'kill'"),
        ('does = "inject"\nkind = "kill"\ntarget = "tikv1"\nrefused = "QUORAM"', "did you mean 'QUORUM'"),
        ('does = "inject"\nkind = "kill"\ntarget = "tikv1"\nparams = { delay = 1 }', "no parameter 'delay'"),
        ('does = "inject"\nkind = "latency"\ntarget = "tikv1"\nparams = { delay = -1 }', "outside"),
    ],
)
def test_a_mistake_in_a_chapter_is_named_with_its_number(tmp_path: Path, text: str, message: str) -> None:
    path = tmp_path / "mine.toml"
    path.write_text(f'title = "x"\n[[chapter]]\ndoes = "health"\n[[chapter]]\n{text}\n')
    with pytest.raises(ScriptError) as raised:
        read_script(path)

    assert str(raised.value).startswith(f"{path}: chapter 2: ")
    assert message in str(raised.value)
    assert "\n" not in str(raised.value)


@pytest.mark.longest
def test_example_script_in_manual_runs_to_completion(tmp_path: Path) -> None:
    manual = (Path(__file__).parents[2] / "docs/game-day.md").read_text(encoding="utf-8")
    path = tmp_path / "mine.toml"
    path.write_text(manual.partition("```toml\n")[2].partition("```")[0], encoding="utf-8")

    finished = play_demo(read_script(path), seed=1)
    assert finished.code == 0
    assert finished.demo.deviations == []


@pytest.mark.parametrize("option", [["--live"], ["--project", "lab"]])
def test_tuning_demo_refuses_a_live_cluster(option: list[str]) -> None:
    with pytest.raises(CommandError, match="requires a simulated cluster"):
        demo.main(["tuning", "--auto", "--plain", *option], standalone_mode=False)


@pytest.mark.parametrize(("option", "seed"), [(["--seed", "0"], 0), (["--seed", "7"], 7), ([], 1)])
def test_demo_runs_the_given_seed(option: list[str], seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """The default is 1, and 0 must not be taken for an unset seed."""

    def report_seed(_script: object, chosen_seed: int, **_: object) -> None:
        raise CommandError(f"seed {chosen_seed}", ExitCode.NOT_RUN)

    monkeypatch.setattr("console.demo.commands.play_demo", report_seed)
    with pytest.raises(CommandError, match=f"^seed {seed}$"):
        demo.main(["--sim", "--auto", "--plain", *option], standalone_mode=False)


def test_recording_a_live_cluster_requires_a_presenter_or_auto(tmp_path: Path) -> None:
    with pytest.raises(CommandError, match="requires --auto"):
        demo.main(["--record", str(tmp_path / "demo.cast"), "--kube", "lab"], standalone_mode=False)


@pytest.mark.longest
def test_simulated_sql_demo_serves_the_rate_of_a_real_lab() -> None:
    script = load_scripts()["store-kill"]
    played = play_demo(replace(script, chapter=script.chapter[:2]), 1, tidb=2)
    assert "throughput is 200 ops/s" in [line for _, _, line in played.lines]
