"""Plays random faults under the consistency check, in rounds. Each round is an experiment with a file of its own."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path
from random import Random
from typing import Any

import yaml

from console.experiments.budget import calculate_spending, check_budget
from console.experiments.parser import ExperimentDocument
from console.experiments.run_state import RunState
from console.experiments.validation import EXTENSION_NAME, STALE_READS, build_action, check_experiment
from console.faults.fault_catalogue import FAULTS
from console.faults.guard import describe_disarmed
from console.model.campaign import Budget, CampaignSpending
from console.model.component import Role
from console.model.exit_codes import ExitCode
from console.model.experiment import Experiment, Run
from console.model.fault import InjectionRequest, Refusal
from console.session.live import Session

from .experiment import NO_CHECK, StepListener, create_run_id, run_experiment

FAULTS_PER_ROUND = 4
MAX_DRAWS = 40
MIN_FAULT_S = 10  # an election takes 10 to 20 s
MAX_FAULT_S = 30
BASELINE_S = 5
REST_S = 5
EXPIRY_MARGIN_S = 30
USUAL_REVERT_S = 15  # until a revert is verified
PD_SHARE = 0.2  # of the faults that can hit a store or a PD member
MAX_UNTESTED_ROUNDS = 3  # in a row
FOUND_CODES = (ExitCode.CHECK_FAILED, ExitCode.ROLLBACK)


@dataclass
class Exploration:
    """Random faults under the consistency check, and what has come of them so far."""

    seed: int
    budget: Budget
    kinds: Sequence[str]  # the faults to choose from
    stale_reads: bool = False
    runs: list[Run] = field(default_factory=list)
    spent: CampaignSpending = field(default_factory=CampaignSpending)
    ended: str = ""  # why no further round began
    refusal: Refusal | None = None  # the guard's last answer, if it allowed no fault

    @property
    def exit_code(self) -> ExitCode:
        """0 if a round was confirmed and only the budget has ended the exploration; else that of its end."""
        codes = [run.exit_code for run in self.runs]
        if self.refusal is not None or not codes:
            return ExitCode.REFUSED if self.refusal is not None else ExitCode.NOT_RUN
        return ExitCode.OK if ExitCode.OK in codes and not self._find_end() else codes[-1]

    async def play(self, session: Session, home: Path, tell: StepListener, tell_run: Callable[[Run], None]) -> None:
        """Play rounds until one fails or the budget is spent. Raises StorageError and OSError."""
        actor = session.components.actor
        assert actor is not None, "an exploration needs something to act through"
        await actor.record_action("explore", seed=self.seed, kinds=list(self.kinds), budget=asdict(self.budget))
        await self._play_rounds(session, home, tell, tell_run)
        await actor.record_action("explore-ended", seed=self.seed, runs=[run.id for run in self.runs], why=self.ended)

    async def _play_rounds(
        self, session: Session, home: Path, tell: StepListener, tell_run: Callable[[Run], None]
    ) -> None:
        began = session.now()
        watched_since = began  # a crash between two rounds counts for the second
        while not self.ended:
            number = len(self.runs) + 1
            run_id = create_run_id(time.time())
            left_s = (self.budget.time_s or 0.0) - self.spent.time_s - BASELINE_S
            schedule = await self._draw_schedule(session, Random(f"{self.seed}.{number}"), left_s)
            if not schedule:
                self.ended = f"{self.refusal.code}: {self.refusal.reason}" if self.refusal else "the time is over"
                return
            path = home / "experiments" / run_id / f"explore-{self.seed}-{number}.yaml"
            data = build_file(f"Random faults: seed {self.seed}, round {number}", schedule, self.stale_reads)
            experiment = check_experiment(ExperimentDocument(str(path), data))
            assert isinstance(experiment, Experiment), experiment
            if reason := check_budget(self.budget, self.spent, experiment):
                self.ended = reason
                return
            tell(f"round {number}", ", ".join(f"{f.kind} on {f.selector} for {f.duration_s:g} s" for f in schedule))
            states: list[RunState] = []
            run = await run_experiment(
                session, experiment, home, session.components.database, tell, run_id, states.append, watched_since
            )
            watched_since = run.marks[-1].t if run.marks else watched_since
            await asyncio.to_thread(path.write_text, yaml.safe_dump(data, sort_keys=False), "utf-8")
            self.spent += calculate_spending(
                states[0], began + self.spent.time_s, session.now(), self.budget.slo, session.components.clock.speed
            )
            self.runs.append(run)
            tell_run(run)
            actor = session.components.actor
            if actor is not None and actor.disarmed and run.exit_code not in FOUND_CODES:
                self.refusal = Refusal("DISARMED", describe_disarmed(actor.disarmed))
            self.ended = self.refusal.reason if self.refusal else self._find_end()

    def _find_end(self) -> str:
        last = self.runs[-1]
        recent = self.runs[-MAX_UNTESTED_ROUNDS:]
        if last.exit_code in FOUND_CODES or last.refused == NO_CHECK:
            return f"round {len(self.runs)}: {last.why}"
        if len(recent) == MAX_UNTESTED_ROUNDS and all(run.exit_code != ExitCode.OK for run in recent):
            return f"{MAX_UNTESTED_ROUNDS} rounds in a row tested nothing: {last.why}"
        return ""

    async def _draw_schedule(self, session: Session, random: Random, left_s: float) -> list[InjectionRequest]:
        """Return faults that fit into the time, and that the guard allows now; it is asked again before each."""
        schedule = list[InjectionRequest]()
        refusal = None
        stores = sorted(session.view().cluster.stores) or ["store-with-most-leaders"]
        for _ in range(MAX_DRAWS):
            if len(schedule) == FAULTS_PER_ROUND or left_s < MIN_FAULT_S:
                break
            fault = FAULTS[random.choice(self.kinds)]
            seconds = min(random.randint(MIN_FAULT_S, MAX_FAULT_S), int(left_s))
            is_on_pd = Role.PD in fault.targets and (Role.STORE not in fault.targets or random.random() < PD_SHARE)
            request = InjectionRequest(fault.kind, "pd-leader" if is_on_pd else random.choice(stores), {}, seconds)
            if (refusal := (await session.operations.preview(request)).refusal) is None:
                schedule.append(request)
                left_s -= seconds + USUAL_REVERT_S + REST_S
        self.refusal = None if schedule else refusal
        return schedule


def build_file(title: str, schedule: Sequence[InjectionRequest], stale_reads: bool) -> dict[str, Any]:
    """Return an experiment file that plays the faults in turn, each reverted before the next."""
    method: list[dict[str, Any]] = []
    for number, fault in enumerate(schedule, 1):
        seconds = fault.duration_s or MIN_FAULT_S
        arguments = {"kind": str(fault.kind), "target": fault.selector, "duration": seconds + EXPIRY_MARGIN_S}
        if method:
            method.append(build_action(f"revert-{number - 1}", "revert_all") | {"pauses": {"after": REST_S}})
        method.append(build_action(f"{fault.kind}-{number}", "inject", arguments) | {"pauses": {"after": seconds}})
    block = {
        "name": EXTENSION_NAME,
        "experiment_type": "Infrastructure",
        "target_component": schedule[0].selector,
        "hypothesis": "When these faults follow each other, the system should lose no write and answer no stale read.",
        "environment": "test",
        "blast_radius": {"max_targets": 1},
        "duration": sum(step["pauses"]["after"] for step in method),
        "baseline_s": BASELINE_S,
        "consistency": STALE_READS if stale_reads else True,
        "rollback_plan": ["revert the injections and verify it", "wait for steady state"],
        "success_criteria": ["violations = 0"],
    }
    return {
        "title": title,
        "description": "A schedule of `experiment explore`. On a real cluster it repeats the faults, not the result.",
        "method": method,
        "rollbacks": [build_action("put-everything-back", "revert_all")],
        "runtime": {"rollbacks": {"strategy": "always"}},
        "extensions": [block],
    }
