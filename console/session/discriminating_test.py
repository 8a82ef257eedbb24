"""The test that decides between two explanations: read-only probes, with one line of result each."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from console.model.cluster import Cluster, Probe
from console.model.diagnosis import Contest
from console.model.text import clean_line
from console.model.view import ComponentDetails
from console.observe import probe
from console.observe.addresses import ComponentAddresses

DEADLINE_S = 1.0
PORT_REQUESTS = 4
DetailsReader = Callable[[str], Awaitable[ComponentDetails]]


async def run_deciding_test(
    contest: Contest, cluster: Cluster, directory: ComponentAddresses, details: DetailsReader
) -> str:
    """Run the probe of a contradiction and return one line of result. It never uses the injector, and only reads."""
    name = contest.component.split(",")[0]
    if contest.probe == "state":
        result = await _read_state(name, details)
    elif contest.probe == "log":
        result = await _read_log(name, details)
    elif contest.probe == "port":
        result = await _probe_port(name, directory)
    elif contest.probe == "metrics":
        result = _describe_metrics(name, cluster)
    elif contest.probe == "pd":
        result = _describe_pd(cluster)
    else:
        result = "please run this test yourself: the console has no probe for it"
    return clean_line(f"{' or '.join(contest.between)}? {contest.test}. Found: {result}", 600)


async def _read_state(name: str, details: DetailsReader) -> str:
    seen = await details(name)
    if seen.error:
        return seen.error
    shown = ("state", "started", "restarts", "networks", "limits")
    return "; ".join(f"{label} {value}" for label, value in seen.inspected if label in shown)


async def _read_log(name: str, details: DetailsReader) -> str:
    seen = await details(name)
    return seen.error or (" | ".join(line[:120] for line in seen.log[-3:]) or "its log is empty")


async def _probe_port(name: str, directory: ComponentAddresses) -> str:
    """Open fresh connections, one after the other; return how each ended and how long it took."""
    role = directory.find_role(name)
    url = directory.list_urls(role).get(name)
    if url is None:
        return f"no address of {name} is known"
    answers = []
    for _ in range(PORT_REQUESTS):
        answer = await probe.get(url, role.traits.path, DEADLINE_S)
        outcome = f"HTTP {answer['status']}" if "status" in answer else str(answer["error"])
        answers.append(f"{outcome} in {answer['rtt_ms']:.1f} ms")
        await asyncio.sleep(0.1)
    return f"{name}: {', '.join(answers)}"


_SHOWN_MEANS = {
    "append_s": ("append_n", "append"),
    "commit_s": ("commit_n", "commit"),
    "wait_s": ("wait_n", "wait for a thread"),
    "grpc_s": ("grpc_n", "request"),
}


def _describe_metrics(name: str, cluster: Cluster) -> str:
    store = cluster.stores.get(name)
    if store is None or store.metrics is None or not store.metrics.rates:
        return f"{name} serves no metrics here"
    rates = store.metrics.rates
    means = [
        f"{label} {rates[total] / rates[count] * 1000:.1f} ms"
        for total, (count, label) in _SHOWN_MEANS.items()
        if total in rates and rates.get(count, 0.0) > 0
    ]
    links = [f"{k.removeprefix('net_n/')} {v:.0f}/s" for k, v in sorted(rates.items()) if k.startswith("net_n/")]
    failing = f"PD failures {rates.get('pd_failures', 0.0):.1f}/s"
    return f"{name} {cluster.t - store.metrics.at:.0f} s ago: {', '.join([*means, failing])}; links {', '.join(links)}"


def _describe_pd(cluster: Cluster) -> str:
    answering = [name for name in cluster.members if _is_answering(cluster.get_port_probe(name))]
    schedulers = ", ".join(cluster.schedulers) or "none known"
    return f"PD leader {cluster.leader or 'none'}; answering {', '.join(sorted(answering))}; schedulers {schedulers}"


def _is_answering(seen: Probe) -> bool:
    return seen.reach.answered
