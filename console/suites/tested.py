"""Records what a test runs on, so that a comparison can tell whether anything changed between two tests."""

import shlex
from collections.abc import Sequence

from console.experiments.runs.harness import RunHarness
from console.model.results.checklist import SCRATCH_LAB, Tested
from console.model.servers.election_settings import find_slowest, read_pd_settings, read_raft_settings

from .proxy_advice import SqlProxy
from .topology import ServerRow, list_topology_settings


async def read_tested(harness: RunHarness, servers: Sequence[ServerRow], proxy: SqlProxy) -> Tested:
    """Return the cluster and its settings. The caller adds the workload."""
    cluster = harness.session.cluster
    settings = list_topology_settings(servers)
    if proxy.has_http_check is not None:
        settings["proxy.health-check"] = "http" if proxy.has_http_check else "tcp"
    raft = read_raft_settings(cluster)
    if raft.keys() == cluster.stores.keys() and (slowest := find_slowest(raft)):
        settings["store.max-election-time"] = f"{slowest.max_outage_s:g}s"
    if pd := read_pd_settings(cluster):
        settings["pd.max-election-time"] = f"{pd.max_outage_s:g}s"

    scratch = None if harness.is_embedded else await harness.find_scratch()
    if scratch is not None:
        config = [each for each in scratch.spec.settings if not each.startswith("proxy.health-check=")]
        settings["lab.config"] = shlex.join(sorted(config)) or "the defaults"
    return Tested(cluster=harness.project if scratch is None else SCRATCH_LAB, settings=tuple(settings.items()))
