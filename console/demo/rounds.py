"""Tracks the faults that a demo has injected, and the latest result of each revert."""

from collections.abc import Callable, Sequence

from console.model.fault import ENDED_EARLY, Injection, Outcome, Revert
from console.model.injections.user_command import COMMAND
from console.model.session.session_events import Reverted, SessionEvent


class Rounds:
    """A session sink, because faults also end by expiry, and failed reverts are retried in the background.

    Args:
        on_command_failed: Called with the injection ID and the reason, if a command fails after it has started.
    """

    def __init__(self, on_command_failed: Callable[[str, str], None]) -> None:
        self._on_command_failed = on_command_failed
        self._own_ids = set[str]()
        self._judged_ids: dict[int, str] = {}  # by chapter index; a repeated chapter replaces its first attempt
        self._reverts: dict[str, Revert] = {}  # by injection ID
        self.active_indexes: list[int] = []  # the chapters whose faults the demo has not reverted yet
        self.fault_s = 0.0  # the longest duration limit among the faults

    @property
    def judged_ids(self) -> tuple[str, ...]:
        """An injection ID for each round that counts toward the verdict."""
        return tuple(self._judged_ids.values())

    @property
    def reverts(self) -> list[Revert]:
        return list(self._reverts.values())

    @property
    def are_reverts_complete(self) -> bool:
        return all(revert.outcome is Outcome.COMPLETE for revert in self.reverts)

    def add_round(self, index: int, injections: Sequence[Injection], *, is_judged: bool) -> None:
        self.active_indexes.append(index)
        self._own_ids.update(each.id for each in injections)
        self.fault_s = max(self.fault_s, injections[0].expires_wall - injections[0].began_wall)
        if is_judged:
            self._judged_ids[index] = injections[0].id

    def add_reverts(self, results: Sequence[Revert]) -> None:
        self._own_ids.update(result.injection for result in results)
        self._reverts.update((result.injection, result) for result in results)

    def take(self, event: SessionEvent) -> None:
        if not isinstance(event, Reverted) or event.result.injection not in self._own_ids:
            return
        result = event.result
        is_first = result.injection not in self._reverts
        self._reverts[result.injection] = result
        if is_first and result.kind == COMMAND and result.reason.startswith(ENDED_EARLY):
            self._judged_ids = {index: each for index, each in self._judged_ids.items() if each != result.injection}
            self._on_command_failed(result.injection, result.reason.removeprefix(f"{ENDED_EARLY}: "))
