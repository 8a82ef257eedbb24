"""Test how the poll rate adapts to cluster size, failures and operator activity.

A "share" multiplies the poll period: 1 is the full rate (every 0.25s). Beyond `FULL_PACE_PROCESSES` (24), it grows
with the cluster to keep the total request rate constant, so 1,000 processes give about 42.
`LEARNING_ANSWERS` responses per process establish the baseline, after which polling may slow down.
The rates are FULL (a recent change), STEADY (a known failure), CALM (healthy) and IDLE (healthy, with an idle user).
BACKOFF applies while most processes are slow. `poll_rate` is for cluster-wide polls, and `get_rate` for probes.
"""

import asyncio

import pytest

from console.monitor.observe.clock import Clock
from console.monitor.observe.pace import (
    CALM_AFTER_ANSWERS,
    FIXED_PACE,
    FULL_PACE_PROCESSES,
    LEARNING_ANSWERS,
    PERIODS,
    SUSPECT_ANSWERS,
    Pace,
    Poll,
    PollRate,
)

PORT = Poll.PUBLISHED_PORT


@pytest.mark.parametrize(
    ("process_count", "share"),
    [(1, 1), (FULL_PACE_PROCESSES, 1), (10 * FULL_PACE_PROCESSES, 10), (1000, 1000 / FULL_PACE_PROCESSES)],
)
def test_poll_rate_is_bounded(process_count: int, share: float) -> None:
    pace = Pace(count_processes=lambda: process_count)
    assert pace.get_share() == pytest.approx(share)
    assert pace.get_period(PORT, share=pace.get_share()) == pytest.approx(0.25 * share)
    assert 0 <= pace.choose_first_delay(PORT) <= 0.25 * (share - 1)  # spreads the first polls over the added time


HEALTHY_ANSWER = {"status": 200, "rtt_ms": 1.2}
SLOW_ANSWER = {"status": 200, "rtt_ms": 60.0}
REFUSAL = {"error": "ConnectError", "rtt_ms": 1.0}
SILENT_ANSWER = {"error": "ReadTimeout", "rtt_ms": 500.0}


def learn_healthy_baseline(pace: Pace) -> None:
    """Report enough healthy responses from three stores for polling to slow down."""
    for n in range(3 * LEARNING_ANSWERS):
        pace.note_response(f"tikv{n % 3}", HEALTHY_ANSWER)


def test_silent_store_is_polled_at_full_rate_unless_many_are_silent() -> None:
    """The share of a failing store depends only on the number of failing stores."""
    pace = Pace(count_processes=lambda: 1000)
    pace.note_response("tikv1", SILENT_ANSWER)
    assert pace.get_share("tikv1") == 1
    assert pace.get_share("tikv2") > 40

    for n in range(4 * FULL_PACE_PROCESSES):
        pace.note_response(f"tikv{n}", SILENT_ANSWER)
    assert pace.get_share("tikv1") == 4

    pace.note_response("tikv1", HEALTHY_ANSWER)
    assert pace.get_share("tikv1") > 40


def test_polling_starts_at_full_rate() -> None:
    assert Pace(count_processes=lambda: 3).poll_rate is PollRate.FULL


def test_healthy_cluster_is_polled_less_often() -> None:
    pace = Pace(count_processes=lambda: 3)

    learn_healthy_baseline(pace)

    assert pace.get_period(PORT) == PERIODS[PORT].calm == 1.0
    assert pace.get_period(Poll.PD_STORES, unit_s=2.0) == 4.0  # twice the configured interval
    assert pace.get_period(PORT, share=40) == 10.0  # 40 * 0.25s already exceeds the calm period


@pytest.mark.parametrize("bad_response", [SILENT_ANSWER, SLOW_ANSWER], ids=["timeout", "slow"])
def test_bad_response_speeds_up_only_the_suspect(bad_response: dict[str, object]) -> None:
    pace = Pace(count_processes=lambda: 3)
    learn_healthy_baseline(pace)

    pace.note_response("tikv1", bad_response)
    assert pace.get_period(PORT, "tikv1") == 0.25
    assert pace.get_rate("tikv0") is pace.poll_rate is PollRate.CALM

    for _ in range(SUSPECT_ANSWERS + 1):  # the recovery also counts as a change
        pace.note_response("tikv1", HEALTHY_ANSWER)
    assert pace.get_rate("tikv1") is PollRate.CALM


@pytest.mark.parametrize("failures", [[REFUSAL], [{"status": 503, "rtt_ms": 1.0}], [SILENT_ANSWER] * 2])
def test_lost_server_speeds_up_cluster_polls_but_not_other_probes(failures: list[dict[str, object]]) -> None:
    pace = Pace(count_processes=lambda: 3)
    learn_healthy_baseline(pace)

    for failure in failures:
        pace.note_response("tikv1", failure)
    assert pace.get_rate("tikv1") is pace.poll_rate is PollRate.FULL
    assert pace.get_rate("tikv0") is PollRate.CALM

    pace.forget("tikv1")
    for _ in range(CALM_AFTER_ANSWERS):
        pace.note_response("tikv0", HEALTHY_ANSWER)
    assert pace.poll_rate is PollRate.CALM


@pytest.mark.parametrize("bad_response", [SILENT_ANSWER, SLOW_ANSWER], ids=["timeout", "slow"])
def test_polling_backs_off_while_most_servers_are_slow(bad_response: dict[str, object]) -> None:
    pace = Pace(count_processes=lambda: 3)
    learn_healthy_baseline(pace)

    for _ in range(3):
        pace.note_response("tikv0", bad_response)
        pace.note_response("tikv1", bad_response)
        pace.note_response("tikv2", HEALTHY_ANSWER)
    pace.resume_full_pace()
    for poll in Poll:
        assert pace.get_period(poll) == pace.get_period(poll, "tikv0") > PERIODS[poll].calm

    learn_healthy_baseline(pace)
    assert pace.poll_rate is PollRate.CALM


def test_retransmission_keeps_the_full_rate_for_longer() -> None:
    pace = Pace(count_processes=lambda: 3)
    learn_healthy_baseline(pace)
    for response in [HEALTHY_ANSWER | {"resent": 1}, SLOW_ANSWER, *[HEALTHY_ANSWER] * 2 * SUSPECT_ANSWERS]:
        pace.note_response("tikv1", response)
        assert pace.get_rate("tikv1") is PollRate.FULL


def test_retransmission_keeps_the_other_processes_from_idling_for_a_while() -> None:
    pace = Pace(count_processes=lambda: 3)
    learn_healthy_baseline(pace)
    pace.set_operator_idle(True)
    pace.note_response("tikv1", HEALTHY_ANSWER | {"resent": 1})
    assert pace.get_rate("tikv0") is PollRate.CALM

    learn_healthy_baseline(pace)
    assert pace.get_rate("tikv0") is PollRate.IDLE


def test_known_failure_halves_the_polls() -> None:
    pace = Pace(count_processes=lambda: 3)
    for _ in range(LEARNING_ANSWERS):
        pace.note_response("tikv0", HEALTHY_ANSWER)
        pace.note_response("tikv1", SILENT_ANSWER)
        pace.note_response("tikv2", HEALTHY_ANSWER)
    assert pace.poll_rate is PollRate.STEADY
    assert pace.get_period(PORT) == PERIODS[PORT].steady == 0.5

    pace.note_response("tikv2", REFUSAL)
    assert pace.poll_rate is PollRate.FULL


def test_consistently_slow_responses_become_baseline() -> None:
    pace = Pace(count_processes=lambda: 3)
    for n in range(3 * LEARNING_ANSWERS):
        pace.note_response(f"tikv{n % 3}", {"status": 200, "rtt_ms": 80.0 + n % 7})
    assert pace.poll_rate is PollRate.CALM
    pace.note_response("tikv1", {"status": 200, "rtt_ms": 300.0})
    assert pace.get_rate("tikv1") is PollRate.FULL


def test_healthy_cluster_is_polled_less_while_operator_is_idle() -> None:
    pace = Pace(count_processes=lambda: 3)
    pace.set_operator_idle(idle=True)
    assert pace.poll_rate is PollRate.FULL, "there is no baseline yet"

    learn_healthy_baseline(pace)
    assert pace.poll_rate is PollRate.IDLE
    assert pace.get_period(PORT) == PERIODS[PORT].idle == 2.0

    pace.set_operator_idle(idle=False)
    assert pace.poll_rate is PollRate.CALM

    pace.set_operator_idle(idle=True)
    pace.note_response("tikv1", SILENT_ANSWER)
    assert pace.get_rate("tikv1") is PollRate.FULL


def test_slow_first_response_does_not_inflate_baseline() -> None:
    """Console startup delays the first response."""
    pace = Pace(count_processes=lambda: 3)
    for n in range(3 * LEARNING_ANSWERS):
        pace.note_response(f"tikv{n % 3}", {"status": 200, "rtt_ms": 150.0 if n < 3 else 2.0})
    assert pace.poll_rate is PollRate.CALM

    pace.note_response("tikv1", SLOW_ANSWER)
    assert pace.get_rate("tikv1") is PollRate.FULL


async def test_operator_input_wakes_idle_pollers() -> None:
    pace = Pace(count_processes=lambda: 3)
    clock = Clock()
    requested = asyncio.Event()
    learn_healthy_baseline(pace)
    pace.set_operator_idle(idle=True)

    async def note_poll() -> None:
        requested.set()

    poller = asyncio.create_task(
        pace.repeat(clock, lambda: 3600.0 if pace.poll_rate is PollRate.IDLE else 0.25, note_poll)
    )
    await requested.wait()
    requested.clear()
    await asyncio.sleep(0)

    # The poller is now asleep for an hour.
    pace.set_operator_idle(idle=False)
    async with asyncio.timeout(30):
        await requested.wait()
    poller.cancel()


@pytest.mark.parametrize("poll", Poll)
def test_longest_gap_between_polls_keeps_evidence_fresh(poll: Poll) -> None:
    clock = Clock()
    period_s = max(PERIODS[poll])
    assert max(clock.get_next_due(began, period_s) - began for began in range(1000, 1100)) <= 15


def test_fixed_pace_has_full_share_and_no_delay() -> None:
    assert FIXED_PACE.get_share() == 1.0
    assert FIXED_PACE.choose_first_delay(PORT) == 0.0


@pytest.mark.parametrize(
    ("name", "answer", "poll_rate"),
    [
        pytest.param("tikv1", {"status": 200, "rtt_ms": 300.0}, PollRate.CALM, id="scraped store is slow"),
        pytest.param("tikv2", {"status": 200, "rtt_ms": 300.0}, PollRate.FULL, id="other store is slow"),
        pytest.param("tikv1", SILENT_ANSWER, PollRate.FULL, id="scraped store times out"),
    ],
)
def test_response_delayed_by_a_scrape_does_not_raise_the_rate(
    name: str, answer: dict[str, object], poll_rate: PollRate
) -> None:
    pace = Pace(count_processes=lambda: 3)
    learn_healthy_baseline(pace)
    with pace.expect_delay("tikv1"):  # held while the console scrapes tikv1's single-threaded status port
        pace.note_response(name, answer)
    assert pace.get_rate(name) is poll_rate


def test_large_cluster_raises_the_rate_only_for_a_missing_response() -> None:
    """In a crowded cluster, listing the stores delays other responses, so slowness is not a symptom."""
    pace = Pace(count_processes=lambda: 3, is_crowded=lambda: True)
    for _ in range(3 * LEARNING_ANSWERS):
        pace.note_response("pd0", HEALTHY_ANSWER)

    pace.note_response("pd0", {"status": 200, "rtt_ms": 300.0})
    assert pace.get_rate("pd0") is PollRate.CALM

    pace.note_response("pd0", SILENT_ANSWER)
    assert pace.get_rate("pd0") is PollRate.FULL
