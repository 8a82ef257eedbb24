"""Test that the display is stable: the state does not flap, header fields stay put, and stale panes are not blank.

In the steps of a simulated run, a string is a command, and a number is the seconds to wait.
`play` lets the cluster settle for 12s, runs the steps, and returns one view per second.
"""

import asyncio
import re
from itertools import groupby
from pathlib import Path

import pytest

from console.model.health.cluster_level import Level
from console.model.view import Playback, View
from console.monitor.impact.cluster_status import build_cluster_status
from console.monitor.observe.record import read_record
from console.ui.last_known import LastKnownState, StaleView
from console.ui.panes.base import Pane
from console.ui.styled_text import get_plain_text
from console.ui.widgets.header import Header, build_header_fields, compose_header
from console.util.structs import replace
from tests.support.marks import parametrize_first_quick
from tests.ui import fakes
from tests.ui.driving import open_app, read_board
from tests.ui.playing import play
from tests.ui.replaying import replay

MAX_FLAP_S = 3  # a state this brief, between two equal ones, is a flap
RECORDS = Path(__file__).parents[2] / "records"
SIZES = ((80, 24), (120, 40), (160, 48))
# `flapping` and `crash-loop` are left out, because those faults do come and go.
STORE_FAULTS = (
    *("kill", "stop", "pause", "restart", "partition", "isolate-pd", "isolate-peers", "isolate-clients", "one-way"),
    *("loss", "latency", "reorder", "duplicate", "corrupt", "bandwidth", "cpu", "cpu-stress", "memory"),
    *("disk-slow", "disk-hang", "disk-full", "eviction", "leader-transfer"),
)
OTHER_FAULTS = ("hot-keys load", "overload load", "client-paused load", "dns load", "kill pd-leader", "pause pd-leader")
FAULTS = (*OTHER_FAULTS, *(f"{kind} tikv0" for kind in STORE_FAULTS))


def read_header(view: View, columns: int) -> str:
    parts = build_header_fields(view, connected=True, failed=False, quiet=0, read_only=False)
    return get_plain_text(compose_header(parts, kill_style="kill", columns=columns))


def overload_host(view: View, seconds: float) -> View:
    """Return the view some seconds later, with a console that lags too much to observe the cluster."""
    now = view.now + seconds
    observer = replace(view.cluster.observer, sick_until=now + 5, late_ms=1500.0)
    cluster = replace(view.cluster, t=now, observer=observer)
    return replace(view, now=now, wall=view.wall + seconds, cluster=cluster, level=Level.BLIND)


@pytest.mark.thorough
@parametrize_first_quick("seed", range(1, 2 * len(FAULTS) + 1), longest=range(9, 2 * len(FAULTS) + 1))
def test_the_state_never_flaps(seed: int) -> None:
    fault = FAULTS[(seed - 1) % len(FAULTS)]  # Each fault runs with two seeds.
    views = play(fault, 30, "revert", 20, seed=seed)
    # Remove durations, so that "stalled for 3s" and "stalled for 4s" are the same state.
    summaries = (re.sub(r"\d+s", "", build_cluster_status(view).state.summary) for view in views)
    states = [(summary, len(list(group))) for summary, group in groupby(summaries)]  # one view per second

    for (before, _), (_, seconds), (after, _) in zip(states, states[1:], states[2:], strict=False):
        is_flap = before == after and seconds <= MAX_FLAP_S
        assert not is_flap, f"{fault}: {states}"


@pytest.mark.thorough
@pytest.mark.parametrize("columns", [columns for columns, _ in SIZES])
def test_header_fields_keep_their_columns_in_every_state(columns: int) -> None:
    views = play("kill pd-leader", 16, "revert", 20, "kill tikv0", 20)
    views = [
        *views,
        overload_host(views[-1], seconds=2),
        replace(views[-1], journal="the journal directory is read-only"),
    ]
    fields = (r"Chaos Console", r"tikvlab", r"SIM\w*", r"ops/s", r" injected", r"\d\d:\d\d", r"ctrl\+r")

    layouts = set()
    for view in views:
        header = read_header(view, columns)
        matches = [re.search(field, header) for field in fields]
        layouts.add(tuple(match.span() if match else None for match in matches))

    assert len(layouts) == 1


@pytest.mark.thorough
def test_blocked_transactions_mention_rawkv_only_if_it_was_served() -> None:
    """Transactions need timestamps from the PD leader, but RawKV requests do not."""
    view = play("kill pd-leader", 16, "revert", 20, "kill tikv0", 20)[19]  # 8s after the PD leader was killed
    assert re.search(r"TXNS BLOCKED \ds +RawKV OK", read_header(view, columns=120))
    assert re.search(r"TRANSACTIONS BLOCKED \ds +RawKV unaffected", read_header(view, columns=180))

    # The latest round of read probes got no response.
    reads = view.cluster.reads
    unserved = replace(reads, rounds=(*reads.rounds[:-1], replace(reads.rounds[-1], served=())))
    header = read_header(replace(view, cluster=replace(view.cluster, reads=unserved)), columns=180)
    assert "TRANSACTIONS BLOCKED" in header
    assert "RawKV" not in header


@pytest.mark.longest
async def test_an_outage_in_the_store_counters_is_not_called_no_load() -> None:
    record = await asyncio.to_thread(read_record, RECORDS / "tikv_bare_processes.jsonl.gz")
    (view,) = await replay(record, (135,))  # The stores serve no requests at 135s.
    assert " 0 req/s" in read_header(view, columns=160)


@pytest.mark.thorough
@pytest.mark.parametrize("size", SIZES)
async def test_an_unknown_state_keeps_the_last_known_one_dimmed_with_its_age(size: tuple[int, int]) -> None:
    known = fakes.build_explained()
    async with open_app(view=known, size=size) as driver:
        topology = driver.app.current.query_one("#topology", Pane)
        body = read_board(topology).splitlines()[1:-1]

        # The map and diagnosis keep their content, without status colors.
        await driver.show(overload_host(known, seconds=4))
        assert read_board(topology).splitlines()[1:-1] == body
        assert not {"ok", "bad", "warn"} & {style for row in topology.rows_shown[1:-1] for _, style in row}
        assert "stale 4s" in read_board(topology)
        assert "stale 4s" in driver.read_text("#diagnosis")
        assert re.search("UNKNOWN +host overloaded", driver.read_text(Header))

        # The faults pane does not depend on monitoring, so it stays current.
        assert "stale" not in driver.read_text("#faults")
        assert driver.app.current.query_one("#faults", Pane).view.now == known.now + 4
        assert build_cluster_status(driver.app.view).is_unknown

        await driver.show(replace(known, now=known.now + 5))
        assert "stale 4s" not in driver.screen_text


def build_replay_view() -> View:
    return replace(fakes.build_view(), playback=Playback(position=0.0, duration=900.0, speed=1.0, playing=True))


def test_no_state_is_kept_before_one_is_known() -> None:
    shown = LastKnownState().attach_to(overload_host(build_replay_view(), seconds=1))
    assert not isinstance(shown, StaleView)


@pytest.mark.parametrize(("step_s", "is_kept"), [(1, True), (60, False), (-1, False)], ids=["play", "skip", "rewind"])
def test_no_state_is_kept_across_a_seek(step_s: int, is_kept: bool) -> None:
    """A replay has seeked if its time goes backward or jumps by more than 5s. A `StaleView` holds the kept state."""
    view = build_replay_view()
    last_known = LastKnownState()
    last_known.attach_to(view)

    shown = last_known.attach_to(overload_host(view, seconds=step_s))

    assert isinstance(shown, StaleView) is is_kept


@pytest.mark.thorough
@pytest.mark.parametrize(("active_s", "gap_s"), [(9, 4), (18, 3)])
def test_an_unexplained_stall_does_not_take_over_the_next_fault(active_s: int, gap_s: int) -> None:
    views = play("isolate-clients tikv0", active_s, "revert", gap_s, "crash-loop tikv1", 20, seed=5)
    assert len(views[-1].incidents) == 2

    for view in views[-15:]:  # Allow the first 5s of the crash loop for its diagnosis.
        (incident,) = (each for each in view.incidents if each.ended is None)
        assert view.verdicts[incident.id].fault == "crash-loop"
        assert view.diagnosis is not None
        assert view.diagnosis.incident == incident.id
