"""Test the verify command: as a real process, and its timing in sessions on the simulator.

This user-supplied command checks the app's data, once before the first fault and again after each recovery.
"""

import asyncio
import math
from collections.abc import Callable
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from console.demo.tape.virtual_session import open_virtual_session, run_in_virtual_time
from console.experiments.runs.experiment import SessionContext, run_experiment
from console.experiments.runs.harness import RunHarness
from console.model.application import ProbeOutcome, ProbeResult
from console.model.exit_codes import ExitCode
from console.model.fault import InjectionRequest
from console.model.session.tasks import Task
from console.model.view import View
from console.session.clients.application_controller import NotReadyError
from console.session.live import Session
from console.settings import ApplicationSettings
from console.suites.app.document import add_result
from console.suites.app.report import ApplicationResult
from console.suites.app.rows import build_row
from console.suites.checklist import create_checklist
from console.suites.shell_options import ShellOptions
from console.util.structs import replace
from console.workloads.app.logs import ApplicationLogs
from console.workloads.app.verify_command import VerifyAttempt, VerifyCommand
from tests.experiments.stored_runs import load_experiment
from tests.support.results import format_result, format_session

from .judging import choose_code
from .simulated_runs import play_faults

VERIFIED_APP = ApplicationSettings("sim:healthy", verify="audit")
DAMAGE = VerifyAttempt("exit code 1", ("transfer 7 was booked twice",))
TIMEOUT = VerifyAttempt("timed out after 60s", has_timed_out=True)


async def run_command(command: str, logs: ApplicationLogs, timeout_s: float = 60) -> VerifyAttempt:
    verify = VerifyCommand(ApplicationSettings(verify=command, verify_timeout=timeout_s), logs)
    try:
        return await verify.run(["pd:1"])  # the PD endpoints
    finally:
        await verify.stop()


async def test_the_command_gets_the_outcome_of_every_probe_in_a_temporary_file() -> None:
    logs = ApplicationLogs()
    numbers = [logs.probes.add_probe() for _ in range(3)]
    logs.probes.set_result(numbers[0], ProbeResult())
    logs.probes.set_result(numbers[1], ProbeResult(ProbeOutcome.FAILED, "HTTP 400"))
    attempt = await run_command("""sh -c 'cat {probes}; printenv PROBE_LOG PD_ENDPOINTS'""", logs)

    *lines, path, endpoints = attempt.output
    outcomes = ("acknowledged", "failed", "unknown")  # The third probe has no result.
    assert lines == [f"{logs.probes.format_id(number)} {outcomes[number]}" for number in numbers]
    assert (attempt.error, endpoints) == ("", "pd:1")
    assert not await asyncio.to_thread(Path(path).exists)


@pytest.mark.thorough
async def test_failure_timeout_and_missing_command_are_distinguished() -> None:
    logs = ApplicationLogs()
    assert await run_command("sh -c 'echo lost; exit 3'", logs) == VerifyAttempt("exit code 3", ("lost",))

    timed_out = await run_command("sleep 600", logs, timeout_s=0.05)
    assert timed_out == VerifyAttempt("timed out after 0.05s", has_timed_out=True)
    assert not (await run_command("no-such-audit", logs)).could_run


class FakeVerify:
    """A mock verify command that takes `seconds`, and returns `failure` whenever `is_damaged(session)` is true."""

    def __init__(
        self, monkeypatch: pytest.MonkeyPatch, is_damaged: Callable[[Session], bool], seconds=1.0, failure=DAMAGE
    ) -> None:
        self.session: Session | None = None

        async def run(*_: object) -> VerifyAttempt:
            await asyncio.sleep(seconds)
            return failure if is_damaged(self.session) else VerifyAttempt()

        monkeypatch.setattr(VerifyCommand, "run", run)

    def attach(self, session: Session) -> None:
        self.session = session

    def play(self, home: Path, *names: str):
        """Run `app test` with these faults, and return one trial for each."""
        return run_in_virtual_time(play_faults(home, "sim:healthy", *names, verify="audit", on_start=self.attach))


def count_faults(session: Session) -> int:
    """Return the number of faults injected so far, including reverted ones."""
    return len(session.resources.actor.injections)


def is_after_first_fault(session: Session) -> bool:
    return count_faults(session) > 0


@pytest.mark.thorough
def test_nothing_is_injected_if_the_data_is_invalid_at_the_start(tmp_path: Path, monkeypatch) -> None:
    verify = FakeVerify(monkeypatch, lambda _: True)
    with pytest.raises(NotReadyError, match="fails with no active fault: exit code 1: transfer 7 was booked twice"):
        verify.play(tmp_path, "store-kill")
    assert not count_faults(verify.session)


@pytest.mark.longest
def test_only_the_fault_after_which_it_first_failed_is_blamed(tmp_path: Path, monkeypatch) -> None:
    verify = FakeVerify(monkeypatch, lambda session: count_faults(session) >= 2)
    trials = verify.play(tmp_path, "store-kill", "pd-leader-kill", "pd-leader-transfer")

    assert [trial.verdict for trial in trials] == ["survived", "verify failed", "survived"]
    assert [trial.data.status for trial in trials] == ["passed", "failed", "still failing"]
    assert [choose_code(trial) for trial in trials] == [ExitCode.OK, ExitCode.CHECK_FAILED, ExitCode.OK]
    assert not trials[-1].stalls, "the pause for the verify command is no outage"

    # The printed result names the fault and fits into 80 columns.
    fields = {"regions": None, "regions_text": "not measured", "probe_uses_cluster": True}
    result = ApplicationResult(application=VERIFIED_APP, trials=trials, view=verify.session.view(), **fields)
    rows = tuple(build_row(trial, chart=None, within_s=10) for trial in trials)
    checklist = replace(create_checklist(Task.APP_TEST, "lab", "LIVE"), rows=rows)
    text = format_result(add_result(checklist, result, ShellOptions()), columns=80)

    assert [row.verdict for row in rows] == ["PASS", "FAIL", "PASS"]
    assert (rows[1].figure, rows[1].clients) == ("", "verify failed")
    assert "FAIL   1 of 3 scenarios failed" in text
    assert "verify first failed after pd-leader-kill" in text
    assert "  | transfer 7 was booked twice" in text
    assert max(len(line) for line in text.splitlines() if "/" not in line and "chaos-console" not in line) <= 80


@pytest.mark.thorough
@pytest.mark.parametrize(("locked_s", "status"), [(15, "passed"), (30, "failed")])
def test_locks_may_expire_during_the_grace_period(tmp_path: Path, monkeypatch, locked_s: float, status: str) -> None:
    """A failing command is retried for 20s, client-go's lock TTL. Even a pass quotes the earlier failure."""
    attempts = []

    def is_locked(session: Session) -> bool:
        if count_faults(session):
            attempts.append(session.now())
        return bool(attempts) and attempts[-1] - attempts[0] < locked_s

    (trial,) = FakeVerify(monkeypatch, is_locked).play(tmp_path, "pd-leader-transfer")
    assert trial.data.status == status
    assert trial.data.attempts == len(attempts)
    assert trial.data.summarize().endswith("exit code 1: transfer 7 was booked twice")


@pytest.mark.longest
@pytest.mark.parametrize(
    ("usual_s", "status", "code"), [(1, "failed", ExitCode.CHECK_FAILED), (40, "inconclusive", ExitCode.NOT_RUN)]
)
def test_a_timeout_is_not_blamed_if_the_command_was_already_slow(tmp_path, monkeypatch, usual_s, status, code) -> None:
    """A command is slow if its last pass took more than half of the 60s timeout."""
    verify = FakeVerify(monkeypatch, is_after_first_fault, seconds=usual_s, failure=TIMEOUT)
    (trial,) = verify.play(tmp_path, "pd-leader-transfer")
    assert trial.data.status == status
    assert choose_code(trial) == code
    assert trial.data.shows_damage is False


@pytest.mark.longest
@pytest.mark.parametrize(
    ("second", "verdict", "status"),
    [(DAMAGE, "verify failed", "failed"), (TIMEOUT, "not judged", "inconclusive")],
    ids=["data loss", "another timeout"],
)
def test_a_fault_after_a_timeout_does_not_pass_unverified(tmp_path, monkeypatch, second, verdict, status) -> None:
    """A timeout proves no damage, so the next failure cannot be dismissed as "still failing"."""
    verify = FakeVerify(monkeypatch, is_after_first_fault)  # Its results are replaced below.

    async def run(*_: object) -> VerifyAttempt:
        await asyncio.sleep(1)
        attempt_by_fault_count = {0: VerifyAttempt(), 1: TIMEOUT, 2: second}
        return attempt_by_fault_count[count_faults(verify.session)]

    monkeypatch.setattr(VerifyCommand, "run", run)
    first, last = verify.play(tmp_path, "pd-leader-kill", "pd-leader-transfer")

    assert first.data.status == "failed"
    assert first.data.shows_damage is False
    assert last.verdict == verdict
    assert last.data.status == status
    assert last.data.shows_damage == (second is DAMAGE)


@pytest.mark.thorough
def test_a_failure_while_the_cluster_is_unavailable_is_inconclusive(monkeypatch) -> None:
    verify = FakeVerify(monkeypatch, is_after_first_fault)

    async def verify_during_outage() -> str:
        async with open_virtual_session(seed=1, limit=3, application=VERIFIED_APP) as session:
            verify.attach(session)
            session.reading.set_wanted(is_wanted=True)  # The read probes detect the outage.
            await session.application.wait_until_ready()
            await session.operations.inject(
                InjectionRequest("kill", "tikv0,tikv1", duration_s=300, allow_quorum_loss=True)
            )
            status = (await session.application.verifier.verify()).status

            assert session.application.verifier.is_due  # It will run again.
            return status

    assert run_in_virtual_time(verify_during_outage()) == "inconclusive"


async def inject_manually(verify: FakeVerify, *, pauses_s: list[float]) -> View:
    """Inject and revert one fault before each pause, and return the final view."""
    async with open_virtual_session(seed=1, application=VERIFIED_APP) as session:
        verify.attach(session)
        refusal = await session.operations.inject(InjectionRequest("kill", "tikv0"))
        assert refusal.code == "APP_NOT_READY"
        await session.application.wait_until_ready()
        for pause_s in pauses_s:
            await session.operations.inject(InjectionRequest("leader-transfer", "pd-leader"))
            await asyncio.sleep(15)
            await session.operations.revert_all("test", disarm=False)
            await asyncio.sleep(pause_s)
        return session.view()


@pytest.mark.longest
def test_the_dashboard_verifies_after_each_recovery_and_the_summary_names_the_fault(monkeypatch) -> None:
    verify = FakeVerify(monkeypatch, is_damaged=lambda session: count_faults(session) >= 2)

    view = run_in_virtual_time(inject_manually(verify, pauses_s=[40, 60, 40]))

    assert [event.text.partition(":")[0] for event in view.timeline if event.text.startswith("verify")] == [
        "verify passed",  # before any fault
        "verify passed",
        "verify failed",  # after fault 2
        "verify still failing",
    ]
    assert sum(event.text == "probes paused for verification" for event in view.timeline) == 4

    card = format_session(view)
    assert "App data  verify failed after fault 2" in card
    assert "booked twice" not in card


@pytest.mark.longest
def test_a_new_fault_cancels_a_running_verification(monkeypatch) -> None:
    """Verification starts 10s after a recovery and takes 20s, so it is still running after a 20s pause."""
    verify = FakeVerify(monkeypatch, is_damaged=lambda _: False, seconds=20)
    view = run_in_virtual_time(inject_manually(verify, pauses_s=[20, 0]))
    assert "verify passed before any fault; not checked after faults 1 and 2" in format_session(view)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("command", "damaged_after", "results"),
    [
        pytest.param(
            "audit",
            math.inf,
            ["CONFIRMED: all criteria passed and the system returned to steady state"],
            id="intact data",
        ),
        pytest.param(
            "",
            1,
            ["CONFIRMED: all criteria passed and the system returned to steady state; app data was not checked"],
            id="no verify command",
        ),
        pytest.param(
            "audit",
            1,
            [
                "REJECTED: the verify command failed after leader-transfer on pd2: exit code 1: "
                "transfer 7 was booked twice",
                "FAILED: APP_NOT_READY: the app is not ready: the verify command fails with no active fault: "
                "exit code 1: transfer 7 was booked twice",
            ],
            id="damage also blocks the next run",
        ),
    ],
)
def test_an_experiment_verifies_after_its_recovery(
    tmp_path: Path, monkeypatch, command, damaged_after, results
) -> None:
    """The experiment runs once per expected result. Each run injects one fault on the PD leader, pd2."""
    verify = FakeVerify(monkeypatch, lambda session: count_faults(session) >= damaged_after)
    # Disable the experiment's other checks, so that only the verify command decides.
    monkeypatch.setattr(SessionContext, "prepare_toolkit", AsyncMock(return_value=("", ())))  # it starts a process
    monkeypatch.setattr(SessionContext, "evaluate_hypothesis", AsyncMock(return_value=None))
    experiment = replace(load_experiment("infra-pd-leader-transfer"), criteria=(), canary=False, rollbacks=())

    async def run_all() -> list[str]:
        async with open_virtual_session(
            seed=1, application=ApplicationSettings("sim:healthy", verify=command)
        ) as session:
            verify.attach(session)
            session.resources.db = session.resources.actor.db
            harness = RunHarness(session, tmp_path)
            runs = [await run_experiment(harness, experiment, lambda *_: None) for _ in results]
            return [f"{run.status.name}: {run.why}" for run in runs]

    assert run_in_virtual_time(run_all()) == results
