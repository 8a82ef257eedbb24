"""Test that rules asking for more replicas than stores are reported, if they could be satisfied before."""

from __future__ import annotations

from console.detect.detectors.pd_config import PdConfigDetector
from console.detect.ledger import Ledger
from console.model.cluster import Cluster, Member, PdStore, Probe, Store
from console.model.incident import Vantage
from console.model.observation import Reach
from console.model.vocabulary import Symptom

from .builders import run_detector


def build_cluster(t: float, wanted: int | None, state: str = "Up", engine: str = "") -> Cluster:
    held = {f"tikv{n}": Store(f"tikv{n}", PdStore(n + 1, f"tikv{n}:20160", "Up", 0, 4, 12, 1)) for n in (1, 2)}
    held["tikv0"] = Store("tikv0", PdStore(1, "tikv0:20160", state, 0, 4, 12, 1, engine=engine))
    probes = {"pd0": {"stores": Probe(at=t, reach=Reach.OK)}}
    config = {} if wanted is None else {"rules": {"replicas": wanted}}
    return Cluster(t=t, stores=held, members={"pd0": Member("pd0")}, probes=probes, config=config)


def is_conflict_reported(*seen: Cluster) -> bool:
    detector, ledger = PdConfigDetector(), Ledger()
    for one in seen:
        run_detector(detector, ledger, one)
    return (Vantage.PD, Symptom.UNPLACED, "pd") in ledger.active


def test_placement_conflict_is_reported_and_ends_with_the_rule() -> None:
    assert is_conflict_reported(build_cluster(5, 3), build_cluster(10, 4))
    assert not is_conflict_reported(build_cluster(5, 3), build_cluster(10, 4), build_cluster(15, 3))


def test_preexisting_or_explained_shortage_is_not_a_conflict() -> None:
    assert not is_conflict_reported(build_cluster(5, 4))  # a lab with fewer stores than replicas
    assert not is_conflict_reported(build_cluster(5, 3), build_cluster(10, 3, state="Down"))  # a store that is away
    assert not is_conflict_reported(build_cluster(5, None), build_cluster(10, None))  # a PD without placement rules
