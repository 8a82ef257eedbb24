"""Tracks whether each fault affected a check's operations.

A target must lead a checked key. Only if PD allows no leader on any of the targets is a voter enough. A learner never
is, because no write waits for it.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence

from console.faults.pd.leader_handover import EVICT
from console.model.consistency import StoreRoles
from console.model.fault import Injection, InjectionState
from console.util.formatting import join_words

_IN_FORCE = (InjectionState.INTENT, InjectionState.APPLYING, InjectionState.APPLIED, InjectionState.VERIFIED)
_NO_LEADER = "the target led no checked keys"


class FaultCoverage:
    """Finds faults that did not affect a check, because their target stores served none of its operations.

    Update `roles` and call `add_sample` about once per second, and `finish` when recording ends.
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
        self.roles = StoreRoles()
        self._first_reason = _NO_LEADER

    def add_sample(
        self, injections: Sequence[Injection], served_stores: Collection[str], stores: Collection[str]
    ) -> None:
        """Add a sample of the latest injections and the stores that served keys since the previous sample.

        Args:
            stores: All TiKV stores. A fault on any other component always counts as covered.
        """
        new_faults = self._record_new_faults(injections, stores)
        # A fault can be noticed one sample late, when its target has already stopped serving.
        recent = {*served_stores, *self._served_before}
        self._served_before = served_stores
        uncovered_faults = [fault for fault in new_faults if not self._is_covered(fault, recent)]
        faults = self._unmatched_faults + uncovered_faults
        in_force = {injection.id for injection in injections if injection.state in _IN_FORCE}
        self._unmatched_faults = []
        for fault in faults:
            if not any(injection.id in in_force for injection in fault):
                self._add_unmet(fault)
            elif not self._is_covered(fault, served_stores) and not self._joins_voters(fault, injections, stores):
                self._unmatched_faults.append(fault)

    def _joins_voters(
        self, fault: Sequence[Injection], injections: Sequence[Injection], stores: Collection[str]
    ) -> bool:
        """Return whether a fault on nonvoters also hits other stores. A zone's injections can span two samples."""
        active = [each for each in injections if each.kind == fault[0].kind and each.state in _IN_FORCE]
        hits_voter = any(each.component in stores and each.component not in self.roles.nonvoters for each in active)
        return hits_voter and self.roles.is_voteless({injection.component for injection in fault})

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
        for fault in self._unmatched_faults:
            self._add_unmet(fault)
        self._unmatched_faults = []

    def describe_unmet(self) -> str | None:
        """Describe the first fault that affected no operations and count the rest. Returns None if there are none."""
        if not self.unmet:
            return None
        overflow_text = f" (likewise for {len(self.unmet) - 1} more)" if len(self.unmet) > 1 else ""
        return f"{self.unmet[0]} affected no operations because {self._first_reason}{overflow_text}"

    def _is_covered(self, fault: Sequence[Injection], served_stores: Collection[str]) -> bool:
        targets = {injection.component for injection in fault}
        if self.roles.is_follower_only(targets):
            return bool(served_stores)
        return not targets.isdisjoint(served_stores)

    def _add_unmet(self, fault: Sequence[Injection]) -> None:
        if not self.unmet:
            self._first_reason = self._explain_miss({injection.component for injection in fault})
        self.unmet.append(_describe_fault(fault))

    def _explain_miss(self, targets: set[str]) -> str:
        if self.roles.is_voteless(targets):
            return "the placement rules allow no voter of the checked keys on the target"
        if targets.issubset(self.roles.nonleaders):
            return "the target cannot lead, and voted on no checked writes"
        return f"{_NO_LEADER}; {self.roles.doubt}" if self.roles.doubt else _NO_LEADER


def _describe_fault(fault: Sequence[Injection]) -> str:
    components = sorted(injection.component for injection in fault)
    return f"{fault[0].kind} on {join_words(components)}"
