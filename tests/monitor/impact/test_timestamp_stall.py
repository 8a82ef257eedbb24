"""Test that TSO stalls are measured and reported separately from read stalls.

The console probes reads and TSO once per second (a round). `blocked_s` is the TSO stall and `stalled_s` is the read
stall. `summarize` reports the impact of a fault from `began` to `ended`.
"""

import asyncio
import math

import pytest

from console.model.clients.reads import READER
from console.model.observation import Observation, is_urgent
from console.monitor.impact.cluster_status import build_cluster_status
from console.monitor.impact.impact_text import describe_impact, summarize_impact
from tests.support.impact import measure_impact
from tests.support.results import format_session
from tests.ui.map_reading import read_map
from tests.ui.playing import play

from .clusters import build_stall, fold_rounds, summarize


def build_rounds(until: int, stalled: range = range(0)) -> dict[int, dict]:
    """Return one probe round per second. TSO requests hang during the `stalled` seconds."""
    return {t: {"timestamp_waited_s": t - stalled.start + 1 if t in stalled else 0} for t in range(1, until + 1)}


def test_ongoing_tso_stall_is_reported_separately_from_reads() -> None:
    cluster = fold_rounds(build_rounds(until=20, stalled=range(15, 21)))
    summary = summarize(cluster, began=10.0, ended=None)
    assert summary.blocked_s == 6
    assert summary.stalled_s == 0
    assert summarize_impact(summary, is_final=False) == "transactions blocked for 6s or more, read probes did not stall"

    description = describe_impact(summary, is_open=True)
    assert description.startswith("TSO is unavailable")
    assert (
        "transactions have been blocked for 6s. RawKV requests do not need TSO. Read probes are succeeding."
        in description
    )


def test_past_tso_and_read_stalls_have_separate_durations() -> None:
    rounds = build_rounds(until=40, stalled=range(15, 29))
    # Reads also stall in 4 of those 14 rounds.
    rounds |= {t: rounds[t] | fields for t, fields in build_stall(first=20, last=23).items()}

    summary = summarize(fold_rounds(rounds), began=10.0, ended=35.0)
    assert summarize_impact(summary) == "transactions blocked for 14s, read probes stalled 4s"
    description = describe_impact(summary, is_open=False)
    assert description.startswith("TSO was unavailable, blocking transactions for 14s")
    assert "for 14s. Read probes stalled for 4s" in description


def test_one_slow_tso_request_is_not_a_stall() -> None:
    summary = summarize(fold_rounds(build_rounds(until=40, stalled=range(15, 16))), began=10.0, ended=35.0)
    assert summarize_impact(summary) == "read probes did not stall"


def test_round_without_tso_data_reports_no_impact() -> None:
    assert not measure_impact(fold_rounds({t: {} for t in range(1, 9)}), ()).periods


@pytest.mark.parametrize("invalid_wait", [-1, math.inf, math.nan, "long"])
def test_round_with_invalid_tso_wait_is_dropped(invalid_wait: object) -> None:
    assert not fold_rounds({1: {"timestamp_waited_s": invalid_wait}}).reads.rounds


def test_round_is_urgent_only_with_tso_wait() -> None:
    """An urgent observation triggers detection immediately."""
    assert not is_urgent(Observation(1, READER, "round", {"timestamp_waited_s": 0.0}))
    assert is_urgent(Observation(1, READER, "round", {"timestamp_waited_s": 1.0}))


def test_stall_stays_open_when_measurement_stops() -> None:
    """One round without TSO data is no evidence of recovery."""
    rounds = build_rounds(until=8, stalled=range(5, 9))
    rounds[9] = {}  # This round has no TSO data.
    (period,) = measure_impact(fold_rounds(rounds), ()).periods
    assert period.type == "transactions-blocked"
    assert period.is_ongoing is True


@pytest.mark.longest
async def test_paused_pd_leader_blocks_transactions_but_not_rawkv() -> None:
    # `play` runs steps on a simulated cluster and returns the UI states. A number is a wait in seconds.
    leader = (await asyncio.to_thread(play, 1))[-1].cluster.leader
    views = await asyncio.to_thread(play, f"pause {leader}", 20, "revert", 8)

    # 6s into the stall, the status and the map show it at every terminal size.
    stalled_view = next(
        view for view in views if view.cluster.reads.rounds and view.cluster.reads.rounds[-1].timestamp_waited_s == 6
    )
    status = build_cluster_status(stalled_view)
    assert status.state.summary == "transactions blocked 6s"
    assert status.client_state is None  # The simulated RawKV client is unaffected.
    assert "clients: transactions blocked 6s" in await read_map(stalled_view, (44, 24))
    assert "clients: active · transactions blocked 6s" in await read_map(stalled_view, (80, 24))
    assert "clients: active · transactions blocked 6s" in await read_map(stalled_view, (120, 40))

    # Afterward, the timeline and the summary report the same duration.
    begin, end = (event.text for event in views[-1].timeline if event.source == "clients")
    assert begin == "transactions blocked"
    length = end.removeprefix("transactions resumed after ")
    assert f"transactions blocked for {length}" in format_session(views[-1])
