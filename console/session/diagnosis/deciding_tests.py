"""Runs deciding tests, the read-only checks that choose between two competing hypotheses.

`Ambiguity.probe` names the type of test, and `Ambiguity.test` describes it to the user.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from typing import Any, NamedTuple

from msgspec import Struct, field

from console.model.cluster import Cluster
from console.model.incidents.diagnosis import Ambiguity
from console.model.view import ComponentDetails
from console.monitor.diagnose.pipeline import DiagnosedIncident, DiagnosisPipeline
from console.monitor.observe import probe
from console.monitor.observe.addresses import ComponentAddresses
from console.util.safe_output import clean_line

from .diagnosis_policy import MAX_RECENT_INCIDENTS

DEADLINE_S = 1.0
PORT_REQUESTS = 4
DetailsReader = Callable[[str], Awaitable[ComponentDetails]]
# The key of each total time, mapped to the key of its count and the label of their quotient.
_SHOWN_MEANS = {
    "append_s": ("append_n", "append"),
    "commit_s": ("commit_n", "commit"),
    "wait_s": ("wait_n", "thread wait"),
    "grpc_s": ("grpc_n", "request"),
}
MIN_AMBIGUITY_S = 3.0  # early evidence resolves most ambiguities
MAX_RESULTS = 50
MAX_RESULT_LENGTH = 600
IN_PROGRESS_TEXT = "looking"  # shown in place of the result while a test runs
ENGINE_PROBES = ("state", "log")  # these query the engine, which data-plane mode forbids


class DecidingResult(Struct, frozen=True):
    finding: str
    summary: str  # the question, the test and the finding on one line


async def run_deciding_test(
    ambiguity: Ambiguity, cluster: Cluster, directory: ComponentAddresses, fetch_details: DetailsReader
) -> DecidingResult:
    """Run the read-only probe for an ambiguity and return its result."""
    name = ambiguity.component.split(",")[0]
    if ambiguity.probe == "state":
        result = await _read_state(name, fetch_details)
    elif ambiguity.probe == "log":
        result = await _read_log(name, fetch_details)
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


async def _read_state(name: str, fetch_details: DetailsReader) -> str:
    instance_details = await fetch_details(name)
    if instance_details.error:
        return instance_details.error
    shown_fields = ("state", "started", "restarts", "networks", "limits")
    return "; ".join(f"{label} {value}" for label, value in instance_details.inspected if label in shown_fields)


async def _read_log(name: str, fetch_details: DetailsReader) -> str:
    instance_details = await fetch_details(name)
    if instance_details.error:
        return instance_details.error
    last_lines = [line[:120] for line in instance_details.log[-3:]]
    return " | ".join(last_lines) or "its log is empty"


async def _probe_port(name: str, directory: ComponentAddresses) -> str:
    """Probe a port with several new connections, and describe each outcome and response time."""
    role = directory.find_role(name)
    url = directory.list_urls(role).get(name)
    if url is None:
        return f"no known address for {name}"
    outcomes = []
    for _ in range(PORT_REQUESTS):
        response = await probe.get(url, role.traits.path, DEADLINE_S, directory.tls)
        outcome = f"HTTP {response['status']}" if "status" in response else str(response["error"])
        outcomes.append(f"{outcome} in {response['rtt_ms']:.1f}ms")
        await asyncio.sleep(0.1)
    return f"{name}: {', '.join(outcomes)}"


def _describe_metrics(name: str, cluster: Cluster) -> str:
    store = cluster.stores.get(name)
    if store is None or store.metrics is None or not store.metrics.rates:
        return f"no metrics available for {name}"
    rates = store.metrics.rates

    measures = []
    for total_key, (count_key, label) in _SHOWN_MEANS.items():
        if total_key in rates and rates.get(count_key, 0.0) > 0:
            mean_ms = rates[total_key] / rates[count_key] * 1000
            measures.append(f"{label} {mean_ms:.1f}ms")
    measures.append(f"PD failures {rates.get('pd_failures', 0.0):.1f}/s")

    links = []
    for key, rate in sorted(rates.items()):
        if key.startswith("net_n/"):
            links.append(f"{key.removeprefix('net_n/')} {rate:.0f}/s")

    age_s = cluster.t - store.metrics.at
    return f"{name} {age_s:.0f}s ago: {', '.join(measures)}; links {', '.join(links)}"


def _describe_pd(cluster: Cluster) -> str:
    responding = sorted(name for name in cluster.members if cluster.get_port_probe(name).reach.answered)
    schedulers = ", ".join(cluster.schedulers) or "none known"
    return f"PD leader {cluster.leader or 'none'}; responding {', '.join(responding)}; schedulers {schedulers}"


class _PendingAmbiguity(NamedTuple):
    """An untested ambiguity. Its timer restarts whenever the competing hypotheses change."""

    hypotheses: frozenset[str]
    since: float


class DecidingTestSchedule(Struct):
    """Tracks which deciding tests are due and stores their results."""

    results: dict[str, str] = field(default_factory=dict)  # one-line result by incident ID
    _pending: dict[str, _PendingAmbiguity] = field(default_factory=dict)  # by incident ID

    def claim_next_due(
        self, diagnosed: Iterable[DiagnosedIncident], now: float, *, blind: bool
    ) -> tuple[str, Ambiguity] | None:
        """Update the timers, and return the next (incident ID, ambiguity) to test, or None.

        An ambiguity is due once it has lasted `MIN_AMBIGUITY_S` in an open incident that has not been tested. Each
        incident is returned only once, because this call stores `IN_PROGRESS_TEXT` as its result.

        Args:
            blind: Whether the session runs with `--blind`, in which case tests that query the engine are skipped.
        """
        for each in diagnosed:
            incident_id = each.incident.id
            ambiguity = each.diagnosis.ambiguity
            is_finished = each.incident.ended is not None or incident_id in self.results
            if is_finished or ambiguity is None or not ambiguity.probe:
                self._pending.pop(incident_id, None)
                continue
            if blind and ambiguity.probe in ENGINE_PROBES:
                continue

            hypotheses = frozenset(ambiguity.between)
            pending = self._pending.get(incident_id)
            if pending is None or pending.hypotheses != hypotheses:
                self._pending[incident_id] = _PendingAmbiguity(hypotheses, since=now)
            elif now - pending.since >= MIN_AMBIGUITY_S:
                self.record_result(incident_id, IN_PROGRESS_TEXT)
                return incident_id, ambiguity
        return None

    def record_result(self, incident_id: str, result: str) -> None:
        recent = dict(list(self.results.items())[-MAX_RESULTS:])
        self.results = {**recent, incident_id: result}  # Views hold the old dictionary, so it must not change.


class DecidingTests:
    """Runs deciding tests automatically or on request. Views expose the results as `View.looks`.

    Args:
        fetch_details: Fetches a component's state and log tail from the platform.
        on_change: Called when a result is stored.
        start_task: Runs a named coroutine in the background.
    """

    def __init__(
        self,
        pipeline: DiagnosisPipeline,
        directory: ComponentAddresses,
        fetch_details: DetailsReader,
        on_change: Callable[[], None],
        start_task: Callable[[str, Coroutine[Any, Any, object]], None],
    ) -> None:
        self._pipeline = pipeline
        self._directory = directory
        self._fetch_details = fetch_details
        self._on_change = on_change
        self._start_task = start_task
        self._schedule = DecidingTestSchedule()

    @property
    def results(self) -> dict[str, str]:
        """The one-line results, by incident ID."""
        return self._schedule.results

    def start_due_test(self, now: float) -> None:
        """Start a test for the next ambiguity that has lasted long enough, if any."""
        recent = self._pipeline.diagnosed[-MAX_RECENT_INCIDENTS:]
        due = self._schedule.claim_next_due(recent, now, blind=self._pipeline.detection.blind)
        if due is not None:
            incident_id, ambiguity = due
            self._start_task(f"deciding test {incident_id}", self.run_test(incident_id, ambiguity))

    async def run_test(self, incident_id: str, ambiguity: Ambiguity) -> str:
        """Run one test, store its result for the incident, and return the summary."""
        result = await run_deciding_test(ambiguity, self._pipeline.cluster, self._directory, self._fetch_details)
        self._schedule.record_result(incident_id, result.finding or result.summary)
        self._on_change()
        return result.summary
