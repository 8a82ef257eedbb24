"""Test `app test` on the simulator with apps that fail some probes, before or only after a fault.

If an app never recovers, it is restarted as a control experiment, and `trial.control` describes the result.
"""

import asyncio
import random
from pathlib import Path

import pytest

from console.demo.tape.virtual_session import run_in_virtual_time
from console.model.application import ProbeErrorKind, ProbeOutcome, ProbeResult
from console.monitor.impact.probe_errors import ProbeCounts
from console.session.clients.application_controller import NotReadyError
from console.sim.application import SimulatedApplication
from console.suites.app.result import FaultTrial, Survival
from tests.support.marks import parametrize_first_quick

from .simulated_runs import play_faults


def run_flaky_app(
    home: Path, monkeypatch: pytest.MonkeyPatch, seed: int, *, before: float, after: float, restarted: float
) -> FaultTrial:
    """Kill the PD leader under an app with these error rates: before the outage, after it, and after a restart."""
    probe = SimulatedApplication.probe
    chance = random.Random(seed)
    damaged = set()  # the app processes that saw the outage

    def find_rate(app: SimulatedApplication) -> float:
        if not damaged:
            return before
        return after if app in damaged else restarted

    async def probe_flakily(self: SimulatedApplication, probe_id: str) -> ProbeResult:
        if (result := await probe(self, probe_id)).error:
            damaged.add(self)
        elif chance.random() < find_rate(self):
            return ProbeResult(ProbeOutcome.UNKNOWN, "HTTP 500")
        return result

    monkeypatch.setattr(SimulatedApplication, "probe", probe_flakily)
    (trial,) = run_in_virtual_time(play_faults(home, "sim:healthy", "pd-leader-kill"))
    return trial


@pytest.mark.thorough
@pytest.mark.parametrize(("before", "after"), [(0, 0.1), (0, 0.15), (0, 0.3), (0.05, 0.4)])
@parametrize_first_quick("seed", range(2), longest=[1])
def test_errors_above_baseline_mean_app_never_recovered(tmp_path, monkeypatch, seed, before, after) -> None:
    trial = run_flaky_app(tmp_path, monkeypatch, seed, before=before, after=after, restarted=before)
    assert trial.verdict is Survival.NEVER, trial
    assert "was stable" in trial.control


@pytest.mark.thorough
@pytest.mark.parametrize("rate", [0.01, 0.05, 0.1])
@parametrize_first_quick("seed", range(3), longest=[1, 2])
def test_errors_at_the_baseline_rate_are_not_blamed(tmp_path, monkeypatch, seed, rate) -> None:
    trial = run_flaky_app(tmp_path, monkeypatch, seed, before=rate, after=rate, restarted=rate)
    assert trial.verdict is Survival.SURVIVED, trial


@pytest.mark.longest
def test_a_restarted_process_that_passes_only_some_probes_does_not_count_as_working(tmp_path, monkeypatch) -> None:
    """A new process fails too, so the errors cannot be blamed on the old one's recovery."""
    trial = run_flaky_app(tmp_path, monkeypatch, seed=0, before=0, after=0.4, restarted=0.4)
    assert trial.verdict is Survival.NOT_JUDGED
    assert trial.control == "the app still fails after a restart: its probes keep failing (HTTP 500)"


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("workers", "work_s", "quota", "message"),
    [(1, 0.01, 60, "rate-limits"), (2, 2.9, 10**6, "too slow"), (1, 1.3, 10**6, "too slow")],
    ids=["quota runs out", "two slow workers", "one slow worker"],
)
def test_probes_that_overload_the_app_inject_nothing(tmp_path, monkeypatch, workers, work_s, quota, message) -> None:
    """The baseline takes 20s at up to 4 probes/s. That exceeds a quota of 60, and queues up at under 1 request/s."""
    slots = asyncio.Semaphore(workers)
    requests = []

    async def work(_: SimulatedApplication, probe_id: str) -> ProbeResult:
        requests.append(probe_id)
        if len(requests) > quota:
            return ProbeResult(ProbeOutcome.FAILED, "HTTP 429", ProbeErrorKind.RATE_LIMITED)
        async with slots:
            await asyncio.sleep(work_s)
        return ProbeResult()

    monkeypatch.setattr(SimulatedApplication, "probe", work)
    with pytest.raises(NotReadyError, match=message):
        run_in_virtual_time(play_faults(tmp_path, "sim:healthy", "pd-leader-kill"))


@pytest.mark.parametrize(
    ("counts", "baseline", "is_above"),
    [
        pytest.param(ProbeCounts(passed=190, failed=10), ProbeCounts(passed=80, failed=0), True, id="Fisher p=0.032"),
        pytest.param(ProbeCounts(passed=192, failed=8), ProbeCounts(passed=80, failed=0), False, id="Fisher p=0.065"),
        pytest.param(ProbeCounts(passed=1600, failed=400), ProbeCounts(passed=900, failed=100), False, id="only 2x"),
        pytest.param(ProbeCounts(passed=200, failed=0), ProbeCounts(passed=80, failed=0), False, id="no errors"),
        pytest.param(ProbeCounts(passed=0, failed=200), ProbeCounts(passed=0, failed=0), False, id="no baseline"),
    ],
)
def test_a_rate_is_above_the_baseline_only_if_large_and_significant(counts, baseline, is_above) -> None:
    """It must be at least 3x the baseline, with p < 0.05 in Fisher's exact test."""
    assert counts.is_clearly_above(baseline) is is_above
