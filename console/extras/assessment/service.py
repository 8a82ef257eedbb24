"""Lists failure modes and their results for the UI, and runs their tests in a subprocess."""

import asyncio
import os
import sys

from console.model.incidents.diagnosis import SEVERITIES
from console.model.session.listed_rows import TrialEntry, TrialOutcome
from console.model.session.session_api import UnavailableError
from console.monitor.diagnose.signatures import load_signatures
from console.session.history.lookups import StartTask
from console.sim.scenarios import Scenario, ScenarioError, load_scenarios
from console.sim.scenarios.scenario import ATTACK_FAMILY
from console.storage import Database, StorageError, trials
from console.util.safe_output import clean_line

MAX_RESULTS = 12  # results shown for each mode
TRIAL_COMMAND = ("nice", sys.executable, "-P", "-m", "console", "catalogue", "run")


def is_critical(scenario: Scenario) -> bool:
    """Return whether a scenario expects a diagnosis of critical severity, or is a security test of the console."""
    if scenario.family == ATTACK_FAMILY:
        return True
    named_signatures = (s for fault, s in load_signatures().items() if fault in scenario.answer.faults)
    return any(s.adapt_to(s.when).severity == SEVERITIES[-1] for s in named_signatures)


class TrialService:
    """Implements `TrialsApi` for the failure modes screen.

    Args:
        start: Starts a background task in the session. If None, tests cannot be run.
    """

    def __init__(self, db: Database | None = None, start: StartTask | None = None) -> None:
        self._db = db
        self._start = start
        self._running_trial = ""

    async def list_trials(self) -> tuple[TrialEntry, ...]:
        """Return the failure modes in order, with their results. Raises `UnavailableError` if loading fails."""
        try:
            catalogue = load_scenarios()
            stored_results = await trials.list_results(self._db, MAX_RESULTS) if self._db is not None else {}
        except (ScenarioError, StorageError) as error:
            raise UnavailableError(str(error)) from error
        return tuple(self._build_entry(s, stored_results.get(s.id, [])) for s in catalogue.values())

    def _build_entry(self, scenario: Scenario, results: list[trials.TrialResult]) -> TrialEntry:
        outcomes = [TrialOutcome(stored.result) for stored in results]
        outcome = TrialOutcome.UNTESTED
        evidence = ""
        at_wall = None
        if results:
            outcome = outcomes[-1]
            evidence = results[-1].said
            at_wall = results[-1].at_wall

        symptoms: tuple[str, ...] = ()
        if scenario.family != ATTACK_FAMILY:  # attacks on the console have no cluster symptoms
            symptoms = tuple(f"{signal}: {text}" for signal, text in scenario.signature.items())
        return TrialEntry(
            number=scenario.number,
            id=scenario.id,
            name=scenario.name,
            critical=is_critical(scenario),
            result=outcome,
            evidence=evidence,
            at_wall=at_wall,
            history=tuple(outcomes[:-1]),
            signature=symptoms,
            action=scenario.action,
            running=self._running_trial in (scenario.id, "all"),
        )

    def run_trial(self, name: str) -> str:
        """Start testing one failure mode, or `all`, and return a status message. Poll `list_trials` for results."""
        if self._start is None or self._db is None:
            return "unavailable in a recording"
        if self._running_trial:
            return f"{self._running_trial} is already running; only one test runs at a time"
        self._running_trial = name
        self._start(f"trial {name}", self._run_process(name, str(self._db.path.parent)))
        return f"testing {clean_line(name, 60)} on a simulated cluster"

    async def _run_process(self, name: str, home: str) -> None:
        nowhere = asyncio.subprocess.DEVNULL
        env = {**os.environ, "CHAOS_CONSOLE_HOME": home}
        child = await asyncio.create_subprocess_exec(
            *TRIAL_COMMAND, name, stdin=nowhere, stdout=nowhere, stderr=nowhere, env=env
        )
        try:
            await child.wait()
        finally:
            self._running_trial = ""
            if child.returncode is None:  # the console is shutting down
                child.terminate()
