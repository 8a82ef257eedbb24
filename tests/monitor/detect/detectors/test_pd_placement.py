"""Test that rules asking for more replicas than stores are reported, if they could be satisfied before."""

from console.model.cluster import Cluster
from console.model.incidents.incident import DetectionSource
from console.model.observation import Reach
from console.model.servers.state import Member, Probe, Store
from console.model.vocabulary import Symptom
from console.monitor.detect.detectors.pd_config import PdConfigDetector
from console.monitor.detect.ledger import Ledger
from tests.monitor.detect.builders import run_detector
from tests.support.builders import build_pd_store


def build_cluster(*, t: float, replicas: int | None, tikv0_state: str = "Up") -> Cluster:
    """Build a three-store cluster whose placement rules require `replicas`, or that has no rules if it is None."""
    stores = {
        f"tikv{n}": Store(f"tikv{n}", build_pd_store(n + 1, f"tikv{n}:20160", last_heartbeat_ns=0)) for n in (1, 2)
    }
    stores["tikv0"] = Store("tikv0", build_pd_store(1, "tikv0:20160", state=tikv0_state, last_heartbeat_ns=0))
    probes = {"pd0": {"stores": Probe(at=t, reach=Reach.OK)}}
    config = {} if replicas is None else {"rules": {"replicas": replicas}}
    return Cluster(t=t, stores=stores, members={"pd0": Member("pd0")}, probes=probes, config=config)


def is_conflict_reported(*clusters: Cluster) -> bool:
    detector = PdConfigDetector()
    ledger = Ledger()
    for cluster in clusters:
        run_detector(detector, ledger, cluster)
    return (DetectionSource.PD, Symptom.UNPLACED, "pd") in ledger.active


def test_placement_conflict_is_reported_and_ends_with_the_rule() -> None:
    assert is_conflict_reported(build_cluster(t=5, replicas=3), build_cluster(t=10, replicas=4))
    assert not is_conflict_reported(
        build_cluster(t=5, replicas=3), build_cluster(t=10, replicas=4), build_cluster(t=15, replicas=3)
    )


def test_preexisting_or_explained_shortage_is_not_a_conflict() -> None:
    # A lab with fewer stores than replicas.
    assert not is_conflict_reported(build_cluster(t=5, replicas=4))
    # A failed store.
    assert not is_conflict_reported(build_cluster(t=5, replicas=3), build_cluster(t=10, replicas=3, tikv0_state="Down"))
    # A PD without placement rules.
    assert not is_conflict_reported(build_cluster(t=5, replicas=None), build_cluster(t=10, replicas=None))
