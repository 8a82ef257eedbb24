"""Runs deciding tests, the read-only checks that choose between two competing hypotheses."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from typing import Any

from msgspec import Struct, field

from console.diagnose.pipeline import DiagnosedIncident, DiagnosisPipeline
from console.model.cluster import Cluster, Probe
from console.model.diagnosis import Ambiguity
from console.model.view import ComponentDetails
from console.observe import probe
from console.observe.addresses import ComponentAddresses
from console.util.safe_output import clean_line

from .diagnosis_policy import MAX_RECENT_INCIDENTS

DEADLINE_S = 1.0
PORT_REQUESTS = 4
DetailsReader = Callable[[str], Awaitable[ComponentDetails]]
_SHOWN_MEANS = {
    "append_s": ("append_n", "append"),
    "commit_s": ("commit_n", "commit"),
    "wait_s": ("wait_n", "thread wait"),
    "grpc_s": ("grpc_n", "request"),
}
MIN_AMBIGUITY_S = 3.0  # early evidence resolves most ambiguities
MAX_RESULTS = 50
MAX_RESULT_LENGTH = 600
ENGINE_PROBES = ("state", "log")  # these query the engine, which data-plane mode forbids


class DecidingResult(Struct, frozen=True):
    """The result of a deciding test."""

    finding: str
    summary: str  # the question, the test and the finding on one line


async def run_deciding_test(
    ambiguity: Ambiguity, cluster: Cluster, directory: ComponentAddresses, details: DetailsReader
) -> DecidingResult:
    """Run the read-only probe for an ambiguity and return its result."""
    name = ambiguity.component.split(",")[0]
    if ambiguity.probe == "state":
        result = await _read_state(name, details)
    elif ambiguity.probe == "log":
        result = await _read_log(name, details)
    elif ambiguity.probe == "port":
        result = await _probe_port(name, directory)
    elif ambiguity.probe == "metrics":
        result = _describe_metrics(name, cluster)
    elif ambiguity.probe == "pd":
        result = _describe_pd(cluster)
    else:
        result = "run this test manually: the console has no probe for it"
    summary = clean_line(f"{' or '.join(ambiguity.between)}? {ambiguity.test}. Found: {result}", MAX_RESULT_LENGTH)
    return DecidingResult(clean_line(result, MAX_RESULT_LENGTH), summary)


async def _read_state(name: str, details: DetailsReader) -> str:
    instance_details = await details(name)
    if instance_details.error:
        return instance_details.error
    shown_fields = ("state", "started", "restarts", "networks", "limits")
    return "; ".join(f"{label} {value}" for label, value in instance_details.inspected if label in shown_fields)


async def _read_log(name: str, details: DetailsReader) -> str:
    instance_details = await details(name)
    return instance_details.error or (
        " | ".join(line[:120] for line in instance_details.log[-3:]) or "its log is empty"
    )


async def _probe_port(name: str, directory: ComponentAddresses) -> str:
    """Probe a port with several new connections, and describe each outcome and response time."""
    role = directory.find_role(name)
    url = directory.list_urls(role).get(name)
    if url is None:
        return f"no known address for {name}"
    answers = []
    for _ in range(PORT_REQUESTS):
        answer = await probe.get(url, role.traits.path, DEADLINE_S, directory.tls)
        outcome = f"HTTP {answer['status']}" if "status" in answer else str(answer["error"])
        answers.append(f"{outcome} in {answer['rtt_ms']:.1f}ms")
        await asyncio.sleep(0.1)
    return f"{name}: {', '.join(answers)}"


def _describe_metrics(name: str, cluster: Cluster) -> str:
    store = cluster.stores.get(name)
    if store is None or store.metrics is None or not store.metrics.rates:
        return f"no metrics available for {name}"
    rates = store.metrics.rates
    means = [
        f"{label} {rates[total] / rates[count] * 1000:.1f}ms"
        for total, (count, label) in _SHOWN_MEANS.items()
        if total in rates and rates.get(count, 0.0) > 0
    ]
    links = [f"{k.removeprefix('net_n/')} {v:.0f}/s" for k, v in sorted(rates.items()) if k.startswith("net_n/")]
    failure_text = f"PD failures {rates.get('pd_failures', 0.0):.1f}/s"
    return (
        f"{name} {cluster.t - store.metrics.at:.0f}s ago: {', '.join([*means, failure_text])}; links {', '.join(links)}"
    )


def _describe_pd(cluster: Cluster) -> str:
    answering_members = [name for name in cluster.members if _is_answering(cluster.get_port_probe(name))]
    schedulers = ", ".join(cluster.schedulers) or "none known"
    return (
        f"PD leader {cluster.leader or 'none'}; responding {', '.join(sorted(answering_members))}; schedulers "
        f"{schedulers}"
    )


def _is_answering(seen: Probe) -> bool:
    return seen.reach.answered


class DecidingTestRunner(Struct):
    """Tracks which deciding tests are due and stores their results."""

    results: dict[str, str] = field(default_factory=dict)  # one-line result by incident ID
    _since: dict[str, tuple[frozenset[str], float]] = field(default_factory=dict)

    def find_due(
        self, diagnosed: Iterable[DiagnosedIncident], now: float, *, blind: bool
    ) -> tuple[str, Ambiguity] | None:
        """Return the next (incident ID, ambiguity) to test, or None.

        An ambiguity is due once it has lasted `MIN_AMBIGUITY_S` in an open incident that has not been tested.
        """
        for j in diagnosed:
            ambiguity = j.diagnosis.ambiguity
            if (
                ambiguity is None
                or not ambiguity.probe
                or j.incident.ended is not None
                or j.incident.id in self.results
            ):
                self._since.pop(j.incident.id, None)
                continue
            if blind and ambiguity.probe in ENGINE_PROBES:
                continue
            between = frozenset(ambiguity.between)
            previous = self._since.get(j.incident.id)
            if previous is None or previous[0] != between:
                self._since[j.incident.id] = (between, now)
            elif now - previous[1] >= MIN_AMBIGUITY_S:
                self.record_result(j.incident.id, "looking")
                return j.incident.id, ambiguity
        return None

    def record_result(self, incident: str, result: str) -> None:
        """Store the result of a test."""
        self.results = {**dict(list(self.results.items())[-MAX_RESULTS:]), incident: result}


class DecidingTests:
    """Runs deciding tests automatically or on request. Results appear in `View.looks`."""

    def __init__(
        self,
        pipeline: DiagnosisPipeline,
        directory: ComponentAddresses,
        details: DetailsReader,
        changed: Callable[[], None],
        start_task: Callable[[str, Coroutine[Any, Any, object]], None],
    ) -> None:
        self._pipeline = pipeline
        self._directory = directory
        self._details = details
        self._changed = changed
        self._start_task = start_task
        self._ambiguities = DecidingTestRunner()

    @property
    def results(self) -> dict[str, str]:
        """The one-line results, by incident ID."""
        return self._ambiguities.results

    def start_due_test(self, now: float) -> None:
        """Start a test for the next ambiguity that has lasted long enough, if any."""
        recent = self._pipeline.diagnosed[-MAX_RECENT_INCIDENTS:]
        due = self._ambiguities.find_due(recent, now, blind=self._pipeline.detection.blind)
        if due is not None:
            self._start_task(f"deciding test {due[0]}", self.run_test(*due))

    async def run_test(self, incident: str, ambiguity: Ambiguity) -> str:
        """Run one test, store its result for the incident, and return the summary."""
        result = await run_deciding_test(ambiguity, self._pipeline.cluster, self._directory, self._details)
        self._ambiguities.record_result(incident, result.finding or result.summary)
        self._changed()
        return result.summary
