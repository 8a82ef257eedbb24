"""Test the consistency check in experiments: gate, criteria, reports, and the exploration with random faults.

`run_experiment` kills a store on a mock cluster ("world") for 40s, after a 12s baseline. CHECK_FAILED means that the
cluster is at fault, NOT_RUN that the run is inconclusive, and REFUSED that nothing was injected.
"""

import json
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from console.cli.main import run as run_command
from console.experiments.chaoslib.chaoslib_journal import build_journal
from console.experiments.parser import read_document
from console.experiments.run_state import RunState
from console.experiments.runs import experiment as runner
from console.experiments.runs import exploration
from console.experiments.runs.harness import RunHarness
from console.experiments.validation import check_experiment
from console.model.consistency import (
    CLIENTS,
    Analysis,
    CheckPhase,
    CheckState,
    CheckTick,
    Model,
    Operation,
    OperationOutcome,
    Verdict,
)
from console.model.exit_codes import ExitCode
from console.model.experiment import Run, Status
from console.model.fault import Refusal
from console.model.injections.refusal_code import RefusalCode
from console.model.oracles import Oracle, OracleResult
from console.reports.finding_archive import ARCHIVE_NAME
from console.reports.result_page import build_page
from console.reports.results import Results, build_junit
from console.reports.run_report import build_report
from console.session.factory import open_session
from console.session.options import Options
from console.settings import Settings
from console.storage import runs
from console.util.structs import replace
from console.workloads.consistency.history import History
from tests.reports.archives import read_archive
from tests.support.relaxed_timeouts import relax_deadlines

from .fake_world import FakeWorld, build_experiment, run_experiment
from .stored_runs import load_experiment

VALID = Analysis(Verdict.VALID, checked=4812, unknown=7)
STALE_READ = Operation(
    client=3, function="read", value=41, outcome=OperationOutcome.DONE, began=30.0, ended=30.1, key="r1", node="tikv2"
)
VIOLATED = Analysis(Verdict.VIOLATED, "Client 3 read 41.", (STALE_READ,), checked=4812, unknown=7)

# Oracles are additional invariant checks. This one compares replicas; `violations=None` means that it could not run.
UNEQUAL = (OracleResult(Oracle.REPLICAS, violations=1, message="tikv1 lacks a key"),)
UNTESTED = (OracleResult(Oracle.REPLICAS, violations=None, message="tikv1 is silent"),)


@dataclass
class CheckedWorld(FakeWorld):
    """A mock cluster whose consistency check returns `analysis`, `oracles` and a longest write gap of 12.5s.

    Inherited: `halt_at` is when the kill switch is pressed, and `canary` is the result of the data integrity check.
    """

    analysis: Analysis = VALID
    checked_ops_per_s: int = 100
    check_refusal: str = ""
    oracles: tuple[OracleResult, ...] = tuple(
        OracleResult(oracle, violations=0, message="all is well") for oracle in Oracle
    )

    async def start_check(self) -> CheckState | Refusal:
        self.calls.append("check")
        return (
            Refusal(RefusalCode.NO_CHECK, self.check_refusal)
            if self.check_refusal
            else CheckState("c1", CheckPhase.RECORDING)
        )

    def set_stale_reads(self, on: bool) -> None:
        self.calls.append(f"stale {on}")

    async def stop_check(self) -> CheckState | None:
        self.calls.append("check ended")
        ticks = tuple(
            CheckTick(t, t + 1, ("rwca",) * CLIENTS, tested=self.checked_ops_per_s) for t in range(int(self.t))
        )
        return CheckState(
            "c1", CheckPhase.ENDED, analysis=self.analysis, longest_gap_s=12.5, ticks=ticks, oracles=self.oracles
        )


@pytest.mark.parametrize(
    ("world", "fields", "code", "why"),
    [
        pytest.param(
            {},
            {"success_criteria": ["violations = 0", "write_gap < 20 s"]},
            ExitCode.OK,
            "all criteria passed",
            id="valid history",
        ),
        pytest.param(
            {},
            {"success_criteria": ["write_gap < 10 s"]},
            ExitCode.CHECK_FAILED,
            "write_gap < 10s failed: 12.5s",
            id="long write gap",
        ),
        pytest.param(
            {"analysis": VIOLATED},
            {"consistency": True},
            ExitCode.CHECK_FAILED,
            "consistency violation: Client 3 read 41",
            id="violation",
        ),
        pytest.param(
            {"analysis": VIOLATED, "halt_at": 35},
            {"consistency": True, "canary": False},
            ExitCode.CHECK_FAILED,
            "consistency violation",
            id="violation outranks the kill switch",
        ),
        pytest.param(
            {"checked_ops_per_s": 0},
            {"consistency": True},
            ExitCode.NOT_RUN,
            "not tested: 0 operations overlapped the fault",
            id="no operations",
        ),
        pytest.param(
            {"checked_ops_per_s": 0},
            {"success_criteria": ["violations = 0"]},
            ExitCode.NOT_RUN,
            "could not be measured",
            id="no operations for a criterion",
        ),
        pytest.param(
            {"analysis": replace(VALID, verdict=Verdict.UNKNOWN)},
            {"consistency": True},
            ExitCode.NOT_RUN,
            "undecided",
            id="undecided",
        ),
        pytest.param(
            {"canary": (False, "2 of 8 missing")},
            {"consistency": True},
            ExitCode.NOT_RUN,
            "no violation; canary: 2 of 8 missing",
            id="lost canary records",
        ),
        pytest.param(
            {"check_refusal": "a TiDB has registered"},
            {"consistency": True},
            ExitCode.REFUSED,
            "a TiDB has registered",
            id="check refused",
        ),
        pytest.param(
            {}, {"success_criteria": ["unsettled = 0"]}, ExitCode.OK, "all criteria passed", id="oracle passes"
        ),
        pytest.param(
            {"oracles": UNEQUAL, "halt_at": 35},
            {"success_criteria": ["unequal_replicas = 0"]},
            ExitCode.CHECK_FAILED,
            "failed: tikv1 lacks",
            id="oracle failure outranks the kill switch",
        ),
        pytest.param(
            {"oracles": UNTESTED},
            {"success_criteria": ["unequal_replicas = 0"]},
            ExitCode.NOT_RUN,
            "measured: tikv1 is silent",
            id="oracle not measured",
        ),
    ],
)
async def test_consistency_check_and_other_gates_determine_exit_code(
    world: Any, fields: Any, code: int, why: str
) -> None:
    cluster = CheckedWorld(**world)
    run = await run_experiment(cluster, build_experiment(**fields))
    assert run.exit_code == code
    assert why in run.why
    assert (cluster.injected is None) == (code == ExitCode.REFUSED)


async def test_a_file_that_does_not_ask_for_the_check_runs_without_it() -> None:
    world = CheckedWorld(analysis=VIOLATED)
    run = await run_experiment(world)

    assert run.status == Status.CONFIRMED
    assert run.check is None
    assert "check" not in world.calls
    assert "## Consistency" not in build_report(run)


async def test_stale_reads_are_limited_to_fault_and_marked_in_report() -> None:
    world = CheckedWorld(analysis=VIOLATED)
    run = await run_experiment(world, build_experiment(consistency="stale-reads"))

    calls = [call for call in world.calls if call not in ("hypothesis", "canary written")]
    # "put back" is the revert.
    assert calls == ["check", "inject kill n-1", "stale True", "stale False", "put back", "check ended"]
    assert [gate.name for gate in run.gates if gate.mandatory and not gate.passed] == ["No Data Corruption"]

    report = build_report(run)
    lanes = build_journal(run)["chaos-console"]["consistency"]["lanes"]
    assert "4,812 operations checked, 7 writes got no response, VIOLATED" in report
    assert "| 3 | r1 | read 41 | tikv2 | ok | 30.000 | 30.100 |" in report
    assert "\n".join(lanes) in report

    # In the report's timeline, the violation (!) is within the fault (#).
    fault_lane = lanes[1]
    (violating_lane,) = (lane for lane in lanes if "!" in lane)
    assert violating_lane.startswith("client 3")
    assert fault_lane[violating_lane.index("!")] == "#"


@pytest.mark.longest
async def test_stale_reads_experiment_is_rejected_on_simulator(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    relax_deadlines(monkeypatch.setattr)
    session = await open_session(Options(sim=True, seed=3, speed=5, home=tmp_path, settings=Settings()))
    try:
        await session.start()
        db = session.resources.database
        experiment = load_experiment("consistency-stale-reads")
        run = await runner.run_experiment(RunHarness(session, tmp_path), experiment, lambda *_: None)
        stored = await runs.find_run(db, run.id)
    finally:
        await session.close("the test is over")

    assert run.exit_code == ExitCode.CHECK_FAILED, run.why
    assert run.steady_after is True, run.why
    assert "read" in {each.function for each in run.check.analysis.evidence}

    # Only the register history shows the stale reads.
    assert History(Path(stored.folder, "history-register.jsonl"), Model.REGISTER).evaluate().verdict is Verdict.VIOLATED
    assert History(Path(stored.folder, "history-set.jsonl"), Model.SET).evaluate().verdict is Verdict.VALID

    # The archive has what is needed to reproduce the finding.
    archive = read_archive(Path(stored.folder, ARCHIVE_NAME))
    assert {"history-register.jsonl", "logs/tikv1.log", "settings/pd0.json", "settings/tikv2.json"} <= archive.keys()
    assert "chaos-console experiment run experiment.yaml --sim" in archive["README.md"]
    assert stored.facts["versions"]["tikv0"] == "8.5.5"

    # The HTML and JUnit reports include the check.
    results = Results("", [("stale", stored)])
    assert '<span class="bad">!' in build_page(results)
    assert f'name="consistency_checked" value="{run.check.analysis.checked}"' in build_junit(results)


@pytest.fixture
def explore(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Any:
    """Run the command against the guard of a simulated cluster; each run uses the next of `worlds`.

    `worlds` may also be a function that returns the world for an experiment.
    """

    def run(worlds: Any, *options: str) -> dict[str, Any]:
        async def run_on_fake_world(
            harness: RunHarness, experiment: Any, emit: Any, run_id: str, on_sample: Any, **more: Any
        ) -> Run:
            (harness.home / "experiments" / run_id).mkdir(parents=True)
            on_sample(RunState(experiment))
            return await run_experiment(worlds(experiment) if callable(worlds) else worlds.pop(0), experiment)

        relax_deadlines(monkeypatch.setattr)
        monkeypatch.setattr(exploration, "run_experiment", run_on_fake_world)
        monkeypatch.setattr(exploration, "CALM_TIMEOUT_S", 0)
        monkeypatch.setenv("CHAOS_CONSOLE_HOME", str(tmp_path))
        code = run_command(["experiment", "explore", "--sim", "--speed", "3", "--for", "2h", "--json", *options])
        result = json.loads(capsys.readouterr().out)
        assert result["exit_code"] == code
        return result

    return run


@pytest.mark.longest
def test_seed_repeats_the_schedule_and_a_failing_one_is_saved(explore: Any, tmp_path: Path) -> None:
    worlds = [CheckedWorld(), CheckedWorld(analysis=VIOLATED)]
    result = explore(worlds, "--seed", "7", "--no-shrink", "--out", str(tmp_path / "found.yaml"))
    first, second = (each["experiment"] for each in result["rounds"])
    saved = check_experiment(read_document(Path(result["saved"])))

    assert result["exit_code"] == ExitCode.CHECK_FAILED
    assert saved.raw == second
    assert saved.consistency is True
    # A round has any background faults first, then four faults with reverts in between.
    assert [step.injects for step in saved.method][-7:] == [True, False] * 3 + [True]
    assert first["method"] != second["method"]

    # The same seed gives the same second round. Three inconclusive rounds end the exploration without a finding.
    again = explore([CheckedWorld(checked_ops_per_s=0) for _ in range(3)], "--seed", "7")
    assert again["exit_code"] == ExitCode.NOT_RUN
    assert again["saved"] is None
    assert again["rounds"][1]["experiment"] == second


@pytest.mark.longest
def test_shrinking_preserves_original_failure(explore: Any) -> None:
    """The original failure needs a merge and a kill. Shrinking must not follow the unrelated violation of a pause."""

    def choose_world(experiment: Any) -> CheckedWorld:
        kinds = {step.kind for step in experiment.method}
        if {"random-merge", "kill"} <= kinds:
            return CheckedWorld(oracles=UNEQUAL)
        is_shrinking = "try" in experiment.title
        return CheckedWorld(analysis=VIOLATED if is_shrinking and "pause" in kinds else VALID)

    kinds = [word for kind in ("kill", "pause", "random-merge", "shuffle-leader") for word in ("--fault", kind)]
    result = explore(choose_world, "--seed", "7", "--oracle", "unequal_replicas", *kinds)
    saved = check_experiment(read_document(Path(result["saved"])))

    assert [step.kind for step in saved.method] == ["random-merge", "kill"]
    assert saved.criteria == ("violations = 0", "unequal_replicas = 0", "outage <= 600s")
    assert (result["exit_code"], result["shrinking_ended"]) == (ExitCode.CHECK_FAILED, "")
    assert len(result["rounds"][-1]["experiment"]["method"]) > len(saved.method)


@pytest.mark.longest
def test_exploration_respects_guard_and_campaign_budget(explore: Any, tmp_path: Path) -> None:
    result = explore([], "--read-only")
    assert result["exit_code"] == ExitCode.REFUSED

    # The budget is too small for even one round, which has four faults of 10s to 30s each.
    (tmp_path / "c.yaml").write_text(
        "title: T\nexperiments: [tier-client]\nbudget: {blast_radius: {target_seconds: 40}}"
    )
    result = explore([], "--budget", str(tmp_path / "c.yaml"), "--fault", "kill")
    assert result["exit_code"] == ExitCode.NOT_RUN
    assert result["rounds"] == []
    assert result["ended"].startswith("blast radius: 0 of 40 target-seconds")
