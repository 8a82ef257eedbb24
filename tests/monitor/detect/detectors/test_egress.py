"""Test detecting a bandwidth cap from container egress, using rates measured on a real link.

A cap shows as 4 consecutive samples at a constant rate, below 70% of the baseline but above the 4 kB/s that heartbeats
can explain.
"""

import pytest

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.incidents.incident import DetectionSource
from console.model.servers.state import Instance, InstanceStats
from console.model.vocabulary import Symptom
from console.monitor.detect.detectors.path import EgressDetector
from console.monitor.detect.ledger import Ledger
from tests.monitor.detect.builders import run_detector

BASELINE_RATES = (920e3, 767e3, 812e3, 665e3, 880e3, 790e3, 830e3)


def build_cluster(t: float, tx_rate: float) -> Cluster:
    container = Instance("lab-tikv2-1", "tikv2", Role.STORE, stats=InstanceStats(at=t, tx_rate=tx_rate))
    return Cluster(t=t, instances={"tikv2": container})


def is_reported_capped(*rates: float) -> bool:
    """Return whether a cap is reported after these egress rates in bytes/s, sampled every second."""
    detector = EgressDetector()
    ledger = Ledger()
    for t, rate in enumerate(rates):
        run_detector(detector, ledger, build_cluster(t=float(t), tx_rate=rate))
    return (DetectionSource.DOCKER, Symptom.CAPPED, "tikv2") in ledger.active


@pytest.mark.parametrize(
    ("later_rates", "capped"),
    [
        pytest.param((125383, 118009, 125607, 123531, 125385, 124843), True, id="1 Mbit/s cap: low and constant"),
        pytest.param((241030, 157430, 161072, 189010, 159378, 248447), False, id="50ms latency: low but uneven"),
        pytest.param((800e3, 801e3, 799e3, 800e3, 802e3, 800e3), False, id="constant at the baseline"),
        pytest.param((900.0, 901.0, 900.0, 899.0, 900.0, 900.0), False, id="heartbeats only"),
    ],
)
def test_bandwidth_cap_is_distinguished_from_latency_by_egress(later_rates: tuple[float, ...], capped: bool) -> None:
    assert is_reported_capped(*BASELINE_RATES, *later_rates) is capped


def test_cap_ends_when_egress_rises_again() -> None:
    capped_rates = [125e3] * 6
    recovered_rates = [2590e3, 830e3, 790e3, 800e3, 900e3]
    assert not is_reported_capped(*BASELINE_RATES, *capped_rates, *recovered_rates)


@pytest.mark.parametrize(
    ("later_rates", "is_silent", "capped"),
    [
        pytest.param((616e3, 25e3, 24e3), True, True, id="unresponsive but still sending"),
        pytest.param((616e3, 25e3, 24e3), False, False, id="responsive, so two samples are too few"),
        pytest.param((616e3, 900.0, 900.0), True, False, id="frozen, sends almost nothing"),
        pytest.param((616e3, 25e3, 24e3, 393e3), True, False, id="rate rose again"),
    ],
)
def test_two_sparse_samples_detect_cap_on_unresponsive_store(
    later_rates: tuple[float, ...], is_silent: bool, capped: bool
) -> None:
    """Samples are 8s apart, with `later_rates` from 56s on. If `is_silent`, probes have timed out since 54s."""
    detector = EgressDetector()
    ledger = Ledger()
    for number, rate in enumerate((*BASELINE_RATES, *later_rates)):
        if is_silent and number > len(BASELINE_RATES):
            ledger.report(Symptom.SILENT, "tikv2", onset=54)
        run_detector(detector, ledger, build_cluster(t=8.0 * number, tx_rate=rate))

    assert bool(ledger.find(Symptom.CAPPED, "tikv2")) is capped


@pytest.mark.parametrize(("leader", "capped"), [("pd0", True), ("pd1", False)])
def test_lower_egress_of_former_pd_leader_is_not_a_cap(leader: str, capped: bool) -> None:
    """pd0 leads at first, and `leader` leads once pd0's egress drops. A low, steady rate is normal for a follower."""
    detector = EgressDetector()
    ledger = Ledger()
    for t, rate in enumerate((*BASELINE_RATES, *(28e3,) * 8)):
        container = Instance("lab-pd0-1", "pd0", Role.PD, stats=InstanceStats(at=float(t), tx_rate=rate))
        cluster = Cluster(t=float(t), instances={"pd0": container}, leader=leader if rate == 28e3 else "pd0")
        run_detector(detector, ledger, cluster)

    assert bool(ledger.find(Symptom.CAPPED, "pd0")) is capped


@pytest.mark.parametrize(
    ("later_rates", "words"),
    [((125.4e3, 124.8e3, 124.1e3, 123.0e3), "a constant 125 kB"), ((8.3e3, 8.6e3, 7.4e3, 8.3e3), "a nearly constant")],
    ids=["cap: varies by under 3%", "packet loss: varies by under 17%"],
)
def test_the_finding_says_how_constant_the_rate_is(later_rates: tuple[float, ...], words: str) -> None:
    detector = EgressDetector()
    ledger = Ledger()
    for t, rate in enumerate((*BASELINE_RATES, *later_rates)):
        run_detector(detector, ledger, build_cluster(t=float(t), tx_rate=rate))

    assert words in ledger.take_changes()[-1].text
