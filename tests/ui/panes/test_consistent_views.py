"""Test that the header, panes and regions screen agree during seeded fault sequences.

In the steps of a simulated run, a string is a command, and a number is the seconds to wait.
`play` lets the cluster settle for 12s, runs the steps, and returns one view per second.
`check_times` and `check_summary` assert that the timeline, timer, chart, diagnosis and summary give the same times.
"""

import asyncio
import dataclasses
import random
import re
from collections.abc import Sequence

import pytest

from console.model.component import Role
from console.model.fault import InjectionState
from console.model.fault_types import FAULTS
from console.model.health.cluster_level import Level, evaluate_level
from console.model.view import View
from console.monitor.observe.record import read_record
from console.ui.panes.faults import list_shown_injections
from console.ui.panes.regions import RegionTable
from console.ui.panes.timer import format_detection_time
from console.ui.widgets.header import Header
from console.util.structs import replace
from tests.conftest import RECORDS
from tests.support.marks import parametrize_first_quick
from tests.ui.driving import open_app, read_board
from tests.ui.playing import play, play_and_record
from tests.ui.replaying import replay
from tests.ui.time_checks import check_summary, check_times

STORE_FAULTS = (
    *("kill", "pause", "stop", "partition", "isolate-peers", "isolate-clients", "isolate-pd"),
    *("latency", "loss", "crash-loop", "cpu-stress", "flapping"),
)
# For each diagnosis headline, the word that the map must show for that server.
WORD_BY_HEADLINE = {
    r"(\w+) was killed \d+s ago": "down",
    r"(\w+) has been paused": "paused",
    r"(\w+) has been partitioned": "isolated",
    r"clients have been partitioned from (\w+)": "to clients",
    r"(\w+) has had high network latency": "slow",
    r"(\w+) has been losing packets": "lossy",
    r"(\w+) has been in a crash loop": "crash loop",
}
PROBLEM_GLYPHS = "✖‖×≈%▲┃"  # unhealthy servers and links on the map, where ◆ is an injection and ? a missing leader
PANES = ("topology", "throughput", "timer", "diagnosis", "faults")


def choose_steps(seed: int) -> tuple[str | int, ...]:
    """Return two rounds of faults; in some, a PD member fails beside a store."""
    rng = random.Random(seed)
    steps: list[str | int] = []
    for _ in range(2):
        steps += [f"{rng.choice(STORE_FAULTS)} tikv{rng.randrange(3)}", rng.randrange(6, 25)]
        if rng.random() < 0.4:
            steps += [f"{rng.choice(('kill', 'pause'))} pd{rng.randrange(3)}", rng.randrange(4, 12)]
        steps += ["revert", rng.randrange(8, 30)]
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
    bottom = next(n for n in range(top, len(rows)) if "┬" in rows[n] or "┯" in rows[n])  # the box's bottom border
    return " ".join(row[left - 8 : left + 14] for row in rows[top:bottom])


def find_number(pattern: str, text: str) -> int | None:
    match = re.search(pattern, text, re.IGNORECASE)
    return int(match[1]) if match else None


def check_frame(header: str, topology: str, throughput: str, timer: str, diagnosis: str, faults: str) -> None:
    """Assert that the rendered header and panes of one frame do not contradict each other."""
    narrative = read_body(diagnosis)
    check_faults(header, topology, timer, faults)
    if "STATE UNKNOWN" in header:  # A console that cannot observe the cluster blames no server.
        assert not re.search(f"[{PROBLEM_GLYPHS}?]", read_body(topology))
        assert not re.search(r"tikv\d|pd\d", narrative)
        assert "not injected here" not in timer
        return

    # The severity and the detection timer agree with the header.
    has_one_timer = timer.count("to detect") == 1
    has_active_fault = " active" in faults.replace("No active faults", "")
    if "CLIENTS SEEING HIGH LATENCY" in header and has_one_timer and has_active_fault:
        assert not re.search(r"clients [╌ ]*not yet", timer)
    if "RECOVERING" in header:
        assert "No incident" not in narrative
    if "STALLED" in header or "QUORUM LOST" in header:
        assert not re.search(" (info|warning) ", diagnosis.splitlines()[0])
    if re.search("SLOWED|LAGGING| LOST| DOWN", header):
        assert " info " not in diagnosis.splitlines()[0]

    # All panes report the same throughput and stall duration.
    if (rate := re.search(r"clients: ([\d,]+) ops/s, slowed", topology)) is not None:
        assert f" {rate[1]} ops/s, baseline" in throughput
    stalled_s = find_number(r"clients stalled for (\d+)s", header)
    assert find_number(r"clients: stalled for (\d+)s", topology) == stalled_s
    if (narrative_s := find_number(r"Clients have been stalled for (\d+)s", narrative)) is not None and narrative_s > 1:
        assert stalled_s is not None
        assert abs(stalled_s - narrative_s) <= 1
    if stalled_s is not None:
        baseline_row = next(row for row in throughput.splitlines() if "┤" in row)
        assert re.search("▒[^─]*$", baseline_row), "the chart ends in a stall"
        assert "are unaffected" not in narrative

    # A healthy header means that no pane shows a problem.
    if "HEALTHY" in header:
        assert not re.search(f"[{PROBLEM_GLYPHS}]", read_body(topology))
        assert not re.search(r"(?<!at )(?<![\d,])[\d,]+ \w+/s, baseline", throughput), "no loss of throughput is shown"
        assert not re.search(r"has been| ago |have been", narrative)
    elif "RECOVERING" not in header:
        assert "No incident" not in narrative

    # The map and the timer agree with the diagnosis.
    for pattern, word in WORD_BY_HEADLINE.items():
        for name in re.findall(pattern, narrative):
            assert word in read_box(topology, name)
    if "Not detected yet" in narrative:
        assert "not detected yet" in read_body(timer)
    if "PD reports it as" in narrative and "FAULT ACTIVE" in header and has_one_timer:
        assert not re.search(r"PD noticed [╌ ]*not yet", timer)


def check_faults(header: str, topology: str, timer: str, faults: str) -> None:
    """Assert that the header, map and timer show the faults that the faults pane lists."""
    listed = read_body(faults)
    for kind, name in re.findall(r"◆ (\S+) (\w+) +(?:active|injecting|killed)", listed):
        assert "FAULT ACTIVE" in header or "REVERTING" in header
        assert f"{name}◆" in topology
        assert kind in timer
    if "No active faults" in listed:
        assert "◆" not in topology
        assert "FAULT ACTIVE" not in header


def check_regions(header: str, topology: str, regions: str) -> None:
    """Assert that a current region table (no "as of" age) has the same leader counts as the map."""
    if "STATE UNKNOWN" in header:
        assert "Region state is unknown" in regions
    elif "LAST CHANGE" in regions and "as of" not in regions:
        leaderless = len(re.findall("no (?:leader|quorum)", read_body(regions)))
        assert leaderless == (find_number(r"(\d+) of 12 regions ha(?:s|ve) no leader", topology) or 0)
        counts = next(row for row in regions.splitlines() if " leaders " in row)
        for number, count in enumerate(re.findall(r"\d+", counts)):
            assert find_number(r"(\d+) leader", read_box(topology, f"tikv{number}")) in (None, int(count))


async def check_views(views: Sequence[View]) -> None:
    """Render each view, and assert that the panes agree, keep their positions, and never count backward."""
    detection_times: dict[str, float] = {}
    async with open_app(view=views[0], size=(160, 48)) as driver:
        # Collect the regions screen for every view, then compare it with the dashboard.
        await driver.press("r")
        regions = []
        for view in views:
            driver.app.current.show_view(view)
            await driver.pilot.pause()
            regions.append(driver.read_text(RegionTable))
        await driver.press("escape")
        panes = [driver.app.current.query_one(f"#{name}") for name in PANES]
        initial_layout = [pane.region for pane in panes]
        for view, table in zip(views, regions, strict=True):
            driver.app.current.show_view(view)
            await driver.pilot.pause()
            texts = [driver.read_text(Header), *(read_board(pane) for pane in panes)]
            try:
                check_frame(*texts)
                check_regions(*texts[:2], table)
                check_times(view)
            except AssertionError as error:
                error.add_note("\n".join([*texts, table]))
                raise
            assert [pane.region for pane in panes] == initial_layout
            for timer in view.fault_records:
                key = timer.key
                if format_detection_time(timer, view.now) == "--":  # no detection time
                    assert key not in detection_times or not timer.incident, "a detection disappeared"
                    continue
                detection_time = float(format_detection_time(timer, view.now))
                assert detection_time >= detection_times.get(key, 0.0), "a timer decreased"
                detection_times[key] = detection_time
    assert detection_times


def list_detection_times(view: View) -> list[tuple[str, str]]:
    return [(timer.title, format_detection_time(timer, view.now)) for timer in view.fault_records if timer.injection]


def overload_host(view: View) -> View:
    """Return the view as seen by a console that lags by 3s. Level.BLIND means that the cluster state is unknown."""
    observer = replace(view.cluster.observer, sick_until=view.now + 5, late_ms=3000.0)
    cluster = replace(view.cluster, observer=observer)
    return replace(view, cluster=cluster, level=evaluate_level(cluster, view.incidents))


@pytest.mark.thorough
@parametrize_first_quick("seed", range(1, 25), longest=set(range(3, 25)) - {8})
async def test_panes_agree_and_layout_is_stable(seed: int) -> None:
    views = await asyncio.to_thread(play, *choose_steps(seed), seed=seed)
    await check_views(views[3:])


@pytest.mark.thorough
@parametrize_first_quick("seed", range(1, 7), longest=range(3, 7))
async def test_replay_shows_the_same_as_the_live_view(seed: int) -> None:
    views, record = await asyncio.to_thread(play_and_record, *choose_steps(seed), seed=seed)
    replayed = await replay(record, [view.now for view in views])
    await check_views(replayed[3::2])
    for live, shown in zip(views, replayed, strict=True):
        if all(each.state is InjectionState.VERIFIED for each in live.active) and live.active:
            assert [(i.kind, i.place) for i in shown.active] == [(i.kind, i.place) for i in live.active]

    replayed_times = list_detection_times(replayed[-1])
    live_times = list_detection_times(views[-1])
    for (title, detection_time), (live_title, live_time) in zip(replayed_times, live_times, strict=True):
        assert title == live_title
        # Times are displayed in tenths of a second, so rounding may differ by one step.
        assert detection_time == live_time or float(detection_time) == pytest.approx(float(live_time), abs=0.11)


@pytest.mark.thorough
async def test_replay_hides_secret_fault_until_revert() -> None:
    """`game-master` injects a secret fault. It is active from 12s to 20s."""
    _, record = await asyncio.to_thread(play_and_record, "game-master random", 8, "revert", 20)
    during, after = await replay(record, times=(18, 39))
    (revealed,) = await replay(record, times=(18,), reveal=True)
    assert during.active[0].kind == during.active[0].component == "hidden"
    assert after.injections[0].kind == revealed.active[0].kind != "hidden"


@pytest.mark.longest
async def test_rolling_restart_is_one_fault_live_and_in_replay() -> None:
    views, record = await asyncio.to_thread(play_and_record, "rolling-restart all", 200)
    replayed = await replay(record, [view.now for view in views])

    for shown in (views, replayed):
        running = [view for view in shown if view.active]
        steps = [words.partition(":")[0] for view in running for _, words in list_shown_injections(view)]
        assert len(steps) == len(running)  # one row per view
        distinct_steps = list(dict.fromkeys(steps))
        assert distinct_steps[-3:] == ["4 of 6", "5 of 6", "6 of 6"]  # 3 PD members and 3 stores
        for view in running:
            if view.fault_records:
                assert view.fault_records[0].running
                assert len(view.begun) <= 1, "one server restarts at a time"
        assert [timer.title for timer in shown[-1].fault_records] == ["rolling-restart 6 servers"]


@pytest.mark.thorough
async def test_crash_loop_shows_kill_count_and_fault_mark() -> None:
    """By default, a crash loop kills its target 4 times, 4s apart."""
    view = (await asyncio.to_thread(play, "crash-loop tikv0", 7))[-1]
    assert [words for _, words in list_shown_injections(view)] == ["killed 2 of 4 times"]
    _, first_mark = view.marks[0]
    assert first_mark == "fault"


@pytest.mark.longest
async def test_overloaded_console_needs_platform_evidence_of_failure() -> None:
    partitioned = [overload_host(view) for view in await asyncio.to_thread(play, "partition tikv1", 20)]
    assert partitioned[-1].level is Level.BLIND
    await check_views(partitioned[10:])

    # Docker reports a kill, so that state is known even on an overloaded host.
    killed = await asyncio.to_thread(play, "kill tikv1", 20)
    assert overload_host(killed[-1]).level is not Level.BLIND


@pytest.mark.longest
async def test_external_incident_is_listed_without_detection_time() -> None:
    _, record = await asyncio.to_thread(play_and_record, "kill tikv0", 5, "pause pd0", 5, "revert", 40)

    # Remove the pause injection from the recording, so that it looks like a real failure.
    kept = [obs for obs in record.observations if obs.src != "lab" or obs.data["kind"] == "kill"]
    (view,) = await replay(dataclasses.replace(record, observations=kept), (record.duration,))
    async with open_app(view=view, size=(160, 48)) as driver:
        assert re.search(
            r"kill tikv0 detected in 0.\ds · clients stalled \d+s.*"
            r"· pause pd0 not injected here · see other incident",
            read_body(driver.read_text("#faults")),
        )


# These need a scratch lab, Kubernetes, a real Docker engine, or several targets.
NOT_SIMULATED = ("clock-skew", "scale-out", "quorum-loss", *(kind for kind in FAULTS if FAULTS[kind].needs_scratch))


def choose_target(kind: str) -> str:
    roles = FAULTS[kind].targets
    return "load" if Role.LOAD in roles else "tikv1" if Role.STORE in roles else "pd-leader"


def check_all_times(views: Sequence[View]) -> None:
    for view in views:
        check_times(view)
    check_summary(views[-1])


@pytest.mark.longest
@pytest.mark.parametrize("kind", [kind for kind in FAULTS if kind not in NOT_SIMULATED])
def test_every_fault_type_has_one_record_and_the_same_times_everywhere(kind: str) -> None:
    views = play(f"{kind} {choose_target(kind)}", 24, "revert", 14, seed=3)
    check_all_times(views)
    assert [record.kind for record in views[-1].fault_records] == [kind]


@pytest.mark.thorough
@pytest.mark.parametrize("strain", [0.0, 1.0], ids=["quiet host", "busy host"])
@parametrize_first_quick("seed", range(1, 25), longest=set(range(3, 25)) - {21})
def test_back_to_back_faults_have_the_same_times_everywhere(seed: int, strain: float) -> None:
    """With seed 21 on a busy host, a symptom opens its incident only after the revert."""
    rng = random.Random(seed)
    steps: list[str | int] = []
    for _ in range(3):
        fault = f"{rng.choice(STORE_FAULTS)} tikv{rng.randrange(3)}"
        steps += [rng.choice((fault, fault, "kill pd-leader")), rng.randrange(4, 22), "revert", 7]
    check_all_times(play(*steps, 20, seed=seed, strain=strain))


@pytest.mark.thorough
@parametrize_first_quick(
    "name",
    ["tikv_bare_processes", "tikv_session_starved_host", "tikv_session_busy_host", "stand_ins_back_to_back"],
    longest=["tikv_session_starved_host", "tikv_session_busy_host", "stand_ins_back_to_back"],
)
async def test_recordings_have_the_same_times_everywhere(name: str) -> None:
    record = read_record(RECORDS / f"{name}.jsonl.gz")
    views = await replay(record, [*range(0, int(record.duration), 3), record.duration], reveal=True)
    check_all_times(views)
    assert len(views[-1].fault_records) >= 10


@pytest.mark.thorough
@pytest.mark.parametrize("milestone", ["diagnosed", "pd_noticed", "reverted", "healthy"])
def test_a_milestone_that_differs_between_views_is_caught(milestone: str) -> None:
    """Test `check_times` itself: the timer's milestone is moved, but its timeline event is not."""
    view = play("kill tikv1", 24, "revert", 14, seed=3)[-1]
    (record,) = view.fault_records
    shifted = replace(record, **{milestone: getattr(record, milestone) + 0.5})
    with pytest.raises(AssertionError):
        check_times(replace(view, fault_records=(shifted,)))


@pytest.mark.longest
@pytest.mark.parametrize(("seed", "gap_s"), [(18, 24), (20, 26)])
def test_a_later_fault_does_not_take_over_the_incident_of_another_store(seed: int, gap_s: int) -> None:
    """With these seeds, the kill's incident includes a symptom on tikv4, the target of the second fault."""
    view = play("kill tikv1", gap_s, "disk-slow tikv4", 24, seed=seed, stores=6, zones=3)[-1]
    kill, slow_disk = view.fault_records
    assert any(finding.component == "tikv4" for finding in kill.incidents[0].incident.findings)
    assert [each.incident.components for each in slow_disk.incidents] == [("tikv4",)]
    assert "Clients stalled for" in view.verdicts[kill.incident].narrative


@pytest.mark.longest
def test_a_fault_with_an_unknown_cause_does_not_take_over_the_next_one() -> None:
    views = play("isolate-clients tikv0", 18, "revert", 8, "crash-loop tikv1", 20, seed=5)
    first, second = views[-1].fault_records
    assert first.diagnosis.fault == "isolate-clients"
    assert second.diagnosis.fault == "crash-loop"
    assert views[-1].diagnosis.incident == second.incident
    # The first fault is charged only with the stall up to its own revert.
    assert first.impact.stalled_s == pytest.approx(first.reverted - first.began, abs=1.5)
