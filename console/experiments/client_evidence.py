"""Judges whether the user's load tool and app were using this cluster. `runs/client_use.py` collects the evidence."""

from collections.abc import Hashable, Mapping, Sequence

from console.model.checks import CheckResult, CheckStatus
from console.model.clients.client_impact import ClientImpact
from console.model.cluster import Cluster
from console.model.impact_periods import Source
from console.monitor.impact.thresholds import MIN_CLIENT_OPS

WORKLOAD_CHECK = "workload-uses-cluster"
MIN_REQUESTS_PER_OP = 0.2  # A client can batch its operations, or serve some from a cache.
MIN_NOISE_RATIO = 2.0  # The client's requests must be this many times the variation of the other clients' requests.
_APP_STEP = (
    "Use a probe that reads or writes data in this cluster. If it does, pause the other clients, or give the console "
    "a SQL login with the PROCESS privilege."
)
_TOOL_STEP = (
    "Point the tool at this cluster with {sql_host} and {sql_port}, or {pd}. If it runs in a container or on another "
    "host, pause the other clients, and start this test from a shell."
)

Rates = Mapping[Hashable, float]  # Requests per second during one window, by counter.


def check_workload_use(cluster: Cluster, impact: ClientImpact) -> CheckResult:
    """Check that the session's app and load tool, if it has any, depend on this cluster.

    Call `start_load_tool` and `observe_application` before the fault. The console's own clients always pass, because
    they verify the cluster ID.
    """

    def is_proven(source: Source) -> bool:
        is_measured = impact.traffic is not None and impact.traffic.source is source
        return cluster.client_use.get(source, False) or (is_measured and impact.has_client_reacted)

    if cluster.application is not None and not is_proven(Source.APPLICATION):
        subject, next_step = "the app probe", _APP_STEP
    elif cluster.load_tool is not None and not is_proven(Source.CLIENT):
        subject, next_step = cluster.load_tool.name, _TOOL_STEP
    else:
        return CheckResult(WORKLOAD_CHECK, CheckStatus.PASS)
    explanation = f"Nothing shows that {subject} uses this cluster: no requests could be traced to it."
    return CheckResult(WORKLOAD_CHECK, CheckStatus.UNKNOWN, explanation, next_step)


def find_min_requests(reported_ops: float) -> float:
    """Return the fewest requests per second that can be the work of a client that reports this throughput."""
    return MIN_REQUESTS_PER_OP * max(MIN_CLIENT_OPS, reported_ops)


def has_added_requests(without: Sequence[Rates], with_client: Sequence[Rates], reported_ops: float) -> bool:
    """Return whether some counter was clearly higher in every window with the client than in every one without it."""
    for counter in with_client[0]:
        others = [window.get(counter, 0.0) for window in without]
        added = min(window.get(counter, 0.0) for window in with_client) - max(others)
        if added >= max(find_min_requests(reported_ops), MIN_NOISE_RATIO * (max(others) - min(others))):
            return True
    return False
