"""Test that every inferred signature can rank first, and that invalid signatures are rejected.

A signature assigns weights to the clues for one fault. Faults that are only ever reported directly have no weights.
"""

from typing import NamedTuple

import pytest

from console.cli.main import run
from console.model.exit_codes import ExitCode
from console.model.fault_types import DIAGNOSIS_WORDS
from console.model.vocabulary import FaultType
from console.monitor.detect.symptoms import Signal
from console.monitor.diagnose.evidence import Evidence
from console.monitor.diagnose.rules import rank_signatures
from console.monitor.diagnose.signatures import CLUE_WORDS, load_signatures, load_tables, parse_signature
from console.tikv.names import guess_role

LATE_S = 120.0  # by then all expected clues have had time to appear
HEALTHY = "running answering heartbeats-fresh"
# For each fault, a component and the clues that make it rank first. `silent` means probe timeouts, `far` a high RTT,
# and `fallen` reduced throughput, whose pattern is `ragged` (erratic), `even` (low and steady) or `part` (moderate).
WINNING_EVIDENCE = {
    FaultType.KILL: ("tikv1", "refused closed client-refused"),
    FaultType.STOP: ("pd1", "refused closed closing"),
    FaultType.RESTART: ("tikv1", "refused closed came-back"),
    FaultType.CRASH_LOOP: ("tikv1", "refused closed flaps"),
    FaultType.PAUSE: ("tikv1", "running silent hangs stalled"),
    FaultType.PARTITION: ("tikv1", "running refused alive-but-refused heartbeat-late"),
    FaultType.ISOLATE_PD: ("tikv1", "running answering heartbeat-late pd-lost leaders-stayed clients-fine"),
    FaultType.ISOLATE_PEERS: ("tikv1", f"{HEALTHY} peers-lost peers-pending leaders-left stalled"),
    FaultType.ISOLATE_CLIENTS: ("tikv1", f"{HEALTHY} leaders-stayed stalled client-timed-out client-keepalive"),
    FaultType.DNS: ("tikv1", f"{HEALTHY} client-no-such-host"),
    FaultType.LOSS: ("tikv1", f"{HEALTHY} resends long-tail peers-slow fallen ragged"),
    FaultType.LATENCY: ("tikv1", f"{HEALTHY} far delayed fallen even"),
    FaultType.BANDWIDTH: ("tikv1", f"{HEALTHY} far queued fallen"),
    FaultType.FLAPPING: ("tikv1", "running unreachable flaps"),
    FaultType.CPU: ("tikv1", f"{HEALTHY} throttled fewer-cores slow fallen part"),
    FaultType.DISK_SLOW: ("tikv1", f"{HEALTHY} disk-waits slow-score fallen"),
    FaultType.DISK_HANG: ("tikv1", f"{HEALTHY} disk-hangs slow-score leaders-left stalled"),
    FaultType.DISK_FULL: ("tikv1", f"{HEALTHY} disk-full no-space stalled"),
    FaultType.LEADER_TRANSFER: ("pd0", "leader-moved"),
    FaultType.UNSTABLE_LEADER: ("pd", "leader-unstable"),
    FaultType.CLIENT_PAUSED: ("ycsb", "no-lines"),
    FaultType.OVERLOAD: ("ycsb", "foreign-load all-busy fallen"),
    FaultType.HOT_KEYS: ("ycsb", "foreign-load one-busy fallen"),
    FaultType.BUSY_HOST: ("cluster", "host-waits"),
    FaultType.UNKNOWN: ("tikv1", f"{HEALTHY} client-busy"),
}


class RankedFault(NamedTuple):
    fault: str
    score: float


def rank_faults(component: str, clues: str, signals: set[Signal]) -> list[RankedFault]:
    """Rank the faults for space-separated clues, best first."""
    assert set(clues.split()) <= CLUE_WORDS
    evidence = Evidence(component, guess_role(component), LATE_S, {c: c for c in clues.split()}, signals=signals)
    return [RankedFault(scored.signature.fault, scored.score) for scored in rank_signatures([evidence])]


@pytest.mark.parametrize("fault", [f for f, s in load_signatures().items() if s.weights and f != FaultType.ONE_WAY])
def test_every_signature_can_win(fault: str) -> None:
    """The engine signal is excluded, or a pause or partition would be penalized for not being reported by it."""
    assert fault in WINNING_EVIDENCE, f"add the evidence for {fault} to WINNING_EVIDENCE in this file"
    best, second = rank_faults(*WINNING_EVIDENCE[fault], set(Signal) - {Signal.ENGINE})[:2]
    assert best.fault == fault
    assert best.score > second.score


def test_one_way_partition_ranks_second_for_full_partition() -> None:
    """TCP needs both directions, so the two look the same."""
    ranked = rank_faults(*WINNING_EVIDENCE[FaultType.ISOLATE_PEERS], set(Signal))
    assert [fault for fault, _ in ranked[:2]] == [FaultType.ISOLATE_PEERS, FaultType.ONE_WAY]


def test_evidence_without_a_signature_ranks_unknown_first() -> None:
    best, *_ = rank_faults(*WINNING_EVIDENCE[FaultType.UNKNOWN], set(Signal))
    assert best.fault == FaultType.UNKNOWN


def test_every_diagnosis_has_a_signature() -> None:
    assert set(DIAGNOSIS_WORDS) == set(load_signatures())


@pytest.mark.parametrize(
    ("change", "named"),
    [
        ({"weights": {"sillent": 4}}, "sillent"),
        ({"wieghts": {}}, "wieghts"),
        ({"like": ["nobody"]}, "nobody"),  # unknown shared weight group
        ({"severity": "grave"}, "grave"),
        ({"when": {"on-pd": {"acton": "x"}}}, "acton"),
    ],
)
def test_invalid_signature_error_names_bad_key_or_value(change: dict[str, object], named: str) -> None:
    with pytest.raises(ValueError, match=f"signature pause: .*{named}"):
        parse_signature("pause", {**load_tables()["pause"], **change}, load_tables()["groups"])


def test_the_command_prints_two_signatures_side_by_side(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["dev", "signatures", "latency", "loss"]) == ExitCode.OK
    rows = [row.split() for row in capsys.readouterr().out.splitlines()]
    assert rows[0] == ["CLUE", "LATENCY", "LOSS"]
    assert ["far", "10*", "[8s]", "."] in rows  # It proves latency, and counts against it if absent for 8s.
    assert ["capped", "no", "no"] in rows

    assert run(["dev", "signatures", "eviction"]) == ExitCode.USAGE  # PD reports it, so it has no weights.
