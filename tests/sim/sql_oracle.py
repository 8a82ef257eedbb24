"""Compares the verdicts of `cluster test --sim` with what each simulated request experienced.

The oracle times the workload's requests itself, and shares no measurement code with the console. To check a range of
seeds, run `python -m tests.sim.sql_oracle FIRST LAST [OPTION...]`.
"""

from __future__ import annotations

import asyncio
import contextlib
import io
import json
import math
import os
import sys
import tempfile
from dataclasses import dataclass, field
from unittest import mock

from console.cli.main import run
from console.consistency.sql_client import SqlClient
from console.trials.cluster.trial import ScenarioTrial

SLOW_S = 3.0  # A request that takes this long was disrupted.
TOLERANCE_S = 3.0


@dataclass
class Request:
    began: float
    ended: float = math.inf
    has_failed: bool = False


@dataclass
class OracleRun:
    result: dict = field(default_factory=dict)
    requests: list[Request] = field(default_factory=list)
    faults: dict[str, tuple[float, float]] = field(default_factory=dict)

    def measure_disruption(self, scenario: str) -> float:
        """Return the time from the injection to the last failed or slow request.

        For a rolling restart, return the longest series of such requests instead.
        """
        began, reverted = self.faults[scenario]
        disrupted = [each for each in self.requests if each.has_failed or each.ended - each.began >= SLOW_S]
        series_began = series_ended = began
        longest_s = 0.0
        for request in disrupted:
            if request.ended > began and request.began < reverted:
                if scenario == "rolling-restart" and request.began > series_ended + SLOW_S:
                    series_began = request.began
                series_ended = max(series_ended, request.ended)
                longest_s = max(longest_s, series_ended - series_began)
        return longest_s

    def list_contradictions(self) -> list[str]:
        contradictions = []
        rto_s = self.result["rto_s"]
        for scenario in self.result["scenarios"]:
            name, verdict = scenario["name"], scenario["result"]
            if verdict not in ("PASS", "FAIL") or name not in self.faults:
                contradictions.append(f"{name} was not judged: {scenario['explanation']}")
                continue
            seconds = self.measure_disruption(name)
            if abs(seconds - rto_s) > TOLERANCE_S and (verdict == "PASS") != (seconds < rto_s):
                contradictions.append(f"{name} is {verdict} after {seconds:.0f}s: {scenario['explanation']}")
        return contradictions


def run_with_oracle(*arguments: str) -> OracleRun:
    """Run a `cluster test` command in this process."""
    observed = OracleRun()
    send, collect = SqlClient.run, ScenarioTrial.collect

    async def time_request(client, *args, **kwargs):
        now = asyncio.get_running_loop().time
        request = Request(now())
        if client.database.endswith("load"):  # The other client is the data check.
            observed.requests.append(request)
        result = await send(client, *args, **kwargs)
        request.ended, request.has_failed = now(), bool(result.error)
        return result

    async def note_fault(trial):
        if trial.evidence.fault is not None:
            observed.faults[trial.name] = tuple(trial.harness.clock.zero + t for t in trial.evidence.fault)
        await collect(trial)

    with (
        mock.patch.object(SqlClient, "run", time_request),
        mock.patch.object(ScenarioTrial, "collect", note_fault),
        contextlib.redirect_stdout(io.StringIO()) as output,
        contextlib.redirect_stderr(io.StringIO()) as progress,
    ):
        run([*arguments, "--yes", "--json"])
    assert observed.requests, progress.getvalue()
    observed.result = json.loads(output.getvalue())
    return observed


def main() -> int:
    first, last, *options = sys.argv[1:]
    has_contradiction = False
    for seed in range(int(first), int(last) + 1):
        with tempfile.TemporaryDirectory() as home:
            os.environ["CHAOS_CONSOLE_HOME"] = home
            observed = run_with_oracle("cluster", "test", "--sim", "--tidb=2", f"--seed={seed}", *options)
        contradictions = observed.list_contradictions()
        failed = [each["name"] for each in observed.result["scenarios"] if each["result"] != "PASS"]
        print(f"seed {seed}: not passed {failed}, contradictions {contradictions}", flush=True)
        has_contradiction |= bool(contradictions)
    return has_contradiction


if __name__ == "__main__":
    sys.exit(main())
