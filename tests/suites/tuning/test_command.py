"""Test `experiment tune` and the scratch lab options, with the simulator in place of each scratch lab.

The command compares two sides: the candidate (`--set`), which runs first, and the baseline. Each run gets a new lab.
"""

import asyncio
import contextlib
import json
import re
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from unittest import mock

import pytest

from console.cli.commands import app
from console.cli.commands.experiments import experiment as experiment_command
from console.cli.commands.experiments import tune
from console.cli.common import CommandError
from console.cli.main import run
from console.demo.tape.virtual_session import open_virtual_session
from console.faults.scratch.lifecycle import ScratchRequest
from console.model.consistency import Verdict
from console.model.crash import Crash, CrashLog
from console.model.exit_codes import ExitCode
from console.model.experiment import Step
from console.model.servers.election_settings import RaftSettings
from console.model.session.session_api import RefusedError
from console.monitor.observe.supervised_source import run_concurrently
from console.session.live import Session
from console.session.options import Options
from console.sim.physics.kernel.kernel import ClusterSpec
from console.suites.tuning import cost, tuner
from console.util.structs import replace
from tests.suites.virtual_commands import break_server_start, crash_server, run_interruptibly, wait_for_injections

SHORT_TICK = "raftstore.raft-base-tick-interval=200ms"
SHORT_LEASE = "raftstore.raft-store-max-leader-lease=1800ms"
REFUSAL = "election timeout 2000 ms is less than lease 9000 ms"


@pytest.fixture
def labs(monkeypatch: pytest.MonkeyPatch) -> list[tuple[str, ...]]:
    """Return the settings of each lab that is started. Like TiKV, a lab refuses a short tick without a short lease."""
    started = list[tuple[str, ...]]()

    @contextlib.asynccontextmanager
    async def open_lab(request: ScratchRequest, options: Options, **_: object) -> AsyncIterator[Options]:
        settings = request.spec.settings
        started.append(settings)
        if SHORT_TICK in settings and SHORT_LEASE not in settings:
            raise CommandError(REFUSAL, ExitCode.NOT_RUN)
        raft = RaftSettings(tick_s=0.2, lease_s=1.8) if SHORT_TICK in settings else RaftSettings()
        yield replace(options, seed=len(started), simulated_raft=raft)

    def open_session(options: Options, _reason: str) -> AbstractAsyncContextManager[Session]:
        return open_virtual_session(options.seed, cluster=ClusterSpec(seed=options.seed, raft=options.simulated_raft))

    monkeypatch.setattr(tune, "run_session", open_session)
    monkeypatch.setattr(tune, "run_async", run_interruptibly)
    for module in (tune, experiment_command, app):
        monkeypatch.setattr(module, "open_own_lab", open_lab)
    return started


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("command", "program"),
    [
        (["experiment", "run", "domain-n-1"], []),
        (["experiment", "tune", "domain-n-1"], []),
        (["app", "test", "--url", "http://127.0.0.1:1/"], ["--", "true"]),
    ],
)
def test_first_lab_gets_config_and_its_refusal_aborts_command(
    labs: list[tuple[str, ...]], tmp_path: Path, capsys: pytest.CaptureFixture[str], command: list, program: list
) -> None:
    (tmp_path / "tikv.toml").write_text("[raftstore]\napply-pool-size = 3\n")
    (tmp_path / "pd.toml").write_text("lease = 4\n")
    files = ["--config", str(tmp_path / "tikv.toml"), "--pd-config", str(tmp_path / "pd.toml")]

    assert run([*command, *files, "--set", SHORT_TICK, *program]) == ExitCode.NOT_RUN
    assert labs == [("tikv:raftstore.apply-pool-size=3", "pd:lease=4", SHORT_TICK)]
    assert REFUSAL in capsys.readouterr().err


@pytest.mark.thorough
@pytest.mark.parametrize(
    "words",
    [["--set", "nonsense"], ["--set", "storage.data-dir=/x"], ["--repeat", "2"]],
    ids=["not KEY=VALUE", "setting that the lab controls", "fewer than 3 runs"],
)
def test_bad_options_start_no_lab(labs: list[tuple[str, ...]], words: list[str]) -> None:
    assert run(["experiment", "tune", "domain-n-1", *words]) == ExitCode.USAGE
    assert labs == []


@pytest.mark.thorough
@pytest.mark.longest
@pytest.mark.timeout(600)
def test_a_candidate_identical_to_the_baseline_is_no_improvement(
    labs: list[tuple[str, ...]], capsys: pytest.CaptureFixture[str]
) -> None:
    """1s is TiKV's default tick. Each side runs 3 times, and more while the verdict is unclear."""
    code = run(["experiment", "tune", "domain-n-1", "--set", "raftstore.raft-base-tick-interval=1s"])
    output = capsys.readouterr()

    extra_rounds = output.err.count("adding one run per side")

    assert code == ExitCode.CHECK_FAILED, output.err
    assert len(labs) == 2 * (3 + extra_rounds), output.err  # one lab per run, on each of two sides
    assert "FAIL   no significant difference" in output.out
    assert "Next   Keep the current settings" in output.out
    assert "[raftstore]" not in output.out
    assert re.search(r"^· baseline .* ▆+.?▁+.*▆ +stalled", output.out, re.MULTILINE)  # a sparkline with an outage


@pytest.mark.parametrize(
    ("target", "roles"),
    [
        *((target, ["pd"]) for target in ("pd", "pd1", "pd-leader", "all-pd", "random:pd:2@7", "majority")),
        *((target, ["store"]) for target in ("n-1", "tikv*", "tikv0,tikv1", "hottest-store", "store-of-region:4")),
        *((target, ["store", "pd"]) for target in ("all", "random", "tikv0~pd1", "zone:a")),
    ],
)
def test_a_target_selects_the_settings_of_its_role(target: str, roles: list[str]) -> None:
    """`majority` means most PD members, `n-1` one store, `@7` a random seed, and `a~b` the link between two servers."""
    assert tuner._list_target_roles(Step("kill", {}, "kill", target)) == roles


@pytest.mark.longest
@pytest.mark.parametrize(
    ("patched", "step"),
    [(tuner, "run_experiment"), (cost.PauseTrial, "prepare")],
    ids=["crash in the experiment", "crash in the later pause trial"],
)
def test_a_candidate_that_crashes_a_store_is_unsafe_although_later_steps_are_refused(
    labs: list[tuple[str, ...]], tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch, *, patched, step: str
) -> None:
    run_step = getattr(patched, step)

    async def crash_and_run(owner, *args, **options):
        """From this step on, report tikv2 as crashed and refuse to pause another store."""
        crash = Crash("tikv2", owner.session.now(), CrashLog("assertion failed"))
        monkeypatch.setattr(Session, "list_crashes", mock.AsyncMock(return_value=(crash,)))
        monkeypatch.setattr(
            cost.PauseTrial, "_choose_store", mock.AsyncMock(side_effect=RefusedError("quorum would be lost"))
        )
        return await run_step(owner, *args, **options)

    monkeypatch.setattr(patched, step, crash_and_run)
    page = tmp_path / "tune.html"
    code = run(["experiment", "tune", "domain-n-1", "--set", SHORT_TICK, "--set", SHORT_LEASE, "--html", str(page)])

    assert code == ExitCode.CHECK_FAILED
    assert len(labs) == 1, "an unsafe candidate ends the comparison"
    assert "FAIL   unsafe: a server crashed" in capsys.readouterr().out
    assert "FAIL: unsafe" in page.read_text()


@pytest.mark.thorough
@pytest.mark.usefixtures("labs")
@pytest.mark.parametrize(
    ("finding", "exit_code", "verdict", "rollback"),
    [
        ("crash", ExitCode.INTERRUPTED, "unsafe", "COMPLETE"),
        ("violation", ExitCode.INTERRUPTED, "unsafe", "COMPLETE"),
        ("failed revert", ExitCode.ROLLBACK, "inconclusive", "FAILED"),
    ],
)
def test_interrupt_keeps_findings(
    monkeypatch, capsys, finding: str, exit_code: int, verdict: str, rollback: str
) -> None:
    """A crash or consistency violation is unsafe even in a partial run. A failed revert sets the exit code."""
    run_experiment = tuner.run_experiment

    async def interrupt(session: Session, task: asyncio.Task) -> None:
        await wait_for_injections(session)
        if finding == "crash":
            crash_server(session, "pd2")
        elif finding == "failed revert":
            break_server_start(monkeypatch)
        await asyncio.sleep(5)
        task.cancel()

    async def run_until_interrupted(harness, *args, **options):
        check = harness.session.consistency
        try:
            async with run_concurrently("interrupt", interrupt(harness.session, asyncio.current_task())):
                return await run_experiment(harness, *args, **options)
        finally:
            if finding == "violation":  # Falsify the check's result before the tuner reads it.
                violated = replace(check.state, analysis=replace(check.state.analysis, verdict=Verdict.VIOLATED))
                monkeypatch.setattr(type(check), "state", violated)

    monkeypatch.setattr(tuner, "run_experiment", run_until_interrupted)
    code = run(["experiment", "tune", "domain-n-1", "--set", SHORT_TICK, "--set", SHORT_LEASE, "--json"])

    report = json.loads(capsys.readouterr().out)
    assert code == exit_code
    assert report["verdict"] == verdict
    assert report["rollback"] == rollback
