"""Times the workload's requests in `cluster test`, and compares its verdicts with them.

No measurement code is shared with the console.
"""

import asyncio
import contextlib
import io
import json
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from unittest import mock

from console.cli.main import run
from console.suites.cluster.trial import ScenarioTrial
from console.workloads.consistency.sql_client import SqlClient

from .history import ClientRequest

SLOW_S = 3.0  # A request that takes this long was disrupted.
PASS_TOLERANCE_S = 1.0  # The console samples the clients once a second.
FAIL_TOLERANCE_S = 3.0  # It also counts the time in which throughput is low, but no request is slow.


@contextlib.contextmanager
def time_requests(requests: list[ClientRequest], check_requests: list[ClientRequest] | None = None) -> Iterator[None]:
    """Append each request of the built-in SQL workload to a list, and those of the data check to another."""
    send = SqlClient.run

    async def time_request(client, *args, **kwargs):
        now = asyncio.get_running_loop().time
        request = ClientRequest(now())
        if client.database.endswith("load"):
            requests.append(request)
        elif check_requests is not None:
            check_requests.append(request)
        result = await send(client, *args, **kwargs)
        request.ended, request.has_failed = now(), bool(result.error)
        return result

    with mock.patch.object(SqlClient, "run", time_request):
        yield


def measure_disruption(requests: Iterable[ClientRequest], began: float, reverted: float, *, by_series: bool) -> float:
    """Return the time from the injection to the last failed or slow request.

    Args:
        by_series: Return the longest series of such requests instead, because there were several causes.
    """
    disrupted = [each for each in requests if each.has_failed or each.ended - each.began >= SLOW_S]
    series_began = series_ended = began
    longest_s = 0.0
    for request in disrupted:
        if request.ended > began and request.began < reverted:
            if by_series and request.began > series_ended + SLOW_S:
                series_began = request.began
            series_ended = max(series_ended, request.ended)
            longest_s = max(longest_s, series_ended - series_began)
    return longest_s


def describe_contradiction(scenario: dict, disruption_s: float, rto_s: float) -> str:
    """Describe a verdict other than PASS for a disruption within the RTO or FAIL for a longer one, or return ""."""
    name, verdict = scenario["name"], scenario["result"]
    if verdict not in ("PASS", "FAIL"):
        return f"{name} was not judged: {scenario['explanation']}"
    if disruption_s > rto_s + PASS_TOLERANCE_S if verdict == "PASS" else disruption_s < rto_s - FAIL_TOLERANCE_S:
        return f"{name} is {verdict} after {disruption_s:.0f}s: {scenario['explanation']}"
    return ""


@dataclass
class TimedTest:
    """A `cluster test --sim` command, which has a simulator of its own."""

    result: dict = field(default_factory=dict)
    requests: list[ClientRequest] = field(default_factory=list)
    faults: dict[str, tuple[float, float]] = field(default_factory=dict)

    def list_contradictions(self) -> list[str]:
        contradictions = []
        for scenario in self.result["scenarios"]:
            name = scenario["name"]
            if name not in self.faults:
                contradictions.append(f"{name} did not run: {scenario['explanation']}")
                continue
            seconds = measure_disruption(self.requests, *self.faults[name], by_series=name == "rolling-restart")
            contradictions.append(describe_contradiction(scenario, seconds, self.result["rto_s"]))
        return list(filter(None, contradictions))


def run_timed_test(*arguments: str) -> TimedTest:
    """Run a `cluster test --sim` command in this process."""
    observed = TimedTest()
    collect = ScenarioTrial.collect

    async def note_fault(trial):
        if trial.evidence.fault is not None:
            observed.faults[trial.name] = tuple(trial.harness.clock.zero + t for t in trial.evidence.fault)
        await collect(trial)

    with (
        time_requests(observed.requests),
        mock.patch.object(ScenarioTrial, "collect", note_fault),
        contextlib.redirect_stdout(io.StringIO()) as output,
        contextlib.redirect_stderr(io.StringIO()) as progress,
    ):
        run([*arguments, "--yes", "--json"])
    assert observed.requests, progress.getvalue()
    observed.result = json.loads(output.getvalue())
    return observed
