"""Tracks whether each fault affected a check's operations. A fault on a store that leads no keys tests nothing."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence

from console.faults.pd.leader_handover import EVICT
from console.model.fault import Injection, InjectionState
from console.util.formatting import join_words

_IN_FORCE = (InjectionState.INTENT, InjectionState.APPLYING, InjectionState.APPLIED, InjectionState.VERIFIED)


class FaultCoverage:
    """Finds faults that did not affect a check, because their target stores served none of its operations.

    Call `add_sample` about once per second, and `finish` when recording ends.
    """

    def __init__(self, earlier_injections: Iterable[Injection]) -> None:
        """Start tracking, ignoring faults that ended before the check.

        Args:
            earlier_injections: The journal's latest injections at the start of the check.
        """
        self._seen_ids = {injection.id for injection in earlier_injections if injection.state not in _IN_FORCE}
        self._unmatched_faults: list[list[Injection]] = []  # injections of each active fault not yet covered
        self._served_before: Collection[str] = ()
        self.unmet: list[str] = []  # faults that ended without coverage, such as `kill on tikv0`

    def add_sample(
        self, injections: Sequence[Injection], served_stores: Collection[str], stores: Collection[str]
    ) -> None:
        """Add a sample of the latest injections and the stores that served keys since the previous sample.

        Args:
            stores: All stores that may be leaders. A fault on any other component always counts as covered.
        """
        new_faults = self._record_new_faults(injections, stores)
        # A fault can be noticed one sample late, when its target has already stopped serving.
        recent = {*served_stores, *self._served_before}
        self._served_before = served_stores
        uncovered_faults = [fault for fault in new_faults if not _is_covered(fault, recent)]
        faults = self._unmatched_faults + uncovered_faults
        in_force = {injection.id for injection in injections if injection.state in _IN_FORCE}
        self._unmatched_faults = []
        for fault in faults:
            if not any(injection.id in in_force for injection in fault):
                self.unmet.append(_describe_fault(fault))
            elif not _is_covered(fault, served_stores):
                self._unmatched_faults.append(fault)

    def _record_new_faults(self, injections: Sequence[Injection], stores: Collection[str]) -> list[list[Injection]]:
        """Mark all injections as seen, and return the new ones that target a store, grouped by fault type."""
        begun = defaultdict[str, list[Injection]](list)
        for injection in injections:
            evicts_first = injection.params.get(EVICT)  # Such a restart is meant to hit a store without leaders.
            if injection.id not in self._seen_ids and injection.component in stores and not evicts_first:
                begun[injection.kind].append(injection)
            self._seen_ids.add(injection.id)
        return list(begun.values())

    def finish(self) -> None:
        """Record each fault that has still not affected any operation as not covered.

        Call this after recording ends.
        """
        self.unmet += map(_describe_fault, self._unmatched_faults)
        self._unmatched_faults = []

    def describe_unmet(self) -> str | None:
        """Describe the first fault that affected no operations and count the rest. Returns None if there are none."""
        if not self.unmet:
            return None
        overflow_text = f" (likewise for {len(self.unmet) - 1} more)" if len(self.unmet) > 1 else ""
        return f"{self.unmet[0]} affected no operations because the target led no checked keys{overflow_text}"


def _is_covered(fault: Sequence[Injection], served_stores: Collection[str]) -> bool:
    return any(injection.component in served_stores for injection in fault)


def _describe_fault(fault: Sequence[Injection]) -> str:
    components = sorted(injection.component for injection in fault)
    return f"{fault[0].kind} on {join_words(components)}"
