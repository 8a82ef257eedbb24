"""Runs rounds of random faults under the consistency check, and shrinks the first round that fails.

Each round and each shrinking attempt is a separate experiment with its own file.
"""

import asyncio
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from random import Random

import yaml
from msgspec import Struct, to_builtins

from console.experiments.budget import calculate_spending, find_budget_excess
from console.experiments.parser import ExperimentDocument
from console.experiments.run_state import RunState
from console.experiments.schedule_file import BASELINE_S, REST_S, build_file, describe_schedule
from console.experiments.shrinking import shrink
from console.experiments.validation import check_experiment
from console.faults.safety.guard import describe_disarmed
from console.model.component import Role
from console.model.consistency import CHECKED_COMPONENT, Verdict
from console.model.exit_codes import ExitCode
from console.model.experiment import Experiment, Run
from console.model.fault import InjectionRequest, Refusal
from console.model.fault_types import BACKGROUND_KINDS, FAULTS
from console.model.injections.refusal_code import RefusalCode
from console.model.oracles import Oracle
from console.model.platform import PlatformError
from console.model.results.campaign import Budget, CampaignSpending
from console.util.structs import replace

from .experiment import StepListener, create_run_id, run_experiment
from .harness import RunHarness

FAULTS_PER_ROUND = 4  # Not counting background faults.
MAX_DRAWS = 40
MIN_FAULT_S = 10  # TiKV's default election timeout.
MAX_FAULT_S = 30
TYPICAL_REVERT_S = 15  # Including verification.
PD_SHARE = 0.2  # Chance of targeting PD when a fault can target either PD or a store.
BACKGROUND_SHARE = 0.5  # Chance that a round includes each background fault.
CALM_TIMEOUT_S = 120.0  # Time for one run's incidents to end before the next run.
MAX_UNTESTED_ROUNDS = 3  # Consecutive inconclusive rounds.
FINDING_EXIT_CODES = (ExitCode.CHECK_FAILED, ExitCode.ROLLBACK)  # A round with one of these is a finding.
Schedule = list[InjectionRequest]


class _StoppedError(Exception):
    """The exploration cannot start another run. The message gives the reason."""


@dataclass
class _Draw:
    """The faults drawn for one round."""

    schedule: Schedule = field(default_factory=list)
    last_refusal: Refusal | None = None  # Explains an empty schedule, unless the time ran out.


class ExplorationPlan(Struct, frozen=True):
    seed: int
    budget: Budget
    kinds: Sequence[str]  # The fault types to choose from.
    oracles: Sequence[Oracle] | None = None  # None selects all that the cluster supports.
    stale_reads: bool = False
    shrinks: bool = True


@dataclass
class ExplorationResult:
    rounds: list[Run] = field(default_factory=list)
    shrink_attempts: list[Run] = field(default_factory=list)  # Reruns of subsets of the failed round's faults.
    finding: Run | None = None  # The failed run with the fewest faults.
    finding_schedule: Schedule = field(default_factory=list)
    spent: CampaignSpending = field(default_factory=CampaignSpending)
    stop_reason: str = ""  # Why no further round started.
    shrink_stop_reason: str = ""  # Why shrinking may be incomplete.
    refusal: Refusal | None = None  # The guard's last refusal, if it allowed no fault.

    @property
    def exit_code(self) -> ExitCode:
        """The exit code: 0 if a round passed and the budget ran out, otherwise the code for why it stopped."""
        if any(run.exit_code == ExitCode.ROLLBACK for run in self.shrink_attempts):
            return ExitCode.ROLLBACK
        if self.refusal is not None:
            return ExitCode.REFUSED
        if not self.rounds:
            return ExitCode.NOT_RUN
        is_confirmed = any(run.exit_code == ExitCode.OK for run in self.rounds)
        return ExitCode.OK if is_confirmed and not self.find_stop_reason() else self.rounds[-1].exit_code

    def find_stop_reason(self) -> str:
        """Return why the rounds so far should end the exploration, or an empty string to continue."""
        last = self.rounds[-1]
        recent = self.rounds[-MAX_UNTESTED_ROUNDS:]
        if last.exit_code in FINDING_EXIT_CODES or last.refused == RefusalCode.NO_CHECK:
            return f"round {len(self.rounds)}: {last.why}"
        if len(recent) == MAX_UNTESTED_ROUNDS and all(run.exit_code != ExitCode.OK for run in recent):
            return f"{MAX_UNTESTED_ROUNDS} consecutive rounds were inconclusive: {last.why}"
        return ""


def name_failure(run: Run) -> str:
    """Return a failure signature for a rejected run, without the details that vary between runs."""
    if run.check is not None and run.check.analysis.verdict is Verdict.VIOLATED:
        return "violation"
    if run.crashes:
        return f"crash {run.crashes[0].log.place}"
    for verdict in run.verdicts:
        if verdict.passed is False:
            return verdict.criterion
    return "no steady state"


class Exploration:
    """Runs one exploration in a session. Calls `emit` for each step and `emit_run` for each finished run."""

    def __init__(
        self, plan: ExplorationPlan, harness: RunHarness, emit: StepListener, emit_run: Callable[[Run], None]
    ) -> None:
        self._plan = plan
        self._session = harness.session
        self._actor = harness.actor
        self._harness = harness
        self._emit = emit
        self._emit_run = emit_run
        self._result = ExplorationResult()
        self._began = harness.clock.now()
        self._watched_since = self._began  # A crash between two runs counts for the second.

    async def run(self) -> ExplorationResult:
        """Run rounds until one fails or the budget is spent, then shrink any failure.

        Raises StorageError or OSError.
        """
        plan = self._plan
        result = self._result
        await self._actor.record_action(
            "explore", seed=plan.seed, kinds=list(plan.kinds), budget=to_builtins(plan.budget)
        )
        try:
            while True:
                await self._run_round()
        except _StoppedError as stop:
            result.stop_reason = str(stop)
        if plan.shrinks and result.finding is not None and result.finding.exit_code == ExitCode.CHECK_FAILED:
            try:
                await shrink(result.finding_schedule, self._run_shrink_attempt)
            except _StoppedError as stop:
                result.shrink_stop_reason = str(stop)
        run_ids = [run.id for run in (*result.rounds, *result.shrink_attempts)]
        await self._actor.record_action("explore-ended", seed=plan.seed, runs=run_ids, why=result.stop_reason)
        return result

    async def _run_round(self) -> None:
        """Draw and run one round. Raises _StoppedError if it cannot start or must be the last."""
        result = self._result
        number = len(result.rounds) + 1
        if result.rounds:
            await self._wait_until_calm()
        draw = await self._draw_schedule(Random(f"{self._plan.seed}.{number}"))
        if not draw.schedule:
            refusal = draw.last_refusal
            result.refusal = refusal
            raise _StoppedError(f"{refusal.code}: {refusal.reason}" if refusal else "time limit reached")

        run = await self._run_schedule(f"round {number}", str(number), draw.schedule, self._plan.budget)
        result.rounds.append(run)
        if run.exit_code in FINDING_EXIT_CODES:
            result.finding = run
            result.finding_schedule = draw.schedule
        elif self._actor.disarmed:
            result.refusal = Refusal(RefusalCode.DISARMED, describe_disarmed(self._actor.disarmed))
            raise _StoppedError(result.refusal.reason)
        if reason := result.find_stop_reason():
            raise _StoppedError(reason)

    async def _run_shrink_attempt(self, schedule: Schedule) -> bool:
        """Run a subset of the failed schedule and return whether it fails in the same way.

        The time budget does not apply to these runs.
        """
        result = self._result
        assert result.finding is not None
        if self._actor.disarmed:
            raise _StoppedError(describe_disarmed(self._actor.disarmed))
        previous_run = result.shrink_attempts[-1] if result.shrink_attempts else result.rounds[-1]
        await self._restart_crashed_servers(previous_run)
        await self._wait_until_calm()
        self._watched_since = self._session.now()
        unlimited_budget = replace(self._plan.budget, time_s=None)
        number = len(result.shrink_attempts) + 1
        run = await self._run_schedule(f"try {number}", f"try-{number}", schedule, unlimited_budget)
        result.shrink_attempts.append(run)
        if run.exit_code in (ExitCode.ROLLBACK, ExitCode.REFUSED):
            raise _StoppedError(f"try {number}: {run.why}")
        if run.exit_code == ExitCode.NOT_RUN:
            result.shrink_stop_reason = f"try {number} was inconclusive: {run.why}"
        if run.exit_code != ExitCode.CHECK_FAILED or name_failure(run) != name_failure(result.finding):
            return False
        result.finding = run
        result.finding_schedule = schedule
        return True

    async def _restart_crashed_servers(self, run: Run) -> None:
        """Restart the servers that crashed in a run. Their logs are already in the run's archive."""
        lab = self._actor.lab
        crashed_components = {crash.component for crash in run.crashes}
        try:
            for instance in await lab.list_instances():
                if instance.service in crashed_components and not instance.running:
                    await self._actor.record_action("explore-start", component=instance.service, run=run.id)
                    await lab.at_host(instance.host).repair_instance("start", instance)
                    self._emit("started", f"{instance.service}, which had crashed")
        except PlatformError as error:
            raise _StoppedError(f"failed to restart a crashed server: {error}") from error

    async def _wait_until_calm(self) -> None:
        """Wait for open incidents to end. If one stays open, the next run's baseline reports it."""

        def is_calm() -> bool:
            incidents = self._session.view().incidents
            open_incidents = [incident for incident in incidents if incident.ended is None]
            return all(incident.components == (CHECKED_COMPONENT,) for incident in open_incidents)

        await self._harness.wait_until(lambda: is_calm() or bool(self._actor.disarmed), CALM_TIMEOUT_S)

    async def _run_schedule(self, name: str, file_suffix: str, schedule: Schedule, budget: Budget) -> Run:
        session = self._session
        result = self._result
        seed = self._plan.seed
        run_id = create_run_id(time.time())
        path = self._harness.home / "experiments" / run_id / f"explore-{seed}-{file_suffix}.yaml"
        title = f"Random faults: seed {seed}, {name}"
        data = build_file(title, schedule, self._choose_oracles(), stale_reads=self._plan.stale_reads)
        experiment = check_experiment(ExperimentDocument(str(path), data))
        assert isinstance(experiment, Experiment), experiment
        if reason := find_budget_excess(budget, result.spent, experiment):
            raise _StoppedError(reason)
        self._emit(name, describe_schedule(schedule))
        run_state: RunState | None = None

        def keep_state(state: RunState) -> None:
            nonlocal run_state
            run_state = state

        run = await run_experiment(
            self._harness,
            experiment,
            emit=self._emit,
            run_id=run_id,
            on_sample=keep_state,
            watched_since=self._watched_since,
        )
        assert run_state is not None, "`run_experiment` reports its state when it starts"
        if run.marks:
            self._watched_since = run.marks[-1].t
        await asyncio.to_thread(path.write_text, yaml.safe_dump(data, sort_keys=False), "utf-8")
        # Charge all time not yet accounted for, so that the wait before this run also counts against the budget.
        since = self._began + result.spent.time_s
        result.spent += calculate_spending(run_state, since, session.now(), budget.slo, self._harness.clock.speed)
        self._emit_run(run)
        return run

    def _choose_oracles(self) -> Sequence[Oracle]:
        if self._plan.oracles is not None:
            return self._plan.oracles
        has_tidb = any(instance.role is Role.TIDB for instance in self._session.view().cluster.instances.values())
        return [oracle for oracle in Oracle if not (has_tidb and oracle.needs_raw_keys)]

    async def _draw_schedule(self, random: Random) -> _Draw:
        """Draw random faults that fit the remaining time and that the guard currently allows."""
        draw = _Draw()
        remaining_s = (self._plan.budget.time_s or 0.0) - self._result.spent.time_s - BASELINE_S
        if remaining_s < MIN_FAULT_S:
            return draw
        foreground_kinds = [kind for kind in self._plan.kinds if kind not in BACKGROUND_KINDS]
        await self._add_background_faults(draw, random, selects_all=not foreground_kinds)
        if not foreground_kinds:
            return draw
        if draw.schedule:
            remaining_s -= REST_S

        max_faults = len(draw.schedule) + FAULTS_PER_ROUND
        for _ in range(MAX_DRAWS):
            if len(draw.schedule) == max_faults or remaining_s < MIN_FAULT_S:
                break
            seconds = min(random.randint(MIN_FAULT_S, MAX_FAULT_S), int(remaining_s))
            request = self._draw_request(random, random.choice(foreground_kinds), seconds)
            if await self._add_if_allowed(draw, request):
                remaining_s -= seconds + TYPICAL_REVERT_S + REST_S
        return draw

    async def _add_background_faults(self, draw: _Draw, random: Random, *, selects_all: bool) -> None:
        """Add a random selection of the background faults that the guard allows."""
        for kind in self._plan.kinds:
            if kind not in BACKGROUND_KINDS:
                continue
            if selects_all or random.random() < BACKGROUND_SHARE:
                await self._add_if_allowed(draw, InjectionRequest(kind, "pd-leader"))

    def _draw_request(self, random: Random, kind: str, seconds: int) -> InjectionRequest:
        roles = FAULTS[kind].targets
        targets_pd = Role.PD in roles
        if targets_pd and Role.STORE in roles:
            targets_pd = random.random() < PD_SHARE
        if targets_pd:
            return InjectionRequest(kind, "pd-leader", {}, seconds)
        stores = sorted(self._session.view().cluster.stores) or ["store-with-most-leaders"]
        return InjectionRequest(kind, random.choice(stores), {}, seconds)

    async def _add_if_allowed(self, draw: _Draw, request: InjectionRequest) -> bool:
        """Add a fault to the round's schedule if the safety checks allow it, and return whether it was added.

        Otherwise, the refusal is saved in `draw.last_refusal`.
        """
        preview = await self._session.operations.wait_for_preview(request)
        if preview.refusal is not None:
            draw.last_refusal = preview.refusal
            return False
        draw.schedule.append(request)
        return True
