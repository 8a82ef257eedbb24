"""Test each metric's unit, threshold and behavior without data."""

import pytest

from console.model.clients.workload import TrafficSample, Workload
from console.model.cluster import Cluster
from console.model.experiment import Sample, SteadyStateLimits
from console.model.results.measures import (
    MEASURES_BY_NAME,
    SAMPLED_MEASURES,
    Bound,
    measure_cluster,
    measure_stores_p99_ms,
)
from console.model.servers.regions import Regions
from console.model.servers.state import Store, StoreMetrics
from tests.support.builders import build_pd_store, build_traffic


def build_interval(t: float, ops: float, errors: int = 0, mean_us: float | None = 2000.0) -> TrafficSample:
    return build_traffic(t=t, ops=ops, mean_us=mean_us, errors=errors, p99_us=9000)


def build_cluster(*intervals: TrafficSample, t: float, finished: bool = False) -> Cluster:
    return Cluster(t=t, workload=Workload(intervals, finished=finished))


def test_measures_use_the_last_interval() -> None:
    cluster = build_cluster(
        build_interval(t=10, ops=900), build_interval(t=11, ops=1000, errors=10, mean_us=2000.0), t=11
    )
    assert measure_cluster("throughput", cluster) == 1000
    assert measure_cluster("latency", cluster) == 2.0  # milliseconds
    assert measure_cluster("errors", cluster) == pytest.approx(100 * 10 / 1010)


def test_silent_client_has_zero_throughput() -> None:
    """A client whose requests all hang prints nothing. Its last report, 10s ago, is stale."""
    cluster = build_cluster(build_interval(t=10, ops=900), t=20)
    assert measure_cluster("throughput", cluster) == 0.0
    assert measure_cluster("latency", cluster) is None
    assert measure_cluster("errors", cluster) is None


@pytest.mark.parametrize(
    "cluster",
    [Cluster(t=5), build_cluster(build_interval(t=10, ops=900), t=11, finished=True)],
    ids=["no client", "client finished"],
)
def test_throughput_is_unmeasured_without_a_client(cluster: Cluster) -> None:
    assert measure_cluster("throughput", cluster) is None


def test_coverage_is_the_share_of_regions_that_have_a_leader() -> None:
    stores = {f"tikv{n}": Store(f"tikv{n}", build_pd_store(n, "", leaders=3, regions=9)) for n in range(3)}
    cluster = Cluster(t=9, stores=stores, regions=Regions(total=12))
    assert measure_cluster("leaderless", cluster) == 3  # three stores lead 3 each, out of 12
    assert measure_cluster("coverage", cluster) == 75
    assert measure_cluster("coverage", Cluster(stores=stores)) is None  # the region count is unknown


@pytest.mark.parametrize(
    ("listed_leaders", "counted_leaders", "coverage"),
    [
        pytest.param(3, 4, 100, id="the store list predates a split or follows a merge"),
        pytest.param(3, 3, 75, id="both responses lack leaders"),
        pytest.param(4, 3, 100, id="the store list shows the new leaders first"),
    ],
)
def test_coverage_allows_for_separate_polls(listed_leaders: int, counted_leaders: int, coverage: int) -> None:
    stores = {f"tikv{n}": Store(f"tikv{n}", build_pd_store(n, "", leaders=listed_leaders)) for n in range(3)}
    regions = Regions(total=12, leaders=dict.fromkeys(stores, counted_leaders))
    assert measure_cluster("coverage", Cluster(t=9, stores=stores, regions=regions)) == coverage


def test_rebalance_is_measured() -> None:
    """With 9, 10 and 11 regions per store, the spread is 20% of the mean."""
    stores = {f"tikv{n}": Store(f"tikv{n}", build_pd_store(n, "", leaders=3, regions=8 + n)) for n in range(1, 4)}
    assert measure_cluster("rebalance", Cluster(stores=stores)) == 20
    assert measure_cluster("rebalance", Cluster()) is None


def test_data_movement_is_measured_in_seconds() -> None:
    cluster = Cluster(t=100.0, regions=Regions(total=3), operators=("move",), operators_since=40.0)
    assert measure_cluster("moving", cluster) == 60.0
    assert measure_cluster("moving", Cluster(regions=Regions(total=3))) == 0.0
    assert measure_cluster("moving", Cluster()) is None  # PD has not responded yet


def test_cpu_is_measured_on_the_busiest_store() -> None:
    metrics = [StoreMetrics(at=1.0, values={"cores": 4.0}, rates={"cpu_s": rate}) for rate in (1.0, 3.0)]
    stores = {f"tikv{n}": Store(f"tikv{n}", metrics=m) for n, m in enumerate(metrics)}
    assert measure_cluster("cpu", Cluster(stores=stores)) == 75.0  # 3 of 4 cores


def test_empty_cluster_has_no_affected_components() -> None:
    assert measure_cluster("affected", Cluster()) == 0


def test_unknown_measure_is_refused() -> None:
    with pytest.raises(KeyError):
        measure_cluster("nosuch", Cluster())


def build_sample(**values: float) -> Sample:
    known = {"ops": 900.0, "latency_ms": 2.0, "errors_percent": 0.0, "coverage_percent": 100.0, **values}
    return Sample(t=1, phase="baseline", stores=3, members=3, level="GREEN", **known)  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("name", "samples", "why"),
    [
        ("latency", [build_sample(), build_sample(latency_ms=900), build_sample()], ""),  # the median counts
        ("latency", [build_sample(latency_ms=900)], "latency 900ms is over 200ms"),
        ("errors", [build_sample(errors_percent=1.5)], "errors 1.5% is over 0.1%"),
        # For coverage, the lowest sample counts.
        ("coverage", [build_sample(), build_sample(coverage_percent=99.5)], "coverage 99.5% is below 100%"),
        ("coverage", [], "coverage could not be measured"),
        ("throughput", [build_sample(ops=0)], ""),  # steady state sets it no limit
    ],
)
def test_deviation_from_steady_state_is_described(name: str, samples: list[Sample], why: str) -> None:
    """The default limits are 200ms latency, 0.1% errors and 100% coverage. An empty text means no deviation."""
    assert MEASURES_BY_NAME[name].describe_deviation(samples, SteadyStateLimits()) == why


def test_bound_text_matches_its_check() -> None:
    assert str(Bound(at_most=True, value=200)) == "<= 200"
    assert Bound(at_most=True, value=200).is_kept_by(200)
    assert not Bound(at_most=False, value=100).is_kept_by(99.9)


def test_every_sampled_measure_is_a_field_of_a_sample() -> None:
    assert {m.field for m in SAMPLED_MEASURES} <= set(Sample.__struct_fields__)


def build_serving_cluster(*stores: dict[str, float], at: float = 10.0) -> Cluster:
    """Build one store per histogram, which maps each bucket's bound in seconds to its cumulative request rate."""
    stores_by_name = {
        f"tikv{n}": Store(
            f"tikv{n}", metrics=StoreMetrics(at=at, values={}, rates={f"grpc_le/{b}": r for b, r in rates.items()})
        )
        for n, rates in enumerate(stores)
    }
    return Cluster(t=11.0, stores=stores_by_name)


def test_store_p99_covers_recent_requests_of_all_stores() -> None:
    """The buckets of all stores are added up before the percentile is calculated."""
    fast = {"0.001": 90.0, "0.002": 100.0, "0.1": 100.0, "+Inf": 100.0}
    # Request 99 of 100 is 9/10 of the way through the 1–2ms bucket.
    assert measure_stores_p99_ms(build_serving_cluster(fast)) == pytest.approx(1.9)

    slow = {"0.001": 0.0, "0.002": 0.0, "0.1": 100.0, "+Inf": 100.0}
    # Request 198 of 200 is 98/100 of the way through the 2–100ms bucket.
    assert measure_stores_p99_ms(build_serving_cluster(fast, slow)) == pytest.approx(98.04, abs=0.1)


@pytest.mark.parametrize(
    "cluster",
    [
        pytest.param(Cluster(t=9), id="no stores"),
        pytest.param(build_serving_cluster({"0.001": 0.0, "+Inf": 0.0}), id="no requests"),
        pytest.param(build_serving_cluster({"0.001": 5.0, "+Inf": 5.0}, at=-20.0), id="metrics older than 15s"),
        pytest.param(build_serving_cluster({}), id="no histogram"),
    ],
)
def test_percentile_is_unmeasured_without_requests_or_metrics(cluster: Cluster) -> None:
    assert measure_stores_p99_ms(cluster) is None


def test_percentile_beyond_the_last_bucket_is_its_bound() -> None:
    """The +Inf bucket cannot be interpolated, so the result is the last finite bound, 0.5s."""
    assert measure_stores_p99_ms(build_serving_cluster({"0.001": 1.0, "0.5": 2.0, "+Inf": 100.0})) == 500.0
