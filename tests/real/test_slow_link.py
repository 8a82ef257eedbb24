"""Test `--pd` on real PD members and stores, over a 300ms round trip with 1% loss."""

import contextlib
import itertools
import signal
import time
from urllib.parse import urlsplit

import pytest

from tests.support.ports import reserve_port
from tests.support.real_cluster import RealCluster, wait_until
from tests.support.slow_link import SlowLink

from .cli import Cli

IDLE_S = 60
BASELINE_S = 20
FAULT_S = 15


@pytest.fixture(scope="module")
def link():
    with SlowLink(round_trip_s=0.3, loss=0.01).run() as running_link:
        yield running_link


@pytest.fixture(scope="module", params=["plain", "tls"])
def cluster(request, programs, link, tmp_path_factory):
    with contextlib.ExitStack() as stack:
        ports = (stack.enter_context(reserve_port()) for _ in itertools.count())
        cluster = RealCluster(programs, tmp_path_factory.mktemp("link"), ports, has_tls=request.param == "tls")
        for store in cluster.stores:  # only the console uses this address
            store.command.append(f"--advertise-status-addr=127.0.0.1:{link.forward(urlsplit(store.health_url).port)}")
        with cluster.run():
            wait_until(cluster.is_replicated, "replication")
            yield cluster


@pytest.fixture
def cli(cluster, link) -> Cli:
    urls = [f"{url.scheme}://127.0.0.1:{link.forward(url.port)}" for url in map(urlsplit, cluster.pd_urls.values())]
    return Cli(cluster.folder, ("--pd", ",".join(urls)))


def test_healthy_cluster_opens_no_incident_and_few_connections(cli, link):
    count_before = link.connection_count
    with cli.watch() as incidents:
        time.sleep(IDLE_S)
    assert incidents == []
    assert 0 < link.connection_count - count_before < 2 * IDLE_S

    status = cli.run_json("status")
    assert (status["level"], status["troubles"]) == ("GREEN", [])


def test_paused_store_is_found(cli, cluster):
    store = cluster.stores[0]
    with cli.watch() as incidents:
        time.sleep(BASELINE_S)
        store.process.send_signal(signal.SIGSTOP)
        time.sleep(FAULT_S)
        store.process.send_signal(signal.SIGCONT)
    (incident,) = incidents
    assert f"--addr={incident['component']}" in store.command
    assert incident["fault"] == "pause"
