"""Test detecting a hung disk from infrequent scrapes, without mistaking a pause for one."""

import pytest

from console.model.cluster import Cluster
from console.model.observation import Reach
from console.model.servers.state import Probe, Store, StoreMetrics
from console.monitor.detect.detectors.hung_disks import HungDiskDetector
from console.monitor.detect.ledger import Ledger
from tests.monitor.detect.builders import run_detector


@pytest.mark.parametrize(("answers_since", "is_hung"), [(0.0, True), (58.0, False)], ids=["answered", "was paused"])
def test_no_writes_between_scrapes_is_hung_disk_if_store_responded(answers_since: float, is_hung: bool) -> None:
    """From 45s to 60s, no Raft append or disk probe completes, and the high slow score rules out an idle store.

    A pause looks the same, so the disk is blamed only if the status port responded for that whole period.
    """
    metrics = StoreMetrics(60.0, values={"slow_score": 32.0}, rates={"append_n": 0.0, "probe_n": 0.0}, seconds=15.0)
    probes = {"tikv1": {"status": Probe(Reach.OK, since=answers_since, at=60.0)}}
    ledger = Ledger()
    cluster = Cluster(t=60.0, stores={"tikv1": Store("tikv1", metrics=metrics)}, probes=probes)
    run_detector(HungDiskDetector(), ledger, cluster)
    assert bool(ledger.active) is is_hung


@pytest.mark.parametrize(
    ("scores", "is_hung"),
    [((1, 4, 16, 97), True), ((1, 1, 1, 1), False), ((40, 40, 39, 39), False)],
    ids=["hung", "partitioned", "partitioned after a slow disk"],
)
def test_store_without_disk_probes_is_hung_if_its_slow_score_grows(scores: tuple[int, ...], is_hung: bool) -> None:
    """TiKV has no disk probe before 8.5.7. No client needs to notice, because the store may lead no busy region."""
    detector, ledger = HungDiskDetector(), Ledger()
    for index, score in enumerate(scores):
        t = 50.0 + 5 * index
        stuck = StoreMetrics(t, values={"slow_score": score}, rates={"append_n": 0.0}, seconds=5.0)
        writing = StoreMetrics(t, values={}, rates={"append_n": 20.0}, seconds=5.0)
        stores = {"tikv0": Store("tikv0", metrics=writing), "tikv1": Store("tikv1", metrics=stuck)}
        run_detector(detector, ledger, Cluster(t=t, stores=stores))
    assert bool(ledger.active) is is_hung
