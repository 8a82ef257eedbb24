"""Test the consistency check in experiments: gate, criteria, reports, and the exploration with random faults."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

import pytest
from msgspec.structs import replace

from console.experiments.chaoslib_journal import build_journal
from console.model.consistency import CLIENTS, CheckPhase, CheckState, CheckTick, Ending, Judgement, Operation, Verdict
from console.model.experiment import Status
from console.model.fault import Refusal
from console.reports.run_report import build_report

from .test_protocol import FakeWorld, build_experiment, run_experiment

VALID = Judgement(Verdict.VALID, checked=4812, unknown=7)
STALE_READ = Operation(3, "read", 41, Ending.DONE, 30.0, 30.1, "r1", "tikv2")
VIOLATED = Judgement(Verdict.VIOLATED, "Client 3 read 41.", (STALE_READ,), 4812, 7)


@dataclass
class CheckedWorld(FakeWorld):
    """`rate`: the operations of the check that end in a second."""

    judgement: Judgement = VALID
    rate: int = 100
    no_check: str = ""

    async def start_check(self) -> CheckState | Refusal:
        self.calls.append("check")
        return Refusal("NO_CHECK", self.no_check) if self.no_check else CheckState("c1", CheckPhase.RECORDING)

    def set_stale_reads(self, on: bool) -> None:
        self.calls.append(f"stale {on}")

    async def stop_check(self) -> CheckState | None:
        self.calls.append("check ended")
        ticks = tuple(CheckTick(t, t + 1, ("rwca",) * CLIENTS, tested=self.rate) for t in range(int(self.t)))
        return CheckState("c1", CheckPhase.ENDED, judgement=self.judgement, longest_gap_s=12.5, ticks=ticks)


@pytest.mark.parametrize(
    ("world", "fields", "code", "why"),
    [
        ({}, {"success_criteria": ["violations = 0", "write_gap < 20 s"]}, 0, "every criterion held"),
        ({}, {"success_criteria": ["write_gap < 10 s"]}, 1, "write_gap < 10 s did not hold: 12.5 s"),
        ({"judgement": VIOLATED}, {"consistency": True}, 1, "consistency was violated: Client 3 read 41"),
        ({"judgement": VIOLATED, "halt_at": 35}, {"consistency": True, "canary": False}, 1, "was violated"),
        ({"rate": 0}, {"consistency": True}, 6, "not tested: 0 operations met the fault"),
        ({"rate": 0}, {"success_criteria": ["violations = 0"]}, 6, "could not be measured"),
        ({"judgement": replace(VALID, verdict=Verdict.UNKNOWN)}, {"consistency": True}, 6, "undecided"),
        ({"canary": (False, "2 of 8 missing")}, {"consistency": True}, 6, "no violation; canary: 2 of 8 missing"),
        ({"no_check": "a TiDB has registered"}, {"consistency": True}, 3, "a TiDB has registered"),
    ],
)
async def test_the_check_decides_with_the_other_gates(world: Any, fields: Any, code: int, why: str) -> None:
    cluster = CheckedWorld(**world)
    run = await run_experiment(cluster, build_experiment(**fields))
    assert run.exit_code == code
    assert why in run.why
    assert (cluster.injected is None) == (code == 3)


async def test_a_file_that_does_not_ask_for_the_check_runs_without_it() -> None:
    world = CheckedWorld(judgement=VIOLATED)
    run = await run_experiment(world)
    assert (run.status, run.check, "check" in world.calls) == (Status.CONFIRMED, None, False)
    assert "## Consistency" not in build_report(run)


async def test_reads_are_stale_only_during_the_fault_and_the_report_marks_the_contradiction() -> None:
    world = CheckedWorld(judgement=VIOLATED)
    run = await run_experiment(world, build_experiment(consistency="stale-reads"))
    calls = [call for call in world.calls if call not in ("hypothesis", "canary written")]
    assert calls == ["check", "inject kill n-1", "stale True", "stale False", "put back", "check ended"]
    assert [gate.name for gate in run.gates if gate.mandatory and not gate.passed] == ["No Data Corruption"]
    report, lanes = build_report(run), build_journal(run)["chaos-console"]["consistency"]["lanes"]
    assert "4,812 operations checked, 7 unknown, VIOLATED" in report
    assert "| 3 | r1 | read 41 | tikv2 | ok | 30.000 | 30.100 |" in report
    assert "\n".join(lanes) in report
    (marked,) = (lane for lane in lanes if "!" in lane)
    assert marked.startswith("client 3")
    assert lanes[1][marked.index("!")] == "#"
