"""Test finding the pod that loses packets from the kernel's TCP counters."""

from pathlib import Path
from unittest.mock import Mock

import pytest

from console.model.vocabulary import Symptom
from console.platforms.kubernetes.retransmissions import (
    COMMAND,
    Counters,
    _choose_servers,
    attribute_loss,
    parse_counters,
)

SERVERS = ("tikv0", "tikv1", "tikv2")


def test_counters_are_read_by_name() -> None:
    text = "Tcp: InSegs OutSegs RetransSegs\nTcp: 7 900 30\nTcpExt: TCPFastRetrans TCPTimeouts\nTcpExt: 12 4\n"

    assert parse_counters(text) == Counters(sent=900, retransmitted=30, fast_retransmitted=12)


@pytest.mark.skipif(not Path(COMMAND[1]).exists(), reason="requires Linux")
def test_tables_of_this_kernel_are_understood() -> None:
    assert parse_counters("".join(Path(path).read_text() for path in COMMAND[1:])) is not None


@pytest.mark.parametrize(
    "text", ["", "\n\n", "cat: not found", "Tcp: OutSegs\nTcp: 9\nTcpExt: TCPFastRetrans\nTcpExt: x"]
)
def test_other_output_is_unknown(text: str) -> None:
    assert parse_counters(text) is None


@pytest.mark.parametrize(
    ("retransmitted", "fast", "lost"),
    [
        pytest.param((20, 90, 25), 3, (0, 90, 0), id="one store and its peers"),
        pytest.param((20, 90, 25), 0, (0, 0, 0), id="a partition"),
        pytest.param((80, 90, 85), 3, (None, None, None), id="the whole network"),
        pytest.param((2, 90, 85), 3, (0, None, None), id="two stores"),
        pytest.param((0, 2, 0), 2, (0, 0, 0), id="background"),
    ],
)
def test_loss_is_attributed_to_the_server_that_stands_out(retransmitted: tuple, fast: int, lost: tuple) -> None:
    first = dict.fromkeys(SERVERS, Counters(5000, 40, 7))
    second = dict.fromkeys(SERVERS, Counters(5500, 40, 7 + fast))
    third = {name: Counters(6000, 40 + count, 7 + fast) for name, count in zip(SERVERS, retransmitted, strict=True)}

    assert tuple(map(attribute_loss([first, second, third]).get, SERVERS)) == lost


def test_pod_on_the_host_network_is_not_sampled() -> None:
    own, shared = (Mock(service="tikv", network_mode=mode) for mode in ("", "host"))
    watch = Mock(list_findings=lambda: [Mock(symptom=Symptom.RESENDS)], list_servers=lambda: [own, shared])
    watch.sink.clock.now.return_value = 0.0

    assert _choose_servers(watch) == [own]


def test_replaced_pod_has_no_result() -> None:
    after = dict.fromkeys(SERVERS[:2], Counters(10, 5, 5))

    assert attribute_loss([{"tikv0": Counters(5000, 0, 0)}, after]) == {}


def test_counters_of_a_replaced_pod_are_not_compared_with_those_of_the_old_one() -> None:
    series = [Counters(1000, 0, 0), Counters(100, 50, 9), Counters(1100, 51, 10)]
    samples = [{"tikv0": each, "tikv1": Counters(1000 * index, 0, 0)} for index, each in enumerate(series)]

    assert attribute_loss(samples) == {"tikv0": 0, "tikv1": 0}
