"""Test diagnosing latency and packet loss when the probes end at a local proxy."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator

import pytest

from console.model.observation import Observation
from console.model.vocabulary import Symptom
from console.monitor.diagnose.pipeline import DiagnosisPipeline
from console.monitor.observe.tidb_metrics import reduce_sql_metrics

from .builders import MEMBERS, OK_ANSWER, STORES, Stream
from .sql_metrics import NORMAL

PROXIED_ANSWER = {**OK_ANSWER, "rtt_ms": 1.0, "resent": 0, "path_ms": 0.022, "loopback": True}
FAULT_AT_S = 20
END_S = 34
HEALTHY_PATH = {"resent": 0, "path_ms": 0.05}
NEAR = (0.001, 1.0)  # the mean network time of TiDB's requests, and the share of fast ones
DELAYED = (0.052, 0.0)
QUEUED = (0.052, 0.1)
Extra = Callable[[float], Iterable[Observation]]


def observe(extra: Extra, delay_ms: float = 0.0, end_s: int = END_S) -> DiagnosisPipeline:
    stream = Stream()
    stream.broken = {(name, "status"): PROXIED_ANSWER for name in STORES}
    pipeline = DiagnosisPipeline()
    for step in range(4 * end_s):
        t = step / 4
        if t == FAULT_AT_S:
            stream.broken["tikv1", "status"] = {**PROXIED_ANSWER, "rtt_ms": 1.0 + delay_ms}
        for obs in (*stream.observe_at(t), *extra(t)):
            pipeline.feed(obs)
    return pipeline


def list_diagnoses(pipeline: DiagnosisPipeline) -> list[str]:
    return [f"{each.diagnosis.fault} on {each.diagnosis.component}" for each in pipeline.diagnosed]


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("paths", "diagnoses"),
    [
        pytest.param({"tikv1": {"resent": 0, "path_ms": 50.3}}, ["latency on tikv1"], id="delayed pings"),
        pytest.param({"pd2": {"resent": 1, "path_ms": 0.05}}, ["loss on pd2"], id="lost pings"),
        pytest.param({"tikv1": {"resent": 4, "path_ms": None}}, ["loss on tikv1"], id="TCP counters"),
        pytest.param({name: {"path_ms": 50.3} for name in (*STORES, *MEMBERS)}, [], id="the origins are delayed"),
        pytest.param({"tikv1": {"resent": "many", "path_ms": []}}, [], id="invalid data"),
    ],
)
def test_measurements_from_inside_name_the_fault(paths: dict, diagnoses: list[str]) -> None:
    def measure(t: float) -> Iterator[Observation]:
        for name in (*STORES, *MEMBERS) if t % 0.5 == 0 else ():
            yield Observation(t, name, "path", paths.get(name, HEALTHY_PATH) if t >= FAULT_AT_S else HEALTHY_PATH)

    assert list_diagnoses(observe(measure)) == diagnoses


@pytest.mark.thorough
def test_measurement_that_stops_is_unknown() -> None:
    def measure(t: float) -> Iterator[Observation]:
        for name in STORES if t % 0.5 == 0 and t < FAULT_AT_S + 5 else ():
            is_delayed = name == "tikv1" and t >= FAULT_AT_S
            yield Observation(t, name, "path", {"path_ms": 50.3} if is_delayed else HEALTHY_PATH)

    pipeline = observe(measure, end_s=FAULT_AT_S + 22)

    assert list_diagnoses(pipeline) == ["latency on tikv1"]
    assert not pipeline.detection.active_findings
    assert not pipeline.cluster.is_path_measured("tikv1")


@pytest.mark.thorough
def test_proxy_socket_does_not_hide_a_delay_on_a_busy_host() -> None:
    pipeline = observe(lambda t: [Observation(t, "console", "host", {"pressure": 70.0})], delay_ms=50)

    assert list_diagnoses(pipeline) == ["unknown on tikv1"]


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("before", "after", "is_reported"),
    [
        pytest.param((NEAR, NEAR, NEAR), (NEAR, DELAYED, NEAR), True, id="one store is delayed"),
        pytest.param((NEAR, NEAR, NEAR), (NEAR, QUEUED, NEAR), False, id="one store is busy"),
        pytest.param((NEAR, NEAR, NEAR), (DELAYED, DELAYED, DELAYED), False, id="TiDB is delayed"),
        pytest.param((NEAR, DELAYED, NEAR), (NEAR, DELAYED, NEAR), False, id="one store is in another region"),
    ],
)
def test_tidb_shows_the_latency_to_one_store(before: tuple, after: tuple, is_reported: bool) -> None:
    totals = Counter()

    def scrape(t: float) -> Iterator[Observation]:
        if t % 1:
            return
        totals.update(NORMAL)
        for store_id, (mean_s, fast_share) in enumerate(after if t >= FAULT_AT_S else before, start=1):
            totals.update({f"sql_net_n/{store_id}": 30, f"sql_net_s/{store_id}": 30 * mean_s})
            totals.update({f"sql_net_fast_n/{store_id}": 30 * fast_share})
        yield Observation(t, "pd0", "sql-servers", {"status": 200, "body": [{"addr": "tidb0:4000", "alive": True}]})
        yield Observation(t, "tidb0", "status", PROXIED_ANSWER)
        yield Observation(t, "tidb0", "sql-metrics", {**totals, "sql_in_flight": 1})

    pipeline = observe(scrape)

    assert list_diagnoses(pipeline) == (["latency on tikv1"] if is_reported else [])
    texts = [each.text for each in pipeline.detection.active_findings if each.symptom is Symptom.RPC_LATENCY]
    assert texts == (["TiDB's network latency to tikv1 is 52ms (baseline 1ms)"] if is_reported else [])


def test_network_latency_series_are_read() -> None:
    values = reduce_sql_metrics(
        'tidb_tikvclient_rpc_net_latency_seconds_bucket{scope="false",store="4",le="0.0064"} 5\n'
        'tidb_tikvclient_rpc_net_latency_seconds_bucket{scope="false",store="4",le="0.0128"} 7\n'
        'tidb_tikvclient_rpc_net_latency_seconds_sum{scope="false",store="4"} 0.25\n'
        'tidb_tikvclient_rpc_net_latency_seconds_count{scope="false",store="4"} 9\n'
    )

    assert [values[f"sql_net_{name}/4"] for name in ("fast_n", "s", "n")] == [7, 0.25, 9]
