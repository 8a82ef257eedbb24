"""What came of each fault of a session, for the list of earlier faults and for the closing card."""

from __future__ import annotations

from msgspec import Struct

from .client_stats import build_client_stats
from .view import Timer, View

NOT_NAMED = "undiagnosed"
NOT_INJECTED = "not injected here"
REVERTED_FIRST = "reverted before PD noticed"
OVER_FIRST = "ended before PD noticed"  # of a fault that ends by itself
DURING_ANOTHER = "during another fault"


class FaultOutcome(Struct, frozen=True):
    """One fault, or one incident without a fault, and what was measured of it."""

    title: str
    detected_s: float | None  # None if it was not detected, or nobody knows when it began
    pd_noticed_s: float | None
    clients: str  # what they felt, in a few words
    is_injected: bool
    is_in_force: bool
    began_before_session: bool
    is_unnamed: bool = False  # something was detected, but the diagnosis does not name the fault
    client_effect: str = ""  # `clients` without the subject

    @property
    def detection(self) -> str:
        """How soon it was seen, in a few words."""
        if self.began_before_session:
            return "predates the session"
        if not self.is_injected:
            return NOT_INJECTED
        if self.detected_s is None:
            return "not detected"
        detection_text = f"detected in {self.detected_s:.1f}s"
        return f"{detection_text}, {NOT_NAMED}" if self.is_unnamed else detection_text


def build_outcome(timer: Timer, view: View) -> FaultOutcome:
    """Return the outcome of a timer's fault; of one that still runs, as far as it is known."""
    diagnosis = view.verdicts.get(timer.incident)
    title = timer.title
    if not timer.injection and diagnosis is not None and timer.is_unannounced:
        title = f"{diagnosis.fault} {diagnosis.component}"
    is_timed = bool(timer.injection) and not timer.before
    return FaultOutcome(
        title=title,
        detected_s=None if timer.detected is None or not is_timed else max(0.0, timer.detected - timer.zero),
        pd_noticed_s=None if timer.pd_noticed is None or not is_timed else max(0.0, timer.pd_noticed - timer.zero),
        clients=_summarize_clients(timer, view),
        client_effect=_summarize_clients(timer, view, names_clients=False),
        is_injected=bool(timer.injection),
        is_in_force=timer.running and timer.ended is None,
        began_before_session=timer.before,
        is_unnamed=timer.is_unnamed and timer.detected is not None and not timer.before,
    )


def _summarize_clients(timer: Timer, view: View, *, names_clients: bool = True) -> str:
    if timer.is_felt_elsewhere:
        return DURING_ANOTHER
    stats = timer.clients or build_client_stats(view.cluster, timer.zero, None)
    return stats.summarize(is_final=not timer.running, names_clients=names_clients)
