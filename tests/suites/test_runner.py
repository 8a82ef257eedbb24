"""Test the trial lifecycle on the simulator, in virtual time.

A trial's status is "fail" after a crash or an unverified revert. Otherwise it is "unknown" if the trial was cut short.
`break_server_start` makes the revert of a kill fail.
"""

import asyncio
from collections.abc import Callable
from pathlib import Path

import pytest

from console.demo.tape.virtual_session import open_virtual_session, run_in_virtual_time
from console.experiments.runs.harness import RunHarness
from console.model.checks import CheckStatus, merge_results
from console.model.fault import InjectionRequest, Outcome
from console.model.platform import PlatformError
from console.session.simulation.world_lab import _WorldControl
from console.sim.physics.kernel.kernel import ClusterSpec
from console.suites.checks import check_lifecycle
from console.suites.progress import Phase, Progress, ProgressEvent
from console.suites.runner import InconclusiveError, Trial

from .virtual_commands import WARM_UP_S, break_server_start, crash_server

pytestmark = pytest.mark.thorough

STEP_S = 5


class KillTrial(Trial):
    """Kills each target in turn, and calls `actions[phase](trial)` when a phase begins."""

    def __init__(self, harness: RunHarness, targets: tuple[str, ...], actions: dict[str, Callable]) -> None:
        super().__init__("kill", harness, Progress(self.handle_event))
        self.targets = targets
        self.actions = actions
        self.phases = []
        self.has_collected = False
        self.servers_down = []
        self.task = asyncio.create_task(self.run())

    def handle_event(self, event: ProgressEvent) -> None:
        self.phases.append(event.phase)
        if event.phase in self.actions:
            self.actions[event.phase](self)

    async def prepare(self):
        await asyncio.sleep(WARM_UP_S)
        return [InjectionRequest("kill", target, duration_s=600) for target in self.targets]

    async def hold(self, injections):
        await asyncio.sleep(STEP_S)

    async def recover(self):
        await asyncio.sleep(STEP_S)
        return ""

    async def collect(self):
        await asyncio.sleep(STEP_S)
        self.has_collected = True

    @property
    def status(self) -> CheckStatus:
        return merge_results(check_lifecycle(self.evidence)).status


def run_trial(*targets: str, cluster: ClusterSpec | None = None, **actions: Callable) -> KillTrial:
    """Run a trial that kills each target. Each keyword names a phase, and gives a callback for its start."""

    async def run() -> KillTrial:
        async with open_virtual_session(seed=1, limit=3, cluster=cluster) as session:
            trial = KillTrial(RunHarness(session, Path()), targets, actions)
            await asyncio.wait([trial.task])
            instances = await session.actor.lab.list_instances()
            trial.servers_down = [each.service for each in instances if not each.running]
            return trial

    return run_in_virtual_time(run())


def interrupt_after(*delays_s: float) -> Callable[[KillTrial], None]:
    """Return a phase callback that cancels the trial, as Ctrl+C does, once for each delay."""

    def schedule(trial: KillTrial) -> None:
        for delay_s in delays_s:
            asyncio.get_running_loop().call_later(delay_s, trial.task.cancel)

    return schedule


@pytest.fixture
def slow_kill(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make a kill take 1s, so that an interrupt after 0.5s arrives during the inject phase."""
    kill = _WorldControl.kill

    async def kill_slowly(control, instance) -> None:
        await kill(control, instance)
        await asyncio.sleep(1)

    monkeypatch.setattr(_WorldControl, "kill", kill_slowly)


def test_phases_repeat_for_each_fault() -> None:
    trial = run_trial("tikv0", "pd1")

    assert trial.phases == ["prepare", *["inject", "hold", "revert", "recover"] * 2, "check"]
    assert trial.status == "pass"
    assert trial.servers_down == []
    assert len(trial.evidence.reverts) == 2


@pytest.mark.usefixtures("slow_kill")
@pytest.mark.parametrize("phase", Phase)
def test_interrupt_reverts_and_collects_in_every_phase(phase: Phase) -> None:
    trial = run_trial("tikv0", **{phase: interrupt_after(0.5)})
    assert trial.task.cancelled()

    later_phases = trial.phases[trial.phases.index(phase) :]
    assert set(later_phases) == {phase, Phase.CHECK}
    assert trial.status == "unknown"
    assert trial.servers_down == []
    assert trial.has_collected is True

    expected_reverts = [] if phase is Phase.PREPARE else [Outcome.COMPLETE]  # PREPARE injects nothing.
    assert [revert.outcome for revert in trial.evidence.reverts] == expected_reverts


@pytest.mark.usefixtures("slow_kill")
@pytest.mark.parametrize("phase", [Phase.INJECT, Phase.HOLD, Phase.REVERT])
def test_interrupt_keeps_failed_revert(monkeypatch: pytest.MonkeyPatch, phase: Phase) -> None:
    break_server_start(monkeypatch)
    trial = run_trial("tikv0", **{phase: interrupt_after(0.5)})
    assert trial.status == "fail"
    assert trial.evidence.rollback == Outcome.FAILED
    assert trial.servers_down == ["tikv0"]


def test_second_interrupt_leaves_revert_unverified() -> None:
    """The first interrupt starts the revert, and the second one cuts it short."""
    trial = run_trial("tikv0", hold=interrupt_after(1, 1.1))
    assert trial.task.cancelled()
    assert trial.status == "fail"
    assert trial.evidence.describe_rollback() == "tikv0: not verified"


@pytest.mark.parametrize("delays_s", [(4,), (4, 4.1)], ids=["one interrupt", "two interrupts"])
def test_interrupts_keep_crash(delays_s: tuple[float, ...]) -> None:
    def crash_and_interrupt(trial: KillTrial) -> None:
        crash_server(trial.session, "pd2")
        interrupt_after(*delays_s)(trial)

    trial = run_trial("tikv0", hold=crash_and_interrupt)
    assert [crash.component for crash in trial.evidence.crashes] == ["pd2"]


def test_target_that_exits_after_revert_has_crashed() -> None:
    trial = run_trial("tikv0", recover=lambda trial: crash_server(trial.session, "tikv0", exit_code=1))
    assert [crash.component for crash in trial.evidence.crashes] == ["tikv0"]


def test_crash_while_preparing_fails_trial() -> None:
    def crash_soon(trial: KillTrial) -> None:
        asyncio.get_running_loop().call_later(STEP_S, crash_server, trial.session, "pd2")

    assert run_trial("tikv0", prepare=crash_soon).status == "fail"


def test_failed_revert_skips_later_faults(monkeypatch: pytest.MonkeyPatch) -> None:
    break_server_start(monkeypatch)
    trial = run_trial("tikv0", "pd1")
    assert trial.phases == ["prepare", "inject", "hold", "revert", "check"]
    assert (trial.status, trial.evidence.rollback) == ("fail", Outcome.FAILED)


def test_partly_applied_fault_is_reverted(monkeypatch: pytest.MonkeyPatch) -> None:
    kill = _WorldControl.kill
    calls = []

    async def fail_second_kill(control, instance) -> None:
        calls.append(instance)
        if len(calls) == 2:
            raise PlatformError("kill failed")
        await kill(control, instance)

    monkeypatch.setattr(_WorldControl, "kill", fail_second_kill)
    trial = run_trial("zone:a", cluster=ClusterSpec(seed=1, stores=6, zones=3))

    assert trial.evidence.refusal.code == "NOT_APPLIED", trial.evidence.gap
    assert trial.status == "unknown"
    assert trial.servers_down == []
    assert len(trial.evidence.reverts) == 3  # Zone a has two stores and a PD member.


@pytest.mark.parametrize("targets", [(), ("tikv9",)], ids=["no target", "unknown target"])
def test_trial_without_injection_does_not_pass(targets: tuple[str, ...]) -> None:
    trial = run_trial(*targets)
    assert trial.status == "unknown"
    assert trial.evidence.fault is None


BROKEN_PIPE = BrokenPipeError()


@pytest.mark.parametrize(
    ("error", "propagated"),
    [(InconclusiveError("no traffic"), None), (BROKEN_PIPE, BROKEN_PIPE)],
    ids=["expected error is handled", "unexpected error propagates"],
)
def test_error_during_fault_still_reverts(error: Exception, propagated: Exception | None) -> None:
    def fail(_: KillTrial) -> None:
        raise error

    trial = run_trial("tikv0", hold=fail)
    assert trial.status == "unknown"
    assert trial.servers_down == []
    assert trial.task.exception() is propagated
