"""Test that the deciding test between two hypotheses is read-only and always returns one line."""

import socket

import pytest

from console.model.cluster import Cluster
from console.model.incidents.diagnosis import Ambiguity
from console.model.servers.state import Store, StoreMetrics
from console.model.view import ComponentDetails
from console.monitor.observe.addresses import ComponentAddresses
from console.session.diagnosis.deciding_tests import PORT_REQUESTS, run_deciding_test


def build_ambiguity(probe: str) -> Ambiguity:
    return Ambiguity(("pause of tikv1", "partition of tikv1"), "tikv1", "does its port accept", probe)


async def inspect(name: str) -> ComponentDetails:
    """Mock the engine: two log lines and three fields, of which the ID is irrelevant to a diagnosis."""
    return ComponentDetails(
        name, "", ("one", "two"), inspected=(("state", "running"), ("id", "x"), ("networks", "none"))
    )


async def run_test(probe: str, cluster: Cluster | None = None, directory: ComponentAddresses | None = None) -> str:
    result = await run_deciding_test(
        build_ambiguity(probe), cluster or Cluster(), directory or ComponentAddresses(), inspect
    )
    assert result.summary.endswith(result.finding)
    return result.summary


async def test_state_and_log_come_from_the_engine() -> None:
    assert (await run_test("state")).endswith("Found: state running; networks none")
    assert (await run_test("log")).endswith("Found: one | two")


async def test_port_test_sends_a_request() -> None:
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))  # Without `listen()`, the port refuses connections.
        directory = ComponentAddresses()
        directory.status_urls["tikv1"] = f"http://127.0.0.1:{listener.getsockname()[1]}"

        assert (await run_test("port", directory=directory)).count("ConnectError") == PORT_REQUESTS
    assert "no known address for tikv1" in await run_test("port")


async def test_metrics_test_uses_the_last_scrape() -> None:
    metrics = StoreMetrics(at=0.0, values={}, rates={"append_s": 0.5, "append_n": 10.0, "net_n/4": 10.0})
    cluster = Cluster(t=4.0, stores={"tikv1": Store("tikv1", metrics=metrics)})
    assert "append 50.0ms" in await run_test("metrics", cluster)  # 0.5s for 10 Raft log appends
    assert "no metrics available" in await run_test("metrics")


@pytest.mark.parametrize("probe", ["pd", "", "nonsense"], ids=["no PD data", "manual test", "unknown probe"])
async def test_deciding_test_always_returns_one_line(probe: str) -> None:
    line = await run_test(probe)
    assert line.startswith("pause of tikv1 or partition of tikv1?")
    assert "\n" not in line
