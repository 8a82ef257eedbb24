"""Measures which servers receive client requests, so that a trial can tell whether its fault reaches the clients."""

import asyncio
from collections import Counter

from console.experiments.runs.harness import RunHarness
from console.model.cluster import Cluster
from console.model.component import Role
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import InstanceFacts
from console.monitor.observe.tidb_metrics import SqlTotals, count_store_requests

METRICS_DEADLINE_S = 8.0
FIRST_RATES_TIMEOUT_S = 20.0  # A rate needs two scrapes, which a new session may not have yet.


async def measure_request_rates(harness: RunHarness, seconds: float) -> dict[str, float]:
    """Return the client requests per second of each store and TiDB server, by name. Raises PlatformError.

    With TiDB, this takes `seconds` and uses TiDB's counters, because those of the stores include its internal requests.
    """
    return await harness.actor.lab.wait_for("request metrics").retry(lambda: _sample_rates(harness, seconds))


async def _sample_rates(harness: RunHarness, seconds: float) -> dict[str, float]:
    servers = [each for each in await harness.actor.lab.list_reachable() if each.role is Role.TIDB and each.running]
    if not servers:
        await harness.wait_until(lambda: _has_store_rates(harness.session.cluster), FIRST_RATES_TIMEOUT_S)
        stores = harness.session.cluster.stores.values()
        return {store.name: store.metrics.rates.get("grpc_n", 0.0) for store in stores if store.metrics}

    async def count_all() -> Counter[str]:
        return sum(await asyncio.gather(*(_count_requests(harness, server) for server in servers)), Counter[str]())

    before = await count_all()
    await harness.clock.sleep(seconds)
    requests = await count_all() - before
    return {name: count / seconds for name, count in requests.items()}


def _has_store_rates(cluster: Cluster) -> bool:
    return all(store.metrics is not None and store.metrics.rates for store in cluster.stores.values())


async def _count_requests(harness: RunHarness, server: InstanceFacts) -> Counter[str]:
    """Return the statements that a TiDB server has received, and the requests that it has sent to each store."""
    lab = harness.actor.lab
    url = lab.build_url(server, server.role.health_port)
    if url is None:
        return Counter()
    totals = SqlTotals()
    counts = Counter[str]()
    name_by_id = {store.pd.id: store.name for store in harness.session.cluster.stores.values() if store.pd}

    def add_lines(text: str) -> None:
        totals.add_lines(text)
        for store_id, count in count_store_requests(text).items():
            if store_id in name_by_id:
                counts[name_by_id[store_id]] += count

    response = await lab.pd.request_member(
        server.service, url, "GET", "/metrics", deadline_s=METRICS_DEADLINE_S, on_lines=add_lines
    )
    if not response.ok:
        raise PlatformError(
            f"failed to read the metrics of {server.service} ({response.failure})", retryable=not response.decided
        )
    counts[server.service] = int(totals.build_values()["sql_n"])
    return counts
