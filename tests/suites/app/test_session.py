"""Test a simulated application in `app test`, the UI and the demo.

sim:healthy times out and retries. sim:stuck waits for the PD leader without a timeout. `play_faults` returns one trial
per fault, with times in seconds since its injection.
"""

import asyncio
import re
from pathlib import Path

import pytest

from console.demo.script import find_script
from console.demo.tape.virtual_session import open_virtual_session, play_demo, run_in_virtual_time
from console.model.application import ProbeResult
from console.model.fault import InjectionRequest
from console.model.injections.fault_record import align_periods
from console.model.results.checklist import Skip
from console.monitor.impact.cluster_status import build_cluster_status
from console.session.clients.application_controller import NotReadyError
from console.settings import ApplicationSettings
from console.sim.application import SimulatedApplication
from console.suites.app.result import Survival
from tests.support.results import format_session
from tests.ui.map_reading import read_map

from .simulated_runs import play_faults

pytestmark = pytest.mark.thorough


@pytest.mark.longest
def test_healthy_app_stalls_but_survives_faults(tmp_path: Path) -> None:
    names = ("cluster-restart", "store-partition", "pd-leader-pause")
    restart, store, leader = run_in_virtual_time(play_faults(tmp_path, "sim:healthy", *names))

    assert [trial.verdict for trial in (store, leader, restart)] == ["survived", "survived", "not played"]
    assert store.longest_stall_s > 5  # It has to wait for an election.
    assert leader.longest_stall_s > 5
    assert restart.reason == "requires a scratch lab"  # Only a disposable cluster may be stopped entirely.
    assert restart.skip is Skip.NOT_APPLICABLE


def test_stuck_app_recovers_only_after_revert(tmp_path: Path) -> None:
    (trial,) = run_in_virtual_time(play_faults(tmp_path, "sim:stuck", "pd-leader-pause"))

    assert trial.verdict == Survival.AFTER_REVERT
    assert trial.error == "timed out after 10s"  # the probe's timeout
    assert trial.error_kind == "timeout"
    # The trial waits more than 20s after the failover before it gives up and reverts.
    assert trial.cluster_back_s + 20 < trial.reverted_s < trial.application_back_s


@pytest.mark.longest
def test_broken_app_is_restarted_before_next_fault(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    probe = SimulatedApplication.probe

    async def fail_for_good(self: SimulatedApplication, probe_id: str) -> ProbeResult:
        """Repeat this process's first error forever."""
        error = (await probe(self, probe_id)).error
        self.lasting_error = getattr(self, "lasting_error", "") or error
        return ProbeResult(error=self.lasting_error)

    monkeypatch.setattr(SimulatedApplication, "probe", fail_for_good)
    first, second = run_in_virtual_time(play_faults(tmp_path, "sim:healthy", "store-kill", "pd-leader-kill"))
    assert (first.verdict, first.error) == (Survival.NEVER, "the region has no leader")
    assert first.control.startswith("after a restart, the app was stable")
    # The second trial measures a new stall, which starts at its injection and before the cluster recovers.
    assert second.stalls[0].began < 2 < second.cluster_back_s


def test_injection_is_refused_until_app_is_ready(monkeypatch: pytest.MonkeyPatch) -> None:
    async def refuse(*_: object) -> ProbeResult:
        return ProbeResult(error="HTTP 503")

    async def inject() -> str:
        async with open_virtual_session(seed=1, application=ApplicationSettings("sim:healthy")) as session:
            with pytest.raises(NotReadyError, match=r"no probe passed within the 60s startup timeout \(HTTP 503\)"):
                await session.application.wait_until_ready()
            return (await session.operations.inject(InjectionRequest("kill", "tikv0"))).code

    monkeypatch.setattr(SimulatedApplication, "probe", refuse)
    assert run_in_virtual_time(inject()) == "APP_NOT_READY"


@pytest.mark.longest
def test_demo_shows_app_in_map_status_and_summary() -> None:
    """The demo pauses the PD leader under sim:stuck. Its frames are successive views of the UI."""
    demo = play_demo(find_script("app"), 1)
    assert demo.code == 0

    # The map shows the stuck app at every terminal size.
    sentence = "the cluster has recovered, but the app is still down after "
    app_down_view = next(view for view in demo.frames if build_cluster_status(view).state.summary.startswith(sentence))
    for size in ((80, 24), (120, 40), (160, 48)):
        text = asyncio.run(read_map(app_down_view, size))
        assert " application " in text
        assert "stuck for " in text

    # The summary shows its stall, and the chart shows the same impact periods as the fault's record.
    final_view = demo.frames[-1]
    assert "app stalled" in format_session(final_view)
    charted = align_periods(final_view.impact.periods, final_view.fault_records)
    assert charted == list(final_view.fault_records[0].impact.periods)

    # The timeline lists the events in order. Durations and details in parentheses are stripped.
    lines = [re.split(r" after | \(", event.text)[0] for event in final_view.timeline if "app" in event.text.split()]
    expected = ["app ready", "app stalled", "cluster recovered; app still down", "app resumed"]
    assert [line for line in lines if line in expected] == expected

    # Only the final chapter is marked as failed.
    caption = [view.chapter.caption for view in demo.frames if view.chapter][-1]
    assert caption.startswith("FAIL: the app stayed down until the revert")
    assert "timeout" in caption
    assert {view.chapter.title for view in demo.frames if view.chapter and view.chapter.has_failed} == {"Result"}
