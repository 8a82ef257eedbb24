"""Test how deadlines follow the link, ignore a fault on one server, and stretch while most servers are late."""

import random

import pytest

from console.tikv.deadlines import Deadlines

SERVERS = ("pd0", "pd1", "pd2", "tikv0", "tikv1", "tikv2")
LAN_S = 0.001


def probe_rounds(deadlines: Deadlines, rounds: int, usual_s: float | None, **seconds_by_server: float | None) -> None:
    """Record the response times of all servers. None is a timeout."""
    for server in SERVERS * rounds:
        seconds = seconds_by_server.get(server, usual_s)
        if seconds is None:
            deadlines.record_timeout(server)
        else:
            deadlines.record_response(server, seconds)


@pytest.mark.parametrize(("round_trip_s", "deadline_s"), [(LAN_S, 0.5), (0.3, 1.1), (0.8, 2.1)])
def test_deadline_follows_each_servers_round_trip(round_trip_s, deadline_s):
    deadlines = Deadlines()
    probe_rounds(deadlines, 50, LAN_S, tikv0=round_trip_s)
    assert deadlines.compute("tikv0", 0.5) == pytest.approx(deadline_s, abs=0.01)
    assert deadlines.compute("tikv1", 0.5) == pytest.approx(0.5, abs=0.01)


@pytest.mark.parametrize("link_s", [LAN_S, 0.3])
def test_injected_delay_never_becomes_normal(link_s):
    deadlines = Deadlines()
    probe_rounds(deadlines, 50, link_s)
    before_s = deadlines.compute("tikv0", 0.5)

    probe_rounds(deadlines, 1000, link_s, tikv0=link_s + 0.1, pd0=link_s + 0.1)

    assert deadlines.compute("tikv0", 0.5) == before_s
    assert deadlines.is_late("tikv0")
    assert not deadlines.is_overloaded


def test_slower_link_is_learned():
    deadlines = Deadlines()
    probe_rounds(deadlines, 50, LAN_S)
    probe_rounds(deadlines, 100, 0.3)
    assert [deadlines.compute(server, 0.5) for server in SERVERS] == pytest.approx([1.1] * 6, abs=0.01)
    assert not deadlines.is_overloaded


def test_widespread_timeouts_extend_deadlines_until_they_end():
    deadlines = Deadlines()
    probe_rounds(deadlines, 50, LAN_S)

    probe_rounds(deadlines, 50, None)
    assert deadlines.is_overloaded
    assert deadlines.compute("tikv0", 0.5) == pytest.approx(1.5, abs=0.01)

    probe_rounds(deadlines, 3, LAN_S, tikv0=None, tikv1=None)
    probe_rounds(deadlines, 1, LAN_S, tikv0=None, tikv1=None, tikv2=None)
    assert not deadlines.is_overloaded
    assert deadlines.compute("tikv0", 0.5) == pytest.approx(0.5, abs=0.01)


def test_ports_that_never_responded_are_not_an_overload():
    deadlines = Deadlines()
    probe_rounds(deadlines, 50, None, pd0=LAN_S)
    assert not deadlines.is_overloaded


def test_link_slower_than_the_initial_deadline_is_found():
    deadlines = Deadlines()
    for server in SERVERS * 10:
        if deadlines.compute(server, 0.5) > 1.5:
            deadlines.record_response(server, 1.5)
        else:
            deadlines.record_timeout(server)
    assert all(deadlines.compute(server, 0.5) > 3 for server in SERVERS)
    assert not deadlines.is_overloaded


@pytest.mark.parametrize("seed", range(5))
def test_jitter_and_one_retransmission_fit_the_deadline(seed):
    rng = random.Random(seed)
    link_s = rng.uniform(0.1, 0.6)
    deadlines = Deadlines()
    probe_rounds(deadlines, 1, link_s)
    for server in SERVERS * 300:
        seconds = link_s * rng.uniform(0.8, 1.2)
        if rng.random() < 0.01:
            seconds += link_s + 0.2  # Linux's retransmission timeout
        assert seconds < deadlines.compute(server, 0.5)
        deadlines.record_response(server, seconds)
        assert not deadlines.is_overloaded
