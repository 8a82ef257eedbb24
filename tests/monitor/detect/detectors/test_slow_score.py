"""Test detection based on PD's slow scores.

Scores range from 1 (healthy) to 100. A score takes minutes to fall after a fault, so a rise marks the start of an
incident but a high value never keeps one open. A strong finding can open an incident, and a weak one needs confirmation
from another signal.
"""

import pytest

from console.model.cluster import Cluster, Observer
from console.model.incidents.incident import DetectionSource, Finding
from console.model.observation import Observation, Reach
from console.model.servers.state import Member, Probe, Store, StoreMetrics
from console.model.vocabulary import Symptom
from console.monitor.detect.detectors.slow_score import SlowScoreDetector
from console.monitor.detect.ledger import Ledger
from console.monitor.state.fold import fold_all
from console.tikv.pd_responses import reduce_stores
from console.util.structs import replace
from tests.monitor.detect.builders import run_detector
from tests.support.builders import build_pd_store

TIKV1_FINDING_KEY = (DetectionSource.PD, Symptom.SLOW_SCORE, "tikv1")
HEALTHY_LINKS: dict[int, dict[int, int]] = {0: {}, 1: {}, 2: {}}


def report_scores(
    *, t: float, tikv0: int = 1, tikv1: int = 1, tikv2: int = 1, appends_per_s: float | None = None
) -> Cluster:
    """Build a cluster in which PD reports these slow scores at time `t`.

    With `appends_per_s`, every store also has metrics that show Raft log appends at that rate and normal latency.
    """
    metrics = None if appends_per_s is None else StoreMetrics(t, {"append_n": 1.0}, {"append_n": appends_per_s})
    stores = {
        f"tikv{n}": Store(f"tikv{n}", build_pd_store(n, f"tikv{n}", slow_score=score, at=t), metrics=metrics)
        for n, score in enumerate((tikv0, tikv1, tikv2))
    }
    pd_probe = Probe(reach=Reach.OK, at=t, last_ok=t)
    probes = {name: {"status": Probe(Reach.OK, at=t + 1)} for name in stores} | {"pd0": {"stores": pd_probe}}
    return Cluster(t=t, stores=stores, members={"pd0": Member("pd0")}, probes=probes)


def evaluate_scores(*clusters: Cluster) -> Finding | None:
    """Run the detector on each cluster state in turn, and return the finding that is still active for tikv1."""
    detector = SlowScoreDetector()
    ledger = Ledger()
    for cluster in clusters:
        run_detector(detector, ledger, cluster)
    return ledger.active.get(TIKV1_FINDING_KEY)


def test_rising_score_opens_a_slow_disk_finding_and_falling_ends_it() -> None:
    rising = [report_scores(t=0, tikv1=1), report_scores(t=10, tikv1=8), report_scores(t=20, tikv1=64)]
    finding = evaluate_scores(*rising)
    assert finding is not None
    assert finding.is_strong

    # The finding ends after 25s without a rise.
    falling = [report_scores(t=30, tikv1=61), report_scores(t=40, tikv1=58), report_scores(t=50, tikv1=55)]
    assert evaluate_scores(*rising, *falling) is None


def test_high_score_at_session_start_is_ignored() -> None:
    assert evaluate_scores(report_scores(t=0, tikv1=97), report_scores(t=10, tikv1=94)) is None


def test_rising_score_is_ignored_if_appends_are_normal() -> None:
    rising = [report_scores(t=10.0 * n, tikv1=score, appends_per_s=70) for n, score in enumerate((1, 8, 64))]
    assert evaluate_scores(*rising) is None


def test_scores_rising_on_all_stores_are_ignored() -> None:
    """That points to a slow shared host, not to one disk."""
    assert evaluate_scores(report_scores(t=0, tikv1=1), report_scores(t=10, tikv0=8, tikv1=9, tikv2=16)) is None


@pytest.mark.parametrize(("before", "is_strong"), [(1, True), (82, False)])
def test_already_high_score_needs_confirmation(before: int, is_strong: bool) -> None:
    """A score that is already high rises on any brief delay. The store has no appends that could disprove it."""
    clusters = [report_scores(t=10.0 * n, tikv1=before, appends_per_s=0) for n in range(5)]
    finding = evaluate_scores(*clusters, report_scores(t=50, tikv1=97, appends_per_s=0))
    assert finding is not None
    assert finding.is_strong is is_strong


@pytest.mark.parametrize(("pressure", "is_strong"), [(5.0, True), (95.0, False)])
def test_score_with_stale_metrics_needs_confirmation_on_busy_host(pressure: float, is_strong: bool) -> None:
    """The normal appends are 20s old. Metrics expire after 16s, so they no longer disprove the score."""
    before = report_scores(t=10, tikv1=1, appends_per_s=70)
    later = report_scores(t=30, tikv1=85)
    stale_stores = {name: replace(store, metrics=before.stores[name].metrics) for name, store in later.stores.items()}

    finding = evaluate_scores(before, replace(later, stores=stale_stores, observer=Observer(pressure=pressure)))

    assert finding is not None
    assert finding.is_strong is is_strong


@pytest.mark.parametrize(("pressure", "is_strong"), [(5.0, True), (95.0, False)])
def test_score_before_first_scrape_needs_confirmation_on_busy_host(pressure: float, is_strong: bool) -> None:
    finding = evaluate_scores(
        report_scores(t=0, tikv1=1), replace(report_scores(t=10, tikv1=8), observer=Observer(pressure=pressure))
    )
    assert finding is not None
    assert finding.is_strong is is_strong


def report_link_scores(t: float, scores: dict[int, dict[int, int]], *more: Observation) -> Cluster:
    """Build a cluster from PD's network slow scores, given as `{store ID: {peer ID: score}}`."""
    stores = [
        {
            "store": {"id": n, "address": f"tikv{n}:20160", "state_name": "Up"},
            "status": {"network_slow_score": {str(peer): score for peer, score in scores[n].items()}},
        }
        for n in range(3)
    ]
    return fold_all(
        [Observation(t, "pd0", "stores", {"status": 200, "body": reduce_stores({"stores": stores})}), *more]
    )


def test_link_score_needs_confirmation_if_store_has_link_metrics() -> None:
    """The store's own link metrics take precedence. `net_n/0` counts its probes to store 0."""
    detector = SlowScoreDetector()
    ledger = Ledger()
    run_detector(detector, ledger, report_link_scores(t=0, scores=HEALTHY_LINKS))

    link_metrics = Observation(10, "tikv1", "metrics", {"net_n/0": 100.0})
    cluster = report_link_scores(10, {0: {1: 16}, 1: {}, 2: {1: 8}}, link_metrics)
    run_detector(detector, ledger, cluster)

    assert not ledger.active[DetectionSource.PD, Symptom.NETWORK_SCORE, "tikv1"].is_strong


def test_high_link_scores_identify_affected_store() -> None:
    """Under packet loss, PD v8.5.7 reports high scores only on the affected store's links."""
    detector = SlowScoreDetector()
    ledger = Ledger()
    run_detector(detector, ledger, report_link_scores(t=0, scores=HEALTHY_LINKS))

    high_on_tikv1_links = {0: {1: 16}, 1: {0: 32, 2: 16}, 2: {1: 8}}
    run_detector(detector, ledger, report_link_scores(t=10, scores=high_on_tikv1_links))
    assert set(ledger.active) == {(DetectionSource.PD, Symptom.NETWORK_SCORE, "tikv1")}

    slightly_lower = {0: {1: 13}, 1: {0: 29, 2: 13}, 2: {1: 5}}
    run_detector(detector, ledger, report_link_scores(t=40, scores=slightly_lower))
    assert not ledger.active, "falling scores mean that the fault has ended"


@pytest.mark.parametrize(("append_ms", "is_found"), [(80.0, True), (2.5, False)])
def test_disk_slow_from_the_start_is_found_by_comparing_stores(append_ms: float, is_found: bool) -> None:
    """tikv1 has no healthy baseline, so its rising score counts only if its appends far exceed the others' 2ms."""

    def report(t: float, score: int) -> Cluster:
        cluster = report_scores(t=t, tikv1=score)
        stores = {}
        for name, store in cluster.stores.items():
            latency_ms = append_ms if name == "tikv1" else 2.0
            rates = {"append_n": 100.0, "append_s": 100 * latency_ms / 1000}
            stores[name] = replace(store, metrics=StoreMetrics(t, {"append_n": 1.0}, rates))
        return replace(cluster, stores=stores)

    finding = evaluate_scores(report(t=0, score=1), report(t=10, score=16))
    assert (finding is not None) == is_found
