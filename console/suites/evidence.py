"""The record of what happened during one trial."""

from dataclasses import dataclass, field

from console.faults.revert.revert_procedure import find_worst_outcome
from console.model.application import Period
from console.model.crash import Crash
from console.model.fault import Injection, Outcome, Refusal, Revert


@dataclass(kw_only=True)
class Evidence:
    """What the runner has established so far. It is valid at every step, so an interrupted trial can be judged.

    The defaults mean "not known", and never pass a check. Times are on the session clock.
    """

    injections: list[Injection] = field(default_factory=list)  # Includes those that were only partly applied.
    reverts: list[Revert] = field(default_factory=list)
    refusal: Refusal | None = None
    fault: Period | None = None  # From the first injection request until the last revert began, or until now.
    is_complete: bool = False  # Every fault was injected, held, reverted and followed through its recovery.
    is_interrupted: bool = False
    gap: str = ""  # Why the trial is not complete.
    unrecovered: str = ""  # What was still unhealthy when the wait after a revert timed out.
    crashes: tuple[Crash, ...] | None = None

    @property
    def unreverted(self) -> list[Injection]:
        """The injections that have no revert result."""
        reverted_ids = {revert.injection for revert in self.reverts}
        return [injection for injection in self.injections if injection.id not in reverted_ids]

    @property
    def rollback(self) -> Outcome:
        """The worst revert outcome. A missing result counts as PARTIAL, because nothing verified that revert."""
        outcome = find_worst_outcome(self.reverts)
        return Outcome.PARTIAL if outcome is Outcome.COMPLETE and self.unreverted else outcome

    def describe_rollback(self) -> str:
        """Describe the worst revert, or return an empty string if all are complete."""
        rollback = self.rollback
        if rollback is Outcome.COMPLETE:
            return ""
        for revert in self.reverts:
            if revert.outcome is rollback:
                return f"{revert.component}: {revert.detail}"
        return f"{self.unreverted[0].component}: not verified"
