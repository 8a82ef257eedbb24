"""Runs the steps of a test one after another. Cluster tests, app tests, tuning and rehearsals are all series."""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Iterable

from console.model.fault import Outcome

from .crash_ledger import CrashLedger
from .progress import REPEATING_STEP, Progress, ProgressListener
from .runner import Trial

MAX_ATTEMPTS = 3
INTERRUPTED = "interrupted"


class Series[StepT](ABC):
    """A subclass runs and records one attempt at a step, and `run_steps` decides what runs next.

    A step that lacks evidence is repeated. The series stops once `stop_reason` is set, which an incomplete revert, an
    interrupt and an exception do automatically. `finish` is called however it ends, so no result is lost::

        class Pauses(Series[str]):
            async def attempt_step(self, step, repeated_for):
                trial = PauseTrial(step, self.progress)
                try:
                    await self.run_trial(trial)
                finally:
                    self.results[step] = merge_results(check_lifecycle(trial.evidence))
                return ""

    Args:
        crashes: Collects the crashes of the whole series, if all its trials use one session.
    """

    def __init__(self, listener: ProgressListener, crashes: CrashLedger | None = None) -> None:
        self.progress = Progress(listener)
        self.stop_reason = ""  # Why the remaining steps are not run.
        self.has_aborted = False  # An interrupt or an exception ended the series.
        self._crashes = crashes

    @abstractmethod
    async def attempt_step(self, step: StepT, repeated_for: tuple[str, ...]) -> str:
        """Run a step once, and record its result. Return why it must be repeated, or an empty string.

        A failure must never be repeated, because the next attempt replaces its result.

        Args:
            repeated_for: The reasons that the earlier attempts returned.
        """

    def begin_step(self, step: StepT) -> None:
        """Report that a step starts."""

    def end_step(self, step: StepT) -> None:
        """Report the result of a step's last attempt."""

    async def finish(self) -> None:
        """Account for the steps that did not run, and record the result."""

    async def run_steps(self, steps: Iterable[StepT]) -> None:
        """Run the steps, which a generator can choose from the results so far. Errors are re-raised after `finish`."""
        try:
            for step in steps:
                self.begin_step(step)
                await self._attempt_until_judged(step)
                self.end_step(step)
                if self.stop_reason:
                    break
        except BaseException as error:
            self.has_aborted = True
            is_interrupt = isinstance(error, asyncio.CancelledError)
            self.stop_reason = INTERRUPTED if is_interrupt else f"{type(error).__name__}: {error}"
            raise
        finally:
            await self.finish()

    async def _attempt_until_judged(self, step: StepT) -> None:
        repeated_for: tuple[str, ...] = ()
        for attempt in range(1, MAX_ATTEMPTS + 1):
            reason = await self.attempt_step(step, repeated_for)
            if not reason or self.stop_reason or attempt == MAX_ATTEMPTS:
                return
            self.progress.report(REPEATING_STEP, reason)
            repeated_for += (reason,)

    async def run_trial(self, trial: Trial) -> None:
        """Run a trial. Its evidence includes every crash since the previous trial."""
        if self._crashes is not None:
            trial.crash_ledger = self._crashes
        await trial.run()
        evidence = trial.evidence
        if evidence.rollback is not Outcome.COMPLETE:
            self.stop_reason = f"the revert is {evidence.rollback.value} on {evidence.describe_rollback()}"
        self.stop_reason = self.stop_reason or trial.find_stop_reason()
